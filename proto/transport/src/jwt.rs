//! Verifies the JWTs of an OIDC provider. See docs/security.md.
//!
//! The `jsonwebtoken` crate parses and validates a token, with the signatures of [`signatures`]. [`key_store`] holds the
//! provider's keys, and loads them again from their [`source`]. Verification itself does no I/O. This module does not
//! know grants: it returns a subject and its [`claims`] to the authorization middleware, which caches the result.

mod claims;
mod config;
mod key_set;
mod key_store;
mod signatures;
mod source;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation};
use serde_json::{Map, Value};

use crate::auth::{TokenVerifier, VerifiedToken};
pub use config::JwtConfig;
use key_set::Key;
use key_store::KeyStore;
use source::Source;

/// The size of the largest token that is accepted. All headers of a request must fit into 16 KiB.
const MAX_JWT_BYTES: usize = 12 << 10;
/// How far the clocks of the provider and of this server may differ.
const LEEWAY_SECONDS: u64 = 30;

/// The verifier for the tokens of one issuer.
pub struct JwtVerifier {
    issuer: String,
    audience: String,
    subject_claim: String,
    algorithms: Vec<Algorithm>,
    refresh_interval: Duration,
    keys: Arc<KeyStore>,
}

impl JwtVerifier {
    /// Creates a verifier, or returns `None` if `config` has no issuer. It reads a key file at once, but does not contact
    /// the provider, so a server can start while its provider is down.
    ///
    /// A program that uses `jsonwebtoken` with a crypto provider of its own must install it before this call. Otherwise
    /// the process gets one that can only verify.
    ///
    /// # Errors
    /// [`Code::Config`] if a key is invalid, or a file cannot be used.
    pub fn new(config: &JwtConfig) -> Result<Option<Arc<Self>>, Error> {
        config.check()?;
        let (Some(issuer), Some(audience)) = (config.issuer(), config.audience()) else { return Ok(None) };
        signatures::install();
        Ok(Some(Arc::new(Self {
            issuer: issuer.to_owned(),
            audience: audience.to_owned(),
            subject_claim: config.subject_claim.clone(),
            algorithms: config.allowed_algorithms()?,
            refresh_interval: Duration::from_millis(config.refresh_ms),
            keys: KeyStore::new(Source::new(config)?)?,
        })))
    }

    /// Loads the keys now and then periodically. It never returns; run it as a task.
    pub async fn keep_fresh(self: Arc<Self>) {
        self.keys.keep_fresh(self.refresh_interval).await;
    }

    fn header(&self, token: &str) -> Result<Header, Error> {
        if token.len() > MAX_JWT_BYTES {
            let error = rejected(format!("the JWT exceeds the maximum size of {MAX_JWT_BYTES} bytes"));
            return Err(error.hint("configure the provider to put fewer claims into the token"));
        }
        match jsonwebtoken::decode_header(token) {
            Ok(header) if self.algorithms.contains(&header.alg) => Ok(header),
            Err(error) if !matches!(error.kind(), ErrorKind::Json(cause) if cause.is_data()) => {
                Err(malformed())
            }
            // The header is JSON, so its algorithm is at fault. `none` ends up here.
            _ => {
                let allowed: Vec<String> = self.algorithms.iter().map(|known| format!("{known:?}")).collect();
                let error = rejected("the JWT is not signed with an allowed algorithm");
                Err(error.hint(format!("this server accepts {}", allowed.join(", "))))
            }
        }
    }

    /// The payload of a valid token, or `None` if none of `keys` signed it.
    fn payload(
        &self,
        token: &str,
        keys: &[&Key],
        algorithm: Algorithm,
    ) -> Result<Option<Map<String, Value>>, Error> {
        let mut validation = Validation::new(algorithm);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&[&self.audience]);
        (validation.leeway, validation.validate_nbf) = (LEEWAY_SECONDS, true);
        for key in keys.iter().filter(|key| key.algorithms.contains(&algorithm)) {
            match jsonwebtoken::decode(token, &key.material, &validation) {
                Ok(decoded) => return Ok(Some(decoded.claims)),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                Err(error) => return Err(self.explain(error.kind())),
            }
        }
        Ok(None)
    }

    /// The error for a token that the library rejects. The library's own messages can quote the token.
    fn explain(&self, cause: &ErrorKind) -> Error {
        match cause {
            ErrorKind::ExpiredSignature => rejected("the JWT has expired")
                .hint("get a new token from the provider")
                .with("reason", "expired"),
            ErrorKind::ImmatureSignature => {
                rejected("the JWT is not valid yet").hint("check the clocks of the provider and the server")
            }
            ErrorKind::InvalidIssuer => rejected("the JWT has the wrong issuer")
                .hint(format!("its claim iss must be exactly {:?}, as set in jwt.issuer", self.issuer)),
            ErrorKind::InvalidAudience => rejected("the JWT has the wrong audience")
                .hint(format!("request a token whose claim aud includes {:?}", self.audience)),
            ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
                rejected(format!("the claim {name} of the JWT is missing or invalid"))
                    .hint("configure the provider to issue the claims iss, aud and exp")
            }
            _ => malformed(),
        }
    }

    fn accept(&self, payload: &Map<String, Value>) -> Result<VerifiedToken, Error> {
        let claims = claims::convert(payload);
        let subject = claims::subject(&claims, &self.subject_claim)?;
        let expires_s = payload.get("exp").and_then(Value::as_f64).ok_or_else(malformed)?;
        // The conversion saturates.
        let expires_ms = ((expires_s + LEEWAY_SECONDS as f64) * 1000.0) as i64;
        Ok(VerifiedToken { subject, claims, expires_ms })
    }
}

impl TokenVerifier for JwtVerifier {
    fn verify(&self, token: &str, refreshed: bool) -> Result<Option<VerifiedToken>, Error> {
        let header = self.header(token)?;
        let Some(all) = self.keys.current() else { return if refreshed { Err(no_keys()) } else { Ok(None) } };
        // A key or a token without an id matches any.
        let matches = |key: &&Key| key.id.is_none() || header.kid.is_none() || key.id == header.kid;
        let keys: Vec<&Key> = all.iter().filter(matches).collect();
        if let Some(payload) = self.payload(token, &keys, header.alg)? {
            return self.accept(&payload).map(Some);
        }
        match keys.iter().find(|key| key.id.is_some() && key.id == header.kid) {
            Some(key) if key.algorithms.contains(&header.alg) => {
                Err(rejected("the signature of the JWT is invalid")
                    .hint("send the token exactly as the provider issued it"))
            }
            Some(_) => Err(rejected("the algorithm of the JWT does not match its signing key")
                .hint("check the alg of the key in the provider's key set")),
            None if refreshed => Err(rejected("the JWT is signed with an unknown key")
                .hint("check that the token comes from the provider that jwt.issuer names")),
            None => Ok(None),
        }
    }

    fn refresh(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.keys.refresh())
    }

    fn generation(&self) -> u64 {
        self.keys.generation()
    }
}

fn rejected(message: impl Into<String>) -> Error {
    Error::new(Code::Unauthenticated, message)
}

fn malformed() -> Error {
    rejected("the bearer credential is not a valid JWT")
        .hint("send an access key, or a signed JWT of three parts separated by dots, without quotes")
}

fn no_keys() -> Error {
    Error::new(Code::NotReady, "the server cannot verify JWTs, because it has not loaded the provider's keys")
        .hint("retry later; the server's log shows the cause")
}
