//! Shows what operations report on the standard streams.

use std::fmt::Display;

use annals_edn::Error;
use annals_operations::report::Reporter;
use indicatif::ProgressBar;

use super::progress;

/// The terminal, or the files that replace it.
pub struct Terminal;

impl Reporter for Terminal {
    fn line(&self, text: &dyn Display) -> std::io::Result<()> {
        super::line(text)
    }

    fn note(&self, text: &dyn Display) {
        super::note(text);
    }

    fn confirm(&self, what: &str, hint: &str) -> Result<(), Error> {
        super::confirm(what, hint)
    }

    fn start_progress(&self, total: Option<u64>, template: &str, message: String) -> ProgressBar {
        progress::start(total, template, message)
    }

    fn end_progress(&self) {
        progress::end();
    }
}
