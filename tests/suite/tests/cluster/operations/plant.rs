//! A small cluster in this process.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use annals_client::{Client, Profile};
use annals_peer_server::PeerServer;
use annals_suite::harness::{Folder, PATIENCE};
use annals_transactor::config::Config;
use annals_transactor::engine::db::DbEngine;
use annals_transactor::node::{Node, process};
use annals_transport::{Authority, Channel, Identity, Role, Settings, TlsFiles, TlsIdentity};

pub(crate) const CLUSTER: &str = "plant";

/// Where a cluster keeps its segments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreKind {
    /// In the data directory of each member.
    Own,
    /// In the directory `shared`, which does not exist at first.
    Shared,
}

/// Three transactors and a peer server in this process, with a probe port each.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Node<DbEngine>>,
    pub(crate) peer: PeerServer,
    /// The addresses of the plain ports, the peer server's last.
    pub(crate) probes: Vec<String>,
    /// An administrator's certificate.
    pub(crate) admin: TlsFiles,
    pub(crate) authority: Authority,
    pub(crate) folder: Folder,
}

/// Ports that nobody has now, each given out once, and below those that the system gives to connections meanwhile.
pub(crate) fn free_ports(count: usize) -> Vec<String> {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id() % 100 * 100;
    let next = || (20_000 + first + GIVEN.fetch_add(1, Ordering::Relaxed)) as u16;
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    std::iter::repeat_with(next).filter(is_free).take(count).map(|port| format!("127.0.0.1:{port}")).collect()
}

fn tls(files: &TlsFiles) -> String {
    format!("[tls]\nca = {:?}\ncert = {:?}\nkey = {:?}\n", files.ca, files.cert, files.key)
}

impl Cluster {
    /// Starts `count` transactors with stores of their own, and a peer server that follows them.
    pub(crate) async fn start(count: usize) -> Cluster {
        Cluster::start_on(count, StoreKind::Own).await
    }

    /// The same with either kind of store.
    pub(crate) async fn start_on(count: usize, store: StoreKind) -> Cluster {
        Cluster::start_with(count, store, "").await
    }

    /// The same with more tables in the peer server's configuration.
    pub(crate) async fn start_with(count: usize, store: StoreKind, peer_tables: &str) -> Cluster {
        let folder = Folder::empty();
        let authority = Authority::create(folder.path(), CLUSTER).expect("a new folder");
        let (addresses, probes) = (free_ports(count), free_ports(count + 1));
        let member = |(address, id): (&String, usize)| format!("{{ id = {id}, addr = \"{address}\" }},");
        let list: String = addresses.iter().zip(1..).map(member).collect();
        let certified = |id: &str| {
            let identity = Identity::node(CLUSTER, id).expect("a name");
            tls(&authority.issue(&identity, &[], folder.path(), id).expect("a certificate"))
        };
        let store = match store {
            StoreKind::Own => String::new(),
            StoreKind::Shared => format!("store = 'file://{}/shared'\n", folder.path().display()),
        };
        let mut members = Vec::new();
        for (at, address) in addresses.iter().enumerate() {
            let (id, probe, tls) = (at + 1, &probes[at], certified(&(at + 1).to_string()));
            let text = format!(
                "cluster_id = '{CLUSTER}'\nnode_id = {id}\nlisten = '{address}'\nbootstrap = true\n\
                 health_listen = '{probe}'\ndata_dir = 'data-{id}'\nmembers = [{list}]\n{store}{tls}"
            );
            let config =
                Config::read(folder.write(&format!("{id}.toml"), text).as_ref()).expect("a configuration");
            members.push(process::start(&config).await.expect("a member"));
        }
        let (probe, tls) = (&probes[count], certified("peer"));
        let text = format!(
            "cluster_id = '{CLUSTER}'\nid = 'peer'\nlisten = '127.0.0.1:0'\ntransactors = {addresses:?}\n\
             health_listen = '{probe}'\ndatabases = ['*']\n{store}{tls}{peer_tables}"
        );
        let settings = Settings::file(folder.write("peer.toml", text).as_ref()).expect("a file");
        let config = annals_peer_server::Config::of(&settings).expect("a configuration");
        let peer = PeerServer::start(config).await.expect("a peer server");
        peer.ready().await.expect("it follows");
        let admin = Identity::client(CLUSTER, "admin", &[Role::Admin]).expect("a name");
        let admin = authority.issue(&admin, &[], folder.path(), "admin").expect("a certificate");
        Cluster { members, peer, probes, admin, authority, folder }
    }

    /// Where the peer server and the transactors listen.
    pub(crate) fn endpoints(&self) -> (String, Vec<String>) {
        let members = self.members.iter().map(|member| member.local_addr().to_string());
        (self.peer.local_addr().to_string(), members.collect())
    }

    /// An administrator's profile.
    pub(crate) fn profile(&self) -> Profile {
        let (endpoint, transactors) = self.endpoints();
        let TlsFiles { ca, cert, key } = self.admin.clone();
        Profile { endpoints: vec![endpoint], transactors, ca, cert, key }
    }

    /// An administrator's client.
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.profile()).expect("the certificates are there")
    }

    /// Runs `annals` as an administrator in the cluster's directory, and returns its output.
    pub(crate) fn run(&self, arguments: &[&str]) -> String {
        self.profile().save(&self.folder.profile_file()).expect("the directory is writable");
        self.folder.shell().with_env(&[("ANNALS_PROFILE", "profile.toml")]).ok(arguments)
    }

    /// A connection with a certificate of this cluster.
    pub(crate) fn channel(&self, files: &TlsFiles, endpoint: &str) -> Channel {
        crate::wire::open(endpoint, &TlsIdentity::load(files.clone()).expect("valid files"))
    }

    /// Starts a member again with the store at `url`, or one of its own, and waits until it does its work.
    pub(crate) async fn move_member(&mut self, at: usize, url: &str) {
        let member = self.members.remove(at);
        member.stop().await;
        let config = self.with_store(&(at + 1).to_string(), url);
        let config = Config::read(&config).expect("a configuration");
        self.members.insert(at, process::start(&config).await.expect("a member"));
        let ready = tokio::time::timeout(PATIENCE, self.members[at].ready()).await;
        ready.expect("it has what it reads in the other store");
    }

    /// The same with the peer server.
    pub(crate) async fn move_peer(mut self, url: &str) -> Cluster {
        self.peer.stop().await;
        let config = annals_peer_server::Config::load(&self.with_store("peer", url));
        self.peer = PeerServer::start(config.expect("a configuration")).await.expect("a peer server");
        self.peer.ready().await.expect("it follows");
        self
    }

    /// The configuration of a process with another store.
    fn with_store(&self, name: &str, url: &str) -> PathBuf {
        let file = format!("{name}.toml");
        self.folder.use_own_store(name, "");
        let line = if url.is_empty() { String::new() } else { format!("store = {url:?}\n") };
        self.folder.write(&file, line + &self.folder.read(&file)).into()
    }

    pub(crate) async fn stop(self) {
        self.peer.stop().await;
        for member in self.members {
            member.stop().await;
        }
    }
}
