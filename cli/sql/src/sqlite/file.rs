//! Opens a snapshot of a SQLite file, including the transactions that only its `-wal` file has.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use annals_edn::{Code, Error};
use rusqlite::{Connection, ErrorCode, OpenFlags};

use super::failed;

/// How long to wait for a writer of the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
/// The endings of the files that make up a database.
const PARTS: [&str; 3] = ["", "-wal", "-journal"];

/// Returns a connection in a read transaction.
pub(super) fn open(path: &Path) -> Result<Connection, Error> {
    // A relative name could be taken for a URI.
    let path = Path::new(".").join(path);
    match connect(&path, OpenFlags::SQLITE_OPEN_READ_ONLY) {
        // SQLite must create a `-shm` file in a read-only directory, or roll back the journal of a crashed writer.
        Err(error)
            if matches!(error.sqlite_error_code(), Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly)) =>
        {
            let private = Permissions::from_mode(0o700);
            let directory = tempfile::Builder::new().permissions(private).tempdir().map_err(not_copied)?;
            let copy = directory.path().join("copy");
            copy_parts(&path, &copy).map_err(not_copied)?;
            // The files stay readable after the directory is removed.
            connect(&copy, OpenFlags::SQLITE_OPEN_READ_WRITE).map_err(failed)
        }
        connected => connected.map_err(failed),
    }
}

fn connect(path: &Path, access: OpenFlags) -> rusqlite::Result<Connection> {
    let connection = Connection::open_with_flags(path, access | OpenFlags::SQLITE_OPEN_NO_MUTEX)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    // Copying rows does not depend on the order that the application has defined.
    connection.collation_needed(|connection, name| connection.create_collation(name, |x, y| x.cmp(y)))?;
    connection.execute_batch("PRAGMA trusted_schema = OFF; BEGIN")?;
    // The first read of a table starts the snapshot.
    connection.query_row("SELECT count(*) FROM sqlite_schema", [], |_| Ok(()))?;
    Ok(connection)
}

fn copy_parts(source: &Path, copy: &Path) -> io::Result<()> {
    let source = source.canonicalize()?;
    let versions = || PARTS.map(|ending| version(&part(&source, ending)));
    let before = versions();
    for (ending, _) in PARTS.iter().zip(before).filter(|(_, version)| version.is_some()) {
        io::copy(
            &mut std::fs::File::open(part(&source, ending))?,
            &mut std::fs::File::create(part(copy, ending))?,
        )?;
    }
    if versions() == before { Ok(()) } else { Err(io::Error::other("it has changed meanwhile")) }
}

fn part(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

fn version(path: &Path) -> Option<(u64, Option<SystemTime>)> {
    path.metadata().ok().map(|metadata| (metadata.len(), metadata.modified().ok()))
}

fn not_copied(error: io::Error) -> Error {
    let message =
        format!("SQLite cannot read the file where it is, and a temporary copy has failed: {error}");
    Error::new(Code::FileNotFound, message).hint(
        "stop the program that writes to it, and copy it to a writable directory together with its -wal or -journal \
         file, which has its latest transactions",
    )
}
