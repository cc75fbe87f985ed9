//! The write load, and the time from sending each write until its subscribers have applied it.
//!
//! A write stays in flight until it is committed and every subscriber of its project has applied it, so the rate is one
//! that the subscribers keep up with. A project has at most one write in flight, so no two writes share an evaluation.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use annals_client::{Bearer, Outcome, StreamOptions, TransactStream, TxId};
use annals_wire::v1::{live_outcome, transaction_data};
use annals_wire::{decode_error, v1};
use anyhow::{Context, Result, bail, ensure};

use super::server::{LiveCall, Server};
use super::subscriber::{Subscribers, Update};
use super::tasks::Tasks;
use super::{DATABASE, SUITE};
use crate::measure::percentile;
use crate::process::cpu_seconds;
use crate::random::Random;
use crate::report::Report;

/// The pause between sequential writes, so that each one finds the system idle.
const PAUSE: Duration = Duration::from_millis(5);
/// The longest wait for an outcome or an update.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The most transactions that a transaction stream has in flight.
const MAX_IN_FLIGHT: usize = 1024;

/// A connection that sends transactions.
pub enum Writer {
    /// An end user's live stream.
    Live(LiveCall),
    /// The administrator's transaction stream.
    Backend(TransactStream),
}

/// A writer and the subscribers that it affects.
pub struct Load<'a> {
    pub server: &'a Server,
    pub tasks: &'a mut Tasks,
    pub subscribers: &'a mut Subscribers,
    pub writer: Writer,
}

/// The writes that some subscriber has yet to apply, and the latencies of the others.
#[derive(Default)]
struct Deliveries {
    /// By project: when its write was sent, and how many subscribers lack it.
    pending: HashMap<usize, (Instant, usize)>,
    latencies_ms: Vec<f64>,
}

impl Writer {
    /// A live stream of the user with the token `bearer`.
    pub async fn live(server: &Server, bearer: &Bearer) -> Result<Writer> {
        Ok(Writer::Live(server.open(Some(bearer)).await?))
    }

    /// A transaction stream without a policy.
    pub fn backend(server: &Server) -> Result<Writer> {
        let options = StreamOptions { datoms: false, timeout: TIMEOUT };
        Ok(Writer::Backend(server.client()?.transact_stream(DATABASE, options)))
    }

    /// Sends a transaction in EDN.
    pub async fn send(&mut self, data: String) -> Result<()> {
        match self {
            Writer::Backend(stream) => stream.send(TxId::random(), data).await?,
            Writer::Live(call) => {
                let data = Some(v1::TransactionData { data: Some(transaction_data::Data::Edn(data)) });
                let tx_id = TxId::random().0.to_vec().into();
                let transactions = vec![v1::LiveTransaction { tx_id, data, ..Default::default() }];
                call.requests.send(v1::LiveRequest { transactions, ..Default::default() }).await?;
            }
        }
        Ok(())
    }

    /// Waits for a response, and returns the number of transactions that it reports as committed.
    pub async fn committed(&mut self) -> Result<usize> {
        match self {
            Writer::Backend(stream) => match stream.next().await? {
                Some((_, Outcome::Committed(_))) => Ok(1),
                other => bail!("a transaction was not committed: {other:?}"),
            },
            Writer::Live(call) => {
                let outcomes = call.receive().await?.outcomes;
                for outcome in &outcomes {
                    if let Some(live_outcome::Outcome::Rejected(status)) = &outcome.outcome {
                        bail!("a transaction was rejected: {}", decode_error(status.clone()));
                    }
                }
                Ok(outcomes.len())
            }
        }
    }
}

impl Load<'_> {
    /// Measures with each number of writes in flight, or with as many as there are projects.
    pub async fn measure_each(
        &mut self,
        report: &mut Report,
        row: &str,
        in_flight: &[usize],
        time: Duration,
    ) -> Result<()> {
        for &in_flight in in_flight {
            let in_flight = in_flight.min(self.subscribers.projects().len()).min(MAX_IN_FLIGHT);
            self.measure(report, &format!("{row}-x{in_flight}"), in_flight, time).await?;
        }
        Ok(())
    }

    /// Writes for `time` after a warm-up, and reports latency, rate and the cost of a write.
    pub async fn measure(
        &mut self,
        report: &mut Report,
        row: &str,
        in_flight: usize,
        time: Duration,
    ) -> Result<()> {
        self.run(in_flight, time / 5).await?;
        let (before, own_before, started) =
            (self.server.metrics().await?, cpu_seconds(std::process::id())?, Instant::now());
        let latencies = self.run(in_flight, time).await?;
        let (seconds, writes) = (started.elapsed().as_secs_f64(), latencies.len() as f64);
        let (own, after) = (cpu_seconds(std::process::id())? - own_before, self.server.metrics().await?);
        if after.evaluations == before.evaluations {
            report.note(
                SUITE,
                &format!("{row}: INVALID evaluation rows, because the server's metrics count none"),
            );
        }
        report.note(SUITE, &format!("{row}: {writes} writes"));
        if in_flight > 1 {
            report.value(SUITE, &format!("{row}-rate"), writes / seconds, "tx/s");
        }
        for (name, value, unit) in [
            ("p50", percentile(latencies.clone(), 0.5), "ms"),
            ("p99", percentile(latencies, 0.99), "ms"),
            ("evaluations", (after.evaluations - before.evaluations) / writes, "per write"),
            ("evaluation-time", (after.evaluation_seconds - before.evaluation_seconds) * 1e6 / writes, "us"),
            ("server-cpu", (after.cpu_seconds - before.cpu_seconds) * 1e6 / writes, "us"),
            ("client-cpu", own * 1e6 / writes, "us"),
        ] {
            report.value(SUITE, &format!("{row}-{name}"), value, unit);
        }
        Ok(())
    }

    /// Writes for `time`, waits until nothing is in flight, and returns the latency of each write.
    async fn run(&mut self, in_flight: usize, time: Duration) -> Result<Vec<f64>> {
        let (projects, end) = (self.subscribers.projects(), Instant::now() + time);
        let mut random = Random::keyed(SUITE, time.as_millis() as u64 + in_flight as u64);
        let (mut deliveries, mut uncommitted) = (Deliveries::default(), 0);
        loop {
            while deliveries.pending.len().max(uncommitted) < in_flight && Instant::now() < end {
                let (project, subscribers) = projects[random.below(projects.len() as u64) as usize];
                if deliveries.pending.contains_key(&project) {
                    continue;
                }
                if in_flight == 1 {
                    tokio::time::sleep(PAUSE).await;
                }
                let data = self.tasks.change(project);
                deliveries.pending.insert(project, (Instant::now(), subscribers));
                self.writer.send(data).await?;
                uncommitted += 1;
            }
            if deliveries.pending.is_empty() && uncommitted == 0 {
                return Ok(deliveries.latencies_ms);
            }
            ensure!(Instant::now() < end + TIMEOUT, "a write has no outcome");
            tokio::select! {
                update = self.subscribers.next() => deliveries.record(&update?)?,
                count = self.writer.committed(), if uncommitted > 0 => uncommitted -= count?,
            }
        }
    }
}

impl Deliveries {
    fn record(&mut self, update: &Update) -> Result<()> {
        for project in &update.projects {
            let (sent, lacking) =
                self.pending.get_mut(project).context("a subscription changed without a write")?;
            *lacking -= 1;
            if *lacking == 0 {
                self.latencies_ms.push((update.applied - *sent).as_secs_f64() * 1e3);
                self.pending.remove(project);
            }
        }
        Ok(())
    }
}
