//! Every operation, with every credential, role and database scope, at a peer server and at a transactor.

mod http;

use std::collections::BTreeSet;
use std::time::Duration;

use annals_client::{Bearer, Client, Code};
use annals_server::auth::widening::without_wildcard;
use annals_suite::harness::Folder;
use annals_transport::Role::{Admin, Node, Reader, Writer};
use annals_transport::{Channel, Identity, Role, TlsFiles, TlsIdentity, Transactions};
use annals_wire::error::decode_status;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::multiplex_service_client::MultiplexServiceClient;
use annals_wire::{Message, from_status, method_names, v1};
use tonic::Request;

use self::Needs::{Credential, Everywhere, Named, Nothing, Somewhere, Unrestricted};
use crate::issuer::Issuer;
use crate::messages::value;
use crate::operations::live_streams::{opening, subscription};
use crate::operations::plant::{CLUSTER, Cluster, StoreKind};
use crate::operations::rights::{call, query};

/// What an operation requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Needs {
    /// Not even a credential.
    Nothing,
    /// Any valid credential.
    Credential,
    /// The role, for at least one database.
    Somewhere(Role),
    /// The role, for the database that the request names.
    Named(Role),
    /// The same, and no policy for that database.
    Unrestricted(Role),
    /// The role, for all databases.
    Everywhere(Role),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scope {
    All,
    List,
    Prefix,
    /// The list, with a policy.
    Policy,
}

/// A role and its scope, or `None` for a credential that must be rejected.
type Rights = Option<(Option<Role>, Scope)>;

/// A way to call the servers, and what it should permit.
#[derive(Clone)]
struct Subject {
    label: String,
    identity: TlsIdentity,
    /// The files of `identity`, if it has a certificate.
    files: Option<TlsFiles>,
    /// A key, a pair or a JWT.
    credential: Option<String>,
    rights: Rights,
    /// Whether transactors accept its credential.
    is_replicated: bool,
}

/// The database that every scope covers, and the one that only [`Scope::All`] does. Deletions name `NAME-gone`.
const OWN: &str = "shop";
const OTHER: &str = "wages";
const LIST: [&str; 2] = ["shop", "shop-gone"];
pub(crate) const PAIR: &str = "app:secret";
/// The issuer in [`peer_settings`].
pub(crate) const ISSUER: Issuer = Issuer("test");

/// A method, what it requires, and the error that it returned.
type Outcome = (&'static str, Needs, Option<Code>);

/// Calls each method with its message. The rows of its two uses are the table.
macro_rules! call_each {
    ($channel:ident, $bearer:ident; $($method:literal $needs:expr, $message:ident { $($field:ident: $value:expr),* };)*) => {
        vec![$({
            let message = v1::$message { $($field: $value,)* ..Default::default() };
            ($method, $needs, call($channel, $method, request($bearer, message)).await)
        }),*]
    };
}

/// Calls every operation that names a database.
#[allow(clippy::needless_update)]
async fn on_database(channel: &Channel, bearer: Option<&Bearer>, database: &str) -> Vec<Outcome> {
    let (db, name) = (|| Some(value(database)), || database.to_owned());
    let start = v1::TransactStreamStart { database: name(), ..Default::default() };
    let start = Some(v1::transact_stream_request::Request::Start(start));
    let chunk = Some(v1::read_chunk_request::Request::Query(query(database)));
    let read = v1::read_request::Request::Query;
    let mut outcomes = call_each! { channel, bearer;
        "QueryService/Query" Named(Reader), QueryRequest { database: db(), query: query(database).query };
        "QueryService/Read" Named(Reader), ReadRequest { request: Some(read(query(database))) };
        "QueryService/ReadChunk" Named(Reader), ReadChunkRequest { request: chunk };
        "QueryService/Explain" Unrestricted(Reader), ExplainRequest { query: Some(query(database)) };
        "QueryService/Pull" Named(Reader), PullRequest { database: db() };
        "QueryService/Speculate" Named(Reader), SpeculateRequest { database: db() };
        "QueryService/Datoms" Named(Reader), DatomsRequest { database: db() };
        "QueryService/Log" Named(Reader), LogRequest { database: db() };
        "QueryService/IndexPull" Named(Reader), IndexPullRequest { database: db() };
        "QueryService/Entity" Named(Reader), EntityRequest { database: db() };
        "QueryService/DbStats" Named(Reader), DbStatsRequest { database: db() };
        "LiveService/Live" Named(Reader), LiveRequest { open: opening(database).open, subscribe: vec![subscription()] };
        "LiveService/Follow" Named(Reader), FollowRequest { database: db() };
        "LiveService/ExplainSubscription" Unrestricted(Reader), ExplainSubscriptionRequest {
            database: db(), subscription: Some(subscription())
        };
        "TransactService/Transact" Named(Writer), TransactRequest { database: name() };
        "TransactService/TransactStream" Named(Writer), TransactStreamRequest { request: start };
        "TransactService/TxStatus" Named(Reader), TxStatusRequest { database: name() };
        "DatabaseService/CreateDatabase" Named(Admin), CreateDatabaseRequest { name: name() };
        "DatabaseService/DeleteDatabase" Named(Admin), DeleteDatabaseRequest { name: name() + "-gone" };
        "DatabaseService/Basis" Named(Reader), BasisRequest { database: name() };
        "DatabaseService/Sync" Named(Reader), SyncRequest { database: name() };
        "AdminService/Checkpoint" Named(Admin), CheckpointRequest { database: name() };
        "ActivityService/ListUsage" Named(Admin), ListUsageRequest { database: name() };
    };
    let many = transact_many(channel, bearer, database).await;
    outcomes.push(("TransactService/TransactMany", Named(Writer), many));
    outcomes.push((
        "MultiplexService/Multiplex",
        Named(Writer),
        multiplexed(channel, bearer, database).await,
    ));
    outcomes
}

/// Calls every other operation.
#[allow(clippy::needless_update)]
async fn on_cluster(channel: &Channel, bearer: Option<&Bearer>) -> Vec<Outcome> {
    call_each! { channel, bearer;
        "DatabaseService/ListDatabases" Somewhere(Reader), ListDatabasesRequest {};
        "AdminService/Status" Somewhere(Reader), StatusRequest {};
        "AdminService/TransferLeader" Everywhere(Admin), TransferLeaderRequest {};
        "AdminService/AddMember" Everywhere(Admin), AddMemberRequest {};
        "AdminService/PromoteMember" Everywhere(Admin), PromoteMemberRequest {};
        "AdminService/RemoveMember" Everywhere(Admin), RemoveMemberRequest {};
        "AdminService/ReplaceMember" Everywhere(Admin), ReplaceMemberRequest {};
        "AdminService/RestoreDatabase" Everywhere(Admin), RestoreDatabaseRequest {};
        "AdminService/CollectGarbage" Everywhere(Admin), CollectGarbageRequest { dry_run: true };
        "AdminService/LogLevel" Everywhere(Admin), LogLevelRequest {};
        "AdminService/FinalizeUpgrade" Everywhere(Admin), FinalizeUpgradeRequest {};
        "AccessService/WhoAmI" Credential, WhoAmIRequest {};
        "AccessService/UpdateAccess" Everywhere(Admin), UpdateAccessRequest {};
        "AccessService/ListAccess" Everywhere(Admin), ListAccessRequest {};
        "AccessService/CheckAccess" Everywhere(Admin), CheckAccessRequest { database: OWN.to_owned() };
        "ActivityService/ListQueries" Somewhere(Reader), ListQueriesRequest {};
        "ActivityService/CancelQuery" Somewhere(Reader), CancelQueryRequest {};
        "ActivityService/QueryStats" Somewhere(Reader), QueryStatsRequest {};
        "ActivityService/ResetQueryStats" Somewhere(Admin), ResetQueryStatsRequest {};
        "SegmentService/Fetch" Everywhere(Admin), FetchRequest {};
        "SegmentService/ReadTail" Everywhere(Admin), ReadTailRequest {};
        "SegmentService/Keep" Everywhere(Admin), KeepRequest {};
        "SegmentService/Load" Everywhere(Admin), LoadRequest {};
        "SegmentService/Hold" Everywhere(Node), HoldRequest {};
        "SegmentService/BuildIndex" Everywhere(Node), BuildIndexRequest {};
        "SegmentService/RenewLeases" Everywhere(Node), RenewLeasesRequest {};
        "SegmentService/ShareHotSegments" Everywhere(Node), ShareHotSegmentsRequest {};
        "FeedService/Subscribe" Everywhere(Node), SubscribeRequest {};
        "FeedService/Confirm" Everywhere(Node), ConfirmRequest {};
        "RaftService/AppendEntries" Everywhere(Node), AppendEntriesRequest {};
        "RaftService/Vote" Everywhere(Node), VoteRequest {};
        "RaftService/InstallSnapshot" Everywhere(Node), InstallSnapshotRequest {};
        "RaftService/HandOver" Everywhere(Node), HandOverRequest {};
        "RaftService/ReadIndex" Everywhere(Node), ReadIndexRequest {};
        "RaftService/Greet" Everywhere(Node), GreetRequest {};
        "RaftService/Admit" Everywhere(Node), AdmitRequest {};
    }
}

async fn transact_many(channel: &Channel, bearer: Option<&Bearer>, database: &str) -> Option<Code> {
    let message = v1::TransactRequest { database: database.into(), ..Default::default() };
    let outcome = Transactions::over(channel.clone()).transact(request(bearer, message)).await;
    outcome.err().map(|status| from_status(&status).code())
}

/// Sends a transaction on a stream that any reader may open.
async fn multiplexed(channel: &Channel, bearer: Option<&Bearer>, database: &str) -> Option<Code> {
    let message = v1::TransactRequest { database: database.into(), ..Default::default() };
    let method = "/annals.v1.TransactService/Transact".to_owned();
    let calls =
        vec![v1::MultiplexedCall { method, request: message.encode_to_vec().into(), ..Default::default() }];
    let requests = request(bearer, v1::MultiplexRequest { calls, cancelled: Vec::new() });
    let mut client = MultiplexServiceClient::new(channel.clone());
    let status = match client.multiplex(requests.map(|one| futures_util::stream::iter([one]))).await {
        Ok(mut responses) => loop {
            let response = responses.get_mut().message().await.expect("a response");
            if let Some(outcome) = response.expect("an outcome").outcomes.pop() {
                break decode_status(outcome.status);
            }
        },
        Err(status) => status,
    };
    Some(from_status(&status).code())
}

fn request<M: Message>(bearer: Option<&Bearer>, message: M) -> Request<M> {
    match bearer {
        Some(bearer) => bearer.request(message).expect("a fixed credential"),
        None => Request::new(message),
    }
}

/// The error that the access rules cause, if any.
fn expected(rights: Rights, needs: Needs, database: &str) -> Option<Code> {
    let Some((role, scope)) = rights else { return (needs != Nothing).then_some(Code::Unauthenticated) };
    let (needed, is_covered) = match needs {
        Nothing | Credential => return None,
        Somewhere(needed) => (needed, true),
        Named(needed) | Unrestricted(needed) => (needed, scope == Scope::All || database == OWN),
        Everywhere(needed) => (needed, scope == Scope::All),
    };
    if role < Some(needed) || !is_covered {
        return Some(Code::RoleMissing);
    }
    (matches!(needs, Unrestricted(_)) && scope == Scope::Policy).then_some(Code::PolicyDenied)
}

/// Starts a cluster with both databases and every subject. The directory holds the issuer's keys.
async fn start() -> (Cluster, Vec<Subject>, Folder) {
    let keys = Folder::empty();
    let cluster = Cluster::start_with(1, StoreKind::Own, &peer_settings(&keys)).await;
    let client = cluster.client();
    for name in [OWN, OTHER] {
        client.create_database(name, v1::DatabaseOptions::default(), false).await.expect("a database");
    }
    let predicate = "[{:db/ident :all/visible? :db/fn {:params [?e] :where [[?e :db/ident]]}}]";
    client.transact(OWN, predicate).await.expect("a predicate");
    let subjects = subjects(&cluster, &client).await;
    // The feed delivers the rules before any later transaction.
    let t = client.transact(OWN, "[]").await.expect("a transaction").t;
    client.sync(OWN, Some(t), Duration::from_secs(30)).await.expect("the peer server catches up");
    (cluster, subjects, keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_is_permitted_exactly_as_the_table_says() {
    let (cluster, subjects, _keys) = start().await;
    let (peer, transactors) = cluster.endpoints();
    let mut runs = tokio::task::JoinSet::new();
    for subject in subjects {
        runs.spawn(run(subject.clone(), peer.clone(), subject.rights));
        let rights = subject.rights.filter(|_| subject.is_replicated);
        runs.spawn(run(subject, transactors[0].clone(), rights));
    }
    let (mut listed, mut served, mut wrong) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for (label, (method, _, code), expected) in runs.join_all().await.into_iter().flatten() {
        listed.insert(format!("annals.v1.{method}"));
        let denial = code.filter(|code| code.kind() == Code::RoleMissing.kind());
        match code {
            // This kind of server does not have the method.
            Some(Code::Unsupported) => {}
            _ if denial != expected => wrong.push(format!("{label}: {method}: {code:?}, not {expected:?}")),
            _ => served.extend(denial.is_none().then_some(method)),
        }
    }
    assert!(wrong.is_empty(), "{} wrong outcomes:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(listed, method_names().into_iter().collect(), "every operation needs a row");
    let between_nodes = |path: &str| {
        annals_server::auth::routes::find(path).is_some_and(|route| {
            route.access == annals_server::auth::routes::Access::Needs(annals_transport::Role::Node)
        })
    };
    for method in listed.iter().filter(|method| !between_nodes(&format!("/{method}"))) {
        assert!(served.iter().any(|name| method.ends_with(name)), "nobody could call {method}");
    }
    cluster.stop().await;
}

/// Calls every operation at `endpoint`. Returns each outcome with its description and the error that `rights` cause.
async fn run(subject: Subject, endpoint: String, rights: Rights) -> Vec<(String, Outcome, Option<Code>)> {
    let channel = crate::wire::open(&endpoint, &subject.identity);
    let bearer = subject.credential.as_ref().map(|credential| Bearer::new(credential).expect("a credential"));
    let (bearer, mut all) = (bearer.as_ref(), Vec::new());
    for (database, outcomes) in [
        (OWN, on_database(&channel, bearer, OWN).await),
        (OTHER, on_database(&channel, bearer, OTHER).await),
        ("the cluster", on_cluster(&channel, bearer).await),
    ] {
        let label = format!("{} at {endpoint}, on {database}", subject.label);
        all.extend(outcomes.into_iter().map(|one| (label.clone(), one, expected(rights, one.1, database))));
    }
    all
}

/// Creates every kind of credential with every role and scope that it can have.
async fn subjects(cluster: &Cluster, client: &Client) -> Vec<Subject> {
    let anonymous = TlsIdentity::anonymous(&cluster.admin.ca).expect("the CA");
    let bearing = |label: String, credential: &str, rights, is_replicated| {
        let credential = Some(credential.to_owned());
        Subject { label, identity: anonymous.clone(), files: None, credential, rights, is_replicated }
    };
    let certified = |label: String, name: &str, roles: &[Role], databases: &[String], rights| {
        let identity = Identity::client(CLUSTER, name, roles).and_then(|all| all.limited_to(databases));
        let files = cluster.authority.issue(&identity.expect("a name"), &[], cluster.folder.path(), name);
        let files = files.expect("a certificate");
        let identity = TlsIdentity::load(files.clone()).expect("a certificate");
        Subject { label, identity, files: Some(files), credential: None, rights, is_replicated: true }
    };
    let (mut subjects, mut changes) = (Vec::new(), Vec::new());
    for role in [Role::Reader, Role::Writer, Role::Admin] {
        let scopes = [Scope::All, Scope::List, Scope::Prefix, Scope::Policy];
        for scope in scopes.into_iter().filter(|scope| (role, *scope) != (Role::Admin, Scope::Policy)) {
            let (name, rights) = (format!("{role:?}-{scope:?}"), Some((Some(role), scope)));
            let grant = |kind: &str| grant(&format!("{kind}:{name}"), role, scope);
            let key = client.create_access_key(&name, grant("key")).await.expect("a key");
            changes.extend([grant("jwt"), grant("cert")].map(Change::CreateGrant));
            subjects.push(bearing(format!("key {name}"), &key, rights, true));
            subjects.push(bearing(format!("JWT {name}"), &token(&name, "annals"), rights, false));
            subjects.push(certified(format!("granted certificate {name}"), &name, &[], &[], rights));
            if matches!(scope, Scope::All | Scope::List) {
                let (own, databases) = (format!("own-{name}"), without_wildcard(grant("cert")).databases);
                subjects.push(certified(format!("certificate {name}"), &own, &[role], &databases, rights));
            }
        }
    }
    let revoked =
        client.create_access_key("revoked", grant("", Role::Admin, Scope::All)).await.expect("a key");
    subjects.push(certified("revoked certificate".into(), "revoked", &[Role::Admin], &[], None));
    let certificate =
        annals_transport::tls::certificate::read_file(&cluster.folder.path().join("revoked.pem"));
    let serial = certificate.expect("it was just issued").1;
    changes.push(Change::RevokeCertificate(v1::RevokedCertificate { serial, ..Default::default() }));
    changes.push(Change::RevokeKey("revoked".into()));
    client.update_access(changes).await.expect("valid changes");
    let (no_role, writer) = (Some((None, Scope::All)), Some((Some(Role::Writer), Scope::All)));
    subjects.extend([
        bearing("pair".into(), PAIR, writer, false),
        bearing("JWT without a grant".into(), &token("stranger", "annals"), no_role, false),
        certified("certificate without a role".into(), "stranger", &[], &[], no_role),
        bearing("revoked key".into(), &revoked, None, true),
        bearing("pair with a wrong secret".into(), "app:wrong", None, false),
        bearing("JWT for another audience".into(), &token("Admin-All", "other"), None, false),
        Subject { credential: None, ..bearing("no credential".into(), "unused", None, true) },
    ]);
    subjects
}

fn grant(principal: &str, role: Role, scope: Scope) -> v1::Grant {
    let databases: &[&str] = match scope {
        Scope::All if role == Role::Admin => &[],
        Scope::All => &["*"],
        Scope::List | Scope::Policy => &LIST,
        Scope::Prefix => &["sh*"],
    };
    let policy = v1::Policy { read: "(all/visible? ?e)".into(), ..Default::default() };
    v1::Grant {
        name: principal.into(),
        principal: principal.into(),
        role: v1::AccessRole::from(role).into(),
        databases: databases.iter().map(ToString::to_string).collect(),
        policy: (scope == Scope::Policy).then_some(policy),
        ..Default::default()
    }
}

/// Writes the issuer's key set into `folder`, and returns the settings that accept its tokens and one pair, and
/// that open the web listener.
pub(crate) fn peer_settings(folder: &Folder) -> String {
    let file = folder.write("jwks.json", ISSUER.key_set());
    format!(
        "[auth]\npairs = ['app,secret']\n[jwt]\nissuer = 'test'\naudience = 'annals'\njwks_file = {file:?}\n\
         [web]\nlisten = '127.0.0.1:0'\n"
    )
}

fn token(subject: &str, audience: &str) -> String {
    ISSUER.token(serde_json::json!({"aud": audience, "sub": subject}))
}
