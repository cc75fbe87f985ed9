//! Three etcd members with mutual TLS, and a minimal client for them.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use annals_transport::{Authority, Channel, ConnectOptions, Identity, TlsFiles, TlsIdentity, connect};
use anyhow::{Context, Result, ensure};
use tonic::Request;
use tonic::codegen::http::uri::PathAndQuery;

use super::Puts;
use crate::process::{Process, free_addresses};

const CLUSTER: &str = "etcd";
const MEMBERS: usize = 3;
/// How long the members may take to agree on a leader.
const START: Duration = Duration::from_secs(30);
/// Between two looks whether they have one.
const LOOK: Duration = Duration::from_millis(100);

/// The members; killed when dropped.
pub struct Etcd {
    children: Vec<Process>,
    identity: TlsIdentity,
    /// where the leader serves clients
    leader: String,
}

impl Etcd {
    /// Starts three members with their data in `folder` and finds out who leads.
    pub async fn start(programs: &Path, folder: &Path) -> Result<Etcd> {
        let pki = folder.join("etcd-pki");
        let authority = Authority::create(&pki, CLUSTER)?;
        let files = authority.issue(&Identity::node(CLUSTER, "member")?, &[], &pki, "member")?;
        let addresses = free_addresses::<{ 2 * MEMBERS }>();
        let (clients, peers) = addresses.split_at(MEMBERS);
        let group: Vec<_> =
            peers.iter().enumerate().map(|(n, peer)| format!("m{n}=https://{peer}")).collect();
        let mut etcd =
            Etcd { children: Vec::new(), identity: TlsIdentity::load(files.clone())?, leader: String::new() };
        for (n, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let log = File::create(folder.join(format!("etcd-{n}.log")))?;
            let mut command = Command::new(programs.join("etcd"));
            command.args(["--name", &format!("m{n}"), "--log-level", "error"]);
            command.arg("--data-dir").arg(folder.join(format!("etcd-{n}")));
            command.args(["--initial-cluster", &group.join(",")]);
            for (option, address) in [
                ("--listen-client-urls", client),
                ("--advertise-client-urls", client),
                ("--listen-peer-urls", peer),
                ("--initial-advertise-peer-urls", peer),
            ] {
                command.args([option, &format!("https://{address}")]);
            }
            secure(&mut command, &files);
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            etcd.children.push(Process::spawn(&mut command).context("cannot start etcd")?);
        }
        etcd.leader = etcd.find_leader(clients).await?;
        Ok(etcd)
    }

    /// A connection to the leader.
    pub fn connect(&self) -> Result<Channel> {
        Ok(connect(&self.leader, &self.identity, &ConnectOptions::client())?)
    }

    async fn find_leader(&self, clients: &[String]) -> Result<String> {
        let until = Instant::now() + START;
        loop {
            for client in clients {
                let channel = connect(client, &self.identity, &ConnectOptions::client())?;
                let status: Result<Status> =
                    call(&channel, "/etcdserverpb.Maintenance/Status", Nothing {}).await;
                let Ok(Status { header: Some(header), leader }) = status else { continue };
                if leader != 0 && header.member_id == leader {
                    return Ok(client.clone());
                }
            }
            ensure!(Instant::now() < until, "etcd has no leader; its logs are beside its data");
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Certificates for both of its ports; who has none is refused, as at ours.
fn secure(command: &mut Command, files: &TlsFiles) {
    for port in ["", "peer-"] {
        command.arg(format!("--{port}client-cert-auth"));
        command.arg(format!("--{port}trusted-ca-file")).arg(&files.ca);
        command.arg(format!("--{port}cert-file")).arg(&files.cert);
        command.arg(format!("--{port}key-file")).arg(&files.key);
    }
}

impl Puts for Channel {
    async fn put(&self, key: String, value: String) -> Result<()> {
        let put = Put { key: key.into_bytes(), value: value.into_bytes() };
        let Nothing {} = call(self, "/etcdserverpb.KV/Put", put).await?;
        Ok(())
    }
}

async fn call<Q, A>(channel: &Channel, path: &'static str, request: Q) -> Result<A>
where
    Q: prost::Message + 'static,
    A: prost::Message + Default + 'static,
{
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    let codec = tonic_prost::ProstCodec::default();
    let answer = client.unary(Request::new(request), PathAndQuery::from_static(path), codec).await?;
    Ok(answer.into_inner())
}

/// A message, or an answer, of which nothing is needed.
#[derive(Clone, PartialEq, prost::Message)]
struct Nothing {}

#[derive(Clone, PartialEq, prost::Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}
