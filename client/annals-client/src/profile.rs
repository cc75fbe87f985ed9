//! The profile: the endpoints of a cluster and the client's certificate.

use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_transport::Settings;
use annals_transport::process::settings::Kind;
use serde::{Deserialize, Serialize};

use crate::Result;

/// The environment variable that names a profile file.
pub const PROFILE_VARIABLE: &str = "ANNALS_PROFILE";
/// The default location of the profile.
pub const DEFAULT_PROFILE: &str = ".annals/profile.toml";

/// Endpoints and credentials. Paths are relative to the profile file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// The peer servers, as `host:port`. They receive queries and transactions.
    pub endpoints: Vec<String>,
    /// The transactors, as `host:port`. They receive catalog and administration requests.
    #[serde(default)]
    pub transactors: Vec<String>,
    /// The PEM file of the CA that signs the servers' certificates.
    pub ca: PathBuf,
    /// The PEM file of the client certificate.
    pub cert: PathBuf,
    /// The PEM file of the client's private key.
    pub key: PathBuf,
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
    /// `ANNALS_CA`, `ANNALS_CERT` and `ANNALS_KEY` override its values, and can be used without a file.
    ///
    /// # Errors
    /// As [`Profile::load`].
    pub fn find(given: Option<&Path>) -> Result<Profile> {
        let file = Self::locate(given);
        let is_named = given.is_some() || std::env::var_os(PROFILE_VARIABLE).is_some();
        let settings = match is_named || file.exists() {
            true => Settings::of_process(Kind::Profile, Some(&file), &[]).map_err(absent)?,
            false => Settings::of_process(Kind::Profile, None, &[])?,
        };
        if settings.is_empty() { Self::load(&file) } else { Self::of(&settings) }
    }

    /// Reads a profile and resolves its paths relative to the directory that contains it.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, or `CONFIG` with the invalid line.
    pub fn load(file: &Path) -> Result<Profile> {
        Self::of(&Settings::file(file).map_err(absent)?)
    }

    /// Builds a profile from `settings`.
    ///
    /// # Errors
    /// `CONFIG` with the location of the invalid setting.
    pub fn of(settings: &Settings) -> Result<Profile> {
        let mut profile: Profile = settings.read()?;
        if profile.endpoints.is_empty() && profile.transactors.is_empty() {
            return Err(Error::new(Code::Config, "the profile does not list any endpoints")
                .with("field", "endpoints"));
        }
        for (key, path) in [("ca", &mut profile.ca), ("cert", &mut profile.cert), ("key", &mut profile.key)] {
            settings.resolve_path(key, path);
        }
        Ok(profile)
    }

    /// Writes the profile atomically.
    ///
    /// # Errors
    /// `STORAGE` if the directory is not writable.
    pub fn save(&self, file: &Path) -> Result<()> {
        let text = toml::to_string(self).expect("a profile is plain data");
        let draft = file.with_extension("toml.new");
        std::fs::write(&draft, text).and_then(|()| std::fs::rename(&draft, file)).map_err(|error| {
            Error::new(Code::Storage, format!("cannot write the profile {}: {error}", file.display()))
        })
    }
}

/// Adds a hint to the error for a missing profile.
fn absent(error: Error) -> Error {
    match error.code() {
        Code::FileNotFound => error.hint(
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
        let folder = std::env::temp_dir().join(format!("annals-profile-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("profile.toml");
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
        assert_eq!(loaded.ca, folder.join("ca.pem"));
        std::fs::write(&file, "endpoints = [\"a:1\"]\nport = 1\n").unwrap();
        let error = Profile::load(&file).unwrap_err();
        assert_eq!(error.code(), Code::Config);
        assert!(error.message().contains("port"), "{error}");
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
