//! Where a life takes place: on a server with the keys of two tenants and some other credentials, or in a standalone store.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use annals_client::{Bearer, Client};
use annals_suite::harness::{Cli, Folder, PATIENCE, Process, eventually};
use annals_transport::auth::keys;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use tokio::runtime::Runtime;

use super::schema::Policy;
use crate::policies::grant;
use crate::wire::http_client;

pub const TENANTS: [&str; 2] = ["acme", "globex"];
/// The directory of a standalone store, among the files of its life.
const STORE: &str = "store";
/// With a short retention, `gc` has something to delete.
const OPTIONS: &[&str] = &["--set", "transactor.index.retain_seconds=3"];

/// Runs the clients of all workers.
pub static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));

/// Blocks until `future` is done, which `what` describes.
#[track_caller]
pub fn wait<T>(what: &str, future: impl Future<Output = T>) -> T {
    match RUNTIME.block_on(tokio::time::timeout(PATIENCE, future)) {
        Ok(value) => value,
        Err(_) => panic!("timed out waiting for {what}"),
    }
}

/// As [`wait`], for a request that must succeed.
#[track_caller]
pub fn call<T, E: std::fmt::Debug>(what: &str, request: impl Future<Output = Result<T, E>>) -> T {
    wait(what, request).expect(what)
}

/// One `annals dev`, which serves one life at a time.
pub struct Server {
    process: Option<Process>,
    folder: Folder,
    keys: [String; 2],
    revoked_key: String,
}

/// A tenant's connections to the server.
#[derive(Clone)]
pub struct Tenant {
    pub client: Client,
    pub http: reqwest::Client,
    pub url: String,
    pub key: String,
}

/// A server or a standalone store, and a directory for the files of one life.
pub struct Site<'a> {
    pub admin: Client,
    pub server: Option<&'a mut Server>,
    files: Folder,
}

impl Server {
    pub fn start() -> Server {
        let folder = Folder::empty();
        assert_eq!(folder.dev(&[]).terminate(), Some(0));
        // The peer server then fetches from the transactor. A shared store keeps its garbage for a day.
        folder.use_own_store("node-1", "");
        folder.use_own_store("peer-1", "");
        let (process, admin) = (Some(folder.dev(OPTIONS)), folder.client());
        let keys = TENANTS.map(|name| {
            let (secret, key) = keys::generate(name, &format!("key:{name}"), 0);
            let claims = vec![v1::Claim { name: "tenant".to_owned(), edn: format!("{name:?}") }];
            call("a key", admin.update_access(vec![Change::CreateKey(v1::AccessKey { claims, ..key })]));
            secret
        });
        for name in ["restricted", "revoked"] {
            folder.ok(&format!("cert client {name} --dir pki --role reader --database *"));
        }
        let policy = r#"--read-policy '(rules/owns? ?e "acme")'"#;
        folder.ok(&format!(
            "access grant create restricted --principal cert:restricted --role reader --database * {policy}"
        ));
        folder.ok("access cert revoke pki/client-revoked.pem");
        let revoked_key = folder.ok("access key create revoked --role reader --database *").trim().to_owned();
        folder.ok("access key revoke revoked");
        Server { process, folder, keys, revoked_key }
    }

    /// The command line of each credential other than the admin's, with its name.
    pub fn credentials(&self) -> [(&'static str, Cli); 5] {
        let certificate = |name: &str| {
            let [cert, key] =
                ["pem", "key"].map(|kind| self.folder.file(&format!("pki/client-{name}.{kind}")));
            self.folder.with_env(&[("ANNALS_CERT", &cert), ("ANNALS_KEY", &key)])
        };
        [
            (TENANTS[0], self.folder.with_key(&self.keys[0])),
            (TENANTS[1], self.folder.with_key(&self.keys[1])),
            ("restricted certificate", certificate("restricted")),
            ("revoked certificate", certificate("revoked")),
            ("revoked key", self.folder.with_key(&self.revoked_key)),
        ]
    }

    /// Connects as a tenant, once the server applies `policy` to it.
    pub fn tenant(&self, at: usize, policy: Policy) -> Tenant {
        let key = self.keys[at].clone();
        let connect = async || {
            let bearer = Bearer::new(&key).expect("a key");
            let client = Client::with_bearer(&self.folder.profile(), bearer).expect("the CA is there");
            let grants = client.who_am_i().await.map(|caller| caller.grants).unwrap_or_default();
            let read = grants.first().and_then(|grant| Some(grant.policy.as_ref()?.read.as_str()));
            if read == Some(policy.predicate()) { Ok(client) } else { Err(grants) }
        };
        let client = RUNTIME.block_on(eventually("the tenant has its policy", connect));
        let [url, _] = self.folder.web();
        Tenant { client, http: http_client(), url, key }
    }
}

impl<'a> Site<'a> {
    pub fn open(server: Option<&'a mut Server>) -> Site<'a> {
        let files = Folder::empty();
        Site { admin: connect(server.as_deref(), &files), server, files }
    }

    pub fn grant(&self, tenant: &str, policy: Policy) {
        let grant = Change::ReplaceGrant(grant(tenant, &[], policy.predicate()));
        call("a grant", self.admin.update_access(vec![grant]));
    }

    /// A place among the files of this life.
    pub fn path(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    /// A client that reaches no server; `None` for a standalone store.
    pub fn offline(&self) -> Option<Client> {
        Some(self.server.as_ref()?.folder.client_at(&[]))
    }

    /// Stops the server, passes its directory to `change`, and starts it again.
    pub fn while_stopped(&mut self, change: impl FnOnce(&Path)) {
        let server = self.server.as_mut().expect("a server");
        assert_eq!(server.process.take().expect("it runs").terminate(), Some(0));
        change(server.folder.path());
        server.process = Some(server.folder.dev(OPTIONS));
        self.admin = server.folder.client();
    }

    /// Restarts the server, or reopens the store.
    pub fn restart(&mut self, kill: bool) {
        if let Some(server) = &mut self.server {
            let process = server.process.take().expect("it runs");
            match kill {
                true => process.kill(),
                false => assert_eq!(process.terminate(), Some(0)),
            }
            server.process = Some(server.folder.dev(OPTIONS));
        }
        self.admin = connect(self.server.as_deref(), &self.files);
    }

    /// Runs a command on the server or the store.
    pub fn run(&self, arguments: &[&str]) {
        self.cli().ok(arguments);
    }

    /// A command line without a target, in the directory of this life.
    pub fn shell(&self) -> Cli {
        self.files.shell()
    }

    /// The command line of the admin.
    pub fn cli(&self) -> Cli {
        let target = self
            .server
            .as_ref()
            .map(|server| self.files.shell().with(&["--profile", &server.folder.file("profile.toml")]));
        target.unwrap_or_else(|| self.files.store(STORE))
    }

    pub fn back_up(&self, database: &str, location: &str) {
        match self.server {
            Some(_) => self.run(&["backup", database, location]),
            None => drop(self.files.shell().ok(&["clone", STORE, location])),
        }
    }
}

fn connect(server: Option<&Server>, files: &Folder) -> Client {
    match server {
        Some(server) => server.folder.client(),
        None => call("the store", annalsdb::connect(&files.file(STORE))),
    }
}
