//! The access rules of a process, and authentication against them.
//!
//! Transactors install the rules that Raft commits, and peers those that the feed delivers. Each installation is a new
//! *edition*. A principal has the rights of one edition, and is renewed when it is next used under another. Requests
//! take no lock, and their cost does not depend on the number of keys and grants.

pub(crate) mod cache;
mod pairs;
mod rules;
mod verifiers;

use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use annals_transport::auth::identity::Role;
use annals_transport::auth::keys;
use annals_transport::context::{note, note_caller};
use annals_wire::error::RECONNECT;
use annals_wire::v1;
use arc_swap::ArcSwap;

use super::claims::Claims;
use super::principal::{Credential, Fingerprint, Principal, Source};
use super::routes::WhileStale;
use super::scope::role_missing;
use super::{changes, forwarding, issuer};
use cache::Cache;
use pairs::Pairs;
use rules::Rules;
use verifiers::Verifiers;

/// The detail of an authentication error that classifies it, for metrics.
pub(crate) const REASON: &str = "reason";

/// The access rules and credentials that a process accepts. Clones share them. The default has cluster version 1 and no
/// rules, and is never stale.
#[derive(Clone)]
pub struct AccessControl(Arc<Shared>);

struct Shared {
    rules: ArcSwap<Rules>,
    /// Held while rules are installed.
    installing: Mutex<()>,
    pairs: ArcSwap<Pairs>,
    verifiers: ArcSwap<Verifiers>,
    anonymous: OnceLock<Arc<Principal>>,
    cache: Cache,
    stale_after: Duration,
    created: Instant,
    /// When the rules become stale, in microseconds since `created`.
    stale_at_us: AtomicU64,
}

/// The contents of a valid JWT.
#[derive(Clone, Debug)]
pub struct VerifiedToken {
    /// The part of the principal's id after the colon.
    pub subject: String,
    /// All claims of the token.
    pub claims: Claims,
    /// The time from which the token is rejected, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// Verifies JWTs against a set of signing keys that can change.
pub trait TokenVerifier: Send + Sync {
    /// Returns `None` if the signing key is unknown, and a refresh may find it. The caller then awaits
    /// [`refresh`](TokenVerifier::refresh) once and asks again with `refreshed` set, which never gives `None`.
    ///
    /// # Errors
    /// [`Code::Unauthenticated`] if the token is not valid.
    fn verify(&self, token: &str, refreshed: bool) -> Result<Option<VerifiedToken>, Error>;

    /// Whether `token` claims to come from its issuer. This selects one of several verifiers, and proves nothing.
    fn is_issuer_of(&self, _token: &str) -> bool {
        true
    }

    /// Fetches the signing keys again.
    fn refresh(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Changes when a signing key is removed or replaced. Cached results are then verified again, and the open calls of
    /// its JWTs end with a retryable error.
    fn generation(&self) -> u64;
}

/// How much work the check of a bearer credential may do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// It neither verifies a signature nor tests a pair, whose secret may be guessable.
    Throttled,
    First,
    /// The signing keys have been refreshed.
    Last,
}

impl Default for AccessControl {
    fn default() -> Self {
        let access = Self::new(Duration::MAX);
        access.0.stale_at_us.store(u64::MAX, Relaxed);
        access
    }
}

impl std::fmt::Debug for AccessControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessControl").field("revision", &self.revision()).finish_non_exhaustive()
    }
}

impl AccessControl {
    /// Rules that are stale until the first [`confirm`](AccessControl::confirm), and `stale_after` after the latest.
    /// While they are stale, clients are rejected, except on the routes for recovery.
    #[must_use]
    pub fn new(stale_after: Duration) -> Self {
        Self(Arc::new(Shared {
            rules: ArcSwap::default(),
            installing: Mutex::default(),
            pairs: ArcSwap::default(),
            verifiers: ArcSwap::default(),
            anonymous: OnceLock::new(),
            cache: Cache::default(),
            stale_after,
            created: Instant::now(),
            stale_at_us: AtomicU64::new(0),
        }))
    }

    /// Replaces the rules, unless their revision is lower. Open calls whose rights change then end. Linear in the size
    /// of the rules.
    pub fn install(&self, rules: &v1::AccessRules) {
        let _installing = self.0.installing.lock().unwrap_or_else(PoisonError::into_inner);
        let installed = self.0.rules.load_full();
        if rules.revision >= installed.record.revision && *rules != installed.record {
            self.0.rules.store(Arc::new(installed.followed_by(rules.clone())));
        }
    }

    /// Records that the installed rules were current at the time `at`.
    pub fn confirm(&self, at: Instant) {
        let Shared { stale_after, created, stale_at_us, .. } = &*self.0;
        let stale_at = at.checked_add(*stale_after).map(|end| end.saturating_duration_since(*created));
        stale_at_us.fetch_max(stale_at.map_or(u64::MAX, microseconds), Relaxed);
    }

    /// Whether the rules have ever been confirmed.
    #[must_use]
    pub fn was_confirmed(&self) -> bool {
        self.0.stale_at_us.load(Relaxed) != 0
    }

    /// The finalized cluster version.
    #[must_use]
    pub fn cluster_version(&self) -> u32 {
        self.0.rules.load().record.cluster_version.max(1)
    }

    /// The revision of the installed rules.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.0.rules.load().record.revision
    }

    /// The secret that seals resume tokens, if the cluster has one.
    #[must_use]
    pub fn token_secret(&self) -> Option<[u8; 32]> {
        self.0.rules.load().record.token_secret[..].try_into().ok()
    }

    /// Replaces the pairs of key and secret: the writers and the admins on `databases`, or on all if that is `None`. The
    /// open calls of a removed pair then end.
    pub fn set_pairs(
        &self,
        pairs: Vec<(String, String)>,
        admins: Vec<(String, String)>,
        databases: Option<Vec<String>>,
    ) {
        self.0.pairs.store(Arc::new(Pairs::new(pairs, admins, databases.as_deref())));
    }

    /// Accepts the JWTs that `verifier` accepts.
    pub fn set_verifier(&self, verifier: Arc<dyn TokenVerifier>) {
        self.set_verifiers(vec![(issuer::kind(None), verifier)]);
    }

    /// Accepts the JWTs of several issuers. Each verifier has the part before the colon in the ids of its principals.
    pub(crate) fn set_verifiers(&self, verifiers: Vec<(String, Arc<dyn TokenVerifier>)>) {
        self.0.verifiers.store(Arc::new(Verifiers(verifiers)));
        self.0.cache.clear();
    }

    /// Treats requests without a credential as those of `anonymous`, an admin.
    pub fn allow_anonymous(&self) {
        self.0.anonymous.get_or_init(|| Arc::new(Principal::anonymous()));
    }

    /// Whether requests without a credential are allowed.
    #[must_use]
    pub fn allows_anonymous(&self) -> bool {
        self.0.anonymous.get().is_some()
    }

    /// Whether some pair has this key.
    #[must_use]
    pub fn has_pair(&self, key: &str) -> bool {
        self.0.pairs.load().has_key(key)
    }

    /// The principal with the id `principal`, as if it had authenticated with `claims`. For a key, they default to its
    /// own. Linear in the number of keys and grants.
    ///
    /// # Errors
    /// [`Code::InvalidArgument`] if grants cannot name this id; [`Code::AccessNotFound`] if there is no such key;
    /// [`Code::AccessStale`].
    pub fn assume(&self, principal: &str, claims: Option<Claims>) -> Result<Principal, Error> {
        changes::check_principal(principal)?;
        self.check_fresh()?;
        self.0.rules.load().assume(principal, claims)
    }

    /// The principal of requests without a credential, if they are allowed.
    pub(crate) fn anonymous(&self) -> Option<Arc<Principal>> {
        self.0.anonymous.get().cloned().inspect(note_caller)
    }

    /// The principal of a bearer credential, or `None` if that takes a later attempt.
    pub(crate) fn authenticate(
        &self,
        bearer: &str,
        attempt: Attempt,
    ) -> Result<Option<Arc<Principal>>, Error> {
        let principal = if is_pair(bearer) {
            (attempt != Attempt::Throttled).then(|| self.0.pairs.load().authenticate(bearer)).transpose()?
        } else if is_key(bearer) {
            self.check_fresh()?;
            Some(self.0.rules.load().authenticate(bearer)?)
        } else {
            self.verify(bearer, attempt)?
        };
        principal.map(|principal| self.current(principal)).transpose()
    }

    /// The principal of the pair with this key whose secret `verify` accepts. Some clients always sign, so where no
    /// credential is required, one with an invalid signature is anonymous.
    pub(crate) fn authenticate_signature(
        &self,
        key: &str,
        verify: impl Fn(&str) -> bool,
    ) -> Result<Arc<Principal>, Error> {
        match self.0.pairs.load().authenticate_signature(key, verify) {
            Ok(principal) => self.current(principal),
            Err(error) => self.anonymous().ok_or(error),
        }
    }

    /// Like [`AccessControl::authenticate`], but refreshes the signing keys if necessary.
    pub(crate) async fn authenticate_with_refresh(&self, bearer: &str) -> Result<Arc<Principal>, Error> {
        if let Some(principal) = self.authenticate(bearer, Attempt::First)? {
            return Ok(principal);
        }
        let verifiers = self.0.verifiers.load_full();
        if let Some((_, verifier)) = verifiers.for_token(bearer) {
            verifier.refresh().await;
        }
        let principal = self.authenticate(bearer, Attempt::Last)?;
        principal.ok_or_else(|| rejected("invalid", "the signing key of the JWT is unknown"))
    }

    /// The principal that `sender` forwards a request for.
    pub(crate) fn forwarded(&self, sender: &Principal, encoded: &[u8]) -> Result<Arc<Principal>, Error> {
        let Some(node) = sender.identities.first().filter(|_| sender.has_everywhere(Role::Node)) else {
            let error = role_missing(sender, Role::Node, " to act on behalf of another caller");
            return Err(error.hint("remove the caller field and the annals-caller header from the request"));
        };
        let fingerprint = Fingerprint::of(Source::Forwarded, encoded);
        let principal = match self.0.cache.get(fingerprint) {
            Some(principal) => principal,
            None => self.remember(forwarding::decode(&node.cluster, encoded)?, fingerprint),
        };
        self.current(principal)
    }

    /// `principal` with its current rights. It is noted for the audit log even if it is rejected.
    fn current(&self, principal: Arc<Principal>) -> Result<Arc<Principal>, Error> {
        note_caller(&principal);
        Ok(self.renew(&principal)?.inspect(note_caller).unwrap_or(principal))
    }

    /// Checks that the credential of `principal` is still valid. Returns its replacement if the rules have changed.
    pub(crate) fn renew(&self, principal: &Arc<Principal>) -> Result<Option<Arc<Principal>>, Error> {
        let renewed = match &principal.credential {
            Credential::Pair { digest: Some(digest) } => Some(self.0.pairs.load().find(*digest)?),
            Credential::Pair { digest: None } | Credential::None => None,
            Credential::Key { id, .. } => {
                self.check_fresh()?;
                let rules = self.0.rules.load();
                let is_current = principal.edition == rules.edition && principal.fingerprint.is_none();
                (!is_current).then(|| rules.key_holder(id, principal.id())).transpose()?
            }
            Credential::Token { generation: Some(generation), .. } => {
                self.check_signing_keys(principal.id(), *generation)?;
                self.renew_grants(principal)?
            }
            Credential::Certificate { .. } | Credential::Token { .. } => self.renew_grants(principal)?,
        };
        let current = renewed.as_ref().unwrap_or(principal);
        if matches!(current.credential, Credential::Token { .. }) {
            self.check_fresh()?;
        }
        check_expiry(current)?;
        Ok(renewed.filter(|renewed| !Arc::ptr_eq(renewed, principal)))
    }

    fn renew_grants(&self, principal: &Principal) -> Result<Option<Arc<Principal>>, Error> {
        let rules = self.0.rules.load();
        if principal.edition == rules.edition {
            return Ok(None);
        }
        let cached = principal.fingerprint.and_then(|fingerprint| self.0.cache.get(fingerprint));
        if let Some(cached) = cached.filter(|cached| cached.edition == rules.edition) {
            return Ok(Some(cached));
        }
        rules.check_certificate(principal)?;
        let renewed = Arc::new(rules.grant(principal.clone()));
        self.0.cache.insert(&renewed);
        Ok(Some(renewed))
    }

    fn verify(&self, token: &str, attempt: Attempt) -> Result<Option<Arc<Principal>>, Error> {
        let verifiers = self.0.verifiers.load();
        if verifiers.0.is_empty() {
            let message =
                "the credential is neither an access key nor a key pair, and this server accepts no JWTs";
            return Err(rejected("invalid", message)
                .hint("an access key begins with annals_, and a pair is KEY:SECRET; JWTs need jwt.issuer"));
        }
        self.check_fresh()?;
        let fingerprint = Fingerprint::of(Source::Bearer, token.as_bytes());
        let cached = self.0.cache.get(fingerprint).filter(|cached| {
            let current = verifiers.generation(cached.id());
            matches!(cached.credential, Credential::Token { generation, .. } if generation == current)
        });
        if cached.is_some() || attempt == Attempt::Throttled {
            return Ok(cached);
        }
        let Some((kind, verifier)) = verifiers.for_token(token) else { return Ok(None) };
        let generation = Some(verifier.generation());
        let verified = verifier.verify(token, attempt == Attempt::Last)?;
        Ok(verified.map(|VerifiedToken { subject, claims, expires_ms }| {
            let credential = Credential::Token { expires_ms, generation };
            self.remember(Principal::with_id(&format!("{kind}:{subject}"), credential, claims), fingerprint)
        }))
    }

    fn remember(&self, mut principal: Principal, fingerprint: Fingerprint) -> Arc<Principal> {
        principal.fingerprint = Some(fingerprint);
        let principal = Arc::new(principal);
        self.0.cache.insert(&principal);
        principal
    }

    /// Fails if a signing key of the issuer of `id` was removed after `generation`. The caller's retry verifies its
    /// token again.
    fn check_signing_keys(&self, id: &str, generation: u64) -> Result<(), Error> {
        if self.0.verifiers.load().generation(id) == Some(generation) {
            return Ok(());
        }
        Err(Error::new(Code::AccessStale, "a JWT signing key was removed during the call")
            .hint("retry the request")
            .with(REASON, "stale"))
    }

    /// Fails if the rules are stale, because `principal` may have been revoked or restricted since, unless one of the
    /// `exceptions` covers it.
    pub(super) fn check_confirmed(&self, principal: &Principal, exceptions: WhileStale) -> Result<(), Error> {
        if exceptions.serves_nodes && principal.has(Role::Node) || principal.is_anonymous() {
            return Ok(());
        }
        match self.check_fresh() {
            Err(_) if exceptions.serves_admins && principal.is_admin_certificate() => {
                note(|noted| noted.has_stale_rules = true);
                Ok(())
            }
            checked => checked,
        }
    }

    fn check_fresh(&self) -> Result<(), Error> {
        let stale_at_us = self.0.stale_at_us.load(Relaxed);
        if stale_at_us == u64::MAX || microseconds(self.0.created.elapsed()) < stale_at_us {
            return Ok(());
        }
        let message =
            "this server has no recent contact with the cluster, so it cannot confirm the caller's rights";
        Err(Error::new(Code::AccessStale, message)
            .hint(
                "retry on another server, and check that a majority of the transactors is reachable; to read possibly \
                 stale data in an outage, use the read level session, and raise auth.stale_after_ms on the peer servers",
            )
            .with(REASON, "stale")
            .with(RECONNECT, true))
    }
}

/// Whether `bearer` has the form of an access key.
pub(crate) fn is_key(bearer: &str) -> bool {
    bearer.starts_with(keys::PREFIX) && !is_pair(bearer)
}

fn is_pair(bearer: &str) -> bool {
    bearer.contains(':') || bearer.contains(',')
}

/// The error for a credential that is not accepted.
pub(crate) fn rejected(reason: &str, message: impl Into<String>) -> Error {
    Error::new(Code::Unauthenticated, message).with(REASON, reason)
}

fn check_expiry(principal: &Principal) -> Result<(), Error> {
    let Some(expires_ms) = principal.expires_ms() else { return Ok(()) };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    if i64::try_from(now.as_millis()).is_ok_and(|now_ms| now_ms < expires_ms) {
        return Ok(());
    }
    Err(match &principal.credential {
        Credential::Key { name, .. } => rejected("expired", format!("the access key {name} has expired"))
            .hint(format!(
                "an administrator can replace it with `annals access key create NAME --like {name}`"
            )),
        _ => rejected("expired", "the JWT has expired").hint("get a new token from its issuer"),
    })
}

fn microseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
