//! The `annals-transactor` binary starts from a file and serves requests.

use std::time::{Duration, Instant};

use annals_transport::{Authority, ConnectOptions, Identity, Role, TlsIdentity, connect};
use annals_wire::v1;
use annals_wire::v1::database_service_client::DatabaseServiceClient;

#[tokio::test]
async fn the_binary_starts_a_group_of_one_and_creates_a_database() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::create(directory.path(), "test").unwrap();
    let issue = |identity: Result<Identity, _>, name| {
        authority.issue(&identity.unwrap(), &[], directory.path(), name)
    };
    let tls = issue(Identity::node("test", "1"), "node").unwrap();
    let client =
        TlsIdentity::load(issue(Identity::client("test", "admin", &[Role::Admin]), "admin").unwrap());
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let config = format!(
        "cluster_id = 'test'\nnode_id = 1\nlisten = '{address}'\ndata_dir = 'data'\nbootstrap = true\n\
         members = [{{ id = 1, addr = '{address}' }}]\ntls = {{ ca = {:?}, cert = {:?}, key = {:?} }}\n",
        tls.ca, tls.cert, tls.key
    );
    let file = directory.path().join("node.toml");
    std::fs::write(&file, config).unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_annals-transactor"));
    let _server =
        command.args(["--log-level", "error", "--config"]).arg(file).kill_on_drop(true).spawn().unwrap();

    let channel = connect(&address, &client.unwrap(), &ConnectOptions::client()).unwrap();
    let create =
        v1::CreateDatabaseRequest { name: "people".into(), if_not_exists: true, ..Default::default() };
    let deadline = Instant::now() + Duration::from_secs(60);
    while let Err(status) = DatabaseServiceClient::new(channel.clone()).create_database(create.clone()).await
    {
        assert!(Instant::now() < deadline, "{status}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
