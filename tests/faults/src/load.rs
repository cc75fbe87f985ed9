//! Client load: each session makes one call at a time through the peer servers and records the response.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};

use annals_client::{Client, Code, Edn, Error, Read, ReadLevel, Results, TxId};
use annals_edn::Node;
use annals_wire::v1;
use anyhow::{Context, Result, bail, ensure};
use tokio::task::JoinSet;

use crate::cluster::PATIENCE;
use crate::history::{Answer, Call, Change, Commit, Event, Fact, History, Key};
use crate::script::Script;

/// The database that the clients of every scenario use.
pub const DATABASE: &str = "cells";
const SCHEMA: &str = "[
 {:db/ident :cell/key :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :cell/value :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :cell/item :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
 {:db/ident :call/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
/// How long a client tries for an answer.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Between two calls of a session: the checks want many sessions, not many calls.
pub const PAUSE_MS: Range<u64> = 2..8;
/// The part of a transaction's entity id that is its t.
const T_BITS: u64 = (1 << 42) - 1;

/// The sessions at work.
pub struct Load {
    sessions: JoinSet<Vec<Event>>,
    shared: Arc<Shared>,
    opening: Event,
}

struct Shared {
    database: String,
    pause_ms: Range<u64>,
    begun: Instant,
    stop: AtomicBool,
    calls: AtomicU64,
    /// transactions answered, by session
    written: Vec<AtomicU64>,
    pauses: Mutex<Pauses>,
    errors: Mutex<BTreeMap<String, (usize, String)>>,
}

/// The time without any acknowledged transaction.
#[derive(Clone, Copy)]
struct Pauses {
    last: Instant,
    longest: Duration,
}

impl Load {
    /// Creates `database`, and starts a session on each of `clients`, which pauses for `pause_ms` between its calls.
    ///
    /// # Errors
    /// If the database cannot be made.
    pub async fn start(
        database: &str,
        clients: Vec<Client>,
        pause_ms: Range<u64>,
        seed: u64,
    ) -> Result<Load> {
        let first = clients.first().context("no client")?;
        first.create_database(database, v1::DatabaseOptions::default(), true).await?;
        first.sync(database, None, PATIENCE).await?;
        first.transact(database, SCHEMA).await?;
        let now = Instant::now();
        let shared = Arc::new(Shared {
            database: database.to_owned(),
            pause_ms,
            begun: now,
            stop: AtomicBool::new(false),
            calls: AtomicU64::new(1),
            written: clients.iter().map(|_| AtomicU64::new(0)).collect(),
            pauses: Mutex::new(Pauses { last: now, longest: Duration::ZERO }),
            errors: Mutex::default(),
        });
        let opening = shared.call(first, clients.len(), 0, Script::opening()).await;
        ensure!(matches!(opening.answer, Answer::Committed(..)), "the accounts are not made: {opening:?}");
        for client in &clients {
            client.sync(database, None, PATIENCE).await?;
        }
        let mut sessions = JoinSet::new();
        for (number, client) in clients.into_iter().enumerate() {
            let script = Script::new(number, seed);
            sessions.spawn(session(Arc::clone(&shared), client, number, script));
        }
        Ok(Load { sessions, shared, opening })
    }

    /// Waits until every session has had answers to two more transactions, the second of which was begun after this
    /// call, and all together to `count`.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn goes_on(&self, count: u64) -> Result<()> {
        let counts = || self.shared.written.iter().map(|count| count.load(Ordering::Relaxed));
        let before: Vec<u64> = counts().collect();
        let all = before.iter().sum::<u64>() + count;
        let (mut last, mut until) = (0, Instant::now() + PATIENCE);
        loop {
            let behind: Vec<usize> =
                counts().enumerate().filter(|(n, now)| *now < before[*n] + 2).map(|(n, _)| n).collect();
            let sum: u64 = counts().sum();
            if behind.is_empty() && sum >= all {
                return Ok(());
            }
            if behind.is_empty() && sum > last {
                (last, until) = (sum, Instant::now() + PATIENCE);
            }
            ensure!(Instant::now() < until, "sessions {behind:?} get no answers: {}", self.errors());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The number of the next call, and the longest time without an acknowledged transaction since this was last asked.
    pub fn mark(&self) -> (u64, Duration) {
        let mut pauses = self.shared.pauses.lock().unwrap_or_else(PoisonError::into_inner);
        let longest = std::mem::take(&mut pauses.longest);
        (self.shared.calls.load(Ordering::Relaxed), longest)
    }

    /// The wall time from which the times of events count, in milliseconds since 1970.
    #[must_use]
    pub fn started_ms(&self) -> i64 {
        (UNIX_EPOCH.elapsed().unwrap_or_default() - self.shared.begun.elapsed()).as_millis() as i64
    }

    /// How often a client was told something else than an answer.
    #[must_use]
    pub fn failures(&self) -> usize {
        let errors = self.shared.errors.lock().unwrap_or_else(PoisonError::into_inner);
        errors.values().map(|(count, _)| count).sum()
    }

    /// What clients were told instead of an answer, by code.
    #[must_use]
    pub fn errors(&self) -> String {
        let errors = self.shared.errors.lock().unwrap_or_else(PoisonError::into_inner);
        let told = |(code, (count, last)): (&String, &(usize, String))| format!("{count} x {code} ({last})");
        errors.iter().map(told).collect::<Vec<_>>().join("; ")
    }

    /// Ends the sessions after their calls, resends some transactions, and reads the log.
    ///
    /// # Errors
    /// If a resent transaction is not replayed, or the log cannot be read.
    pub async fn stop(mut self, client: &Client) -> Result<History> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut events = vec![self.opening];
        while let Some(recorded) = self.sessions.join_next().await {
            events.extend(recorded?);
        }
        events.sort_by_key(|event| event.id);
        let database = &self.shared.database;
        resend(client, database, &events).await?;
        client.sync(database, None, PATIENCE).await?;
        Ok(History { events, log: log(client, database).await? })
    }
}

async fn session(shared: Arc<Shared>, client: Client, number: usize, mut script: Script) -> Vec<Event> {
    let mut events = Vec::new();
    while !shared.stop.load(Ordering::Relaxed) {
        let id = shared.calls.fetch_add(1, Ordering::Relaxed);
        let event = shared.call(&client, number, id, script.next(id)).await;
        script.heard(&event);
        events.push(event);
        tokio::time::sleep(Duration::from_millis(fastrand::u64(shared.pause_ms.clone()))).await;
    }
    events
}

impl Shared {
    fn now(&self) -> u64 {
        self.begun.elapsed().as_nanos() as u64
    }

    async fn call(&self, client: &Client, session: usize, id: u64, call: Call) -> Event {
        let invoked = self.now();
        let answer = match &call {
            Call::Write(changes) => write(client, &self.database, id, changes).await,
            Call::Read { keys, strict } => read(client, &self.database, keys, *strict).await,
        };
        let returned = self.now();
        let answer = answer.unwrap_or_else(|error| {
            self.note(&error);
            Answer::Unknown
        });
        if matches!((&call, &answer), (Call::Write(_), Answer::Committed(..) | Answer::Refused)) {
            self.wrote(session);
        }
        Event { id, session, invoked, returned, call, answer }
    }

    fn wrote(&self, session: usize) {
        if let Some(count) = self.written.get(session) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        let mut pauses = self.pauses.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        pauses.longest = pauses.longest.max(now - pauses.last);
        pauses.last = now;
    }

    fn note(&self, error: &Error) {
        let mut errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = errors.entry(error.code().as_str().to_owned()).or_default();
        *entry = (entry.0 + 1, error.message().to_owned());
    }
}

fn tx_id(call: u64) -> TxId {
    TxId(u128::from(call + 1).to_be_bytes())
}

/// Sends every seventh committed transaction again. Each must be reported as a replay, with its original t.
async fn resend(client: &Client, database: &str, events: &[Event]) -> Result<()> {
    let committed = events.iter().filter_map(|event| match (&event.call, &event.answer) {
        (Call::Write(changes), Answer::Committed(t, _)) => Some((event.id, changes, *t)),
        _ => None,
    });
    for (id, changes, t) in committed.step_by(7) {
        let report = client.transact_as(database, &tx_data(id, changes), tx_id(id), PATIENCE).await?;
        ensure!(report.replayed && report.t == t, "call {id} of t {t} is not replayed: {report:?}");
    }
    Ok(())
}

fn tx_data(id: u64, changes: &[Change]) -> String {
    let form = |change: &Change| match change {
        Change::Add(key, item) => format!("{{:db/id \"{key}\" :cell/key \"{key}\" :cell/item {item}}}"),
        Change::Set(key, value) => format!("{{:db/id \"{key}\" :cell/key \"{key}\" :cell/value {value}}}"),
        Change::Swap(key, old, new) => format!("[:db/cas [:cell/key \"{key}\"] :cell/value {old} {new}]"),
    };
    let forms: String = changes.iter().map(form).collect();
    format!("[[:db/add \"annals.tx\" :call/id {id}] {forms}]")
}

async fn write(client: &Client, database: &str, id: u64, changes: &[Change]) -> Result<Answer, Error> {
    match client.transact_as(database, &tx_data(id, changes), tx_id(id), TIMEOUT).await {
        Ok(report) => {
            let named = report.tempids.iter().filter_map(|(name, entity)| Some((Key::parse(name)?, *entity)));
            Ok(Answer::Committed(report.t, named.collect()))
        }
        Err(error) if error.code() == Code::CasFailed => Ok(Answer::Refused),
        Err(error) => Err(error),
    }
}

async fn read(client: &Client, database: &str, keys: &[Key], strict: bool) -> Result<Answer, Error> {
    let client = client.with_read_level(if strict { ReadLevel::default() } else { ReadLevel::Session });
    let attribute = keys[0].family.attribute();
    let query =
        format!("[:find ?key ?e ?v ?tx :in $ [?key ...] :where [?e :cell/key ?key] [?e {attribute} ?v ?tx]]");
    let names: Vec<String> = keys.iter().map(|key| format!("\"{key}\"")).collect();
    let mut asked = Read::default();
    asked.options.timeout_ms = TIMEOUT.as_millis() as u32;
    let results = client.query(database, &query, &[format!("[{}]", names.join(" "))], &asked).await?;
    let basis = results.header().basis_t;
    let rows = rows(results).await?;
    let facts = rows.iter().filter_map(|row| {
        let [Node::Str(key), Node::Long(entity), Node::Long(value), Node::Long(tx)] =
            [&row[0].node, &row[1].node, &row[2].node, &row[3].node]
        else {
            return None;
        };
        let (entity, t) = (*entity as u64, *tx as u64 & T_BITS);
        Some(Fact { key: Key::parse(key)?, entity, value: *value, t })
    });
    Ok(Answer::Facts(basis, facts.collect::<BTreeSet<_>>()))
}

pub(crate) async fn rows(mut results: Results) -> Result<Vec<Vec<Edn>>, Error> {
    let mut rows = Vec::new();
    while let Some(row) = results.next().await? {
        rows.push(row);
    }
    Ok(rows)
}

/// Every transaction of the database, by what it says of itself.
async fn log(client: &Client, database: &str) -> Result<Vec<Commit>> {
    let mut log: Vec<Commit> = Vec::new();
    for row in rows(client.log(database, None, None, &Read::default()).await?).await? {
        let (Node::Long(t), Node::Keyword(attribute)) = (&row[0].node, &row[2].node) else {
            bail!("a row of the log is {row:?}");
        };
        if log.last().is_none_or(|last| last.t != *t as u64) {
            log.push(Commit { t: *t as u64, instant: 0, call: None });
        }
        let last = log.last_mut().context("just pushed")?;
        match (attribute.to_string().as_str(), &row[3].node) {
            // The transaction's own, and the first: no other entity is given one here.
            (":db/txInstant", Node::Instant(instant)) => last.instant = *instant,
            (":call/id", Node::Long(id)) => last.call = Some(*id as u64),
            _ => {}
        }
    }
    Ok(log)
}
