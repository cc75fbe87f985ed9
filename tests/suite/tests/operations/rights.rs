//! Certificates limited to some databases: every call that names a database, at a peer server and at a transactor.

use std::time::Duration;

use annals_client::Code;
use annals_transport::{Channel, Identity, Role, Transactions};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::next_request::Request as Asked;
use annals_wire::v1::query_input::Input;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::{Message, from_status, method_names, v1};
use tonic::Request;

use crate::plant::{CLUSTER, Cluster};

/// Calls that a client of some databases may make without naming one.
const NAMELESS: [&str; 2] = ["AdminService/Status", "DatabaseService/ListDatabases"];
/// Those that are about the cluster.
const WHOLE: [&str; 8] = [
    "AdminService/LogLevel",
    "AdminService/TransferLeader",
    "AdminService/AddMember",
    "AdminService/PromoteMember",
    "AdminService/RemoveMember",
    "AdminService/ReplaceMember",
    "AdminService/RestoreDatabase",
    "AdminService/CollectGarbage",
];

/// Sends one message to a method and waits for the first of its answers.
async fn call<M: Message + Default + 'static>(channel: &Channel, method: &str, message: M) -> Option<Code> {
    let path = format!("/annals.v1.{method}").parse().expect("a path");
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("a connection");
    let codec = tonic_prost::ProstCodec::<M, ()>::default();
    let refused = match client.server_streaming(Request::new(message), path, codec).await {
        Ok(answers) => answers.into_inner().message().await.err(),
        Err(status) => Some(status),
    };
    refused.map(|status| from_status(&status).code())
}

fn query(name: &str) -> v1::QueryRequest {
    v1::QueryRequest {
        database: Some(value(name)),
        query: "[:find ?e ?ident :where [?e :db/ident ?ident]]".into(),
        options: Some(v1::StreamOptions { chunk_bytes: 1, ..Default::default() }),
        ..Default::default()
    }
}

fn value(name: &str) -> v1::DatabaseValue {
    v1::DatabaseValue { name: name.into(), ..Default::default() }
}

/// Every call with the database `name`, and what came of it.
// Some messages have no field beside those that name the database.
#[allow(clippy::needless_update)]
async fn outcomes(channel: &Channel, name: &str) -> Vec<(&'static str, Option<Code>)> {
    let mut outcomes = Vec::new();
    let database = || Some(value(name));
    macro_rules! calls {
        ($($method:literal $message:ident { $($field:ident: $value:expr),* };)*) => {
            $(
                let message = v1::$message { $($field: $value,)* ..Default::default() };
                outcomes.push(($method, call(channel, $method, message).await));
            )*
        };
    }
    let start = v1::TransactStreamStart { database: name.into(), ..Default::default() };
    let start = v1::transact_stream_request::Request::Start(start);
    let part = v1::read_chunk_request::Request::Query(query(name));
    calls! {
        "QueryService/Query" QueryRequest { database: database(), query: query(name).query };
        "QueryService/Read" ReadRequest { request: Some(v1::read_request::Request::Query(query(name))) };
        "QueryService/ReadChunk" ReadChunkRequest { request: Some(part) };
        "QueryService/Next" NextRequest { request: Some(Asked::Query(query(name))) };
        "QueryService/Explain" ExplainRequest { query: Some(query(name)) };
        "QueryService/Pull" PullRequest { database: database() };
        "QueryService/Speculate" SpeculateRequest { database: database() };
        "QueryService/With" WithRequest { database: database() };
        "QueryService/Datoms" DatomsRequest { database: database() };
        "QueryService/Log" LogRequest { database: database() };
        "QueryService/IndexPull" IndexPullRequest { database: database() };
        "QueryService/Entity" EntityRequest { database: database() };
        "QueryService/DbStats" DbStatsRequest { database: database() };
        "TransactService/Transact" TransactRequest { database: name.into() };
        "TransactService/TxStatus" TxStatusRequest { database: name.into() };
        "TransactService/TransactStream" TransactStreamRequest { request: Some(start) };
        "DatabaseService/Basis" BasisRequest { database: name.into() };
        "DatabaseService/Sync" SyncRequest { database: name.into() };
        "AdminService/Checkpoint" CheckpointRequest { database: name.into() };
        "DatabaseService/CreateDatabase" CreateDatabaseRequest { name: name.into() };
        "DatabaseService/DeleteDatabase" DeleteDatabaseRequest { name: name.into() };
    }
    let request = v1::TransactRequest { database: name.into(), ..Default::default() };
    let answer = Transactions::over(channel.clone()).transact(Request::new(request)).await;
    outcomes.push(("TransactService/TransactMany", answer.err().map(|status| from_status(&status).code())));
    outcomes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_one_database_meets_no_other() {
    let cluster = Cluster::start("rights", 1).await;
    let client = cluster.client();
    for name in ["shop", "wages"] {
        client.create_database(name, v1::DatabaseOptions::default(), false).await.expect("made");
    }
    let identity = Identity::client(CLUSTER, "clerk", &[Role::Admin]).expect("a name");
    let identity = identity.limited_to(&["shop".into()]).expect("a database");
    let files = cluster.authority.issue(&identity, &[], &cluster.folder.0, "clerk").expect("a certificate");
    let (endpoint, transactors) = cluster.endpoints();
    let peer = cluster.channel(&files, &endpoint);

    names_inside_of_requests(&peer, &cluster.channel(&cluster.admin, &endpoint)).await;
    for endpoint in [&endpoint, &transactors[0]] {
        let channel = cluster.channel(&files, endpoint);
        let mut databases = DatabaseServiceClient::new(channel.clone());
        let list = databases.list_databases(v1::ListDatabasesRequest {}).await;
        let seen: Vec<_> = list.expect("a list").into_inner().databases;
        assert_eq!(seen.iter().map(|info| info.name.as_str()).collect::<Vec<_>>(), ["shop"], "{endpoint}");
        let status = AdminServiceClient::new(channel).status(v1::StatusRequest { whole_group: true }).await;
        let status = status.expect("a status").into_inner();
        let mut seen = status.members.iter().chain(&status.peers).flat_map(|process| &process.databases);
        assert!(seen.all(|database| database.name == "shop"), "{endpoint}: {status:?}");
    }
    for channel in [peer, cluster.channel(&files, &transactors[0])] {
        let refused = outcomes(&channel, "wages").await;
        for method in method_names() {
            let method = method.strip_prefix("annals.v1.").expect("the contract's package");
            let service = method.split('/').next().expect("a service");
            let names_one =
                matches!(service, "QueryService" | "TransactService" | "DatabaseService" | "AdminService")
                    && !NAMELESS.contains(&method)
                    && !WHOLE.contains(&method);
            assert_eq!(names_one, refused.iter().any(|(known, _)| *known == method), "{method} is not tried");
        }
        for (method, code) in refused {
            // A transactor has no queries.
            assert!(
                matches!(code, Some(Code::RoleMissing | Code::Unsupported)),
                "{method} of wages: {code:?}"
            );
        }
        for (method, code) in outcomes(&channel, "shop").await {
            assert_ne!(code, Some(Code::RoleMissing), "{method} of shop");
        }
    }
    let wages = client.sync("wages", None, Duration::from_secs(30)).await;
    wages.expect("it is still there");
    cluster.stop().await;
}

/// Databases that a query takes beside its own, and a result that somebody else has begun.
async fn names_inside_of_requests(clerk: &Channel, admin: &Channel) {
    let two = "[:find ?e :in $ $2 :where [$2 ?e :db/ident :db/doc]]";
    let of = |input| v1::QueryRequest {
        query: two.into(),
        inputs: vec![v1::QueryInput { input: Some(input) }],
        ..query("shop")
    };
    for (input, refusal) in [
        (Input::Edn("#annals/db {:name \"shop\"}".into()), None),
        (Input::Edn("#annals/db {:name \"wages\"}".into()), Some(Code::RoleMissing)),
        (Input::Database(value("wages")), Some(Code::RoleMissing)),
    ] {
        assert_eq!(call(clerk, "QueryService/Query", of(input.clone())).await, refusal, "{input:?}");
    }
    let mut request = query("wages");
    let asked = v1::NextRequest { request: Some(Asked::Query(request.clone())) };
    let begun = QueryServiceClient::new(admin.clone()).next(asked).await.expect("a chunk").into_inner();
    let token = begun.chunk.expect("one of many").resume_token;
    request.options.as_mut().expect("made with options").resume_token = token;
    let next = v1::NextRequest { request: Some(Asked::Query(request)) };
    assert_eq!(call(clerk, "QueryService/Next", next.clone()).await, Some(Code::RoleMissing));
    assert_eq!(call(admin, "QueryService/Next", next).await, None);
}
