//! The audit record of one request: whether it is logged, and its JSON line.

use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Edn, Error};
use annals_transport::auth::identity::Role;
use annals_transport::context::{NotedChange, Notes, Party, RequestId};
use serde::Serialize;

use super::{Audit, AuditLevel};
use crate::auth::Principal;
use crate::auth::routes::{Access, Lifetime, Protocol, Route};

/// How a request ended: the code of its error, and for a failed authentication the reason, such as `expired`.
pub(crate) type Outcome = Result<(), (Code, Option<String>)>;

/// What is known about a request in progress. Clones share the notes.
#[derive(Clone)]
pub(crate) struct Record {
    audit: Audit,
    pub(crate) route: Option<&'static Route>,
    /// The principal of the connection's certificate. For a forwarded request, this is a node.
    certificate: Option<Arc<Principal>>,
    address: Option<SocketAddr>,
    pub(crate) notes: Notes,
}

/// A line of the audit log. docs/access.md describes the fields.
#[derive(Serialize)]
struct Line<'a> {
    time: &'a str,
    request_id: Option<String>,
    principal: Option<&'a str>,
    credential: Option<String>,
    address: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forwarded_by: Option<&'a str>,
    operation: &'a str,
    databases: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    query_id: Option<&'a str>,
    #[serde(flatten)]
    change: Option<&'a NotedChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changed: Option<bool>,
    outcome: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    t: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    suppressed: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stale_rules: bool,
}

impl Audit {
    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Begins the record of a call.
    pub(crate) fn begin(
        &self,
        route: Option<&'static Route>,
        certificate: Option<Arc<Principal>>,
        address: Option<SocketAddr>,
    ) -> Record {
        Record { audit: self.clone(), route, certificate, address, notes: Notes::default() }
    }
}

impl Record {
    /// Begins the record of one transaction of this call. It starts with the caller and the database of the call.
    pub(crate) fn fork(&self) -> Self {
        Self { notes: self.notes.fork(), ..self.clone() }
    }

    /// Begins the record of another call of the same sender.
    pub(crate) fn fork_for(&self, route: &'static Route) -> Self {
        self.audit.begin(Some(route), self.certificate.clone(), self.address)
    }

    /// Writes the record, if the level asks for it.
    pub(crate) fn end(&self, request_id: Option<RequestId>, outcome: Outcome) {
        let Some(log) = &self.audit.0 else { return };
        let is_denied = matches!(
            outcome,
            Err((Code::Unauthenticated | Code::RoleMissing | Code::PolicyDenied | Code::AccessStale, _))
        );
        let is_selected = self.route.and_then(level_of).is_some_and(|level| level <= log.level);
        if !is_denied && !is_selected && !self.notes.lock().has_stale_rules {
            return;
        }
        let noted = self.notes.lock().clone();
        let certificate = self.certificate.as_deref();
        let caller = noted.caller.as_deref().or(certificate.map(|principal| principal as &dyn Party));
        let node = certificate.filter(|principal| principal.node_id().is_some()).map(Party::principal_id);
        let principal = caller.map(Party::principal_id);
        if !is_denied && node.is_some() && node == principal && self.route.is_some_and(is_routine_for_nodes) {
            return;
        }
        let is_limited = is_denied || caller.is_none();
        let Some(suppressed) = (if is_limited { log.admit(caller.is_some()) } else { Some(0) }) else {
            return;
        };
        let mut line = Line {
            time: &now(),
            request_id: request_id.map(|id| id.to_string()),
            principal,
            credential: caller.map(Party::credential_name),
            address: self.address,
            forwarded_by: node.filter(|_| node != principal),
            operation: self.route.map_or("unknown", operation),
            databases: &noted.databases,
            query_id: noted.query_id.as_deref(),
            change: None,
            key_id: noted.key_id.as_deref().filter(|_| is_denied),
            changed: None,
            outcome: outcome.as_ref().map_or_else(|(code, _)| code.as_str(), |()| "OK"),
            reason: if is_denied && noted.is_revoked {
                Some("revoked".to_owned())
            } else {
                outcome.err().and_then(|(_, reason)| reason)
            },
            t: noted.t,
            suppressed: Some(suppressed).filter(|count| *count > 0),
            stale_rules: noted.has_stale_rules,
        };
        if noted.changes.is_empty() {
            log.write(line.encode());
        }
        for (at, change) in noted.changes.iter().enumerate() {
            (line.change, line.key_id) = (Some(change), change.key_id.as_deref());
            line.changed = noted.effects.get(at).copied();
            log.write(line.encode());
        }
    }
}

impl Line<'_> {
    fn encode(&self) -> String {
        let json = serde_json::to_string(self).expect("strings and numbers can be serialized");
        // JSON permits these characters in strings, but terminals and line readers act on them.
        let is_unsafe =
            |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let mut line = String::with_capacity(json.len() + 1);
        for c in json.chars() {
            if is_unsafe(c) {
                let _ = write!(line, "\\u{:04x}", u32::from(c));
            } else {
                line.push(c);
            }
        }
        line
    }
}

/// The outcome of a request that ends with `error`. Messages are not recorded, because they can quote data.
pub(crate) fn failure(error: &Error) -> Outcome {
    let details = if error.code() == Code::Unauthenticated { error.details() } else { &[] };
    Err((error.code(), details.iter().find(|(name, _)| name == "reason").map(|(_, reason)| reason.clone())))
}

/// The lowest level that records the permitted requests of `route`. None does for health checks, metrics and the calls
/// between nodes.
fn level_of(route: &Route) -> Option<AuditLevel> {
    match route.access {
        _ if route.lifetime == Lifetime::Monitoring => None,
        Access::Open | Access::Needs(Role::Node) => None,
        Access::Needs(Role::Admin) => Some(AuditLevel::Admin),
        Access::Needs(Role::Writer) => Some(AuditLevel::Writes),
        _ => Some(AuditLevel::All),
    }
}

/// Whether nodes use `route` in their own work, although clients can too: segment transfers and status requests.
fn is_routine_for_nodes(route: &Route) -> bool {
    let is_in = |service| route.path.starts_with(service);
    let is_grpc_read = route.protocol == Protocol::Grpc && level_of(route) == Some(AuditLevel::All);
    is_in("/annals.v1.SegmentService/") || (is_grpc_read && !is_in("/annals.v1.QueryService/"))
}

/// The name of a gRPC method, or of an HTTP route.
fn operation(route: &Route) -> &'static str {
    match route.protocol {
        Protocol::Grpc => route.path.rsplit('/').next().unwrap_or(route.path),
        Protocol::Http => route.path,
    }
}

/// The current time in the format of RFC 3339.
fn now() -> String {
    let millis = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    let literal = Edn::instant(millis).to_string();
    literal.split('"').nth(1).unwrap_or_default().replace("-00:00", "Z")
}
