//! The settings that the checks need, extracted from any kind of configuration.

use std::path::PathBuf;
use std::time::Duration;

use annals_client::{Bearer, Profile};
use annals_edn::Error;
use annals_peer_server::config::Web;
use annals_transactor::{MovedMember, pending_moves};
use annals_transport::machine_name;
use annals_transport::settings::Kind;
use annals_transport::{Settings, TlsFiles};

/// The maximum round-trip time, unless the configuration implies another.
const ROUND_TRIP: Duration = Duration::from_millis(100);

/// The process whose configuration is checked.
pub struct ExaminedProcess {
    /// The cluster id that its certificate must contain. A client profile has none.
    pub cluster: Option<String>,
    /// Its node id.
    pub id: Option<String>,
    /// Its advertised address.
    pub address: Option<String>,
    /// A client without a certificate has only `ca`.
    pub tls: TlsFiles,
    pub bearer: Option<Bearer>,
    /// Only a peer server can have a web listener.
    pub web: Web,
    pub data_dir: Option<PathBuf>,
    /// The addresses that it connects to.
    pub others: Vec<String>,
    /// The maximum acceptable round-trip time to those addresses.
    pub round_trip: Duration,
    /// The members whose configured address is not the one in the data directory.
    pub moved: Vec<MovedMember>,
}

impl ExaminedProcess {
    /// # Errors
    /// The configuration is invalid.
    pub fn of(kind: Kind, settings: &Settings) -> Result<ExaminedProcess, Error> {
        match kind {
            Kind::Transactor => {
                let config = annals_transactor::config::Config::of(settings)?;
                config.of_host(&machine_name().unwrap_or_default()).map(transactor)
            }
            Kind::PeerServer => annals_peer_server::Config::of(settings).map(peer_server),
            Kind::Profile => Profile::of(settings).and_then(client),
        }
    }
}

fn transactor(config: annals_transactor::config::Config) -> ExaminedProcess {
    let (own, others): (Vec<_>, Vec<_>) =
        config.members.iter().partition(|member| member.id == config.node_id);
    let address = own.first().map(|member| member.addr.clone()).or(config.advertise.clone());
    ExaminedProcess {
        cluster: Some(config.cluster_id.clone()),
        id: Some(config.node_id.to_string()),
        address,
        tls: config.tls_files(),
        bearer: None,
        web: Web::default(),
        others: others.into_iter().map(|member| member.addr.clone()).chain(config.join.clone()).collect(),
        round_trip: Duration::from_millis(config.raft.resolved().0),
        // A configuration without members has nothing to compare, and a member reports an unreadable log itself.
        moved: pending_moves(&config).unwrap_or_default(),
        data_dir: config.data_dir,
    }
}

fn peer_server(config: annals_peer_server::Config) -> ExaminedProcess {
    ExaminedProcess {
        tls: config.tls_files(),
        bearer: None,
        web: config.web,
        cluster: Some(config.cluster_id),
        id: Some(config.id),
        address: config.advertise,
        data_dir: None,
        others: config.transactors,
        round_trip: ROUND_TRIP,
        moved: Vec::new(),
    }
}

fn client(profile: Profile) -> Result<ExaminedProcess, Error> {
    let bearer = profile.bearer()?;
    let Profile { endpoints, transactors, ca, cert, key } = profile;
    // Transactors accept no key pairs, and JWTs only if they are configured to.
    let only_peers = cert.as_os_str().is_empty() && !endpoints.is_empty();
    Ok(ExaminedProcess {
        cluster: None,
        web: Web::default(),
        id: None,
        address: None,
        tls: TlsFiles { ca, cert, key },
        bearer,
        data_dir: None,
        others: endpoints.into_iter().chain(transactors.into_iter().filter(|_| !only_peers)).collect(),
        round_trip: ROUND_TRIP,
        moved: Vec::new(),
    })
}
