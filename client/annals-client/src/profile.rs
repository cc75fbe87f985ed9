//! The profile: the endpoints of a cluster and the client's credential.

use std::fmt;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_transport::client::Bearer;
use annals_transport::secrets::{is_pem_text, shown};
use annals_transport::settings::{ACCESS_KEY_VARIABLE, Kind, Origin, environment};
use annals_transport::{Settings, TlsFiles, TlsIdentity};
use serde::{Deserialize, Serialize};

use crate::Result;

/// The environment variable that names a profile file.
pub const PROFILE_VARIABLE: &str = "ANNALS_PROFILE";
/// The default location of the profile.
pub const DEFAULT_PROFILE: &str = ".annals/profile.toml";
/// The value of [`Profile::key`] for an access key that the environment provides.
const KEY_IN_ENVIRONMENT: &str = "$ANNALS_ACCESS_KEY";

/// Endpoints and the credential. Paths are relative to the profile file. PEM text can be given instead of the path of a
/// PEM file; `Debug` and errors never show it.
///
/// | `cert` | `key` | Credential |
/// |---|---|---|
/// | a PEM file or text | a PEM file or text | The certificate |
/// | empty | a profile file, or `$ANNALS_ACCESS_KEY` | The `access_key` of that file, or the variable |
/// | empty | empty | None, for a server that runs with `--no-auth` |
///
/// For a credential in memory, use [`Client::with_bearer`](crate::Client::with_bearer).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// The peer servers, as `host:port`. They receive queries and transactions.
    pub endpoints: Vec<String>,
    /// The transactors, as `host:port`. They receive catalog and administration requests.
    #[serde(default)]
    pub transactors: Vec<String>,
    /// The PEM file of the CA that signs the servers' certificates.
    pub ca: PathBuf,
    /// The PEM file of the client certificate. Empty if the client has none.
    pub cert: PathBuf,
    /// The PEM file of the client's private key or, without a certificate, the source of the access key.
    pub key: PathBuf,
}

/// The keys of a profile file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProfileFile {
    endpoints: Vec<String>,
    #[serde(default)]
    transactors: Vec<String>,
    ca: PathBuf,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    access_key: Option<String>,
}

/// The access key among the settings of a profile.
#[derive(Deserialize)]
struct AccessKey {
    access_key: String,
}

impl Profile {
    /// The path of the profile: `given`, otherwise `$ANNALS_PROFILE`, otherwise `./.annals/profile.toml`.
    #[must_use]
    pub fn locate(given: Option<&Path>) -> PathBuf {
        match (given, std::env::var_os(PROFILE_VARIABLE)) {
            (Some(path), _) => path.to_path_buf(),
            (None, Some(path)) => path.into(),
            (None, None) => DEFAULT_PROFILE.into(),
        }
    }

    /// Loads the file that [`Profile::locate`] selects. The variables `ANNALS_ENDPOINTS`, `ANNALS_TRANSACTORS`,
    /// `ANNALS_CA`, `ANNALS_CERT`, `ANNALS_KEY` and `ANNALS_ACCESS_KEY` override its values, and can be used without a
    /// file.
    ///
    /// # Errors
    /// As [`Profile::load`].
    pub fn find(given: Option<&Path>) -> Result<Profile> {
        let file = Self::locate(given);
        let is_named = given.is_some() || std::env::var_os(PROFILE_VARIABLE).is_some();
        let settings = match is_named || file.exists() {
            true => Settings::of_process(Kind::Profile, Some(&file), &[]).map_err(absent(&file))?,
            false => Settings::of_process(Kind::Profile, None, &[])?,
        };
        let is_set = |key: &str| matches!(settings.lookup(key), Ok(Some(_)));
        match settings.path().is_some() || ["endpoints", "transactors", "ca"].into_iter().any(is_set) {
            true => Self::of(&settings),
            false => Self::load(&file),
        }
    }

    /// Reads a profile and resolves its paths relative to the directory that contains it. Of the environment, only
    /// `ANNALS_ACCESS_KEY` applies, so that a program that is given a key never uses the certificate in the file.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, or `CONFIG` with the invalid line.
    pub fn load(file: &Path) -> Result<Profile> {
        Self::of(&with_key_variable(Settings::file(file).map_err(absent(file))?)?)
    }

    /// Builds a profile from `settings`. An access key takes precedence over a certificate.
    ///
    /// # Errors
    /// `CONFIG` with the location of the invalid setting.
    pub fn of(settings: &Settings) -> Result<Profile> {
        let ProfileFile { endpoints, transactors, ca, cert, key, access_key } = settings.read()?;
        if endpoints.is_empty() && transactors.is_empty() {
            return Err(Error::new(Code::Config, "the profile does not list any endpoints")
                .with("field", "endpoints"));
        }
        if endpoints.iter().chain(&transactors).any(|endpoint| may_be_key(endpoint)) {
            return Err(Error::new(
                Code::Config,
                "an endpoint of the profile resembles a key, and is not shown",
            )
            .hint("use host:port, for example localhost:4400")
            .with("field", "endpoints"));
        }
        let resolved = |name: &str, mut path: PathBuf| {
            settings.resolve_path(name, &mut path);
            path
        };
        let given = |path: Option<PathBuf>| path.filter(|path| !is_empty(path));
        let (cert, key) = match (access_key, given(cert), given(key)) {
            (Some(access_key), ..) => (PathBuf::new(), source_of(&access_key, settings)?),
            (None, Some(cert), Some(key)) => (resolved("cert", cert), resolved("key", key)),
            (None, None, None) => (PathBuf::new(), PathBuf::new()),
            (None, Some(_), None) => return Err(incomplete("cert", "key")),
            (None, None, Some(_)) => return Err(incomplete("key", "cert")),
        };
        Ok(Profile { endpoints, transactors, ca: resolved("ca", ca), cert, key })
    }

    /// Reads the CA certificate, and the client certificate if there is one.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND` or `CONFIG`, naming the file.
    pub fn tls(&self) -> Result<TlsIdentity> {
        let Profile { ca, cert, key, .. } = self.clone();
        match is_empty(&cert) {
            true => TlsIdentity::anonymous(ca),
            false => TlsIdentity::load(TlsFiles { ca, cert, key }),
        }
    }

    /// Reads the access key, if the profile has one.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND` or `CONFIG` if its source no longer has a valid key.
    pub fn bearer(&self) -> Result<Option<Bearer>> {
        self.access_key()?.as_deref().map(Bearer::new).transpose()
    }

    fn access_key(&self) -> Result<Option<String>> {
        if !is_empty(&self.cert) || is_empty(&self.key) {
            return Ok(None);
        }
        let settings = match self.key == Path::new(KEY_IN_ENVIRONMENT) {
            true => with_key_variable(Settings::default())?,
            false if is_pem_text(&self.key) => Settings::default(),
            false => Settings::file(&self.key)?,
        };
        // The parser's message could quote a private key.
        let AccessKey { access_key } = settings.read().map_err(|_| {
            Error::new(
                Code::Config,
                format!("the profile has no cert, and {} has no access key", shown(&self.key)),
            )
            .hint("set cert to use a certificate")
        })?;
        Ok(Some(access_key))
    }

    /// Writes the profile atomically. PEM text and an access key from a file are written too, and only the owner can
    /// then read the profile. An access key from the environment is not written.
    ///
    /// # Errors
    /// `STORAGE` if the directory is not writable; those of [`Profile::bearer`].
    pub fn save(&self, file: &Path) -> Result<()> {
        let access_key = if self.key == Path::new(KEY_IN_ENVIRONMENT) { None } else { self.access_key()? };
        let has_text = [&self.ca, &self.cert, &self.key].into_iter().any(|value| is_pem_text(value));
        let mode = if access_key.is_some() || has_text { 0o600 } else { 0o666 };
        let Profile { endpoints, transactors, ca, cert, key } = self.clone();
        let (cert, key) = (!is_empty(&cert)).then_some((cert, key)).unzip();
        let contents = ProfileFile { endpoints, transactors, ca, cert, key, access_key };
        let text = toml::to_string(&contents).expect("a profile is plain data");
        let draft = file.with_extension("toml.new");
        // A leftover draft would keep its permissions.
        let _ = std::fs::remove_file(&draft);
        let created = std::fs::File::options().write(true).create_new(true).mode(mode).open(&draft);
        let written = created.and_then(|mut created| created.write_all(text.as_bytes()));
        written.and_then(|()| std::fs::rename(&draft, file)).map_err(|error| {
            Error::new(Code::Storage, format!("cannot write the profile {}: {error}", file.display()))
        })
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Profile")
            .field("endpoints", &self.endpoints)
            .field("transactors", &self.transactors)
            .field("ca", &shown(&self.ca))
            .field("cert", &shown(&self.cert))
            .field("key", &shown(&self.key))
            .finish()
    }
}

/// Whether `endpoint` lacks a port and must not be shown. A generated host name alone can resemble a key.
fn may_be_key(endpoint: &str) -> bool {
    let port = endpoint.rsplit_once(':').and_then(|(_, port)| port.trim_end_matches('/').parse::<u16>().ok());
    port.is_none() && shown(endpoint) != endpoint
}

fn is_empty(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

/// Applies `ANNALS_ACCESS_KEY` or its `_FILE` form, and no other variable.
fn with_key_variable(settings: Settings) -> Result<Settings> {
    let variables = environment().filter(|(name, _)| name.starts_with(ACCESS_KEY_VARIABLE));
    settings.with_variables(Kind::Profile, variables)
}

/// Validates the access key of `settings`, and returns where it can be read again.
fn source_of(access_key: &str, settings: &Settings) -> Result<PathBuf> {
    let (source, place) = match (settings.lookup("access_key")?, settings.path()) {
        (Some((_, Origin::Variable(name))), _) => (KEY_IN_ENVIRONMENT.into(), name),
        (Some((_, Origin::File(line))), Some(file)) => {
            (file.into(), format!("{}: line {line}", file.display()))
        }
        _ => {
            return Err(Error::new(
                Code::Config,
                "access_key cannot be set by a flag, which other users can see",
            )
            .hint("set it in the profile or in ANNALS_ACCESS_KEY"));
        }
    };
    Bearer::new(access_key).map(|_| source).map_err(|error| {
        Error::new(Code::Config, format!("{place}: {}", error.message()))
            .hint(error.hint_text().unwrap_or_default())
            .with("field", "access_key")
    })
}

fn incomplete(present: &str, missing: &str) -> Error {
    Error::new(Code::Config, format!("the profile sets {present}, but not {missing}"))
        .hint("set both cert and key to use a certificate, or set access_key")
        .with("field", missing)
}

/// Adds a hint to the error for a missing profile.
fn absent(file: &Path) -> impl FnOnce(Error) -> Error {
    move |error| match error.code() {
        Code::FileNotFound if !file.exists() => error.hint(
            "start a server with 'annals dev', or specify a profile with --profile FILE or $ANNALS_PROFILE",
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_profile_loads_with_paths_beside_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("profile.toml");
        let profile = Profile {
            endpoints: vec!["127.0.0.1:1".into()],
            transactors: vec!["127.0.0.1:2".into()],
            ca: "ca.pem".into(),
            cert: "client.pem".into(),
            key: "client.key".into(),
        };
        profile.save(&file).unwrap();
        let loaded = Profile::load(&file).unwrap();
        assert_eq!(loaded.endpoints, profile.endpoints);
        assert_eq!(loaded.ca, directory.path().join("ca.pem"));
        std::fs::write(&file, "endpoints = [\"a:1\"]\nport = 1\n").unwrap();
        let error = Profile::load(&file).unwrap_err();
        assert_eq!(error.code(), Code::Config);
        assert!(error.message().contains("port"), "{error}");
    }

    #[test]
    fn pem_text_is_saved_for_the_owner_only_and_is_never_shown() {
        use std::os::unix::fs::PermissionsExt;

        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("profile.toml");
        let key = "-----BEGIN PRIVATE KEY-----\nhunter2//\n-----END PRIVATE KEY-----\n";
        let (endpoints, transactors) = (vec!["a:1".into()], Vec::new());
        let profile = Profile { endpoints, transactors, ca: key.into(), cert: key.into(), key: key.into() };
        profile.save(&file).unwrap();
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(Profile::load(&file).unwrap().key.to_str(), Some(key));
        let without_cert = Profile { cert: PathBuf::new(), ..profile.clone() };
        let printed =
            format!("{profile:?} {:?} {:?}", profile.tls().err(), without_cert.bearer().unwrap_err());
        assert!(!printed.contains("hunter2") && printed.contains("ca (PEM text)"), "{printed}");
    }

    #[test]
    fn an_access_key_replaces_the_certificate_and_is_never_shown() {
        use std::os::unix::fs::PermissionsExt;

        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("profile.toml");
        let load = |more: &str| {
            std::fs::write(&file, format!("endpoints = ['a:1']\nca = '/ca.pem'\n{more}\n")).unwrap();
            Profile::load(&file)
        };
        let profile = load("cert = 'admin.pem'\nkey = 'admin.key'\naccess_key = ' me:hunter2 '").unwrap();
        assert_eq!((profile.cert.as_path(), profile.key.as_path()), (Path::new(""), file.as_path()));
        profile.save(&file).unwrap();
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let request = Profile::load(&file).unwrap().bearer().unwrap().unwrap().request(()).unwrap();
        assert_eq!(request.metadata().get("authorization").unwrap(), "Bearer me:hunter2");
        assert!(load("").unwrap().bearer().unwrap().is_none());
        assert_eq!(profile.bearer().unwrap_err().code(), Code::Config, "the key has been removed");
        for (invalid, expected) in [
            ("cert = 'a'\nkey = 'b'\naccess_key = ''", "line 5: the access key is empty"),
            ("access_key = 'Bearer hunter2'", "line 3: character 7"),
            ("access_key = hunter2", "line 3"),
            ("acces_key = 'hunter2'", "line 3: unknown field"),
            ("access_key = ['hunter2']", "line 3"),
            ("key = 'hunter2'", "sets key, but not cert"),
        ] {
            let error = load(invalid).unwrap_err();
            assert!(error.message().contains(expected), "{error}");
            assert!(!format!("{error:?}").contains("hunter2"), "{error}");
        }
    }
}
