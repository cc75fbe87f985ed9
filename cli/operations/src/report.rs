//! How an operation reaches its user. As with a log, the program installs one [`Reporter`] for the process.
//!
//! Without one, messages are discarded and nothing is confirmed.

use std::fmt::Display;
use std::io;
use std::ops::Deref;
use std::sync::OnceLock;

use annals_edn::{Code, Error};
use indicatif::ProgressBar;

static REPORTER: OnceLock<&'static dyn Reporter> = OnceLock::new();

/// The user interface of a program that runs operations.
pub trait Reporter: Sync {
    /// Shows a line of the result.
    ///
    /// # Errors
    /// The output cannot be written.
    fn line(&self, text: &dyn Display) -> io::Result<()>;
    /// Shows a remark or a warning.
    fn note(&self, text: &dyn Display);
    /// Asks whether to do `what`.
    ///
    /// # Errors
    /// `CANCELLED` unless the user agrees; `INVALID_ARGUMENT` with `hint` if there is nobody to ask.
    fn confirm(&self, what: &str, hint: &str) -> Result<(), Error>;
    /// Starts to show a bar. In `template`, `{pace}` is the rate, and the remaining time if `total` is known.
    fn start_progress(&self, total: Option<u64>, template: &str, message: String) -> ProgressBar;
    /// Clears the bar.
    fn end_progress(&self);
}

/// Sets the reporter of this process. Only the first call has an effect.
pub fn install(reporter: &'static dyn Reporter) {
    REPORTER.get_or_init(|| reporter);
}

pub(crate) fn line(text: impl Display) -> io::Result<()> {
    REPORTER.get().map_or(Ok(()), |reporter| reporter.line(&text))
}

pub(crate) fn note(text: impl Display) {
    if let Some(reporter) = REPORTER.get() {
        reporter.note(&text);
    }
}

pub(crate) fn confirm(what: &str, hint: &str) -> Result<(), Error> {
    match REPORTER.get() {
        Some(reporter) => reporter.confirm(what, hint),
        None => Err(Error::new(Code::Cancelled, format!("nobody can confirm to {what}")).hint(hint)),
    }
}

/// A progress bar that is cleared when it is dropped.
pub struct Progress(ProgressBar);

impl Progress {
    /// See [`Reporter::start_progress`].
    pub fn start(total: Option<u64>, template: &str, message: String) -> Progress {
        let bar = REPORTER.get().map(|reporter| reporter.start_progress(total, template, message));
        Progress(bar.unwrap_or_else(ProgressBar::hidden))
    }
}

impl Deref for Progress {
    type Target = ProgressBar;

    fn deref(&self) -> &ProgressBar {
        &self.0
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(reporter) = REPORTER.get() {
            reporter.end_progress();
        }
    }
}
