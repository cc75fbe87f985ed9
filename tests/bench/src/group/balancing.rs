//! Reads spread over peer servers that are killed and added meanwhile: by the client, and by HAProxy as
//! `deploy/haproxy.cfg` has it. A failed call, a wrong row or a write that its writer does not see fails the run.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use annals_client::{Client, Profile, Read};
use annals_wire::v1::DatabaseOptions;
use anyhow::{Context, Result, ensure};

use super::{DATABASE, Puts, SCHEMA};
use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "operation";
/// Who balances: the client, or HAProxy at that port of its configuration.
pub const WAYS: [(&str, Option<&str>); 3] =
    [("client", None), ("level 4", Some("bind :7071")), ("HTTP/2", Some("bind :7072"))];
const HAPROXY: &str = include_str!("../../../../deploy/haproxy.cfg");
/// Each with connections of its own, and one call at a time.
const CLIENTS: usize = 16;
/// A client writes before one of so many reads.
const READS_A_WRITE: usize = 50;
/// Of an answer, beside the row that its client wrote.
const ROWS: usize = 20;
const PHASE: Duration = Duration::from_secs(10);
const QUERY: &str =
    "[:find ?key :in $ [?key ...] [?value ...] :where [?e :pair/key ?key] [?e :pair/value ?value]]";

/// Milliseconds of the reads of a phase.
type Times = Arc<Mutex<Vec<f64>>>;

/// Killed when dropped.
struct Balancer(Child);

impl Drop for Balancer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub async fn balancing(
    report: &mut Report,
    node: &Node,
    client: &Client,
    (way, bind): (&str, Option<&str>),
) -> Result<()> {
    if bind.is_some() && Command::new("haproxy").arg("-v").output().is_err() {
        report.note(SUITE, &format!("{way} is left out: haproxy is not installed"));
        return Ok(());
    }
    client.create_database(DATABASE, DatabaseOptions::default(), false).await?;
    client.transact(DATABASE, SCHEMA).await?;
    for row in 0..ROWS {
        client.put(format!("{row:02}"), "fixed".into()).await?;
    }
    let mut profile = Profile::load(&node.profile())?;
    let _balancer = bind.map(|bind| haproxy(node, &mut profile, bind)).transpose()?;
    let (peers, times, mut readers) =
        (node.peers(client).await?, Times::default(), tokio::task::JoinSet::new());
    for number in 0..CLIENTS {
        readers.spawn(read(Client::new(&profile)?.balanced(), number, times.clone()));
    }
    let phases = async {
        let mut running = peers.len();
        for (phase, wanted) in [("4 peers", 4), ("2 left", 2), ("1 left", 1), ("4 again", 4)] {
            let started = Instant::now();
            for peer in peers.iter().take(running).skip(wanted) {
                node.end(peer, "KILL").await?;
            }
            for peer in peers.iter().take(wanted).skip(running) {
                node.run(peer).await?;
            }
            running = wanted;
            tokio::time::sleep(PHASE).await;
            let times = std::mem::take(&mut *times.lock().expect("no holder panics"));
            let rate = times.len() as f64 / started.elapsed().as_secs_f64();
            let (p99, longest) = (percentile(times.clone(), 0.99), percentile(times, 1.0));
            for (what, figure, unit) in
                [("rate", rate, "reads/s"), ("p99", p99, "ms"), ("longest", longest, "ms")]
            {
                report.figure(SUITE, &format!("{way}, {phase}, {what}"), Figure::of(vec![figure]), unit);
            }
        }
        anyhow::Ok(())
    };
    tokio::select! {
        done = phases => done,
        Some(ended) = readers.join_next() => ended?.context("a client's call failed"),
    }
}

/// Reads for ever, and writes now and then.
async fn read(client: Client, number: usize, times: Times) -> Result<()> {
    let own = format!("client {number}");
    let keys: Vec<String> =
        (0..ROWS).map(|row| format!("\"{row:02}\"")).chain([format!("{own:?}")]).collect();
    for written in 0_u64.. {
        client.put(own.clone(), written.to_string()).await?;
        let args = [format!("[{}]", keys.join(" ")), format!("[\"fixed\" \"{written}\"]")];
        for _ in 0..READS_A_WRITE {
            let (started, mut found) = (Instant::now(), Vec::new());
            let mut rows = client.query(DATABASE, QUERY, &args, &Read::default()).await?;
            while let Some(row) = rows.next().await? {
                found.push(row[0].to_string());
            }
            times.lock().expect("no holder panics").push(started.elapsed().as_secs_f64() * 1e3);
            ensure!(found == keys, "{own} has written {written}, and reads {found:?}");
        }
    }
    Ok(())
}

/// Starts HAProxy before the endpoints of `profile`, with the section that has `bind`, and puts it in their place.
fn haproxy(node: &Node, profile: &mut Profile, bind: &str) -> Result<Balancer> {
    let pki = profile.ca.parent().context("certificates are in a folder")?;
    node.annals(&["cert", "node", "balancer", "--dir"], &[pki.into()])?;
    node.annals(&["cert", "client", "balancer", "--role", "writer", "--dir"], &[pki.into()])?;
    for name in ["node-balancer", "client-balancer"] {
        std::fs::rename(pki.join(format!("{name}.key")), pki.join(format!("{name}.pem.key")))?;
    }
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let sections =
        HAPROXY.split("\n\n").filter(|section| section.contains(bind) || !section.contains("listen "));
    let lines = sections.flat_map(str::lines).filter(|line| !line.trim_start().starts_with("server "));
    let mut config: String = lines.flat_map(|line| [line, "\n"]).collect();
    config = config.replace(bind, &format!("bind {address}")).replace("/etc/annals", &pki.to_string_lossy());
    for (number, peer) in std::mem::replace(&mut profile.endpoints, vec![address]).iter().enumerate() {
        config += &format!("    server peer-{number} {peer}\n");
    }
    let file = node.folder().join("haproxy.cfg");
    std::fs::write(&file, config)?;
    Ok(Balancer(Command::new("haproxy").args(["-db", "-f"]).arg(file).stdout(Stdio::null()).spawn()?))
}
