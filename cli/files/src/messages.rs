//! Builds the errors and notes about the content of a file.

use annals_edn::{Code, Error};

/// The number of characters of user text that a message quotes.
const EXCERPT: usize = 60;

/// The beginning of user text, quoted and escaped for a message.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// An error in the content of a file.
pub fn malformed(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message)
}
