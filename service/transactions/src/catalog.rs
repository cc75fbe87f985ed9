//! The names, incarnations and options of databases in requests.

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_wire::db::incarnation_from_wire;
use annals_wire::v1;

/// The maximum length of a database name, in characters.
pub const MAX_NAME: usize = 128;

/// Validates a database name.
///
/// # Errors
/// `DB_NAME`.
pub fn check_name(name: &str) -> Result<(), Error> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if !name.is_empty() && name.len() <= MAX_NAME && name.bytes().all(legal) {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME).collect();
    Err(Error::new(Code::DbName, format!("invalid database name {shown:?}"))
        .hint("use up to 128 letters, digits and hyphens")
        .with("database", shown))
}

/// Parses an optional incarnation, which is 16 bytes or empty.
///
/// # Errors
/// `INVALID_ARGUMENT` for any other length.
pub fn incarnation_of(bytes: &[u8]) -> Result<Option<Incarnation>, Error> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let malformed = || Error::new(Code::InvalidArgument, "an incarnation must be 16 bytes long");
    incarnation_from_wire(bytes).ok_or_else(malformed).map(Some)
}

/// The options of a database, with the defaults for those that are not set.
#[must_use]
pub fn options_of(options: Option<&v1::DatabaseOptions>) -> Options {
    let Some(options) = options else { return Options::default() };
    Options {
        schema_on_write: options.schema_flexibility() != v1::SchemaFlexibility::Read,
        keep_history: options.keep_history.unwrap_or(true),
    }
}

/// Converts the options of a database to a message.
#[must_use]
pub fn options_to_wire(options: Options) -> v1::DatabaseOptions {
    let flexibility =
        if options.schema_on_write { v1::SchemaFlexibility::Write } else { v1::SchemaFlexibility::Read };
    v1::DatabaseOptions { schema_flexibility: flexibility.into(), keep_history: Some(options.keep_history) }
}
