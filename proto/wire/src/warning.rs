//! Converts warnings between their message and the `STRICT_WARNING` error that represents them in Rust.

use annals_edn::WARNING;
use annals_edn::{Code, Error};

use crate::{error_location, v1};

/// The maximum length of a message or a hint, which can quote the request.
const MAX_TEXT_BYTES: usize = 512;

/// The message for a warning, with the location that it has been given.
#[must_use]
pub fn warning_to_wire(warning: &Error) -> v1::WarningDetail {
    let text = |text: &str| text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned();
    let code = warning.detail(WARNING).unwrap_or_default();
    v1::WarningDetail {
        code: code.to_owned(),
        message: text(warning.message()),
        hint: text(warning.hint_text().unwrap_or_default()),
        place: error_location::of(warning),
        documentation: format!("docs/pitfalls.md#{}", code.to_ascii_lowercase()),
    }
}

/// The error that a warning becomes in strict mode.
#[must_use]
pub fn warning_as_error(warning: &v1::WarningDetail) -> Error {
    let error = Error::new(Code::StrictWarning, warning.message.as_str()).with(WARNING, &warning.code);
    let error = if warning.hint.is_empty() { error } else { error.hint(warning.hint.as_str()) };
    warning.place.iter().fold(error, error_location::with)
}
