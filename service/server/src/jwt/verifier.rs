//! The verification of tokens.
//!
//! A [`token`] is checked with the signatures of [`signatures`]. [`key_store`] holds the keys of one issuer, and loads
//! them again from their [`source`]. Verification itself does no I/O. This module does not know grants: it returns a
//! subject and its [`claims`] to the authorization middleware, which caches the result.

mod claims;
mod key_set;
mod key_store;
pub(super) mod signatures;
mod source;
mod token;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use jsonwebtoken::Algorithm;
use serde_json::{Map, Value};

use super::JwtConfig;
use crate::auth::control::rejected;
use crate::auth::{AccessControl, Claims, TokenVerifier, VerifiedToken, issuer};
use crate::process::tasks::Tasks;
use key_set::Key;
use key_store::KeyStore;
use source::Source;
use token::Token;

/// How far the clocks of the provider and of this server may differ.
const LEEWAY_SECONDS: f64 = 30.0;

/// The verifiers of all issuers that a server accepts.
pub struct JwtVerifiers(Vec<Arc<JwtVerifier>>);

/// The verifier for the tokens of one issuer.
pub struct JwtVerifier {
    /// The part before the colon in the ids of its principals.
    kind: String,
    issuer: String,
    audiences: Vec<String>,
    audience_claim: String,
    subject_claim: String,
    algorithms: Vec<Algorithm>,
    refresh_interval: Duration,
    keys: Arc<KeyStore>,
}

impl JwtVerifiers {
    /// Creates a verifier for each issuer of `config`, like [`JwtVerifier::new`].
    ///
    /// # Errors
    /// [`Code::Config`] if a key is invalid, or a file cannot be used.
    pub fn new(config: &JwtConfig) -> Result<Self, Error> {
        config.check()?;
        let all = std::iter::once(config).chain(&config.issuers);
        all.filter_map(|one| JwtVerifier::of(one).transpose()).collect::<Result<_, _>>().map(Self)
    }

    /// Makes `access` accept their tokens.
    pub fn install(&self, access: &AccessControl) {
        let entry = |one: &Arc<JwtVerifier>| (one.kind.clone(), one.clone() as Arc<dyn TokenVerifier>);
        access.set_verifiers(self.0.iter().map(entry).collect());
    }

    /// Starts the tasks that load the signing keys.
    pub fn maintain(self, tasks: &Tasks) {
        for verifier in self.0 {
            tasks.spawn("JWT key refresh", verifier.keep_fresh());
        }
    }
}

impl JwtVerifier {
    /// Creates a verifier, or returns `None` if `config` has no issuer. It is that of the last issuer. It reads a key file at once, but does not contact
    /// the provider, so a server can start while its provider is down.
    ///
    /// A program that uses `jsonwebtoken` with a crypto provider of its own must install it before this call. Otherwise
    /// the process gets one that can only verify.
    ///
    /// # Errors
    /// [`Code::Config`] if a key is invalid, or a file cannot be used.
    pub fn new(config: &JwtConfig) -> Result<Option<Arc<Self>>, Error> {
        Ok(JwtVerifiers::new(config)?.0.pop())
    }

    /// Loads the keys now and then periodically. It never returns; run it as a task.
    pub async fn keep_fresh(self: Arc<Self>) {
        self.keys.keep_fresh(self.refresh_interval).await;
    }

    fn of(config: &JwtConfig) -> Result<Option<Arc<Self>>, Error> {
        let Some(issuer) = config.issuer() else { return Ok(None) };
        Ok(Some(Arc::new(Self {
            kind: issuer::kind(config.name.as_deref()),
            issuer: issuer.to_owned(),
            audiences: config.all_audiences(),
            audience_claim: config.audience_claim.clone(),
            subject_claim: config.subject_claim.clone(),
            algorithms: config.allowed_algorithms()?,
            refresh_interval: Duration::from_millis(config.refresh_ms),
            keys: KeyStore::new(config, Source::new(config)?)?,
        })))
    }

    fn check_algorithm(&self, token: &Token<'_>) -> Result<Algorithm, Error> {
        token.algorithm.filter(|algorithm| self.algorithms.contains(algorithm)).ok_or_else(|| {
            let allowed: Vec<String> = self.algorithms.iter().map(|known| format!("{known:?}")).collect();
            rejected("algorithm", "the JWT is not signed with an allowed algorithm")
                .hint(format!("this server accepts {}", allowed.join(", ")))
        })
    }

    fn check_issuer(&self, payload: &Map<String, Value>) -> Result<(), Error> {
        let is_own = match payload.get("iss") {
            Some(Value::String(issuer)) => *issuer == self.issuer,
            Some(Value::Array(issuers)) => issuers.iter().any(|issuer| *issuer == self.issuer),
            _ => return Err(missing_claim("issuer", "iss")),
        };
        if is_own {
            return Ok(());
        }
        Err(rejected("issuer", "the JWT has the wrong issuer").hint(format!(
            "its claim iss must be exactly {:?}, or another issuer that is set in jwt.issuers",
            self.issuer
        )))
    }

    fn check_audience(&self, claims: &Claims) -> Result<(), Error> {
        let name = &self.audience_claim;
        let claim = claims.iter().find(|(known, _)| known == name).map(|(_, claim)| claim);
        let claim = claim.ok_or_else(|| {
            missing_claim("audience", name).hint(
                "configure the provider to issue it, or set jwt.audience_claim to the claim that names the \
                 application, such as client_id or azp",
            )
        })?;
        let mut values = claim.as_seq().unwrap_or(std::slice::from_ref(claim)).iter();
        if values.any(|value| self.audiences.iter().any(|audience| value.as_str() == Some(audience.as_str())))
        {
            return Ok(());
        }
        let wanted: Vec<String> = self.audiences.iter().map(|audience| format!("{audience:?}")).collect();
        Err(rejected("audience", "the JWT has the wrong audience")
            .hint(format!("request a token whose claim {name} includes {}", wanted.join(" or "))))
    }

    /// Checks the claims of a token whose issuer and signature are valid.
    fn accept(&self, payload: &Map<String, Value>) -> Result<VerifiedToken, Error> {
        let expires_ms = check_times(payload)?;
        let claims = claims::convert(payload);
        self.check_audience(&claims)?;
        Ok(VerifiedToken { subject: claims::subject(&claims, &self.subject_claim)?, claims, expires_ms })
    }
}

impl TokenVerifier for JwtVerifier {
    fn verify(&self, token: &str, refreshed: bool) -> Result<Option<VerifiedToken>, Error> {
        let token = Token::parse(token)?;
        // This comes first, so that the token of another issuer is reported as such, and causes no load of the keys.
        self.check_issuer(&token.payload)?;
        let algorithm = self.check_algorithm(&token)?;
        let Some(all) = self.keys.current() else { return if refreshed { Err(no_keys()) } else { Ok(None) } };
        // A key or a token without an id matches any.
        let matches = |key: &&Key| key.id.is_none() || token.key_id.is_none() || key.id == token.key_id;
        if all.iter().filter(matches).any(|key| token.is_signed_by(key)) {
            return self.accept(&token.payload).map(Some);
        }
        match all.iter().find(|key| key.id.is_some() && key.id == token.key_id) {
            Some(key) if key.algorithms.contains(&algorithm) => {
                Err(rejected("signature", "the signature of the JWT is invalid")
                    .hint("send the token exactly as the provider issued it"))
            }
            Some(_) => Err(rejected("algorithm", "the algorithm of the JWT does not match its signing key")
                .hint("check the alg of the key in the provider's key set")),
            None if refreshed => Err(rejected("signature", "the JWT is signed with an unknown key")
                .hint("check that this server has the key set of the token's issuer")),
            None => Ok(None),
        }
    }

    fn is_issuer_of(&self, token: &str) -> bool {
        Token::parse(token).is_ok_and(|token| self.check_issuer(&token.payload).is_ok())
    }

    fn refresh(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.keys.refresh())
    }

    fn generation(&self) -> u64 {
        self.keys.generation()
    }
}

/// Checks `exp` and `nbf`. Returns the time from which the token is rejected, in milliseconds since 1970.
fn check_times(payload: &Map<String, Value>) -> Result<i64, Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let seconds =
        |name| payload.get(name).and_then(Value::as_f64).ok_or_else(|| missing_claim("claims", name));
    let expires = seconds("exp")? + LEEWAY_SECONDS;
    if expires <= now {
        return Err(rejected("expired", "the JWT has expired").hint("get a new token from the provider"));
    }
    if payload.contains_key("nbf") && seconds("nbf")? > now + LEEWAY_SECONDS {
        return Err(rejected("not_yet_valid", "the JWT is not valid yet")
            .hint("check the clocks of the provider and the server"));
    }
    // The conversion saturates.
    Ok((expires * 1000.0) as i64)
}

fn missing_claim(reason: &str, name: &str) -> Error {
    rejected(reason, format!("the claim {name} of the JWT is missing or invalid"))
        .hint("configure the provider to issue the claims iss, aud and exp")
}

fn no_keys() -> Error {
    Error::new(Code::NotReady, "the server cannot verify JWTs, because it has not loaded the provider's keys")
        .hint("retry later; the server's log shows the cause")
}
