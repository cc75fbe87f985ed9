//! Runs the probes and the faults on etcd, for comparison.
//!
//! The probes use etcd's JSON gateway. An attempt that fails or times out is repeated on the next member.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};

use super::monitor::{RaftStatus, http};
use super::probes::{Probes, Request, Route};
use super::workload::{LARGE_BYTES, random_text};
use crate::cluster::{self, Cluster, PATIENCE, wait_for};
use crate::fault::Fault;
use crate::network::Machine;
use crate::scenario::Roles;
use crate::shim::Io;

/// The timeout of an attempt, which is etcd's election timeout. It doubles after each round of the members.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const SYNCS: &str = "fsync,fdatasync";

/// The first line of `etcd --version`.
///
/// # Errors
/// If etcd or strace cannot be started.
pub fn version() -> Result<String> {
    Command::new("strace").arg("--version").output().context("install strace")?;
    let output = Command::new(cluster::etcd_binary()).arg("--version").output();
    let output = output.context("install etcd, or set $ETCD")?;
    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
}

/// Starts the probes at the first follower.
pub(super) fn start_probes(probes: &mut Probes, roles: &Roles) {
    let members = [roles.followers[0], roles.followers[1], roles.leader];
    for request in [Request::Write, Request::LargeWrite, Request::LinearizableRead] {
        let current = Arc::new(AtomicUsize::new(0));
        probes.start(request, Route::Client, move || send(request, members, Arc::clone(&current)));
    }
}

async fn send(request: Request, members: [Machine; 3], current: Arc<AtomicUsize>) -> Result<()> {
    // Alphanumeric text with a multiple of four characters is valid Base64.
    let put = |key, bytes: usize| format!(r#"{{"key": "{key}", "value": "{}"}}"#, random_text(bytes / 3 * 4));
    let (path, body) = match request {
        Request::Write => ("/v3/kv/put", put("tiny", 9)),
        Request::LargeWrite => ("/v3/kv/put", put("huge", LARGE_BYTES)),
        Request::LinearizableRead | Request::ColdRead => ("/v3/kv/range", r#"{"key": "tiny"}"#.to_owned()),
    };
    let mut timeout = ATTEMPT_TIMEOUT;
    loop {
        let mut has_timed_out = true;
        for _ in members {
            let member = members[current.load(Ordering::Relaxed) % members.len()];
            let Err(error) = http(member, path, Some(&body), timeout).await else { return Ok(()) };
            has_timed_out &= error.is::<tokio::time::error::Elapsed>();
            current.fetch_add(1, Ordering::Relaxed);
        }
        anyhow::ensure!(has_timed_out && timeout < PATIENCE, "every member has failed");
        timeout *= 2;
    }
}

pub(super) async fn raft_status(machine: Machine, timeout: Duration) -> Option<RaftStatus> {
    let status = http(machine, "/v3/maintenance/status", Some("{}"), timeout).await.ok()?;
    let field = |name: &str| status.split_once(&format!("\"{name}\":"))?.1.split('"').nth(1);
    let is_leader = field("leader") == Some(field("member_id")?);
    Some(RaftStatus { machine, term: field("raftTerm")?.parse().ok()?, is_leader })
}

/// Injects a fault. Go bypasses the C library and its shim, so strace delays the system calls instead, until the end.
pub(super) async fn inject(fault: &Fault, cluster: &mut Cluster) -> Result<()> {
    let forever = Duration::from_secs(3_600);
    let (machine, calls, delay) = match *fault {
        Fault::DiskHangs(machine, Io::All) => (machine, format!("{SYNCS},pread64,pwrite64"), forever),
        Fault::DiskHangs(machine, Io::Syncs) => (machine, SYNCS.to_owned(), forever),
        Fault::SyncSlow(machine, delay) => (machine, SYNCS.to_owned(), delay),
        _ => return fault.begin(cluster).await,
    };
    let process = cluster.process(machine)?;
    let options =
        format!("-qq -f -p {process} -e trace={calls} -e inject={calls}:delay_enter={}s", delay.as_secs());
    Command::new("strace").args(options.split(' ')).stderr(Stdio::null()).spawn()?;
    let status = || std::fs::read_to_string(format!("/proc/{process}/status")).ok();
    wait_for("strace", async || status().filter(|status| !status.contains("TracerPid:\t0\n"))).await.map(drop)
}
