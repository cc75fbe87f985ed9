//! The route table: the required role, scope rule, protocol and lifetime of every request path.
//!
//! A request for a path that is not listed here never reaches a service. HTTP front ends define their own routes.

use annals_transport::auth::identity::Role::{self, Admin, Node, Reader, Writer};

use self::Access::{Needs, Open};
use self::Lifetime::{Bounded, Monitoring, Unbounded};
use self::ScopeRule::{Cluster, Databases, Own};

/// The path of the Prometheus metrics.
pub const METRICS_PATH: &str = "/metrics";

/// The path of the method that carries other calls.
pub(crate) const MULTIPLEX_PATH: &str = "/annals.v1.MultiplexService/Multiplex";

/// The path of the method that commits one transaction.
pub(crate) const TRANSACT_PATH: &str = "/annals.v1.TransactService/Transact";

/// The path of the method that changes the access rules.
pub(super) const UPDATE_ACCESS_PATH: &str = "/annals.v1.AccessService/UpdateAccess";

/// The rules for one request path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The exact path, without a query string. For the route of a front end, the name of the operation.
    pub path: &'static str,
    /// The role that the caller needs.
    pub access: Access,
    /// Whether that role must cover all databases.
    pub scope: ScopeRule,
    /// How requests and errors are encoded.
    pub protocol: Protocol,
    /// How long a request may run, and how a drain treats it.
    pub lifetime: Lifetime,
}

impl Route {
    /// A route for plain HTTP requests.
    #[must_use]
    pub const fn http(name: &'static str, access: Access, scope: ScopeRule, lifetime: Lifetime) -> Self {
        Self { path: name, access, scope, protocol: Protocol::Http, lifetime }
    }

    /// Whether a client's request can change data, the rules or the cluster.
    pub(super) fn can_change(&self) -> bool {
        const READS: [&str; 5] = ["/ListAccess", "/CheckAccess", "/ListUsage", "/Fetch", "/ReadTail"];
        match self.access {
            Needs(Writer) => true,
            Needs(Admin) => !READS.iter().any(|method| self.path.ends_with(method)),
            _ => false,
        }
    }

    /// Who is served while the rules are stale.
    pub(super) fn while_stale(&self) -> WhileStale {
        const CLIENT_SERVICES: [&str; 2] = ["/annals.v1.QueryService/", "/annals.v1.LiveService/"];
        let is_for_clients = match self.protocol {
            Protocol::Grpc => CLIENT_SERVICES.iter().any(|service| self.path.starts_with(service)),
            Protocol::Http => self.path != METRICS_PATH,
        };
        WhileStale { serves_nodes: !is_for_clients, serves_admins: self.is_for_recovery() }
    }

    /// Whether an admin needs it to diagnose a lost quorum, or to save the log of a peer server (docs/runbooks.md).
    fn is_for_recovery(&self) -> bool {
        matches!(
            self.path,
            "/annals.v1.AdminService/Status"
                | "/annals.v1.AccessService/WhoAmI"
                | "/annals.v1.DatabaseService/ListDatabases"
                | "/annals.v1.DatabaseService/Sync"
                | "/annals.v1.QueryService/Log"
                | METRICS_PATH
        )
    }
}

/// The callers that a server accepts although it cannot know whether they have been revoked.
#[derive(Clone, Copy)]
pub(super) struct WhileStale {
    /// Nodes call the route, so the cluster could not recover without it.
    pub(super) serves_nodes: bool,
    /// The certificate of a node or of an admin of the cluster is accepted, and the request is audited.
    pub(super) serves_admins: bool,
}

/// What a route requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No credentials. The request has no [`Caller`](super::Caller).
    Open,
    /// A principal of this cluster with this role.
    Needs(Role),
}

/// Whether a caller that is restricted to some databases may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeRule {
    /// It may. The operation checks each database that it reads or lists against the caller's [`Scope`](super::Scope).
    Databases,
    /// It may not: the operation concerns the whole cluster.
    Cluster,
    /// It may, even without the route's role: the operation concerns only the caller.
    Own,
}

/// The protocol of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC over HTTP/2. Errors are gRPC statuses.
    Grpc,
    /// Plain HTTP of any version. Errors are HTTP statuses.
    Http,
}

/// How long the requests of a route may run, and how a drain treats them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// Limited by the server's maximum timeout. A drain rejects new requests and waits for running ones.
    Bounded,
    /// Limited by the server's maximum timeout, but served during a drain, so that the shutdown can be observed.
    Monitoring,
    /// Limited only by the client's own deadline. A drain does not wait for these requests. It lets gRPC calls
    /// continue, and rejects or aborts the others.
    Unbounded,
}

/// Every route of every Annals process.
pub const ROUTES: &[Route] = &[
    // Reads.
    grpc("/annals.v1.QueryService/Query", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Read", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/ReadChunk", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Explain", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Pull", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Speculate", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Datoms", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Log", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/IndexPull", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/Entity", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.QueryService/DbStats", Needs(Reader), Databases, Bounded),
    // Transactions.
    grpc(TRANSACT_PATH, Needs(Writer), Databases, Bounded),
    grpc("/annals.v1.TransactService/TransactMany", Needs(Writer), Databases, Bounded),
    grpc("/annals.v1.TransactService/TransactStream", Needs(Writer), Databases, Bounded),
    grpc("/annals.v1.TransactService/TxStatus", Needs(Reader), Databases, Bounded),
    // Each call on this stream is also checked against its own row.
    grpc(MULTIPLEX_PATH, Needs(Reader), Databases, Bounded),
    // Live queries. A transaction on a live stream is authorized with `Caller::as_writer`.
    grpc("/annals.v1.LiveService/Live", Needs(Reader), Databases, Unbounded),
    grpc("/annals.v1.LiveService/Follow", Needs(Reader), Databases, Unbounded),
    grpc("/annals.v1.LiveService/ExplainSubscription", Needs(Reader), Databases, Bounded),
    // The catalog.
    grpc("/annals.v1.DatabaseService/CreateDatabase", Needs(Admin), Databases, Bounded),
    grpc("/annals.v1.DatabaseService/DeleteDatabase", Needs(Admin), Databases, Bounded),
    grpc("/annals.v1.DatabaseService/ListDatabases", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.DatabaseService/Basis", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.DatabaseService/Sync", Needs(Reader), Databases, Bounded),
    // Administration.
    grpc("/annals.v1.AdminService/Status", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.AdminService/Checkpoint", Needs(Admin), Databases, Bounded),
    grpc("/annals.v1.AdminService/TransferLeader", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/AddMember", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/PromoteMember", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/RemoveMember", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/ReplaceMember", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/RestoreDatabase", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/CollectGarbage", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/LogLevel", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AdminService/FinalizeUpgrade", Needs(Admin), Cluster, Bounded),
    // Access control.
    grpc("/annals.v1.AccessService/WhoAmI", Needs(Reader), Own, Bounded),
    grpc(UPDATE_ACCESS_PATH, Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AccessService/ListAccess", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.AccessService/CheckAccess", Needs(Admin), Cluster, Bounded),
    // Running queries and transactions, and statistics.
    grpc("/annals.v1.ActivityService/ListQueries", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.ActivityService/CancelQuery", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.ActivityService/QueryStats", Needs(Reader), Databases, Bounded),
    grpc("/annals.v1.ActivityService/ResetQueryStats", Needs(Admin), Databases, Bounded),
    grpc("/annals.v1.ActivityService/ListUsage", Needs(Admin), Databases, Bounded),
    // Backups read segments and restores upload them. Segments are named by hash, not by database.
    grpc("/annals.v1.SegmentService/Fetch", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.SegmentService/ReadTail", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.SegmentService/Keep", Needs(Admin), Cluster, Bounded),
    grpc("/annals.v1.SegmentService/Load", Needs(Admin), Cluster, Bounded),
    // Between nodes.
    grpc("/annals.v1.SegmentService/Hold", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.SegmentService/BuildIndex", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.SegmentService/RenewLeases", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.SegmentService/ShareHotSegments", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.FeedService/Subscribe", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.FeedService/Confirm", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/AppendEntries", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/Vote", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/InstallSnapshot", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/HandOver", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/ReadIndex", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/Greet", Needs(Node), Cluster, Unbounded),
    grpc("/annals.v1.RaftService/Admit", Needs(Node), Cluster, Unbounded),
    // Health, metrics and reflection.
    Route::http("/health", Open, Cluster, Monitoring),
    Route::http("/livez", Open, Cluster, Monitoring),
    Route::http("/readyz", Open, Cluster, Monitoring),
    Route::http(METRICS_PATH, Needs(Reader), Cluster, Monitoring),
    grpc("/grpc.health.v1.Health/Check", Open, Cluster, Monitoring),
    grpc("/grpc.health.v1.Health/Watch", Open, Cluster, Monitoring),
    grpc("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Needs(Reader), Databases, Bounded),
    grpc("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Needs(Reader), Databases, Bounded),
];

/// The route of `path`, if it is listed.
#[must_use]
pub fn find(path: &str) -> Option<&'static Route> {
    ROUTES.iter().find(|route| route.path == path)
}

const fn grpc(path: &'static str, access: Access, scope: ScopeRule, lifetime: Lifetime) -> Route {
    Route { path, access, scope, protocol: Protocol::Grpc, lifetime }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(filter: impl Fn(&Route) -> bool) -> Vec<&'static str> {
        let mut paths: Vec<&str> =
            ROUTES.iter().filter(|route| filter(route)).map(|route| route.path).collect();
        paths.sort_unstable();
        paths
    }

    #[test]
    fn every_method_has_exactly_one_row_and_every_row_a_method() {
        let standard = [
            "grpc.health.v1.Health/Check",
            "grpc.health.v1.Health/Watch",
            "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
            "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        ];
        let ours = annals_wire::method_names();
        let methods = ours.iter().map(String::as_str).chain(standard);
        let mut methods: Vec<String> = methods.map(|name| format!("/{name}")).collect();
        methods.sort_unstable();
        assert_eq!(paths(|route| route.protocol == Protocol::Grpc), methods);
    }

    #[test]
    fn no_row_is_shadowed() {
        for route in ROUTES {
            assert_eq!(paths(|other| other.path == route.path), [route.path]);
        }
    }

    #[test]
    fn only_health_checks_are_open() {
        let health =
            ["/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch", "/health", "/livez", "/readyz"];
        assert_eq!(paths(|route| route.access == Open), health);
    }
}
