//! The caller of a request, and how nodes forward it.
//!
//! A node that forwards a request names the original caller by its identity URIs, separated by spaces. A transaction
//! carries them in `TransactRequest.caller`, because transactions of different callers share one gRPC call. Any other
//! request carries them in the [`CALLER_HEADER`]. The receiver accepts a forwarded caller only from a node, and
//! authorizes it as if it had connected directly. A node of an earlier release forwards no caller, and is then the
//! caller itself.

use std::sync::Arc;

use annals_edn::{Code, Error};
use bytes::Bytes;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use super::identity::{Identity, Principal, Role, encode_identities};
use super::routes::{Access, Route, ScopeRule};
use super::scope::{Scope, role_missing};
use crate::context::{RequestContext, RequestId};

/// The request header in which a node names the caller that it forwards a request for.
pub const CALLER_HEADER: &str = "annals-caller";

/// A forwarded caller that is longer than this lists only the database of the request.
const MAX_ENCODED_BYTES: usize = 1 << 10;

/// Who made a request, and which databases the request can access. It has no default, and cloning it does not allocate.
/// Two requests of the same caller have equal values: the request id is not compared.
#[derive(Clone, Debug)]
pub struct Caller {
    principal: Arc<Principal>,
    /// The role that the request's route requires.
    role: Role,
    scope: Scope,
    request_id: RequestId,
}

impl PartialEq for Caller {
    fn eq(&self, other: &Self) -> bool {
        self.principal == other.principal && self.role == other.role && self.scope == other.scope
    }
}

impl Eq for Caller {}

impl Caller {
    /// Authorizes `principal` for a request on `route`.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if it lacks the route's role, or has it for some databases and the route needs it for all.
    pub fn authorize(principal: Arc<Principal>, route: &Route) -> Result<Self, Error> {
        let role = match route.access {
            Access::Needs(role) => role,
            // The middleware creates no caller for an open route. Anyone else who asks for one gets a reader.
            Access::Open => Role::Reader,
        };
        Self::new(principal, role, route.scope)
    }

    /// The program that embeds a server and calls its operations directly. It is never forwarded.
    #[must_use]
    pub fn in_process(scope: Scope) -> Self {
        let mut principal = Principal::with_identities(Vec::new());
        "this process".clone_into(&mut principal.name);
        Self { principal: Arc::new(principal), role: Role::Admin, scope, request_id: current_request_id() }
    }

    /// The caller that the server's middleware attached to a request.
    ///
    /// # Errors
    /// [`Code::Unauthenticated`] if there is none: the route is open, or the request bypassed the middleware.
    pub fn of<T>(request: &Request<T>) -> Result<Self, Error> {
        request.extensions().get::<Self>().cloned().ok_or_else(missing_caller)
    }

    /// Who made the request. For a forwarded request, this is the original client.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The databases that the request can access.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The id of the request.
    #[must_use]
    pub fn request_id(&self) -> RequestId {
        self.request_id
    }

    /// The caller of a message that names `forwarded` as its caller. If that is empty, it is this caller. The result
    /// has the id of the current request, because each message of a shared call is a request of its own.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if this caller is not a node, or the forwarded one lacks the role of this request;
    /// [`Code::Unauthenticated`] if `forwarded` is malformed.
    pub fn on_behalf_of(&self, forwarded: &[u8]) -> Result<Self, Error> {
        if forwarded.is_empty() {
            return Ok(Self { request_id: RequestId::current().unwrap_or(self.request_id), ..self.clone() });
        }
        Self::new(self.principal.forwarded(forwarded)?, self.role, ScopeRule::Databases)
    }

    /// This caller as the value of `TransactRequest.caller`, for a request on `database`.
    #[must_use]
    pub fn encode(&self, database: &str) -> Bytes {
        let Principal { identities, encoded, .. } = &*self.principal;
        if encoded.len() <= MAX_ENCODED_BYTES {
            return encoded.clone();
        }
        // A certificate can list more databases than fit in a header.
        let narrowed: Vec<Identity> =
            identities.iter().filter_map(|identity| identity.narrowed_to(database)).collect();
        // An empty value would grant the permissions of the forwarding node.
        if narrowed.is_empty() { encoded.clone() } else { encode_identities(&narrowed) }
    }

    /// Names this caller and the current trace in the headers of a request that is forwarded. `database` is empty for a
    /// request on the cluster.
    #[must_use]
    pub fn attach<T>(&self, mut request: Request<T>, database: &str) -> Request<T> {
        let encoded = self.encode(database);
        if !encoded.is_empty() {
            let value = AsciiMetadataValue::try_from(encoded).expect("identities are printable ASCII");
            request.metadata_mut().insert(CALLER_HEADER, value);
        }
        if let Some(parent) = RequestContext::current().trace_parent() {
            parent.attach(request.metadata_mut());
        }
        request
    }

    fn new(principal: Arc<Principal>, role: Role, rule: ScopeRule) -> Result<Self, Error> {
        let scope = match rule {
            _ if principal.has_everywhere(role) => Scope::all(),
            _ if !principal.has(role) => return Err(role_missing(&principal, role, "")),
            ScopeRule::Databases => Scope::limited(principal.clone(), role),
            ScopeRule::Cluster => return Err(role_missing(&principal, role, " for all databases")),
        };
        Ok(Self { principal, role, scope, request_id: current_request_id() })
    }
}

impl Principal {
    /// The principal that this one forwards a request for.
    pub(crate) fn forwarded(&self, encoded: &[u8]) -> Result<Arc<Principal>, Error> {
        let Some(node) = self.identities.first().filter(|_| self.has_everywhere(Role::Node)) else {
            let error = role_missing(self, Role::Node, " to act on behalf of another caller");
            return Err(error.hint("remove the caller field and the annals-caller header from the request"));
        };
        let parse = |uri| Identity::parse(uri).filter(|identity| identity.cluster == node.cluster);
        let identities = str::from_utf8(encoded).ok().and_then(|uris| uris.split(' ').map(parse).collect());
        let malformed = || {
            Error::new(Code::Unauthenticated, "the forwarded caller is not a valid identity of this cluster")
        };
        Ok(Arc::new(Principal::with_identities(identities.ok_or_else(malformed)?)))
    }
}

fn current_request_id() -> RequestId {
    RequestId::current().unwrap_or_else(RequestId::random)
}

pub(super) fn missing_caller() -> Error {
    Error::new(Code::Unauthenticated, "the request has no authenticated caller")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::routes;

    const CLERK: &str = "annals://dev/client/clerk?roles=writer&databases=shop";

    fn writer(uri: &str) -> Caller {
        let principal = Arc::new(Principal::new("dev", &[uri.to_owned()], &[]));
        Caller::authorize(principal, routes::find("/annals.v1.TransactService/TransactMany").unwrap())
            .unwrap()
    }

    #[test]
    fn a_request_without_a_caller_can_access_nothing() {
        let request = Request::new(());
        assert_eq!(Caller::of(&request).unwrap_err().code(), Code::Unauthenticated);
        assert!(!Scope::of(&request).includes("shop"));
        assert_eq!(Scope::of(&request).check("shop").unwrap_err().code(), Code::Unauthenticated);
    }

    #[test]
    fn a_forwarded_caller_keeps_its_principal_and_scope() {
        let (node, clerk) = (writer("annals://dev/node/1"), writer(CLERK));
        let received = node.on_behalf_of(&clerk.encode("shop")).unwrap();
        assert_eq!(received, clerk);
        assert_eq!(received.scope().check("wages").unwrap_err().code(), Code::RoleMissing);
        assert_eq!(node.on_behalf_of(b"").unwrap(), node, "an earlier release forwards no caller");
    }

    #[test]
    fn only_a_node_can_forward_a_caller() {
        for uri in [CLERK, "annals://dev/client/root?roles=admin"] {
            let error = writer(uri).on_behalf_of(b"annals://dev/node/1").unwrap_err();
            assert_eq!(error.code(), Code::RoleMissing, "{uri}");
        }
    }

    #[test]
    fn a_forwarded_caller_must_be_valid_and_have_the_role() {
        for (forwarded, code) in [
            (&b"annals://dev/client/ann?roles=reader"[..], Code::RoleMissing),
            (b"annals://prod/client/ann?roles=admin", Code::Unauthenticated),
            (b"annals://dev/client/ann?roles=admin&until=noon", Code::Unauthenticated),
            (b" ", Code::Unauthenticated),
            (b"\xff", Code::Unauthenticated),
        ] {
            assert_eq!(writer("annals://dev/node/1").on_behalf_of(forwarded).unwrap_err().code(), code);
        }
    }

    #[test]
    fn a_long_list_of_databases_is_narrowed_to_the_one_in_use() {
        let databases: Vec<String> = (0..5_000).map(|n| format!("tenant-{n}")).collect();
        let caller = writer(&format!("{CLERK},{}", databases.join(",")));
        assert_eq!(caller.encode("shop"), CLERK);
        let received = writer("annals://dev/node/1").on_behalf_of(&caller.encode("wages")).unwrap();
        assert!(!received.scope().includes("wages"));
    }
}
