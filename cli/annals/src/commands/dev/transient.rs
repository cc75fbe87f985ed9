//! `annals peer-server -d NAME,datomic:mem://NAME`: a peer server with a private transactor that keeps its data in
//! memory.
//!
//! If the settings name a certificate, both servers use it. Otherwise the certificates and the profile are kept in
//! `.annals`, as by `annals dev`, whose configuration files and data are neither read nor written.

use std::path::Path;

use annals_client::{Client, Profile};
use annals_edn::{Code, Error};
use annals_operations::shell;
use annals_peer_server::PeerServer;
use annals_server::NonBlockingWriter;
use annals_server::telemetry::traces;
use annals_store::cache::SharedCache;
use annals_transactor::config::{Config as TransactorConfig, MIN_MEMORY_BYTES};
use annals_transactor::node::process;
use annals_transport::secrets::shown;
use annals_transport::settings::Kind;
use annals_transport::{Settings, TlsFiles, TlsIdentity};
use annals_wire::v1;
use tempfile::TempDir;

use super::children::READY_PREFIX;
use super::layout::{CLUSTER, Layout};
use crate::output::note;

/// The directory in which clients look for a profile.
const DIRECTORY: &str = ".annals";
/// The name of the generated certificate, which no process of `annals dev` has.
const NAME: &str = "transient";

/// Generated certificates, and the directory that holds them.
struct Generated {
    layout: Layout,
    /// Set if [`DIRECTORY`] cannot be used.
    temporary: Option<TempDir>,
}

/// Serves the `databases` of `settings` until `stop` resolves.
pub async fn serve(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let generated = settings.lookup("tls.cert")?.is_none().then(Generated::open).transpose()?;
    // The transactor's address is not known yet. The store of a real cluster must not be touched.
    let mut sets = vec!["transactors=127.0.0.1:0".to_owned(), "store=".to_owned()];
    if let Some(generated) = &generated {
        sets.extend(generated.sets(&settings)?);
    }
    let mut peer = annals_peer_server::Config::of(&settings.with_flags(Kind::PeerServer, &sets)?)?;
    let _shared = SharedCache::new(peer.caches().memory_bytes);
    let _last_spans = traces::start(&peer.tracing, "annals-peer-server")?;
    let transactor = process::start(&transactor_of(&peer)?).await?;
    let served = async {
        transactor.ready().await;
        peer.transactors = vec![transactor.local_addr().to_string()];
        create_databases(&peer).await?;
        let ready = |server: &PeerServer| announce(&peer, server, generated.as_ref());
        annals_peer_server::server::run(peer.clone(), stop, ready).await
    };
    let outcome = tokio::select! {
        outcome = served => outcome,
        error = transactor.failed() => Err(error),
    };
    generated.iter().for_each(|generated| generated.layout.remove_profile());
    transactor.stop().await;
    outcome
}

impl Generated {
    /// Uses a temporary directory if another process uses [`DIRECTORY`], or the user keeps a profile there.
    fn open() -> Result<Generated, Error> {
        let profile = std::fs::read(annals_client::profile::DEFAULT_PROFILE);
        let is_generated = |text: Vec<u8>| String::from_utf8_lossy(&text).contains("\"pki/client.pem\"");
        let opened = match profile.map_or(true, is_generated) {
            true => Layout::open(Path::new(DIRECTORY)).map_err(|error| error.message().to_owned()),
            false => Err(format!("{DIRECTORY} contains the profile of another cluster")),
        };
        match opened {
            Ok(layout) => Ok(Generated { layout, temporary: None }),
            Err(why) => {
                tracing::warn!("{why}; the certificates and the profile are in a temporary directory");
                let temporary = tempfile::tempdir().map_err(|error| {
                    Error::new(Code::Storage, format!("cannot create a temporary directory: {error}"))
                })?;
                Ok(Generated { layout: Layout::open(temporary.path())?, temporary: Some(temporary) })
            }
        }
    }

    /// Issues the server's certificate, and returns the settings that use it.
    fn sets(&self, settings: &Settings) -> Result<Vec<String>, Error> {
        let listen = settings.lookup("listen")?.map(|(listen, _)| listen).unwrap_or_default();
        let host = host_of(listen.trim_matches(['"', '\''])).trim_matches(['[', ']']).to_owned();
        let mut sets = tls_sets(&self.layout.issue(NAME, &[host])?);
        sets.extend([format!("cluster_id={CLUSTER}"), format!("id={NAME}")]);
        Ok(sets)
    }
}

/// The host at which this machine reaches a server that listens on `listen`.
fn host_of(listen: &str) -> &str {
    match listen.rsplit_once(':') {
        Some(("0.0.0.0" | "[::]" | "", _)) | None => "localhost",
        Some((host, _)) => host,
    }
}

fn tls_sets(TlsFiles { ca, cert, key }: &TlsFiles) -> Vec<String> {
    [("ca", ca), ("cert", cert), ("key", key)]
        .map(|(key, file)| format!("tls.{key}={}", file.display()))
        .into()
}

/// A transactor on loopback, with the certificate of the peer server.
fn transactor_of(peer: &annals_peer_server::Config) -> Result<TransactorConfig, Error> {
    let tls = peer.tls_files();
    if !TlsIdentity::load(tls.clone())?.facts().is_some_and(|facts| facts.is_for("127.0.0.1")) {
        let message = format!("{} is not valid for 127.0.0.1, which mem databases require", shown(&tls.cert));
        return Err(Error::new(Code::Config, message)
            .hint("add that address to the certificate, or omit the [tls] settings to use a generated one"));
    }
    let mut sets = tls_sets(&tls);
    sets.extend([
        format!("cluster_id={}", peer.cluster_id),
        "node_id=1".to_owned(),
        "listen=127.0.0.1:0".to_owned(),
        "data_dir=unused".to_owned(),
        format!("memory.limit={}", (peer.memory.limit_bytes() / 2).max(MIN_MEMORY_BYTES)),
    ]);
    let mut config = TransactorConfig::of(&Settings::default().with_flags(Kind::Transactor, &sets)?)?;
    config.data_dir = None;
    Ok(config)
}

/// Creates the databases as the peer server's node, which has the rights of an admin.
async fn create_databases(peer: &annals_peer_server::Config) -> Result<(), Error> {
    let TlsFiles { ca, cert, key } = peer.tls_files();
    let transactors = peer.transactors.clone();
    let client = Client::new(&Profile { endpoints: Vec::new(), transactors, ca, cert, key })?;
    for name in peer.databases.iter().flatten() {
        client.create_database(name, v1::DatabaseOptions::default(), true).await?;
    }
    Ok(())
}

/// Writes the profile, if the certificates are generated, and prints how to connect.
fn announce(peer: &annals_peer_server::Config, server: &PeerServer, generated: Option<&Generated>) {
    let address = server.local_addr();
    let web = server.web_url().map(|url| format!("  web        {url}\n")).unwrap_or_default();
    let endpoint = format!("{}:{}", host_of(&peer.listen), address.port());
    let databases = peer.databases.as_deref().unwrap_or_default();
    let (ca, mut annals) = (shell::word(&shown(&peer.tls.ca)), shell::program());
    match generated {
        Some(Generated { layout, temporary }) => {
            let file = layout.profile_file();
            if let Err(error) = layout.profile(vec![endpoint.clone()], peer.transactors.clone()).save(&file) {
                note(format_args!("warning: {}", error.message()));
            }
            if temporary.is_some() {
                annals += &format!(" --profile {}", shell::word(&file.to_string_lossy()));
            }
        }
        None => annals = format!("ANNALS_ENDPOINTS={} ANNALS_CA={ca} {annals}", shell::word(&endpoint)),
    }
    let credential = if peer.auth.has_writer_pairs() { "ANNALS_ACCESS_KEY=KEY:SECRET " } else { "" };
    let text = format!(
        "{READY_PREFIX}{address}\n\n  endpoint   {endpoint}\n{web}  CA         {ca}\n  databases  {} (in memory only)\n\n\
         Try this command in another terminal, from this directory:\n\n  \
         {credential}{annals} query {} '[:find ?ident :where [_ :db/ident ?ident]]'\n\nPress Ctrl-C to stop.\n",
        databases.join(", "),
        databases.first().map_or("", String::as_str),
    );
    NonBlockingWriter::stdout().send(text.as_bytes());
}
