//! What a client of one database sees of the others: in listings, in the inputs of a query, and through a resume token.

use annals_client::Code;
use annals_transport::{Channel, Identity, Role};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::query_input::Input;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::read_chunk_request::Request as Asked;
use annals_wire::{Message, from_status, v1};
use tonic::{IntoRequest, Request};

use crate::messages::{self, value};
use crate::operations::plant::{CLUSTER, Cluster};

/// Sends one message to a method, and returns the error if that is its first response.
pub(crate) async fn call<M: Message + Default + 'static>(
    channel: &Channel,
    method: &str,
    request: Request<M>,
) -> Option<Code> {
    let path = format!("/annals.v1.{method}").parse().expect("a path");
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("a connection");
    let codec = tonic_prost::ProstCodec::<M, ()>::default();
    let refused = match client.server_streaming(request, path, codec).await {
        Ok(answers) => answers.into_inner().message().await.err(),
        Err(status) => Some(status),
    };
    refused.map(|status| from_status(&status).code())
}

pub(crate) fn query(name: &str) -> v1::QueryRequest {
    let options = Some(v1::StreamOptions { chunk_bytes: 1, ..Default::default() });
    let idents = messages::query(value(name), "[:find ?e ?ident :where [?e :db/ident ?ident]]");
    v1::QueryRequest { options, ..idents }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_one_database_meets_no_other() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    for name in ["shop", "wages"] {
        client.create_database(name, v1::DatabaseOptions::default(), false).await.expect("made");
    }
    let identity = Identity::client(CLUSTER, "clerk", &[Role::Admin]).expect("a name");
    let identity = identity.limited_to(&["shop".into()]).expect("a database");
    let files =
        cluster.authority.issue(&identity, &[], cluster.folder.path(), "clerk").expect("a certificate");
    let (endpoint, transactors) = cluster.endpoints();
    let peer = cluster.channel(&files, &endpoint);

    names_inside_of_requests(&peer, &cluster.channel(&cluster.admin, &endpoint)).await;
    for endpoint in [&endpoint, &transactors[0]] {
        let channel = cluster.channel(&files, endpoint);
        let mut databases = DatabaseServiceClient::new(channel.clone());
        let list = databases.list_databases(v1::ListDatabasesRequest {}).await;
        let seen: Vec<_> = list.expect("a list").into_inner().databases;
        assert_eq!(seen.iter().map(|info| info.name.as_str()).collect::<Vec<_>>(), ["shop"], "{endpoint}");
        let status = AdminServiceClient::new(channel)
            .status(v1::StatusRequest { whole_group: true, ..Default::default() })
            .await;
        let status = status.expect("a status").into_inner();
        let mut seen = status.members.iter().chain(&status.peers).flat_map(|process| &process.databases);
        assert!(seen.all(|database| database.name == "shop"), "{endpoint}: {status:?}");
    }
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
        assert_eq!(
            call(clerk, "QueryService/Query", of(input.clone()).into_request()).await,
            refusal,
            "{input:?}"
        );
    }
    let mut request = query("wages");
    let asked = v1::ReadChunkRequest { request: Some(Asked::Query(request.clone())) };
    let begun = QueryServiceClient::new(admin.clone()).read_chunk(asked).await.expect("a chunk").into_inner();
    let token = begun.chunk.expect("one of many").resume_token;
    request.options.as_mut().expect("made with options").resume_token = token;
    let next = v1::ReadChunkRequest { request: Some(Asked::Query(request)) };
    assert_eq!(
        call(clerk, "QueryService/ReadChunk", next.clone().into_request()).await,
        Some(Code::CursorMismatch)
    );
    assert_eq!(call(admin, "QueryService/ReadChunk", next.into_request()).await, None);
}
