//! Latency: point queries compared with a bare call, and durable transactions compared with a bare fdatasync.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use annals_client::{Client, Read};
use anyhow::{Context, Result, ensure};

use super::floor::Floor;
use super::{SUITE, load, p50};
use crate::calls::{self, DATABASE, POINT, point_query, timed};
use crate::cases;
use crate::data::business;
use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::Report;

/// Turns that each side gets.
const TURNS: usize = 7;
/// Calls of a turn.
const CALLS: usize = 1000;
/// Transactions, and syncs, of a turn.
const COMMITS: usize = 200;
/// Transactions under way at once.
const IN_FLIGHT: usize = 64;
/// Bytes of one synced append.
const PAGE: usize = 4096;
/// Of the business that large questions are about.
const SHOP_DATOMS: u64 = 3_000_000;

/// A point query by a unique value, a pull by lookup ref, and the floor, in turns.
pub async fn queries(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    let mut floor = Floor::start(node.folder()).await?;
    let (mut bare, mut point, mut pull) = (Vec::new(), Vec::new(), Vec::new());
    for turn in 0..=TURNS {
        let (mut bares, mut points, mut pulls) = (Vec::new(), Vec::new(), Vec::new());
        for n in 0..CALLS {
            let key = (turn * CALLS + n) * 7919 % load::ITEMS;
            bares.push(timed(floor.call(POINT.len() + 32)).await?);
            points.push(timed(point_query(client, key)).await?);
            pulls.push(timed(pulled(client, key)).await?);
        }
        // The first turn warms up.
        if turn > 0 {
            bare.push(p50(bares));
            point.push(p50(points));
            pull.push(p50(pulls));
        }
    }
    let (bare, point, pull) = (Figure::of(bare), Figure::of(point), Figure::of(pull));
    report.system(SUITE, "unary-call", "bare tonic", bare, "us");
    report.figure(SUITE, "point-query", point, "us");
    report.figure(SUITE, "point-pull", pull, "us");
    let times = point.median / bare.median;
    report.note(SUITE, &format!("a point query takes {times:.2} times a bare call"));
    Ok(())
}

/// Point queries by themselves, and while one large question after another is asked, in turns.
pub async fn beside_large(report: &mut Report, client: &Client) -> Result<()> {
    const SHOP: &str = "shop";
    client.create_database(SHOP, Default::default(), false).await?;
    for transaction in std::iter::once(business::SCHEMA.to_owned()).chain(business::transactions(SHOP_DATOMS))
    {
        client.transact(SHOP, &transaction).await?;
    }
    client.checkpoint(SHOP, Duration::from_secs(60)).await?;
    let large = cases::read(cases::ANALYTICS)?.into_iter().find(|case| case.row == "a18-summary");
    let large = large.context("it is a case")?.query.to_string();
    let p99 = async || {
        let times =
            calls::latencies(3 * CALLS, async |n| point_query(client, n * 7919 % load::ITEMS).await).await?;
        anyhow::Ok(percentile(times, 0.99))
    };
    let keep_busy = async || -> Result<f64> {
        loop {
            client.query(SHOP, &large, &[], &Read::default()).await?.answer().await?;
        }
    };
    let (mut alone, mut beside) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        alone.push(p99().await?);
        beside.push(tokio::select! { time = p99() => time?, failure = keep_busy() => failure? });
    }
    report.figure(SUITE, "point-query-p99", Figure::of(alone), "us");
    report.figure(SUITE, "point-query-p99-beside-large", Figure::of(beside), "us");
    Ok(())
}

async fn pulled(client: &Client, key: usize) -> Result<()> {
    let entity = [format!("[:item/key {key}]")];
    let found = client.pull(DATABASE, "[:item/name]", &entity, &Read::default()).await?;
    ensure!(found.len() == 1 && found[0].to_string().contains(&load::name(key)), "item {key} is not pulled");
    Ok(())
}

/// Transactions of one datom: one after another beside synced appends, then many in flight.
pub async fn transactions(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    let mut log = Log::create(&node.folder().join("fdatasync"))?;
    let (mut syncs, mut commits, mut sequential, mut rates) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for turn in 0..=TURNS {
        let mut synced = Vec::new();
        let mut committed = Vec::new();
        for _ in 0..COMMITS {
            let started = Instant::now();
            log.append()?;
            synced.push(started.elapsed().as_secs_f64() * 1e6);
            committed.push(timed(commit(client.clone(), committed.len())).await?);
        }
        let rate = calls::rate(std::iter::repeat_n(client.clone(), IN_FLIGHT), commit).await?;
        if turn > 0 {
            sequential.push(1e6 * COMMITS as f64 / committed.iter().sum::<f64>());
            syncs.push(p50(synced));
            commits.push(p50(committed));
            rates.push(rate);
        }
    }
    let (sync, commit) = (Figure::of(syncs), Figure::of(commits));
    let (sequential, rate) = (Figure::of(sequential), Figure::of(rates));
    report.system(SUITE, "append-4k", "fdatasync", sync, "us");
    report.figure(SUITE, "commit", commit, "us");
    report.figure(SUITE, "commit-rate-1", sequential, "tx/s");
    report.figure(SUITE, &format!("commit-rate-{IN_FLIGHT}"), rate, "tx/s");
    let above = (commit.median - sync.median) / 1e3;
    let times = rate.median / sequential.median;
    report.note(SUITE, &format!("a commit takes {above:.3} ms more than fdatasync"));
    report.note(SUITE, &format!("{IN_FLIGHT} in flight commit {times:.1} times as many as one"));
    Ok(())
}

async fn commit(client: Client, n: usize) -> Result<()> {
    let report = client.transact(DATABASE, &format!("[[:db/add \"new\" :note/number {n}]]")).await?;
    ensure!(!report.datoms.is_empty(), "a commit of one datom reports none");
    Ok(())
}

/// A file that grows by synced pages, as a log does.
struct Log(File);

impl Log {
    fn create(path: &Path) -> Result<Log> {
        File::create(path).map(Log).with_context(|| format!("cannot create {}", path.display()))
    }

    fn append(&mut self) -> Result<()> {
        self.0.write_all(&[7; PAGE])?;
        Ok(self.0.sync_data()?)
    }
}
