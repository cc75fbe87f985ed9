//! A peer server's file of key pairs.

use annals_client::{Client, Code, Profile};
use annals_peer_server::{Config, PeerServer};
use annals_suite::harness::{Folder, wait_until};
use annals_wire::v1::access_change::Change;

use crate::messages::latest;
use crate::policies::{LISTS, User, create_lists, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_to_the_file_of_pairs_take_effect_without_a_restart() {
    let folder = Folder::serving(&[]);
    create_lists(&folder.client(), LISTS).await;
    let (file, profile) = (folder.path().join("extra.toml"), folder.profile());
    let text = format!(
        "cluster_id = 'dev'\nid = 'extra'\nlisten = '127.0.0.1:0'\ntransactors = {:?}\ndatabases = ['lists']\n\
         auth = {{ pairs = ['fixed,one'], pairs_file = 'pairs' }}\naudit.file = 'audit.log'\n\
         tls = {{ ca = {:?}, cert = 'pki/peer-1.pem', key = 'pki/peer-1.key' }}",
        profile.transactors, profile.ca
    );
    std::fs::write(&file, text.replace("databases = ['lists']", "")).expect("a writable folder");
    assert!(Config::load(&file).expect_err("no databases").message().ends_with("must name its databases"));
    std::fs::write(&file, text.replace("'lists'", "'no_name'")).expect("a writable folder");
    assert_eq!(
        Config::load(&file).expect_err("an invalid name").message(),
        r#"invalid database name "no_name""#
    );
    std::fs::write(&file, text).expect("a writable folder");
    let start = async || PeerServer::start(Config::load(&file).expect("a valid file")).await;
    assert_eq!(start().await.err().map(|error| error.code()), Some(Code::Config), "the file must exist");

    let write = |text: &str| folder.write("pairs", text);
    write("\u{feff}# applications\r\napp,old\r\n");
    let server = start().await.expect("it starts");
    server.ready().await.expect("it catches up");
    let endpoints = [server.local_addr().to_string()];
    let [fixed, old, new] =
        ["fixed:one", "app:old", "app:new"].map(|pair| User::new(&folder, &endpoints, pair));
    assert_eq!(old.texts(0, latest(LISTS)).await.expect("all rows"), [r#""milk""#, r#""secret""#]);
    assert_eq!(old.texts(0, latest("other")).await.expect_err("not served").code(), Code::RoleMissing);

    // An invalid line does not cancel the other changes.
    write("# applications\rjunk\rapp,new\r");
    until(Some(Code::Unauthenticated), async || old.texts(0, latest(LISTS)).await).await;
    new.texts(0, latest(LISTS)).await.expect("the new secret");
    write("");
    until(Some(Code::Unauthenticated), async || new.texts(0, latest(LISTS)).await).await;
    fixed.texts(0, latest(LISTS)).await.expect("a pair in the configuration stays");

    let admin =
        Client::new(&Profile { endpoints: endpoints.to_vec(), transactors: Vec::new(), ..folder.profile() });
    let changes = vec![Change::RevokeKey("ghost".to_owned())];
    admin.expect("a valid profile").update_access(changes).await.expect("it has no effect");
    let record = r#""change":"revoke key ghost","changed":false"#;
    wait_until("the change is audited", || folder.read("audit.log").contains(record));
    server.stop().await;
}
