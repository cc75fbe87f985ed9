//! The `[jwt]` table with its `[[jwt.issuers]]`.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use annals_transport::settings::Settings;
use http::Uri;
#[cfg(feature = "jwt")]
use jsonwebtoken::Algorithm;
use serde::Deserialize;

#[cfg(feature = "jwt")]
use super::verifier::signatures::{self, ALGORITHMS};
use crate::auth::issuer;
use crate::telemetry::https;

const SECURE_URL: &str = "an https URL without credentials (plain http is allowed only on loopback)";

/// The `[jwt]` table of a server's configuration: the default issuer, and the named ones in `issuers`. Each of those has
/// the same keys, and inherits none. docs/configuration.md describes them.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct JwtConfig {
    /// Set only for a named issuer.
    pub name: Option<String>,
    /// The exact value of the claim `iss`. Without one, no JWT is accepted.
    pub issuer: Option<String>,
    /// A value that the audience claim must include.
    pub audience: Option<String>,
    /// Further accepted audiences.
    pub audiences: Vec<String>,
    /// The claim that has the audience.
    pub audience_claim: String,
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
    /// The named issuers.
    pub issuers: Vec<JwtConfig>,
}

impl Default for JwtConfig {
    fn default() -> Self {
        Self {
            name: None,
            issuer: None,
            audience: None,
            audiences: Vec::new(),
            audience_claim: "aud".to_owned(),
            algorithms: None,
            jwks_url: None,
            jwks_file: None,
            ca: None,
            subject_claim: "sub".to_owned(),
            refresh_ms: 300_000,
            issuers: Vec::new(),
        }
    }
}

impl JwtConfig {
    /// Checks the keys, without reading any file.
    ///
    /// # Errors
    /// [`Code::Config`], naming the key.
    pub fn check(&self) -> Result<(), Error> {
        if self.name.is_some() {
            return Err(invalid_key("jwt.name", "unset").hint("only the entries of jwt.issuers have names"));
        }
        self.check_own()?;
        let (mut names, mut issuers) = (HashSet::new(), HashSet::<&str>::from_iter(self.issuer()));
        for entry in &self.issuers {
            if !entry.name.as_deref().is_some_and(|name| issuer::is_name(name) && names.insert(name)) {
                let expected = "a list of tables, each with a different name";
                return Err(invalid_key("jwt.issuers", expected).hint(issuer::NAME_HINT));
            }
            if !entry.issuer().is_some_and(|issuer| issuers.insert(issuer)) {
                let error = entry.invalid("issuer", "set, and differ from every other issuer");
                return Err(error.hint("list several audiences of one issuer in its key audiences"));
            }
            if !entry.issuers.is_empty() {
                return Err(entry.invalid("issuers", "unset"));
            }
            entry.check_own()?;
        }
        Ok(())
    }

    /// Resolves relative paths against the directory of the configuration file.
    pub fn resolve_paths(&mut self, settings: &Settings) {
        let own = [("jwt.jwks_file", &mut self.jwks_file), ("jwt.ca", &mut self.ca)];
        let named = self.issuers.iter_mut().flat_map(|entry| [&mut entry.jwks_file, &mut entry.ca]);
        for (key, path) in own.into_iter().chain(named.map(|path| ("jwt.issuers", path))) {
            path.iter_mut().for_each(|path| settings.resolve_path(key, path));
        }
    }

    pub(super) fn issuer(&self) -> Option<&str> {
        self.issuer.as_deref().filter(|text| !text.is_empty())
    }

    /// `audience` and `audiences` together.
    pub(super) fn all_audiences(&self) -> Vec<String> {
        self.audience.iter().chain(&self.audiences).filter(|text| !text.is_empty()).cloned().collect()
    }

    #[cfg(not(feature = "jwt"))]
    fn allowed_algorithms(&self) -> Result<(), Error> {
        Err(Error::missing_feature("jwt", "JWTs"))
    }

    #[cfg(feature = "jwt")]
    pub(super) fn allowed_algorithms(&self) -> Result<Vec<Algorithm>, Error> {
        let Some(names) = &self.algorithms else { return Ok(ALGORITHMS.to_vec()) };
        let parsed: Option<Vec<Algorithm>> = names.iter().map(|name| signatures::algorithm(name)).collect();
        parsed.filter(|algorithms| !algorithms.is_empty()).ok_or_else(|| {
            self.invalid("algorithms", &format!("one or more of {ALGORITHMS:?}"))
                .hint("algorithms with a shared secret, such as HS256, are not supported")
        })
    }

    /// The URL of the key set, or else that of the issuer's discovery document.
    pub(super) fn url(&self) -> Result<Uri, Error> {
        if let Some(text) = &self.jwks_url {
            return secure_url(text, true).ok_or_else(|| self.invalid("jwks_url", SECURE_URL));
        }
        let issuer = self.issuer().unwrap_or_default().trim_end_matches('/');
        secure_url(&format!("{issuer}/.well-known/openid-configuration"), true).ok_or_else(|| {
            let (url, file) = (self.path("jwks_url"), self.path("jwks_file"));
            self.invalid("issuer", SECURE_URL).hint(format!("for any other issuer, set {url} or {file}"))
        })
    }

    /// How messages refer to `key`: `jwt.ca`, or `jwt.issuers[NAME].ca`.
    pub(super) fn path(&self, key: &str) -> String {
        self.name.as_ref().map_or_else(|| format!("jwt.{key}"), |name| format!("jwt.issuers[{name}].{key}"))
    }

    /// Checks the keys other than `name` and `issuers`.
    fn check_own(&self) -> Result<(), Error> {
        let has_audience = !self.all_audiences().is_empty();
        if self.issuer().is_none() {
            let is_meant = has_audience || self.jwks_url.is_some() || self.jwks_file.is_some();
            return if is_meant { Err(self.invalid("issuer", "set if other jwt keys are")) } else { Ok(()) };
        }
        if !has_audience {
            let error = self.invalid("audience", &format!("set if '{}' is", self.path("issuer")));
            return Err(
                error.hint("without it, a token for any other application of the provider would be valid")
            );
        }
        for (key, claim) in [("subject_claim", &self.subject_claim), ("audience_claim", &self.audience_claim)]
        {
            if claim.is_empty() {
                return Err(self.invalid(key, "the name of a claim"));
            }
        }
        if !(1_000..=86_400_000).contains(&self.refresh_ms) {
            return Err(self.invalid("refresh_ms", "between 1000 and 86400000"));
        }
        self.allowed_algorithms()?;
        match (&self.jwks_file, &self.jwks_url) {
            (Some(_), Some(_)) => {
                Err(self.invalid("jwks_file", &format!("unset if '{}' is set", self.path("jwks_url"))))
            }
            (Some(_), None) => Ok(()),
            (None, _) => self.url().map(drop),
        }
    }

    fn invalid(&self, key: &str, expected: &str) -> Error {
        invalid_key(&self.path(key), expected)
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

fn invalid_key(path: &str, expected: &str) -> Error {
    Error::new(Code::Config, format!("'{path}' must be {expected}")).with("field", path)
}
