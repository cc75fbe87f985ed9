//! Tells a SQL database from data files among the arguments of an import. No message quotes an argument that may contain a
//! password.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};

use super::input::is_stream;
use crate::options::ImportArguments;

const SQLITE_SIGNATURE: &[u8; 16] = b"SQLite format 3\0";
const USAGE: &str =
    "write: annals import DATABASE postgres://USER@HOST/NAME, or annals import DATABASE FILE.sqlite";

/// A SQL database to import.
#[cfg_attr(not(feature = "sql"), expect(dead_code, reason = "it is only named in an error"))]
pub enum Database {
    Sqlite(PathBuf),
    /// Its URL.
    Postgres(String),
}

/// The SQL database that the arguments name, or `None` if they name files.
///
/// # Errors
/// `INVALID_ARGUMENT` for an unsupported URL, and for options that do not apply.
pub fn database(arguments: &ImportArguments) -> Result<Option<Database>, Error> {
    let invalid = |message: &str| Error::new(Code::InvalidArgument, message).hint(USAGE);
    if is_connection_string(&arguments.database) {
        return Err(invalid("the first argument must be the name of the Annals database"));
    }
    if arguments.tables.iter().chain(&arguments.excluded).any(|name| is_connection_string(name)) {
        return Err(invalid("--table and --exclude take the name of a table"));
    }
    let mut found = None;
    for path in &arguments.files {
        let text = path.to_string_lossy();
        if text.starts_with("postgres://") || text.starts_with("postgresql://") {
            found = Some(Database::Postgres(text.into_owned()));
        } else if is_connection_string(&text) && !path.exists() {
            return Err(invalid("the only URLs that can be imported are those that start with postgres://"));
        } else if is_sqlite(path) {
            found = Some(Database::Sqlite(path.clone()));
        }
    }
    match (&found, arguments.option_of_files()) {
        (Some(_), _) if arguments.files.len() > 1 => {
            Err(invalid("a SQL database must be the only source of an import"))
        }
        (Some(_), Some(option)) => Err(Error::new(
            Code::InvalidArgument,
            format!("--{option} does not apply to a SQL database"),
        )
        .hint("its options are --table, --exclude, --type, --array, --zone, --no-constraints, --foreign-keys, --large-values, --batch, --dry-run and --yes")),
        (None, _) if !(arguments.tables.is_empty() && arguments.excluded.is_empty()) => {
            Err(invalid("--table and --exclude apply only to a SQLite or PostgreSQL database"))
        }
        (None, _) if arguments.foreign_keys => Err(invalid("--foreign-keys applies only to a SQLite or PostgreSQL database")),
        (None, _) if arguments.no_constraints => Err(invalid("--no-constraints applies only to a SQLite or PostgreSQL database")),
        _ => Ok(found),
    }
}

fn is_connection_string(text: &str) -> bool {
    text.contains("://") || text.contains("password=") || (text.contains(':') && text.contains('@'))
}

/// Reading from a pipe would consume its data.
fn is_sqlite(path: &Path) -> bool {
    let mut start = [0; SQLITE_SIGNATURE.len()];
    !is_stream(path)
        && path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == *SQLITE_SIGNATURE
}
