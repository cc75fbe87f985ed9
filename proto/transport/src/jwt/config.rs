//! The `[jwt]` table.

use std::net::IpAddr;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use http::Uri;
use jsonwebtoken::Algorithm;
use serde::Deserialize;

use super::signatures::ALGORITHMS;
use crate::process::settings::Settings;
use crate::telemetry::https;

const SECURE_URL: &str = "an https URL without credentials (plain http is allowed only on loopback)";

/// The `[jwt]` table of a peer server's configuration. JWTs are accepted only if it has an issuer.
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
        Self {
            issuer: None,
            audience: None,
            algorithms: None,
            jwks_url: None,
            jwks_file: None,
            ca: None,
            subject_claim: "sub".to_owned(),
            refresh_ms: 300_000,
        }
    }
}

impl JwtConfig {
    /// Whether JWTs are accepted.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.issuer().is_some()
    }

    /// Checks the keys, without reading any file.
    ///
    /// # Errors
    /// [`Code::Config`], naming the key.
    pub fn check(&self) -> Result<(), Error> {
        if !self.is_enabled() {
            let is_meant = self.audience().is_some() || self.jwks_url.is_some() || self.jwks_file.is_some();
            return if is_meant { Err(invalid("issuer", "set if other jwt keys are")) } else { Ok(()) };
        }
        if self.audience().is_none() {
            let error = invalid("audience", "set if 'jwt.issuer' is");
            return Err(
                error.hint("without it, a token for any other application of the provider would be valid")
            );
        }
        if self.subject_claim.is_empty() {
            return Err(invalid("subject_claim", "the name of a claim"));
        }
        if !(1_000..=86_400_000).contains(&self.refresh_ms) {
            return Err(invalid("refresh_ms", "between 1000 and 86400000"));
        }
        self.allowed_algorithms()?;
        match (&self.jwks_file, &self.jwks_url) {
            (Some(_), Some(_)) => Err(invalid("jwks_file", "unset if 'jwt.jwks_url' is set")),
            (Some(_), None) => Ok(()),
            (None, _) => self.url().map(drop),
        }
    }

    /// Resolves relative paths against the directory of the configuration file.
    pub fn resolve_paths(&mut self, settings: &Settings) {
        for (key, path) in [("jwt.jwks_file", &mut self.jwks_file), ("jwt.ca", &mut self.ca)] {
            if let Some(path) = path {
                settings.resolve_path(key, path);
            }
        }
    }

    pub(super) fn issuer(&self) -> Option<&str> {
        self.issuer.as_deref().filter(|text| !text.is_empty())
    }

    pub(super) fn audience(&self) -> Option<&str> {
        self.audience.as_deref().filter(|text| !text.is_empty())
    }

    pub(super) fn allowed_algorithms(&self) -> Result<Vec<Algorithm>, Error> {
        let Some(names) = &self.algorithms else { return Ok(ALGORITHMS.to_vec()) };
        let parse = |name: &String| name.parse().ok().filter(|algorithm| ALGORITHMS.contains(algorithm));
        let parsed: Option<Vec<Algorithm>> = names.iter().map(parse).collect();
        parsed.filter(|algorithms| !algorithms.is_empty()).ok_or_else(|| {
            invalid("algorithms", &format!("one or more of {ALGORITHMS:?}"))
                .hint("algorithms with a shared secret, such as HS256, are not supported")
        })
    }

    /// The URL of the key set, or else that of the issuer's discovery document.
    pub(super) fn url(&self) -> Result<Uri, Error> {
        if let Some(text) = &self.jwks_url {
            return secure_url(text, true).ok_or_else(|| invalid("jwks_url", SECURE_URL));
        }
        let issuer = self.issuer().unwrap_or_default().trim_end_matches('/');
        secure_url(&format!("{issuer}/.well-known/openid-configuration"), true).ok_or_else(|| {
            invalid("issuer", SECURE_URL).hint("for any other issuer, set jwt.jwks_url or jwt.jwks_file")
        })
    }
}

/// Parses an `https` URL, or with `allows_loopback` also a plain `http` URL of this host.
pub(super) fn secure_url(text: &str, allows_loopback: bool) -> Option<Uri> {
    https::url(text).filter(|url| !https::is_plain(url) || (allows_loopback && is_loopback(url)))
}

pub(super) fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn invalid(key: &str, expected: &str) -> Error {
    Error::new(Code::Config, format!("'jwt.{key}' must be {expected}")).with("field", format!("jwt.{key}"))
}
