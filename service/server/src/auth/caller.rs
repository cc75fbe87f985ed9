//! The caller of a request: its principal, and what the request's route lets that principal access.

use std::sync::Arc;

use annals_edn::{Code, Dialect, Error};
use annals_transport::auth::identity::Role;
use annals_transport::context::{RequestContext, RequestId};
use annals_wire::v1;
use bytes::Bytes;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use super::control::AccessControl;
use super::principal::Principal;
use super::rights::RowPolicy;
use super::routes::{Access, Route, ScopeRule, WhileStale};
use super::scope::{Scope, role_missing};
use super::token_key::TokenKey;
use super::{claims, forwarding};

/// The request header in which a node names the caller that it forwards a request for.
pub const CALLER_HEADER: &str = "annals-caller";

/// Who made a request, and which databases the request can access. It has no default, and cloning it does not allocate.
/// Two requests of the same caller with the same rights have equal values: the request id is not compared.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(super) principal: Arc<Principal>,
    /// The role that the request's route requires.
    pub(super) role: Role,
    rule: ScopeRule,
    scope: Scope,
    /// The source of its rights, unless they are fixed.
    pub(super) access: Option<AccessControl>,
    request_id: RequestId,
    dialect: Dialect,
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
        let scope = scope_of(&principal, role, route.scope)?;
        Ok(Self {
            principal,
            role,
            rule: route.scope,
            scope,
            access: None,
            request_id: current_request_id(),
            dialect: Dialect::Native,
        })
    }

    /// The program that embeds a server and calls its operations directly. It is never forwarded.
    #[must_use]
    pub fn in_process(scope: Scope) -> Self {
        let (principal, request_id) = (Arc::new(Principal::in_process()), current_request_id());
        Self {
            principal,
            role: Role::Admin,
            rule: ScopeRule::Databases,
            scope,
            access: None,
            request_id,
            dialect: Dialect::Native,
        }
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

    /// The rules for the text of the request.
    #[must_use]
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// This caller, for a request that has arrived in a protocol with the rules of `dialect`.
    #[must_use]
    pub fn with_dialect(self, dialect: Dialect) -> Self {
        Self { dialect, ..self }
    }

    /// The row-level policy that applies to this request in `database`, if any.
    #[must_use]
    pub fn policy(&self, database: &str) -> Option<Arc<RowPolicy>> {
        self.principal.policy(self.role, database)
    }

    /// Identifies the principal and what it can read in `database`: its id, its read policy, and the claims that the
    /// policy uses. It is the same on every server, and for a renewed credential.
    #[must_use]
    pub fn rights_hash(&self, database: &str) -> [u8; 16] {
        let mut hasher = blake3::Hasher::new();
        let mut add =
            |text: &str| _ = hasher.update(&(text.len() as u64).to_le_bytes()).update(text.as_bytes());
        add(self.principal.id());
        if let Some(policy) = self.principal.policy(Role::Reader, database) {
            add("policy");
            for predicate in policy.read.iter().flatten() {
                add(&predicate.to_string());
                for name in claims::used_by(predicate) {
                    add(&claims::find(self.principal.claims(), name)
                        .map(ToString::to_string)
                        .unwrap_or_default());
                }
            }
        }
        let mut hash = [0; 16];
        hash.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        hash
    }

    /// Like [`Caller::rights_hash`], but it also covers what the principal can write. `None` if it has no policy for
    /// `database`. It does not depend on the route.
    #[must_use]
    pub fn policy_hash(&self, database: &str) -> Option<[u8; 16]> {
        let policy = self.principal.policy(Role::Writer, database)?;
        let write: Vec<String> = policy.write.iter().map(ToString::to_string).collect();
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.rights_hash(database));
        write
            .iter()
            .chain(&policy.functions)
            .for_each(|text| _ = hasher.update(text.as_bytes()).update(&[0]));
        hasher.finalize().as_bytes().first_chunk().copied()
    }

    /// The key that seals this caller's tokens, if its server has a token secret.
    #[must_use]
    pub fn token_key(&self) -> Option<TokenKey> {
        self.access.as_ref()?.token_secret().map(TokenKey::new)
    }

    /// The caller of a message that names `forwarded` as its caller, under the current rules. If that is empty, it is
    /// this caller. The result has the id of the current request, because each message of a shared call is a request of
    /// its own.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if this caller is not a node, or the resulting one lacks the role of this request;
    /// [`Code::Unauthenticated`] if `forwarded` is malformed, or a credential is no longer valid;
    /// [`Code::AccessStale`].
    pub fn on_behalf_of(&self, forwarded: &[u8]) -> Result<Self, Error> {
        let principal = match (&self.access, forwarded.is_empty()) {
            (Some(access), true) => access.renew(&self.principal)?,
            (None, true) => None,
            (Some(access), false) => Some(access.forwarded(&self.principal, forwarded)?),
            (None, false) => Some(AccessControl::default().forwarded(&self.principal, forwarded)?),
        };
        let caller = principal.map_or_else(|| Ok(self.clone()), |principal| self.replaced_by(principal))?;
        if let Some(access) = &self.access {
            // The permit of the call decides whether its route serves nodes.
            let exceptions = WhileStale { serves_nodes: true, serves_admins: false };
            access.check_confirmed(&caller.principal, exceptions)?;
        }
        Ok(Self { request_id: RequestId::current().unwrap_or(self.request_id), ..caller })
    }

    /// The original caller of a transaction that this caller has sent. Only a node can name one, and so its dialect.
    ///
    /// # Errors
    /// As [`Caller::on_behalf_of`].
    pub fn sender_of(&self, request: &v1::TransactRequest) -> Result<Self, Error> {
        let caller = self.on_behalf_of(&request.caller)?;
        let is_compatible = request.compatible_dialect && !request.caller.is_empty();
        Ok(if is_compatible { caller.with_dialect(Dialect::Compatible) } else { caller })
    }

    /// Names this caller and its dialect in a transaction that is forwarded, whatever the client has put there.
    pub fn record_in(&self, request: &mut v1::TransactRequest) {
        request.caller = self.encode(&request.database);
        request.compatible_dialect = self.dialect == Dialect::Compatible;
    }

    /// The caller that the same request would have on a route for transactions, under the current rules. Its scope is
    /// the databases that the principal can write to, and its policies are those for writes.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if the principal is not a writer of any database; [`Code::Unauthenticated`] if its
    /// credential is no longer valid; [`Code::AccessStale`].
    pub fn as_writer(&self) -> Result<Self, Error> {
        // The rights of an embedding program are not those of its principal.
        if self.role == Role::Admin {
            return Ok(self.clone());
        }
        let renewed = self.access.as_ref().map(|access| access.renew(&self.principal)).transpose()?.flatten();
        let writer = Self { role: Role::Writer, rule: ScopeRule::Databases, ..self.clone() };
        writer.replaced_by(renewed.unwrap_or_else(|| self.principal.clone()))
    }

    /// This caller as the value of `TransactRequest.caller`, for a request on `database`.
    #[must_use]
    pub fn encode(&self, database: &str) -> Bytes {
        forwarding::encode(&self.principal, database)
    }

    /// Names this caller and the current trace in the headers of a request that is forwarded. `database` is empty for a
    /// request on the cluster.
    #[must_use]
    pub fn attach<T>(&self, mut request: Request<T>, database: &str) -> Request<T> {
        let encoded = self.encode(database);
        if !encoded.is_empty() {
            let value = AsciiMetadataValue::try_from(encoded).expect("an encoded caller is printable ASCII");
            request.metadata_mut().insert(CALLER_HEADER, value);
        }
        if let Some(parent) = RequestContext::current().trace_parent() {
            parent.attach(request.metadata_mut());
        }
        request
    }

    /// Authorizes the same principal and request for another route.
    pub(super) fn on_route(&self, route: &Route) -> Result<Self, Error> {
        let caller = Self::authorize(self.principal.clone(), route)?;
        Ok(Self { access: self.access.clone(), request_id: self.request_id, dialect: self.dialect, ..caller })
    }

    /// Authorizes `principal` for the same request.
    pub(super) fn replaced_by(&self, principal: Arc<Principal>) -> Result<Self, Error> {
        let Self { role, rule, request_id, dialect, .. } = *self;
        let scope = scope_of(&principal, role, rule)?;
        Ok(Self { principal, role, rule, scope, access: self.access.clone(), request_id, dialect })
    }
}

fn scope_of(principal: &Arc<Principal>, role: Role, rule: ScopeRule) -> Result<Scope, Error> {
    match rule {
        _ if principal.has_everywhere(role) => Ok(Scope::all()),
        ScopeRule::Databases | ScopeRule::Cluster if !principal.has(role) => {
            // The request has not been read yet, so its database is unknown.
            let likely = principal.rights.reused_names.first().map_or("DATABASE", String::as_str);
            let database = matches!(rule, ScopeRule::Databases).then_some(likely);
            Err(role_missing(principal, role, "").hint(super::scope::remedy(principal, role, database)))
        }
        ScopeRule::Databases | ScopeRule::Own => Ok(Scope::limited(principal.clone(), role)),
        ScopeRule::Cluster => Err(role_missing(principal, role, " for all databases")),
    }
}

fn current_request_id() -> RequestId {
    RequestId::current().unwrap_or_else(RequestId::random)
}

pub(crate) fn missing_caller() -> Error {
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
    fn the_caller_of_a_live_stream_writes_only_with_the_writer_role() {
        let live = |uri: &str| {
            let principal = Arc::new(Principal::new("dev", &[uri.to_owned()], &[]));
            Caller::authorize(principal, routes::find("/annals.v1.LiveService/Live").unwrap()).unwrap()
        };
        assert_eq!(live(CLERK).as_writer().unwrap(), writer(CLERK));
        let denied = live("annals://dev/client/ann?roles=reader").as_writer();
        assert_eq!(denied.unwrap_err().code(), Code::RoleMissing);
    }

    #[test]
    fn only_a_node_can_forward_a_caller() {
        for uri in [CLERK, "annals://dev/client/root?roles=admin"] {
            let error = writer(uri).on_behalf_of(b"annals://dev/node/1").unwrap_err();
            assert_eq!(error.code(), Code::RoleMissing, "{uri}");
        }
    }

    #[test]
    fn only_a_node_can_forward_a_dialect() {
        let (node, clerk) = (writer("annals://dev/node/1"), writer(CLERK));
        let mut request = v1::TransactRequest { compatible_dialect: true, ..Default::default() };
        assert_eq!(clerk.sender_of(&request).unwrap().dialect(), Dialect::Native);
        for dialect in [Dialect::Native, Dialect::Compatible] {
            clerk.clone().with_dialect(dialect).record_in(&mut request);
            assert_eq!(node.sender_of(&request).unwrap().dialect(), dialect);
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
        assert_eq!(caller.encode("wages"), "annals://dev/client/clerk", "the name still selects its grants");
    }

    #[test]
    fn a_key_pair_of_many_databases_is_forwarded_with_the_one_in_use() {
        let databases: Vec<String> = (0..5_000).map(|n| format!("tenant-{n}")).collect();
        let route = routes::find("/annals.v1.TransactService/TransactMany").unwrap();
        let pair = Arc::new(Principal::of_pair("pair:app", None, Some(&databases)));
        let (node, caller) = (writer("annals://dev/node/1"), Caller::authorize(pair, route).unwrap());
        assert!(caller.encode("tenant-7").len() < 64);
        let received = node.on_behalf_of(&caller.encode("tenant-7")).unwrap();
        assert!(received.scope().includes("tenant-7") && !received.scope().includes("wages"));
        assert!(!node.on_behalf_of(&caller.encode("wages")).unwrap().scope().includes("wages"));
    }
}
