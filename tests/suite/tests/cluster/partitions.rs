//! Peer servers that are cut off from the transactors, overloaded, or short of file descriptors.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use annals_client::{Client, Code, Outcome, Profile, StreamOptions, TxId};
use annals_edn::Error;
use annals_peer_server::{Config, PeerServer};
use annals_server::{Limits, Routes, Server};
use annals_suite::harness::{
    Folder, PATIENCE, Process, Signal, annals, free_addresses, http_get, metric, signal,
};
use annals_transport::{Authority, Channel, Identity, TlsFiles, TlsIdentity};
use annals_wire::error::RETRY_AFTER_MS;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::{TransactService, TransactServiceServer};
use annals_wire::{from_status, to_status, v1};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::load::{self, DATABASE};
use crate::wire::channel;

/// Longer than any test waits, so a request that is held until its timeout fails the test.
const FOREVER: Duration = Duration::from_secs(600);

/// Relays the nth connection to `targets[n]`, or to the last one. Once `dropping` is set, all data is discarded.
pub(crate) async fn relay(targets: Vec<String>, dropping: watch::Receiver<bool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    tokio::spawn(async move {
        for n in 0..usize::MAX {
            let (mut client, _) = listener.accept().await.expect("a connection");
            let (target, mut dropping) = (targets[n.min(targets.len() - 1)].clone(), dropping.clone());
            tokio::spawn(async move {
                let Ok(mut server) = TcpStream::connect(target).await else { return };
                tokio::select! {
                    biased;
                    Ok(()) = async { dropping.wait_for(|dropping| *dropping).await.map(drop) } => {}
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
                }
                std::future::pending().await
            });
        }
    });
    address
}

fn transaction(n: i64) -> v1::TransactRequest {
    v1::TransactRequest {
        database: DATABASE.into(),
        tx_id: TxId::random().0.to_vec().into(),
        tx_data: format!("[{{:item/n {n}}}]"),
        timeout_ms: FOREVER.as_millis() as u32,
        ..Default::default()
    }
}

/// Starts a peer server in this process, with the settings of the first one of `annals dev`.
pub(crate) async fn peer_server(folder: &Folder, id: &str, transactor: &str) -> PeerServer {
    let mut config = Config::load(&folder.path().join("peer-1.toml")).expect("a valid file");
    (config.id, config.listen, config.transactors) =
        (id.into(), "127.0.0.1:0".into(), vec![transactor.into()]);
    let server = PeerServer::start(config).await.expect("a peer server");
    server.ready().await.expect("it catches up");
    server
}

/// Starts a transactor that announces the address of a relay. Returns it, with its own and the relay's address.
pub(crate) async fn relayed_transactor(
    folder: &Folder,
    dropping: watch::Receiver<bool>,
) -> (Process, [String; 2]) {
    folder.stop_keeping_profile(folder.dev(&[]));
    let direct = folder.profile().transactors.remove(0);
    let relayed = relay(vec![direct.clone()], dropping).await.to_string();
    let [old, new] = [&direct, &relayed].map(|address| format!("addr = \"{address}\""));
    folder.write("node-1.toml", folder.read("node-1.toml").replace(&old, &new));
    (folder.start_server("node-1", &[]), [direct, relayed])
}

/// Checks the errors that a client without retries gets from a peer server that is cut off.
async fn assert_rejects_early(channel: Channel) {
    let (mut writes, mut catalog) =
        (TransactServiceClient::new(channel.clone()), DatabaseServiceClient::new(channel.clone()));
    let (mut reads, timeout_ms) = (DatabaseServiceClient::new(channel), FOREVER.as_millis() as u32);
    let (written, created, synced) = tokio::join!(
        writes.transact(v1::TransactRequest { tx_data: "[]".into(), ..transaction(0) }),
        catalog.create_database(v1::CreateDatabaseRequest {
            name: "new".into(),
            timeout_ms,
            ..Default::default()
        }),
        reads.sync(v1::SyncRequest { database: DATABASE.into(), t: None, timeout_ms }),
    );
    let statuses = [written.err(), created.err(), synced.err()].map(|status| status.expect("an error"));
    assert!(statuses.iter().all(|status| status.code() == tonic::Code::Unavailable), "{statuses:?}");
    let codes = statuses.map(|status| from_status(&status).code());
    assert_eq!(codes, [Code::UnknownOutcome, Code::UnknownOutcome, Code::Unreachable]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_leave_a_peer_server_whose_packets_are_dropped() {
    let (folder, (partition, dropping)) = (Folder::empty(), watch::channel(false));
    let (_transactor, [direct, relayed]) = relayed_transactor(&folder, dropping).await;
    let servers =
        [peer_server(&folder, "isolated", &relayed).await, peer_server(&folder, "good", &direct).await];
    let both = servers.each_ref().map(|server| server.local_addr().to_string());
    let (profile, good) = (folder.profile(), folder.client_at(&both[1..]));
    load::create(&good).await;
    folder.client_at(&both).sync(DATABASE, None, PATIENCE).await.expect("it follows");
    let options = StreamOptions { timeout: FOREVER, ..StreamOptions::default() };
    let mut stream = folder.client_at(&both).transact_stream(DATABASE, options);
    stream.send(TxId::random(), "[{:item/n 0}]").await.expect("sent");
    stream.next().await.expect("committed");

    partition.send_replace(true);
    // A load balancer that gives the isolated server to the first connection only.
    let balancer = async || relay(both.to_vec(), watch::channel(false).1).await.to_string();
    let transact = async |endpoints: &[String], n: i64| {
        let (client, data) = (folder.client_at(endpoints), format!("[{{:item/n {n}}}]"));
        client.transact_as(DATABASE, &data, TxId::random(), FOREVER).await.expect("it fails over");
    };
    let streamed = async {
        stream.send(TxId::random(), "[{:item/n 1}]").await.expect("sent");
        assert!(matches!(stream.next().await, Ok(Some((_, Outcome::Committed(_))))));
    };
    let retried_by_hand = async {
        let (mut client, request) =
            (TransactServiceClient::new(channel(&profile, &balancer().await)), transaction(4));
        while client.transact(request.clone()).await.is_err() {}
    };
    let (balanced, raw) = ([balancer().await], assert_rejects_early(channel(&profile, &both[0])));
    let all =
        async { tokio::join!(streamed, transact(&both, 2), transact(&balanced, 3), retried_by_hand, raw) };
    tokio::time::timeout(PATIENCE, all).await.expect("no request is held until its timeout");
    good.sync(DATABASE, None, PATIENCE).await.expect("it follows");
    load::assert_exactly_once(&[0, 1, 2, 3, 4], &load::counts(&good).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_retries_does_not_notice_that_the_leader_freezes() {
    let folder = Folder::serving(&["--nodes", "3", "--peers", "1"]);
    let (client, profile) = (folder.client(), folder.profile());
    load::create(&client).await;
    let leader = load::leader(&client).await.pid;
    signal(Signal::STOP, leader);
    let committed =
        TransactServiceClient::new(channel(&profile, &profile.endpoints[0])).transact(transaction(1)).await;
    signal(Signal::KILL, leader);
    committed.expect("the election is invisible");
}

/// Rejects every transaction with this retry delay, and records when.
#[derive(Clone)]
struct Overloaded(Duration, Arc<Mutex<Vec<Instant>>>);

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl TransactService for Overloaded {
    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        let mut attempts = self.1.lock().expect("no holder panics");
        attempts.push(Instant::now());
        let code = if attempts.len() < 3 { Code::Overloaded } else { Code::CasFailed };
        let error = Error::new(code, "busy").with(RETRY_AFTER_MS, self.0.as_millis());
        let is_final = code == Code::CasFailed && request.get_ref().resent;
        Err(to_status(&if is_final { annals_wire::as_final(error) } else { error }))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_waits_for_the_retry_delay_unless_it_has_another_endpoint() {
    let folder = Folder::empty();
    let authority = Authority::create(folder.path(), "test").expect("a new CA");
    let node = Identity::node("test", "1").expect("a valid name");
    let tls = authority.issue(&node, &[], folder.path(), "node").expect("a certificate");
    for (delay, endpoints) in [(Duration::from_millis(200), 1), (FOREVER, 3)] {
        let (service, identity) = (Overloaded(delay, Arc::default()), TlsIdentity::load(tls.clone()));
        let server = Server::bind("127.0.0.1:0", identity.expect("valid files"), Limits::clients());
        let routes = Routes::new(TransactServiceServer::new(service.clone()));
        let server = server.expect("a free port").serve(routes).expect("a listener");
        let (endpoints, TlsFiles { ca, cert, key }) =
            (vec![server.local_addr().to_string(); endpoints], tls.clone());
        let client =
            Client::new(&Profile { endpoints, transactors: Vec::new(), ca, cert, key }).expect("valid");
        assert_eq!(client.transact(DATABASE, "[]").await.expect_err("a rejection").code(), Code::CasFailed);
        let attempts = service.1.lock().expect("no holder panics");
        assert!(
            delay == FOREVER || attempts.windows(2).all(|pair| pair[1] - pair[0] >= delay),
            "{attempts:?}"
        );
    }
}

/// Starts a second peer server that may open 256 files. Returns it, with its endpoint and its health port.
fn limited_peer_server(folder: &Folder) -> (Process, [String; 2]) {
    let [listen, health] = free_addresses();
    let mut command = folder.shell().command_of("sh", &["-c", "ulimit -n 256 && exec \"$@\"", "sh"]);
    command.arg(annals()).args(folder.server_arguments("peer-1", &[]));
    command.envs([("ANNALS_ID", "limited"), ("ANNALS_LISTEN", &listen), ("ANNALS_HEALTH_LISTEN", &health)]);
    (Process::spawn(&mut command).expect("sh starts"), [listen, health])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_succeeds_and_is_counted_as_ok_while_descriptors_are_exhausted() {
    let (folder, _) = load::serve(&[]).await;
    let (_server, [listen, health]) = limited_peer_server(&folder);
    folder.client_at(std::slice::from_ref(&listen)).sync(DATABASE, None, PATIENCE).await.expect("it starts");
    let _held: Vec<_> =
        (0..300).map(|_| std::net::TcpStream::connect(&listen).expect("a connection")).collect();

    folder
        .write("profile.toml", folder.read("profile.toml").replace(&folder.profile().endpoints[0], &listen));
    folder.transact(DATABASE, "[{:item/n 1}]");
    let value = |sample: &str| metric(&http_get(&health, "/metrics"), sample).unwrap_or(0.0) as u64;
    let calls = |status| {
        let method = "annals.v1.TransactService/TransactStream";
        value(&format!("annals_calls_total{{method=\"{method}\",status=\"{status}\"}}"))
    };
    assert_eq!((calls("OK"), calls("CANCELLED")), (1, 0));
    assert!(value("annals_clients_cut_off_total{reason=\"handshake_limit\"}") > 0);
    assert!((1..200).contains(&value("annals_open_files")));
}
