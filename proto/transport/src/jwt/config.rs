//! The settings of a single issuer, for programs that build them in code.

use std::path::PathBuf;

use annals_edn::Error;
use serde::Deserialize;

use super::issuers::JwtIssuers;
use crate::process::settings::Settings;

/// The basic keys of the `[jwt]` table; [`JwtIssuers`] has all of them. JWTs are accepted only if it has an issuer.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct JwtConfig {
    /// The exact value of the claim `iss`.
    pub issuer: Option<String>,
    /// A value that the claim `aud` must include. Required with an issuer.
    pub audience: Option<String>,
    /// The allowed signature algorithms. If unset, all that are supported.
    pub algorithms: Option<Vec<String>>,
    /// The URL of the provider's key set. Without it and `jwks_file`, it is discovered from the issuer.
    pub jwks_url: Option<String>,
    /// A file with the provider's key set.
    pub jwks_file: Option<PathBuf>,
    /// The PEM file of the CA that signed the provider's TLS certificate, if the system does not trust it.
    pub ca: Option<PathBuf>,
    /// The claim that names the principal.
    pub subject_claim: String,
    /// The interval at which the key set is loaded again.
    pub refresh_ms: u64,
}

impl Default for JwtConfig {
    fn default() -> Self {
        let JwtIssuers {
            issuer,
            audience,
            algorithms,
            jwks_url,
            jwks_file,
            ca,
            subject_claim,
            refresh_ms,
            ..
        } = JwtIssuers::default();
        Self { issuer, audience, algorithms, jwks_url, jwks_file, ca, subject_claim, refresh_ms }
    }
}

impl From<JwtConfig> for JwtIssuers {
    fn from(config: JwtConfig) -> Self {
        let JwtConfig { issuer, audience, algorithms, jwks_url, jwks_file, ca, subject_claim, refresh_ms } =
            config;
        Self {
            issuer,
            audience,
            algorithms,
            jwks_url,
            jwks_file,
            ca,
            subject_claim,
            refresh_ms,
            ..Self::default()
        }
    }
}

impl JwtConfig {
    /// Whether JWTs are accepted.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.issuer.as_ref().is_some_and(|issuer| !issuer.is_empty())
    }

    /// Checks the keys, without reading any file.
    ///
    /// # Errors
    /// `CONFIG`, naming the key.
    pub fn check(&self) -> Result<(), Error> {
        JwtIssuers::from(self.clone()).check()
    }

    /// Resolves relative paths against the directory of the configuration file.
    pub fn resolve_paths(&mut self, settings: &Settings) {
        let mut resolved = JwtIssuers::from(self.clone());
        resolved.resolve_paths(settings);
        (self.jwks_file, self.ca) = (resolved.jwks_file, resolved.ca);
    }
}
