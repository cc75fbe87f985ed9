//! Warnings about likely mistakes (docs/pitfalls.md). By default they are logged, and in strict mode they are errors.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};

use annals_wire::v1;
use annals_wire::warning_as_error;

use crate::Result;
use crate::client::Client;

/// A likely mistake in a valid request, with its code, its position and the correction.
pub type Warning = v1::WarningDetail;

/// The number of logged warnings that are not logged again.
const MAX_RECENT: usize = 1024;
/// The number of characters of a query that are logged.
const EXCERPT_CHARS: usize = 200;

/// What a client does with warnings.
#[derive(Clone, Default)]
pub(crate) struct WarningOptions {
    is_strict: bool,
    ignored: Vec<String>,
    handler: Option<Arc<WarningHandler>>,
}

type WarningHandler = dyn Fn(&Warning) + Send + Sync;

/// The hashes of the warnings that were logged most recently, oldest first.
#[derive(Default)]
pub(crate) struct LoggedWarnings(RandomState, Mutex<VecDeque<u64>>);

impl Client {
    /// A client whose reads and subscriptions fail with `STRICT_WARNING` if they get a warning. Use it in tests. The
    /// warnings about a committed transaction are still only logged.
    #[must_use]
    pub fn strict_warnings(&self) -> Client {
        self.with_warning_options(|options| options.is_strict = true)
    }

    /// A client that also ignores the warnings with these codes, such as `PULL_TRUNCATED`.
    #[must_use]
    pub fn ignore_warnings(&self, codes: &[&str]) -> Client {
        self.with_warning_options(|options| {
            options.ignored.extend(codes.iter().map(|code| (*code).to_owned()))
        })
    }

    /// A client that passes every warning to `handler`. Without one, it logs each with `tracing`, once per recent query.
    #[must_use]
    pub fn on_warning(&self, handler: impl Fn(&Warning) + Send + Sync + 'static) -> Client {
        self.with_warning_options(|options| options.handler = Some(Arc::new(handler)))
    }

    fn with_warning_options(&self, change: impl FnOnce(&mut WarningOptions)) -> Client {
        let mut client = self.clone();
        change(Arc::make_mut(&mut client.warnings));
        client
    }

    /// Reports those of the `received` warnings about `text` that are not `known`, and returns them.
    ///
    /// # Errors
    /// `STRICT_WARNING` in strict mode.
    pub(crate) fn accept_warnings(
        &self,
        text: &str,
        received: &[Warning],
        known: &[Warning],
    ) -> Result<Vec<Warning>> {
        let new = Vec::from_iter(self.wanted(received).filter(|warning| !known.contains(warning)).cloned());
        if let Some(first) = new.first().filter(|_| self.warnings.is_strict) {
            return Err(warning_as_error(first));
        }
        new.iter().for_each(|warning| self.report_warning(text, warning));
        Ok(new)
    }

    /// Reports the warnings about a committed transaction, which must not look like a rejection.
    pub(crate) fn note_warnings(&self, report: &v1::TransactionReport) {
        self.wanted(&report.warnings).for_each(|warning| self.report_warning("", warning));
    }

    fn wanted<'w>(&self, warnings: &'w [Warning]) -> impl Iterator<Item = &'w Warning> {
        warnings.iter().filter(|warning| !self.warnings.ignored.contains(&warning.code))
    }

    fn report_warning(&self, text: &str, warning: &Warning) {
        if let Some(handler) = &self.warnings.handler {
            handler(warning);
        } else if self.shared.logged_warnings.add(text, warning) {
            let query = Vec::from_iter(text.split_whitespace()).join(" ");
            let query = &query[..query.char_indices().nth(EXCERPT_CHARS).map_or(query.len(), |(end, _)| end)];
            tracing::warn!(code = warning.code, query, "{}", describe_warning(warning));
        }
    }
}

impl LoggedWarnings {
    /// Returns whether the warning is new. A message about a query is not compared, because it can quote an argument.
    fn add(&self, text: &str, warning: &Warning) -> bool {
        let start = warning.place.as_ref().map(|place| place.start_byte);
        let hash =
            self.0.hash_one((if text.is_empty() { &warning.message } else { text }, &warning.code, start));
        let mut recent = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.contains(&hash) {
            return false;
        }
        if recent.len() == MAX_RECENT {
            recent.pop_front();
        }
        recent.push_back(hash);
        true
    }
}

/// One line with all parts of a warning.
#[must_use]
pub fn describe_warning(warning: &Warning) -> String {
    let Warning { code, message, hint, place, documentation } = warning;
    let place = place.as_ref().filter(|place| place.line > 0);
    let place = place.map_or_else(String::new, |it| format!(" at line {}, column {}", it.line, it.column));
    let separator = if hint.is_empty() { "" } else { "; " };
    format!("{message}{separator}{hint} ({code}{place}; see {documentation})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_logged_once_per_recent_text() {
        let (logged, warning) = (LoggedWarnings::default(), Warning::default());
        let other_argument = Warning { message: "other".into(), ..Warning::default() };
        assert!(logged.add("first", &warning) && !logged.add("first", &other_argument));
        assert!((0..MAX_RECENT).all(|number| logged.add(&number.to_string(), &warning)));
        assert!(logged.add("first", &warning));
    }
}
