//! Measures the bytes that index jobs write per new datom when updates are scattered across the database, and the scan
//! throughput between jobs.
//!
//! `cargo run --release -p annals-db --example index_jobs -- [DATOMS [JOBS]]`

#![allow(clippy::print_stdout)]

#[path = "support/transactions.rs"]
mod support;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use annals_db::bootstrap::{self, attr};
use annals_db::build::{SegmentSink, build};
use annals_db::segment::port::missing;
use annals_db::segment::{Base, Build, Hash, Segment, SegmentPort};
use annals_db::{
    AttrId, Batch, Columns, Db, EntityId, Keyword, Lineage, Partition, Range, Result, Value, ValueType,
};
use support::{Fact, body};

const CUSTOMER: AttrId = AttrId(1000);
const STATUS: AttrId = AttrId(1001);
const TOTAL: AttrId = AttrId(1002);
const NUMBER: AttrId = AttrId(1003);
const ATTRIBUTES: u64 = 4;
/// What 32 MiB of novelty hold, at which a transactor starts a job.
const DATOMS_A_JOB: u64 = 400_000;
const DATOMS_A_TRANSACTION: u64 = 4_000;

fn main() -> Result<()> {
    let mut args = std::env::args().skip(1).filter_map(|arg| arg.replace('_', "").parse().ok());
    let (datoms, jobs) = (args.next().unwrap_or(1_000_000), args.next().unwrap_or(20));
    let store = Arc::new(Segments::default());
    let (orders, started) = (datoms / ATTRIBUTES, Instant::now());
    let (mut db, mut written) = (declared()?, 0);
    for first in (0..orders).step_by((DATOMS_A_JOB / ATTRIBUTES) as usize) {
        for start in (first..orders.min(first + DATOMS_A_JOB / ATTRIBUTES)).step_by(1_000) {
            db = db.apply(&body(
                db.basis().0 + 1,
                (start..orders.min(start + 1_000)).flat_map(new_order).collect(),
            ))?;
        }
        let (next, bytes) = index(&db, &store)?;
        (db, written) = (next, written + bytes);
    }
    println!(
        "{datoms} datoms imported in {:.1?}: {} bytes written per datom",
        started.elapsed(),
        written / datoms
    );
    scan(&db)?;
    let (mut written, mut updated, mut longest, started) = (0, 0, 0.0_f64, Instant::now());
    for job in 0..jobs {
        for part in 0..DATOMS_A_JOB / DATOMS_A_TRANSACTION {
            let facts = updates(&db, orders, job * 1_000 + part)?;
            updated += facts.len() as u64;
            db = db.apply(&body(db.basis().0 + 1, facts))?;
        }
        let begun = Instant::now();
        let (next, bytes) = index(&db, &store)?;
        (db, written) = (next, written + bytes);
        longest = longest.max(begun.elapsed().as_secs_f64());
        let levels = db.base().map_or(0, |base| base.levels.len());
        println!("  job {job}: {:.1} MB, {levels} levels", bytes as f64 / 1e6);
    }
    let each = written / updated.max(1);
    println!(
        "{jobs} jobs of updates in {:.1?}, the longest {longest:.1} s: {each} bytes written per datom",
        started.elapsed()
    );
    scan(&db)
}

/// Reads two attributes of all orders, as a query over a whole business does.
fn scan(db: &Db) -> Result<()> {
    for a in [STATUS, TOTAL] {
        let (mut rows, mut best) = (0, f64::MAX);
        for _ in 0..3 {
            let (mut batch, range, started) = (Batch::new(None), Range::attr(a), Instant::now());
            let mut scan = db.scan(&range, Columns::E.with(Columns::V));
            rows = 0;
            while scan.next(&mut batch)? {
                rows += batch.rows;
            }
            best = best.min(started.elapsed().as_secs_f64());
        }
        println!("  scan of {rows} values: {:.1} million per second", rows as f64 / best / 1e6);
    }
    Ok(())
}

/// Another status and total for orders all over the database.
fn updates(db: &Db, orders: u64, seed: u64) -> Result<Vec<Fact>> {
    let mut facts = Vec::new();
    let mut seen = HashSet::new();
    for i in 0..DATOMS_A_TRANSACTION / 4 {
        // Multiples of the golden ratio fall evenly everywhere.
        let number = ((seed * 1_000 + i).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 16) % orders;
        if !seen.insert(number) {
            continue;
        }
        for (a, new) in [(STATUS, status(seed + i)), (TOTAL, Value::Long((seed + i) as i64 * 31 % 100_000))] {
            let held = db.values(order(number), a)?.into_iter().map(|(v, _)| v).next();
            if held.as_ref() == Some(&new) {
                continue;
            }
            facts.extend(held.map(|held| (order(number), a, held, false)));
            facts.push((order(number), a, new, true));
        }
    }
    Ok(facts)
}

fn index(db: &Db, store: &Arc<Segments>) -> Result<(Db, u64)> {
    let mut sink = Counting { store, bytes: 0 };
    let job = Build { incarnation: db.incarnation(), raft_index: db.basis().0 };
    let root = build(db, job, Lineage::default(), &mut sink)?;
    let bytes = sink.bytes;
    let base = Base::open(root, store.clone())?;
    store.keep(&base.reachable()?);
    Ok((db.adopt(base)?, bytes))
}

struct Counting<'a> {
    store: &'a Segments,
    bytes: u64,
}

impl SegmentSink for Counting<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.bytes += stored.len() as u64;
        self.store
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(hash, Arc::new(Segment::decode(&hash, stored)?));
        Ok(())
    }
}

/// Segments in memory.
#[derive(Default)]
struct Segments(Mutex<HashMap<Hash, Arc<Segment>>>);

impl Segments {
    fn keep(&self, reachable: &[Hash]) {
        let held = &mut self.0.lock().unwrap_or_else(PoisonError::into_inner);
        held.retain(|hash, _| reachable.binary_search(hash).is_ok());
    }
}

impl SegmentPort for Segments {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        hashes.iter().map(|hash| held.get(hash).cloned().ok_or_else(|| missing(hash))).collect()
    }
}

fn declared() -> Result<Db> {
    let attributes = [
        (CUSTOMER, "order/customer", ValueType::Ref),
        (STATUS, "order/status", ValueType::Keyword),
        (TOTAL, "order/total", ValueType::Long),
        (NUMBER, "order/number", ValueType::String),
    ];
    let more = vec![
        (STATUS.entity(), attr::INDEX, Value::Boolean(true), true),
        (NUMBER.entity(), attr::UNIQUE, Value::Ref(bootstrap::UNIQUE_IDENTITY), true),
    ];
    support::declared(&attributes, more)
}

fn new_order(number: u64) -> [Fact; ATTRIBUTES as usize] {
    [
        (order(number), CUSTOMER, Value::Ref(EntityId::new(Partition::USER, number * 7_919 % 50_000)), true),
        (order(number), STATUS, status(number), true),
        (order(number), TOTAL, Value::Long(number as i64 * 7_919 % 100_000), true),
        (order(number), NUMBER, Value::String(format!("ORDER-{number:09}").into()), true),
    ]
}

fn order(number: u64) -> EntityId {
    EntityId::new(Partition::USER, 100_000 + number)
}

fn status(number: u64) -> Value {
    Value::Keyword(Keyword::new(["open", "paid", "packed", "sent", "back"][(number % 5) as usize]))
}
