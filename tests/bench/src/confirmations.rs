//! What the default read level costs on three transactors and two peer servers, compared with the level `session`.
//!
//! Each client has a connection of its own, and one point query in flight.

use std::time::{Duration, Instant};

use annals_client::{Client, Profile, Read, ReadLevel};
use anyhow::{Context, Result, ensure};
use tokio::task::JoinSet;

use crate::calls::{self, DATABASE, POINT};
use crate::measure::Figure;
use crate::node::Node;
use crate::process::cpu_seconds;
use crate::report::Report;

const SUITE: &str = "confirmations";
const CLIENTS: usize = 16;
const ITEMS: usize = 10_000;
/// The levels take turns, so that a change in the speed of the host affects both.
const ROUNDS: usize = 5;
const TURN: Duration = Duration::from_secs(2);

/// What some clients have done at one level, in one turn.
struct Turn {
    reads: f64,
    leader_cpu_seconds: f64,
}

pub fn confirmations(report: &mut Report) -> Result<()> {
    Node::start(&["--nodes=3", "--peers=2"])?.measure(async |node, admin| {
        calls::create_items(admin, ITEMS, |key| format!("item {key}")).await?;
        let (profile, status) = (Profile::load(&node.profile())?, admin.status().await?);
        let leader = status.members.iter().find(|member| member.id == status.leader_id.to_string());
        let leader = leader.context("the cluster has no leader")?.pid;
        let client = |endpoint: &String| {
            Client::new(&Profile { endpoints: vec![endpoint.clone()], ..profile.clone() })
        };
        let clients =
            profile.endpoints.iter().cycle().take(CLIENTS).map(client).collect::<Result<Vec<_>, _>>()?;

        let busy = rounds(&clients, leader).await?;
        let mut figure = |row, unit, rounds: &[(Turn, Turn)], of: fn(&Turn, &Turn) -> f64| {
            let values = rounds.iter().map(|(default, session)| of(default, session));
            report.figure(SUITE, row, Figure::of(values.collect()), unit);
        };
        figure("16 clients, default", "reads/s", &busy, |default, _| default.reads / TURN.as_secs_f64());
        figure("16 clients, session", "reads/s", &busy, |_, session| session.reads / TURN.as_secs_f64());
        figure("16 clients, default over session", "%", &busy, |default, session| {
            100.0 * default.reads / session.reads
        });
        // Each read of a single client has a confirmation of its own.
        let alone = rounds(&clients[..1], leader).await?;
        figure("leader CPU time for one confirmation", "us", &alone, |default, session| {
            1e6 * (default.leader_cpu_seconds - session.leader_cpu_seconds) / default.reads
        });
        ensure!(admin.status().await?.leader_id == status.leader_id, "the leader has changed");
        Ok(())
    })
}

/// Pairs of turns at the default level and at the level `session`, after one to warm up.
async fn rounds(clients: &[Client], leader: u32) -> Result<Vec<(Turn, Turn)>> {
    turn(clients, ReadLevel::default(), leader).await?;
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let default = turn(clients, ReadLevel::default(), leader).await?;
        rounds.push((default, turn(clients, ReadLevel::Session, leader).await?));
    }
    Ok(rounds)
}

async fn turn(clients: &[Client], level: ReadLevel, leader: u32) -> Result<Turn> {
    let (before, end) = (cpu_seconds(leader)?, Instant::now() + TURN);
    let tasks: JoinSet<_> =
        clients.iter().map(|client| read_until(client.with_read_level(level), end)).collect();
    let reads = tasks.join_all().await.into_iter().sum::<Result<usize>>()?;
    Ok(Turn { reads: reads as f64, leader_cpu_seconds: cpu_seconds(leader)? - before })
}

/// Returns the number of reads.
async fn read_until(client: Client, end: Instant) -> Result<usize> {
    let mut reads = 0;
    while Instant::now() < end {
        let key = reads * 7919 % ITEMS;
        let results = client.query(DATABASE, POINT, &[key.to_string()], &Read::default()).await?;
        ensure!(!results.answer().await?.is_nil(), "item {key} is missing");
        reads += 1;
    }
    Ok(reads)
}
