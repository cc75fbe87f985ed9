//! The credentials that this server accepts by its own configuration: key pairs, JWTs, or none at all.
//!
//! Access keys and grants are not configured here. They arrive through the feed, in the same [`AccessControl`].

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::auth::AccessControl;
use annals_server::{JwtVerifiers, Tasks};
use annals_transport::secrets::shown;

use crate::Result;
use crate::config::{Config, parse_pair_at};

/// How often the file of pairs is read. A change takes effect after two equal readings.
const RELOAD_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum size of the file of pairs.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// The maximum number of invalid lines that one reload logs.
const MAX_LOGGED_LINES: usize = 10;
/// How often the warning about disabled authentication is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Keys with their secrets.
type Pairs = Vec<(String, String)>;

/// The configured credentials, installed in an [`AccessControl`].
pub(super) struct Credentials {
    access: AccessControl,
    file: Option<PairsFile>,
    verifiers: JwtVerifiers,
    is_disabled: bool,
}

/// The file of pairs, and what is installed together with its pairs.
struct PairsFile {
    path: PathBuf,
    /// The pairs in `auth.pairs`.
    fixed: Pairs,
    /// The pairs in `auth.admin_pairs`.
    admins: Pairs,
    /// The databases that pairs can write to.
    databases: Option<Vec<String>>,
    /// The reading that was last applied or reported.
    applied: Reading,
}

/// The contents of the file, or why it could not be read.
type Reading = Result<Vec<u8>, ErrorKind>;

impl Credentials {
    /// Reads the credentials that the configuration names.
    pub(super) fn load(config: &Config) -> Result<Credentials> {
        let access = AccessControl::new(Duration::from_millis(config.auth.stale_after_ms));
        let (fixed, databases) = (config.auth.parsed_pairs()?, config.served_databases());
        let admins = config.auth.parsed_admin_pairs()?;
        access.set_pairs(fixed.clone(), admins.clone(), databases.clone());
        let file = config.auth.pairs_file.clone();
        let file = file.map(|path| PairsFile { applied: read(&path), path, fixed, admins, databases });
        if let Some(file) = &file {
            file.install(&access, parse(&file.path, &file.applied)?.into_iter().collect::<Result<_>>()?);
        }
        let verifiers = JwtVerifiers::new(&config.jwt)?;
        verifiers.install(&access);
        if config.auth.disabled {
            access.allow_anonymous();
        }
        Ok(Credentials { access, file, verifiers, is_disabled: config.auth.disabled })
    }

    pub(super) fn access(&self) -> AccessControl {
        self.access.clone()
    }

    /// Starts the tasks that keep the credentials up to date.
    pub(super) fn maintain(self, tasks: &Tasks) {
        if let Some(file) = self.file {
            tasks.spawn("key pair reload", file.watch(self.access));
        }
        self.verifiers.maintain(tasks);
        if self.is_disabled {
            warn_disabled();
            tasks.spawn("authentication warning", async {
                loop {
                    tokio::time::sleep(WARNING_INTERVAL).await;
                    warn_disabled();
                }
            });
        }
    }
}

fn warn_disabled() {
    tracing::warn!(
        "AUTHENTICATION IS DISABLED: everyone who can connect is an administrator (auth.disabled)"
    );
}

impl PairsFile {
    async fn watch(mut self, access: AccessControl) {
        let mut previous = self.applied.clone();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let path = self.path.clone();
            let Ok(reading) = tokio::task::spawn_blocking(move || read(&path)).await else { continue };
            // A file that is being rewritten is briefly empty or incomplete.
            if reading == previous && reading != self.applied {
                self.applied = reading.clone();
                self.apply(&access);
            }
            previous = reading;
        }
    }

    /// Installs the valid lines, so that a mistake elsewhere in the file does not cancel a revocation.
    fn apply(&self, access: &AccessControl) {
        let lines = match parse(&self.path, &self.applied) {
            Ok(lines) => lines,
            Err(error) if self.applied.as_ref().is_err_and(|kind| is_transient(*kind)) => {
                tracing::error!("{}; the previous key pairs remain valid", error.message());
                return;
            }
            Err(error) => {
                tracing::error!("{}; its key pairs are removed", error.message());
                Vec::new()
            }
        };
        for error in lines.iter().filter_map(|line| line.as_ref().err()).take(MAX_LOGGED_LINES) {
            tracing::error!("{}; the line is ignored", error.message());
        }
        let total = lines.len();
        let pairs: Pairs = lines.into_iter().flatten().collect();
        let (file, ignored) = (self.path.display(), total - pairs.len());
        tracing::info!(%file, pairs = pairs.len(), ignored, "key pairs reloaded");
        self.install(access, pairs);
    }

    fn install(&self, access: &AccessControl, pairs: Pairs) {
        let pairs = self.fixed.iter().cloned().chain(pairs).collect();
        access.set_pairs(pairs, self.admins.clone(), self.databases.clone());
    }
}

/// Whether an error can occur although nobody changed the file, as when the process is out of file descriptors.
fn is_transient(kind: ErrorKind) -> bool {
    !matches!(
        kind,
        ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::IsADirectory | ErrorKind::FileTooLarge
    )
}

fn read(path: &Path) -> Reading {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| error.kind())?;
    file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(|error| error.kind())?;
    if bytes.len() as u64 > MAX_FILE_BYTES { Err(ErrorKind::FileTooLarge) } else { Ok(bytes) }
}

/// The pair or the error of each `key,secret` line of a file. Errors name the line, but do not quote it.
fn parse(path: &Path, reading: &Reading) -> Result<Vec<Result<(String, String)>>> {
    let unreadable = |cause: &dyn std::fmt::Display| {
        // The setting may hold a pair instead of a path.
        let path = Some(shown(path)).filter(|text| reading.is_ok() || !text.contains(','));
        let path = path.as_deref().unwrap_or("the file that auth.pairs_file names");
        Error::new(Code::Config, format!("cannot read {path}: {cause}"))
            .with("field", "auth.pairs_file")
            .hint("specify a UTF-8 text file of at most 1 MiB with one key,secret per line")
    };
    let bytes = reading.as_ref().map_err(|kind| match kind {
        ErrorKind::NotFound => unreadable(&"the file does not exist"),
        kind => unreadable(kind),
    })?;
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err(unreadable(&"it is encoded as UTF-16"));
    }
    let text = String::from_utf8_lossy(bytes).replace("\r\n", "\n");
    let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim).zip(1..);
    let pair = |(line, number): (&str, usize)| {
        parse_pair_at(line, &format!("line {number} of {}", path.display()))
            .map_err(|error| error.with("field", "auth.pairs_file").with("line", number))
    };
    Ok(lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')).map(pair).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(bytes: &[u8]) -> Result<Vec<String>> {
        let pairs = parse(Path::new("pairs.txt"), &Ok(bytes.to_vec()))?;
        pairs.into_iter().map(|pair| pair.map(|(key, secret)| format!("{key}={secret}"))).collect()
    }

    #[test]
    fn a_file_may_have_a_byte_order_mark_comments_and_windows_line_endings() {
        let bytes = b"\xef\xbb\xbfapp,one \r\n\r\n  # caf\xe9\r\napp, t#wo";
        assert_eq!(parsed(bytes).unwrap(), ["app=one", "app=t#wo"]);
        assert!(parsed(b"").unwrap().is_empty());
    }

    #[test]
    fn an_error_names_the_line_but_not_the_secret() {
        let error = parsed(b"# keys\napp,one\napp hunter2\n").unwrap_err();
        assert_eq!(error.message(), "line 3 of pairs.txt is invalid: it has no comma");
        assert!(!format!("{error:?}").contains("hunter2"));
        assert_eq!(
            parsed(b"\xff\xfea\0").unwrap_err().message(),
            "cannot read pairs.txt: it is encoded as UTF-16"
        );
        for pair in ["app,hunter2", "app:hunter2"] {
            let error = parse(Path::new(pair), &Err(ErrorKind::NotFound)).unwrap_err();
            assert!(!format!("{error:?}").contains("hunter2"));
        }
    }
}
