//! Finds the sender of a request: the holder of its bearer credential, or else of the connection's certificate.
//!
//! The result is usually known at once. A request waits only for new signing keys, for an access key that may have been
//! created a moment ago, or because its connection has sent too many invalid credentials.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request};
use tokio::time::sleep;

use crate::auth::AccessControl;
use crate::auth::Principal;
use crate::auth::control::{Attempt, REASON, is_key, rejected};
use crate::auth::routes::Protocol;
use crate::front_end::Credential;
use crate::server::registry::Usage;
use crate::telemetry::metrics::definitions::{ACCESS_REVISION, AUTHENTICATION_FAILURES, CLUSTER_VERSION};
use crate::telemetry::metrics::{Counter, Report};

/// The labels of failed authentications. The first is the default.
const REASONS: [&str; 6] = ["invalid", "missing", "expired", "revoked", "stale", "cluster_version"];
/// The delay before a pair or a new JWT is checked on a throttled connection.
const THROTTLE_DELAY: Duration = Duration::from_secs(1);
/// An invalid key is checked again this many times, because the rules that contain it may be on their way.
const KEY_RETRIES: u32 = 10;
const KEY_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The authentication of one server.
pub(crate) struct Authenticator {
    pub(super) access: AccessControl,
    failures: [Counter; REASONS.len()],
}

/// The credential in a request.
pub(super) enum Presented {
    None,
    /// The first message of a WebSocket has none.
    NoToken,
    /// The `authorization` header.
    Header(HeaderValue),
    /// What a front end has found.
    Parsed(Credential),
    Malformed(Error),
}

/// Who sent a request, or why that is not known.
pub(super) enum Sender {
    Known(Result<Arc<Principal>, Error>),
    Pending(BoxFuture<'static, Result<Arc<Principal>, Error>>),
}

/// What the check of a bearer credential waits for.
#[derive(Clone, Copy)]
enum Wait {
    Throttle,
    SigningKeys,
    Rules,
}

impl Presented {
    pub(super) fn header(value: Option<HeaderValue>) -> Self {
        value.map_or(Self::None, Self::Header)
    }

    fn is_bearer(&self) -> bool {
        match self {
            Self::Header(header) => bearer_of(header).is_some(),
            Self::Parsed(credential) => matches!(credential, Credential::Bearer(_)),
            Self::None | Self::NoToken | Self::Malformed(_) => false,
        }
    }
}

impl Authenticator {
    pub(crate) fn new(access: AccessControl) -> Self {
        Self { access, failures: Default::default() }
    }

    /// Authenticates `request`, whose own credential is `presented`.
    pub(super) fn sender<B>(&self, request: &Request<B>, presented: Presented, protocol: Protocol) -> Sender {
        // A connection provides this unless its certificate has already identified it.
        let usage = request.extensions().get::<Arc<Usage>>();
        let certificate = request.extensions().get::<Arc<Principal>>();
        let own = certificate.filter(|principal| !principal.identities.is_empty());
        // The certificate may be that of a proxy or a browser, and must not widen the rights of a key or a JWT.
        let own = own.filter(|_| !presented.is_bearer());
        let sender = match (own, presented) {
            (Some(principal), _) => self.holder(principal),
            (None, Presented::Header(header)) => match bearer_of(&header) {
                Some(bearer) => return self.bearer(bearer, usage),
                None => Err(malformed()),
            },
            (None, Presented::Parsed(Credential::Bearer(bearer))) => return self.bearer(&bearer, usage),
            (None, Presented::Parsed(Credential::Signature { key, verify })) => {
                return self.signature(key, verify, usage);
            }
            (None, Presented::Malformed(error)) => Err(error),
            (None, Presented::NoToken) => self.access.anonymous().ok_or_else(missing_token),
            (None, Presented::None) => match (self.access.anonymous(), certificate) {
                (Some(anonymous), _) => Ok(anonymous),
                (None, Some(foreign)) => self.holder(foreign),
                (None, None) => Err(missing(protocol)),
            },
        };
        Sender::Known(
            sender.inspect(|principal| usage.iter().for_each(|usage| usage.authenticated(principal))),
        )
    }

    /// Authenticates a further credential of an open call.
    pub(super) async fn principal_of(
        &self,
        bearer: &str,
        usage: Option<&Arc<Usage>>,
    ) -> Result<Arc<Principal>, Error> {
        match self.bearer(bearer, usage) {
            Sender::Known(principal) => principal,
            Sender::Pending(principal) => principal.await,
        }
    }

    /// Counts `error` if it is a failed authentication.
    pub(super) fn count(&self, error: &Error) {
        if matches!(error.code(), Code::Unauthenticated | Code::AccessStale | Code::ClusterVersion) {
            let at = REASONS.iter().position(|known| error.detail(REASON) == Some(known));
            self.failures[at.unwrap_or(0)].add(1);
        }
    }

    pub(crate) fn record(&self, report: &mut Report) {
        for (reason, count) in REASONS.iter().zip(&self.failures) {
            report.record(&AUTHENTICATION_FAILURES, &[reason], count.get());
        }
        report.record(&ACCESS_REVISION, &[], self.access.revision());
        report.record(&CLUSTER_VERSION, &[], self.access.cluster_version());
    }

    fn holder(&self, certificate: &Arc<Principal>) -> Result<Arc<Principal>, Error> {
        Ok(self.access.renew(certificate)?.unwrap_or_else(|| certificate.clone()))
    }

    fn bearer(&self, bearer: &str, usage: Option<&Arc<Usage>>) -> Sender {
        let is_throttled = usage.is_some_and(|usage| usage.failures.is_throttled(bearer));
        let attempt = if is_throttled { Attempt::Throttled } else { Attempt::First };
        let may_be_new = |error: &Error| {
            error.code() == Code::Unauthenticated
                && is_key(bearer)
                && !usage.is_some_and(|usage| usage.failures.has_recent(bearer))
        };
        let wait = match self.access.authenticate(bearer, attempt) {
            Ok(Some(principal)) => return Sender::Known(noted(Ok(principal), bearer, usage)),
            Ok(None) if is_throttled => Wait::Throttle,
            Ok(None) => Wait::SigningKeys,
            Err(error) if may_be_new(&error) => Wait::Rules,
            Err(error) => return Sender::Known(noted(Err(error), bearer, usage)),
        };
        let (access, bearer, usage) = (self.access.clone(), bearer.to_owned(), usage.cloned());
        Sender::Pending(Box::pin(async move {
            noted(after(wait, &access, &bearer).await, &bearer, usage.as_ref())
        }))
    }

    fn signature(
        &self,
        key: String,
        verify: impl Fn(&str) -> bool + Send + 'static,
        usage: Option<&Arc<Usage>>,
    ) -> Sender {
        // A signature tests the same secret as the pair's bearer form, so their failures count together.
        let (access, usage, pair) = (self.access.clone(), usage.cloned(), format!("{key}:"));
        let is_throttled = usage.as_ref().is_some_and(|usage| usage.failures.is_throttled(&pair));
        let check = move || noted(access.authenticate_signature(&key, verify), &pair, usage.as_ref());
        if !is_throttled {
            return Sender::Known(check());
        }
        Sender::Pending(Box::pin(async move {
            sleep(THROTTLE_DELAY).await;
            check()
        }))
    }
}

/// Authenticates `bearer` after `wait`.
async fn after(wait: Wait, access: &AccessControl, bearer: &str) -> Result<Arc<Principal>, Error> {
    match wait {
        Wait::Throttle => sleep(THROTTLE_DELAY).await,
        Wait::SigningKeys => {}
        Wait::Rules => {
            for _ in 0..KEY_RETRIES {
                sleep(KEY_RETRY_INTERVAL).await;
                if let Ok(Some(principal)) = access.authenticate(bearer, Attempt::First) {
                    return Ok(principal);
                }
            }
        }
    }
    access.authenticate_with_refresh(bearer).await
}

/// Records the `outcome` of `credential` on the connection.
fn noted(
    outcome: Result<Arc<Principal>, Error>,
    credential: &str,
    usage: Option<&Arc<Usage>>,
) -> Result<Arc<Principal>, Error> {
    match (&outcome, usage) {
        (Ok(principal), Some(usage)) => usage.authenticated(principal),
        (Err(error), Some(usage)) if error.code() == Code::Unauthenticated => usage.failures.add(credential),
        _ => {}
    }
    outcome
}

fn bearer_of(header: &HeaderValue) -> Option<&str> {
    let (scheme, credential) = str::from_utf8(header.as_bytes()).ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| credential.trim_start())
}

fn missing(protocol: Protocol) -> Error {
    match protocol {
        Protocol::Grpc => {
            rejected("missing", "this request requires a client certificate, an access key or a JWT")
                .hint("set access_key, or tls.cert and tls.key, in the profile")
        }
        Protocol::Http => rejected("missing", "this request requires an access key, a key pair or a JWT")
            .hint(
                "send the header `Authorization: Bearer KEY`; an administrator can create a key with \
             `annals access key create`",
            ),
    }
}

fn missing_token() -> Error {
    rejected("missing", "the first message of a WebSocket requires an access key, a key pair or a JWT")
        .hint("set its field `token`; headers, cookies and the URL are ignored")
}

fn malformed() -> Error {
    rejected("invalid", "the authorization header does not contain a bearer credential")
        .hint("send `Authorization: Bearer KEY`; if KEY comes from a variable, check that it is set")
}
