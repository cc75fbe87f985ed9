//! Errors together with the text that they point into.

use annals_edn::render::{Origin, render_within};
use annals_edn::{Code, Error};

/// An error and the source text it points into.
pub struct Failure {
    error: Error,
    source: String,
    origin: Origin,
    /// Standard output was closed by its reader, as `head` does.
    closed: bool,
}

impl Failure {
    /// An error about `source`, whose span is shown with a caret.
    pub fn in_source(error: Error, source: &str) -> Failure {
        Failure { source: source.to_string(), ..error.into() }
    }

    /// The same failure, whose source starts at `origin` in the user's input.
    pub fn starting_at(self, origin: Origin) -> Failure {
        Failure { origin, ..self }
    }

    /// An error about one of the arguments is shown in that argument's text, any other in the query.
    pub fn in_query(error: Error, query: &str, arguments: &[String]) -> Failure {
        Failure::in_one_of(error, "argument", arguments, query)
    }

    /// An error about one of the components of an index is shown in that component's text, any other in `source`.
    pub fn in_components(error: Error, source: &str, components: &[String]) -> Failure {
        Failure::in_one_of(error, "component", components, source)
    }

    /// The error detail `name` is a 1-based index into `texts`.
    fn in_one_of(error: Error, name: &str, texts: &[String], other: &str) -> Failure {
        let at = error.detail(name).and_then(|number| number.parse::<usize>().ok());
        let text = at.and_then(|at| texts.get(at.checked_sub(1)?));
        Failure::in_source(error, text.map_or(other, String::as_str))
    }

    /// The same failure with a changed error.
    pub fn map(self, change: impl FnOnce(Error) -> Error) -> Failure {
        Failure { error: change(self.error), ..self }
    }

    /// The error without its source text, or `None` if there is nothing to report.
    pub fn into_error(self) -> Option<Error> {
        (!self.closed).then_some(self.error)
    }

    /// The error as it is printed in at most `columns`.
    pub fn render(&self, columns: usize) -> String {
        let text = render_within(columns, self.origin, &self.error, &self.source);
        match self.error.detail(annals_wire::error::REQUEST_ID) {
            Some(id) => format!("{text}\n  request id: {id}"),
            None => text,
        }
    }

    /// The error, or `None` if there is nothing to report.
    pub fn error(&self) -> Option<&Error> {
        (!self.closed).then_some(&self.error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure { error, source: String::new(), origin: Origin::default(), closed: false }
    }
}

/// Commands propagate I/O errors only for standard output.
impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        let closed = error.kind() == std::io::ErrorKind::BrokenPipe;
        let message = format!("standard output cannot be written: {error}");
        Failure { closed, ..Error::new(Code::Storage, message).into() }
    }
}

/// Prefixes the message of `error` with where it occurred, and keeps its hint.
pub fn prefixed(position: impl std::fmt::Display, error: &Error) -> Error {
    let rewritten = Error::new(error.code(), format!("{position}: {}", error.message()));
    error.hint_text().into_iter().fold(rewritten, Error::hint)
}
