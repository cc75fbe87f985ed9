//! The `live` suite: the latency, throughput and memory of live queries, compared with Zero on PostgreSQL.
//!
//! `--only policy,many,sizes,shared,unsubscribed` selects parts. Each part starts its own server. Zero's side is in
//! `opponents/zero`, and reports the same rows.

mod server;
mod subscriber;
mod tasks;
mod unsubscribed;
mod writes;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use serde_json::json;

use crate::opponents::Opponents;
use crate::point_queries::runtime;
use crate::report::Report;
use server::Server;
use subscriber::{Subject, Subscribers};
use tasks::Tasks;
use writes::{Load, Writer};

const SUITE: &str = "live";
const DATABASE: &str = "bench";
/// The tasks of an ordinary project.
const TASKS: usize = 100;
/// The projects of the `policy` and `shared` parts.
const PROJECTS: usize = 100;
/// The time for the allocator to return memory before the resident size is read.
const SETTLE: Duration = Duration::from_secs(5);

/// The command-line options of the suite.
#[derive(Args)]
#[group(id = "live")]
#[command(next_help_heading = "Options of the live suite")]
pub struct Options {
    /// The duration of each measurement, after a warm-up of a fifth of it
    #[arg(long, value_name = "N", default_value = "20", value_parser = positive())]
    pub seconds: usize,
    /// The number of subscriptions in the parts `many` and `shared`
    #[arg(long, value_name = "N", default_value = "10000", value_parser = positive())]
    subscriptions: usize,
    /// The number of streams in the part `many`
    #[arg(long, value_name = "N", default_value = "100", value_parser = positive())]
    streams: usize,
    /// The number of streams in the part `shared`
    #[arg(long, value_name = "N", default_value = "1000", value_parser = positive())]
    shared_streams: usize,
    /// How many writes may be on their way to the subscribers in `many` and `shared`; comma-separated
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,256", value_parser = positive())]
    in_flight: Vec<usize>,
    /// The number of entities in the large list and scope of the part `sizes`
    #[arg(long, value_name = "N", default_value = "100000", value_parser = positive())]
    entities: usize,
    /// Stop adding Zero clients after this many seconds, and measure the subscriptions that are loaded by then
    #[arg(long, value_name = "N", default_value = "600", value_parser = positive())]
    zero_load_seconds: usize,
    /// The number of rounds in the part `unsubscribed`
    #[arg(long, value_name = "N", default_value = "7", value_parser = positive())]
    rounds: usize,
    /// A setting for `annals dev --set`; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

/// Runs the selected parts. `before` is a release without live queries, to compare with.
pub fn live(
    report: &mut Report,
    options: &Options,
    opponents: Option<&Opponents>,
    before: Option<&Path>,
) -> Result<()> {
    for part in ["policy", "many", "sizes", "shared"] {
        if !report.wants(part) {
            continue;
        }
        let server = Server::start(&options.set)?;
        let measured = runtime()?.block_on(async {
            match part {
                "policy" => policy(report, &server, options).await,
                "many" => many(report, &server, options).await,
                "sizes" => sizes(report, &server, options).await,
                _ => shared(report, &server, options).await,
            }
        });
        measured.with_context(|| format!("the part {part} failed; the server's log:\n{}", server.log()))?;
        drop(server);
        // Zero has no count of evaluations.
        if let Some(opponents) = opponents.filter(|_| part != "shared") {
            opponents.zero(report, SUITE, &[part, &options.to_json()])?;
        }
    }
    match before.filter(|_| report.wants("unsubscribed")) {
        Some(before) => runtime()?.block_on(unsubscribed::measure(report, before, options.rounds)),
        None => Ok(()),
    }
}

/// One member of a team writes and another one subscribes, both with a JWT and under a membership policy.
async fn policy(report: &mut Report, server: &Server, options: &Options) -> Result<()> {
    let mut tasks = Tasks::load(server, &[TASKS; PROJECTS]).await?;
    tasks::grant_members(server).await?;
    let mut subscribers = Subscribers::new(Subject::List);
    let reader = server.token(&tasks::member(0, 0))?;
    subscribers.add(server, Some(&reader), &[0]).await?;
    let mut outsider = Subscribers::new(Subject::List);
    outsider.add(server, Some(&reader), &[1]).await?;
    ensure!(outsider.rows() == 0, "the policy does not hide the project of another team");
    drop(outsider);
    let member = Writer::live(server, &server.token(&tasks::member(0, 1))?).await?;
    for (row, writer) in [("policy-client", member), ("policy-backend", Writer::backend(server)?)] {
        let mut load = Load { server, tasks: &mut tasks, subscribers: &mut subscribers, writer };
        load.measure(report, row, 1, options.duration()).await?;
    }
    subscribers.verify(server, &tasks).await
}

/// Every subscription has its own project.
async fn many(report: &mut Report, server: &Server, options: &Options) -> Result<()> {
    let count = options.subscriptions;
    let mut tasks = Tasks::load(server, &vec![TASKS; count]).await?;
    let (row, projects) = (format!("many-{count}"), Vec::from_iter(0..count));
    Subject::List.warm_up(server, &projects).await?;
    tokio::time::sleep(SETTLE).await;
    let before = server.metrics().await?.resident_bytes;
    let (mut subscribers, mut loading) = (Subscribers::new(Subject::List), Duration::ZERO);
    for projects in projects.chunks(count.div_ceil(options.streams)) {
        loading += subscribers.add(server, None, projects).await?;
    }
    report.value(SUITE, &format!("{row}-load"), loading.as_secs_f64(), "s");
    tokio::time::sleep(SETTLE).await;
    let (after, each) = (server.metrics().await?, |bytes: f64| bytes / 1024.0 / count as f64);
    report.value(SUITE, &format!("{row}-resident-each"), each(after.resident_bytes - before), "KiB");
    report.value(SUITE, &format!("{row}-accounted-each"), each(after.live_bytes), "KiB");
    let writer = Writer::backend(server)?;
    let mut load = Load { server, tasks: &mut tasks, subscribers: &mut subscribers, writer };
    load.measure_each(report, &row, &options.in_flight, options.duration()).await?;
    report.value(
        SUITE,
        &format!("{row}-accounted-each-after"),
        each(server.metrics().await?.live_bytes),
        "KiB",
    );
    subscribers.verify(server, &tasks).await
}

/// A small and a large project of the same database, each as a list and as a scope.
async fn sizes(report: &mut Report, server: &Server, options: &Options) -> Result<()> {
    let sizes = [TASKS, options.entities];
    let mut tasks = Tasks::load(server, &sizes).await?;
    for (name, subject) in [("list", Subject::List), ("scope", Subject::Scope)] {
        subject.warm_up(server, &[0, 1]).await?;
        for (project, size) in sizes.into_iter().enumerate() {
            let (row, mut subscribers) = (format!("{name}-{size}"), Subscribers::new(subject));
            let loading = subscribers.add(server, None, &[project]).await?;
            report.value(SUITE, &format!("{row}-load"), loading.as_secs_f64() * 1e3, "ms");
            let writer = Writer::backend(server)?;
            let mut load = Load { server, tasks: &mut tasks, subscribers: &mut subscribers, writer };
            load.measure(report, &row, 1, options.duration()).await?;
            subscribers.verify(server, &tasks).await?;
        }
    }
    Ok(())
}

/// All subscriptions are to the same hundred projects.
async fn shared(report: &mut Report, server: &Server, options: &Options) -> Result<()> {
    let count = options.subscriptions;
    let mut tasks = Tasks::load(server, &[TASKS; PROJECTS]).await?;
    let (row, projects) = (format!("shared-{count}"), Vec::from_iter((0..count).map(|n| n % PROJECTS)));
    let (mut subscribers, before) = (Subscribers::new(Subject::List), server.metrics().await?);
    for projects in projects.chunks(count.div_ceil(options.shared_streams)) {
        subscribers.add(server, None, projects).await?;
    }
    let evaluations = server.metrics().await?.evaluations - before.evaluations;
    report.value(SUITE, &format!("{row}-load-evaluations"), evaluations, "in total");
    let writer = Writer::backend(server)?;
    let mut load = Load { server, tasks: &mut tasks, subscribers: &mut subscribers, writer };
    load.measure_each(report, &row, &options.in_flight, options.duration()).await?;
    subscribers.verify(server, &tasks).await
}

impl Options {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds as u64)
    }

    /// The options that apply to Zero.
    fn to_json(&self) -> String {
        let options = json!({
            "seconds": self.seconds,
            "subscriptions": self.subscriptions,
            "streams": self.streams,
            "inFlight": self.in_flight,
            "entities": self.entities,
            "loadSeconds": self.zero_load_seconds,
        });
        options.to_string()
    }
}

/// Parses a number above zero.
pub fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}
