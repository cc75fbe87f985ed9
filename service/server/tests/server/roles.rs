//! Authorization of callers without a certificate or with an insufficient role.

use annals_edn::{Code, Error};
use annals_transport::{Channel, Identity, Role, TlsIdentity};
use annals_wire::from_status;
use annals_wire::v1;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::raft_service_client::RaftServiceClient;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::stand::{CLUSTER, Stand, pull};

/// Every call of the contract by the least role that may make it.
const LEAST: [(&str, &str); 5] = [
    ("none", "AccessService/WhoAmI"),
    (
        "reader",
        "QueryService/Query QueryService/Read QueryService/ReadChunk QueryService/Explain \
         QueryService/Pull QueryService/Speculate QueryService/Datoms QueryService/Log \
         QueryService/IndexPull QueryService/Entity QueryService/DbStats TransactService/TxStatus \
         DatabaseService/ListDatabases DatabaseService/Basis DatabaseService/Sync AdminService/Status \
         ActivityService/ListQueries ActivityService/CancelQuery ActivityService/QueryStats \
         LiveService/Live LiveService/Follow LiveService/ExplainSubscription MultiplexService/Multiplex",
    ),
    ("writer", "TransactService/Transact TransactService/TransactMany TransactService/TransactStream"),
    (
        "admin",
        "DatabaseService/CreateDatabase DatabaseService/DeleteDatabase AdminService/TransferLeader \
         AdminService/AddMember AdminService/PromoteMember AdminService/RemoveMember AdminService/ReplaceMember \
         AdminService/Checkpoint AdminService/RestoreDatabase AdminService/CollectGarbage SegmentService/Fetch \
         SegmentService/Keep SegmentService/ReadTail AdminService/LogLevel ActivityService/ResetQueryStats \
         AdminService/FinalizeUpgrade AccessService/UpdateAccess AccessService/ListAccess AccessService/CheckAccess \
         ActivityService/ListUsage SegmentService/Load",
    ),
    (
        "node",
        "RaftService/AppendEntries RaftService/Vote RaftService/InstallSnapshot RaftService/HandOver \
         RaftService/ReadIndex RaftService/Greet RaftService/Admit FeedService/Subscribe SegmentService/Hold \
         SegmentService/BuildIndex SegmentService/RenewLeases SegmentService/ShareHotSegments FeedService/Confirm",
    ),
];

/// What comes of an empty message to a method, once its head is there.
pub(crate) async fn call(channel: &Channel, method: &str) -> Result<(), Error> {
    let path = format!("/{method}").parse().expect("a path");
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("a connection");
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let answer = client.server_streaming(tonic::Request::new(()), path, codec).await;
    answer.map(drop).map_err(|status| from_status(&status))
}

#[tokio::test]
async fn each_role_may_make_its_calls_and_no_other() {
    let stand = Stand::start().await;
    let callers = [
        ("none", stand.client("none", &[])),
        ("reader", stand.client("reader", &[Role::Reader])),
        ("writer", stand.client("writer", &[Role::Writer])),
        ("admin", stand.client("admin", &[Role::Admin])),
        ("node", stand.channel(&stand.identity)),
    ];
    let rank = |role: &str| callers.iter().position(|(name, _)| *name == role).expect("a role");
    for method in annals_wire::method_names() {
        let short = method.strip_prefix("annals.v1.").expect("the contract's package");
        let least = LEAST.iter().find(|(_, calls)| calls.split_whitespace().any(|call| call == short));
        let (least, _) = least.unwrap_or_else(|| panic!("which role may call {short}?"));
        for (role, channel) in &callers {
            let refused =
                call(channel, &method).await.err().filter(|error| error.code() == Code::RoleMissing);
            assert_eq!(refused.is_some(), rank(role) < rank(least), "{short} by {role}: {refused:?}");
            if let Some(refusal) = refused {
                let told = [("has".into(), (*role).to_owned()), ("role".into(), (*least).to_owned())];
                let [has, id, role] = refusal.details() else { panic!("{short}: {refusal:?}") };
                assert_eq!(([has.clone(), role.clone()], &*id.0), (told, "request_id"), "{short}");
                assert!(refusal.message().contains(&format!("needs the role {least}")), "{refusal}");
            }
        }
    }
}

#[tokio::test]
async fn a_role_for_some_databases_is_none_for_the_cluster() {
    let stand = Stand::start().await;
    let clerk = Identity::client(CLUSTER, "clerk", &[Role::Admin]).unwrap().limited_to(&["shop".into()]);
    let files = stand.authority.issue(&clerk.unwrap(), &[], stand.folder.path(), "clerk").unwrap();
    let clerk = stand.channel(&TlsIdentity::load(files).unwrap());
    for method in [
        "AdminService/AddMember",
        "AdminService/RestoreDatabase",
        "SegmentService/Fetch",
        "AccessService/CheckAccess",
    ] {
        let refusal = call(&clerk, &format!("annals.v1.{method}")).await.expect_err(method);
        assert_eq!(refusal.code(), Code::RoleMissing, "{refusal}");
        assert!(refusal.message().contains("for all databases"), "{refusal}");
        assert!(refusal.message().ends_with("has the role admin for shop"), "{refusal}");
    }
    pull(clerk, "x").await.expect("reads are its service's to judge");
}

#[tokio::test]
async fn a_dns_name_gives_a_role() {
    let stand = Stand::start().await;
    // A node's certificate may have any host names, as those of authorities that write no URIs.
    let other = Identity::node("another", "1").unwrap();
    let authority =
        annals_transport::Authority::create(&stand.folder.path().join("plain"), "another").unwrap();
    let host = format!("shop.reader.{CLUSTER}.annals.internal");
    let files = authority.issue(&other, &[host], stand.folder.path(), "plain").unwrap();
    let both =
        [stand.ca(), authority.certificate()].map(|path| std::fs::read_to_string(path).unwrap()).concat();
    std::fs::write(stand.ca(), &both).unwrap();
    assert!(stand.identity.reload().unwrap());
    let files = annals_transport::TlsFiles { ca: stand.ca(), ..files };
    let shop = stand.channel(&TlsIdentity::load(files).unwrap());
    pull(shop.clone(), "x").await.expect("a reader may");
    let refusal = call(&shop, "annals.v1.TransactService/Transact").await.expect_err("no writer");
    assert!(
        refusal.message().contains("annals://test/client/shop?roles=reader has the role reader"),
        "{refusal}"
    );
}

#[tokio::test]
async fn without_a_certificate_only_health_answers() {
    let stand = Stand::start().await;
    let health = HealthClient::new(stand.anonymous()).check(HealthCheckRequest::default()).await;
    assert_eq!(health.expect("an answer").into_inner().status, ServingStatus::Serving as i32);
    let error = from_status(&pull(stand.anonymous(), "x").await.expect_err("a refusal"));
    assert_eq!(error.code(), Code::Unauthenticated);
    assert!(error.hint_text().is_some_and(|hint| hint.contains("tls.cert")), "{error:?}");
    let error = from_status(&list_services(stand.anonymous()).await.expect_err("a refusal"));
    assert_eq!(error.code(), Code::Unauthenticated);
}

async fn list_services(channel: annals_transport::Channel) -> Result<Vec<String>, tonic::Status> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers = ServerReflectionClient::new(channel)
        .server_reflection_info(tokio_stream::once(request))
        .await?
        .into_inner();
    let answer = answers.message().await?.and_then(|answer| answer.message_response);
    match answer {
        Some(MessageResponse::ListServicesResponse(list)) => {
            Ok(list.service.into_iter().map(|service| service.name).collect())
        }
        other => panic!("not a list: {other:?}"),
    }
}

#[tokio::test]
async fn reflection_lists_just_what_is_there_to_those_who_may_ask() {
    let stand = Stand::start().await;
    let mut names = list_services(stand.reader()).await.expect("an answer");
    names.sort();
    let expected = [
        "annals.v1.MultiplexService",
        "annals.v1.QueryService",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ];
    assert_eq!(names, expected);
}

#[tokio::test]
async fn calls_between_nodes_are_not_for_clients() {
    let stand = Stand::start().await;
    let boss = stand.client("boss", &[Role::Admin]);
    let refused = RaftServiceClient::new(boss.clone()).vote(v1::VoteRequest::default()).await;
    assert_eq!(from_status(&refused.expect_err("a refusal")).code(), Code::RoleMissing);
    let refused = SegmentServiceClient::new(boss).hold(v1::HoldRequest::default()).await;
    assert_eq!(from_status(&refused.expect_err("a refusal")).code(), Code::RoleMissing);
    // A node passes, and finds that this server has no such service.
    let node = stand.channel(&stand.identity);
    let status = RaftServiceClient::new(node).vote(v1::VoteRequest::default()).await.expect_err("no service");
    assert_eq!(from_status(&status).code(), Code::Unsupported, "{status:?}");
}

#[tokio::test]
async fn a_certificate_without_roles_is_not_enough() {
    let stand = Stand::start().await;
    let nobody = stand.client("nobody", &[]);
    let error = from_status(&pull(nobody, "x").await.expect_err("a refusal"));
    assert_eq!(error.code(), Code::RoleMissing);
    let [has, _request_id, role] = error.details() else { panic!("{error:?}") };
    assert_eq!([has, role], [&("has".into(), "none".to_owned()), &("role".into(), "reader".to_owned())]);
}

#[tokio::test]
async fn the_client_of_a_stream_is_refused_before_the_stream() {
    let stand = Stand::start().await;
    let refused = QueryServiceClient::new(stand.anonymous()).query(v1::QueryRequest::default()).await;
    assert_eq!(from_status(&refused.expect_err("a refusal")).code(), Code::Unauthenticated);
}
