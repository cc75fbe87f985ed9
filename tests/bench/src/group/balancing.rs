//! Load balancing of reads while peer servers are killed and added: by the client, and by HAProxy with
//! `deploy/haproxy.cfg`.

use std::process::{Command, Stdio};
use std::time::Duration;

use annals_client::{Bearer, Client, Profile};
use anyhow::{Context, Result};

use super::load::Load;
use crate::node::Node;
use crate::process::{Process, Signal, free_addresses};
use crate::report::Report;

const SUITE: &str = "operation";
/// Who balances: the client, or HAProxy at that port of its configuration.
pub const WAYS: [(&str, Option<&str>); 3] =
    [("client", None), ("level 4", Some("bind :7071")), ("HTTP/2", Some("bind :7072"))];
const HAPROXY: &str = include_str!("../../../../deploy/haproxy.cfg");
const PHASE: Duration = Duration::from_secs(10);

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
    let mut profile = Profile::load(&node.profile())?;
    let _balancer = bind.map(|bind| haproxy(node, &mut profile, bind)).transpose()?;
    // No certificate passes a balancer of calls, so every way uses a key.
    let name = format!("balanced-{}", way.replace([' ', '/'], "-"));
    let key = node.annals(&["access", "key", "create", &name, "--role", "writer", "--database", "*"], &[])?;
    let connect = || Client::with_bearer(&profile, Bearer::new(key.trim())?);
    let (peers, mut load) = (node.peers(client).await?, Load::start(client, connect).await?);
    let mut running = peers.len();
    for (phase, wanted) in [("4 peers", 4), ("2 left", 2), ("1 left", 1), ("4 again", 4)] {
        for peer in peers.iter().take(running).skip(wanted) {
            node.end(peer, Signal::KILL).await?;
        }
        for peer in peers.iter().take(wanted).skip(running) {
            node.run(peer).await?;
        }
        running = wanted;
        tokio::time::sleep(PHASE).await;
        load.tell(report, &format!("{way}, {phase}"))?;
    }
    load.finish().await
}

/// Starts HAProxy before the endpoints of `profile`, with the section that has `bind`, and puts it in their place.
fn haproxy(node: &Node, profile: &mut Profile, bind: &str) -> Result<Process> {
    let pki = profile.ca.parent().context("certificates are in a folder")?;
    node.annals(&["cert", "node", "balancer", "--dir"], &[pki.into()])?;
    std::fs::rename(pki.join("node-balancer.key"), pki.join("node-balancer.pem.key"))?;
    let [address] = free_addresses();
    let sections =
        HAPROXY.split("\n\n").filter(|section| section.contains(bind) || !section.contains("listen "));
    let peers = std::mem::replace(&mut profile.endpoints, vec![address.clone()]);
    let servers: String =
        (1..).zip(peers).map(|(number, peer)| format!("    server peer-{number} {peer}\n")).collect();
    let lines = sections.flat_map(str::lines).filter(|line| !line.contains("server peer-2 "));
    let config: String = lines
        .flat_map(|line| [if line.contains("server peer-1 ") { &servers } else { line }, "\n"])
        .collect();
    let config =
        config.replace(bind, &format!("bind {address}")).replace("/etc/annals", &pki.to_string_lossy());
    let file = node.folder().join("haproxy.cfg");
    std::fs::write(&file, config)?;
    Ok(Process::spawn(Command::new("haproxy").args(["-db", "-f"]).arg(file).stdout(Stdio::null()))?)
}
