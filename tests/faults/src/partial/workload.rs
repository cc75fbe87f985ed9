//! The requests that Annals serves during a partial fault, and the checks of their results.
//!
//! | Database | Requests | Purpose |
//! |---|---|---|
//! | `cells` | the sessions of [`Load`] | strict serializability and timestamps |
//! | `archive` | updates and reads of random rows | it exceeds the caches, so both read segments |
//! | `inbox` | large transactions, linearizable reads | they exceed the MTU, and start index jobs |
//! | `dormant` | none until the end | it is the one that is damaged |

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use annals_client::{Client, Code, Error, Read, ReadLevel, TxId};
use annals_wire::v1;
use anyhow::{Context, Result, ensure};

use super::balancer::Balancer;
use super::monitor::Monitor;
use super::probes::{Probes, Request, Route};
use super::table::Case;
use crate::cluster::{Cluster, PATIENCE, Servers, wait_for};
use crate::fault::DAMAGED_DATABASE;
use crate::history::{Answer, History};
use crate::load::{self, DATABASE, Load};
use crate::scenario;

const ARCHIVE: &str = "archive";
const INBOX: &str = "inbox";
const SCHEMA: &str = "[
 {:db/ident :row/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :row/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :row/version :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
const ARCHIVE_ROWS: usize = 1_000;
const DORMANT_ROWS: usize = 200;
const ROW_BYTES: usize = 1_000;
/// The size of the value in a large write.
pub(super) const LARGE_BYTES: usize = 4_000;
/// The pause between two calls of a checked session. It is long, so that several clusters can share a host.
const SESSION_PAUSE_MS: Range<u64> = 100..400;
/// How far `:db/txInstant` may be outside the time of its request.
const TIMESTAMP_TOLERANCE: Duration = Duration::from_secs(2);

/// The running workload.
pub(super) struct Workload {
    pub(super) balancer: Balancer,
    load: Load,
}

impl Workload {
    /// Creates the databases, and starts the probes and the sessions. All probes begin at the first peer server.
    pub(super) async fn start(
        cluster: &Cluster,
        monitor: &Monitor,
        probes: &mut Probes,
        seed: u64,
    ) -> Result<Workload> {
        let client = cluster.client(1)?;
        for (database, rows) in [(ARCHIVE, ARCHIVE_ROWS), (DAMAGED_DATABASE, DORMANT_ROWS), (INBOX, 0)] {
            client.create_database(database, v1::DatabaseOptions::default(), true).await?;
            client.transact(database, SCHEMA).await?;
            if rows > 0 {
                let row = |key| format!("{{:row/key {key} :row/text \"{}\"}}", random_text(ROW_BYTES));
                client.transact(database, &format!("[{}]", (0..rows).map(row).collect::<String>())).await?;
                await_index(cluster, database).await?;
            }
        }
        let balancer = Balancer::start(cluster.peers(), monitor.clone()).await?;
        let mut sessions = Vec::new();
        for (peer, request) in
            [Request::Write, Request::LargeWrite, Request::LinearizableRead, Request::ColdRead]
                .into_iter()
                .enumerate()
        {
            sessions.insert(0, cluster.client(peer)?);
            sessions.push(cluster.balancer_client()?);
            for (route, client) in
                [(Route::Client, cluster.client(0)?), (Route::Balancer, cluster.balancer_client()?)]
            {
                probes.start(request, route, move || send(client.clone(), request));
            }
        }
        Ok(Workload { balancer, load: Load::start(DATABASE, sessions, SESSION_PAUSE_MS, seed).await? })
    }

    /// Checks that every session commits, that an index is published, and that the dormant database is usable.
    pub(super) async fn check_progress(&self, cluster: &Cluster, case: &Case) -> Result<()> {
        self.load.goes_on(0).await?;
        if case.rounds() == 1 {
            await_index(cluster, INBOX).await?;
        }
        match use_dormant_database(&cluster.client(0)?).await {
            Ok(rows) => ensure!(rows == DORMANT_ROWS, "{DAMAGED_DATABASE} has {rows} of {DORMANT_ROWS} rows"),
            Err(error) => {
                let is_reported =
                    error.code() == Code::DataLoss && error.to_string().contains(DAMAGED_DATABASE);
                ensure!(is_reported && case.allows_data_loss(), "{DAMAGED_DATABASE} fails with {error}");
            }
        }
        Ok(())
    }

    /// Stops the sessions and saves their history in `folder`. The inner result is the verdict on that history.
    pub(super) async fn check_history(self, cluster: &mut Cluster, folder: &Path) -> Result<Result<()>> {
        let started_ms = self.load.started_ms();
        let history = self.load.stop(&cluster.client(1)?).await?;
        std::fs::write(folder.join(scenario::HISTORY), history.lines())?;
        let verdict = scenario::check_rules(&history).and_then(|()| check_timestamps(&history, started_ms));
        if verdict.is_ok() {
            cluster.alike().await?;
        }
        Ok(verdict)
    }
}

/// Text that does not compress.
pub(super) fn random_text(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(bytes).collect()
}

async fn send(client: Client, request: Request) -> Result<()> {
    let key = fastrand::usize(..ARCHIVE_ROWS);
    match request {
        Request::Write => transact(&client, ARCHIVE, &update(key)).await?,
        Request::LargeWrite => {
            transact(&client, INBOX, &format!("[{{:row/text \"{}\"}}]", random_text(LARGE_BYTES))).await?;
        }
        Request::LinearizableRead => {
            query(&client, INBOX, "[:find ?e :where [?e :db/ident :row/text]]", &[]).await?;
        }
        Request::ColdRead => {
            let text = "[:find ?text :in $ ?key :where [?e :row/key ?key] [?e :row/text ?text]]";
            let rows =
                query(&client.with_read_level(ReadLevel::Session), ARCHIVE, text, &[key.to_string()]).await?;
            ensure!(rows == 1, "key {key} has {rows} rows");
        }
    }
    Ok(())
}

/// Every fourth update retracts a nonexistent value. Checking for that value makes the leader read a large leaf.
fn update(key: usize) -> String {
    let retraction = format!("[:db/retract [:row/key {key}] :row/text \"absent\"]");
    let retraction = if key.is_multiple_of(4) { &retraction } else { "" };
    format!("[[:db/add [:row/key {key}] :row/version {}] {retraction}]", fastrand::u32(..))
}

async fn transact(client: &Client, database: &str, tx_data: &str) -> Result<(), Error> {
    client.transact_as(database, tx_data, TxId(fastrand::u128(..).to_be_bytes()), PATIENCE).await.map(drop)
}

/// Returns the number of rows.
async fn query(client: &Client, database: &str, query: &str, arguments: &[String]) -> Result<usize, Error> {
    Ok(load::rows(client.query(database, query, arguments, &Read::default()).await?).await?.len())
}

/// Reads all rows through a peer server and one on the leader. Returns the number of rows.
async fn use_dormant_database(client: &Client) -> Result<usize, Error> {
    let rows = query(client, DAMAGED_DATABASE, "[:find ?text :where [_ :row/text ?text]]", &[]).await?;
    transact(client, DAMAGED_DATABASE, r#"[[:db/add [:row/key 100] :row/text "replaced"]]"#).await?;
    Ok(rows)
}

/// Waits until a root is published that covers everything committed so far.
async fn await_index(cluster: &Cluster, database: &str) -> Result<()> {
    if cluster.setup().servers == Servers::Defaults {
        return Ok(()); // the databases are too small for an index job
    }
    let t = cluster.client(1)?.sync(database, None, PATIENCE).await?;
    let is_indexed = async || {
        for machine in cluster.transactors() {
            if cluster.database(machine, database).await.is_some_and(|info| info.root_t >= t) {
                return Some(());
            }
        }
        None
    };
    wait_for(&format!("an index of {database}"), is_indexed).await
}

/// Checks that each acknowledged transaction has a timestamp between its request and its response.
fn check_timestamps(history: &History, started_ms: i64) -> Result<()> {
    let instants: HashMap<u64, i64> = history.log.iter().map(|commit| (commit.t, commit.instant)).collect();
    let wall_ms = |nanos: u64| started_ms + (nanos / 1_000_000) as i64;
    for event in &history.events {
        let Answer::Committed(t, _) = event.answer else { continue };
        let instant = *instants.get(&t).with_context(|| format!("t {t} is not in the log"))?;
        let error_ms = instant - instant.clamp(wall_ms(event.invoked), wall_ms(event.returned));
        let is_right = u128::from(error_ms.unsigned_abs()) <= TIMESTAMP_TOLERANCE.as_millis();
        ensure!(is_right, "the :db/txInstant of t {t} is off by {error_ms} ms");
    }
    Ok(())
}
