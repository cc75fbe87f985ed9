//! Finds out what the database still has of the transactions that an import has committed.
//!
//! A committed id shows only that a transaction was applied once, so the log is compared with the present. An entity has
//! *lost* a transaction if it has no value of the attributes that this has set, apart from those that it replaced. It is
//! *missing* if it has no fact at all. A revert looks like a deletion, so only those that `annals revert` has recorded count
//! as reverts. A policy hides a part of the log and an excision removes one, so presence cannot be verified after either.
//!
//! The server selects the transactions that have changed, so only those are read.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::{Range, RangeInclusive};

use annals_client::{Client, DEFAULT_TIMEOUT, Edn, TxId};
use annals_edn::counted;
use annals_edn::{Code, Error, Keyword};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::replacement::is_built_in;
use super::undo::UndoRanges;
use crate::export::reader::Reader;
use crate::history::log::{Datom, Log, TX_BASE, Transaction, at};
use crate::policy::has_policy;
use crate::revert::is_reverted;

/// Describes records that were skipped although their presence could not be verified.
pub const UNVERIFIED: &str = "of an earlier import skipped, which may have been deleted or excised since";
/// The number of transaction ids that are looked up at a time.
pub const CONCURRENT_LOOKUPS: usize = 16;
/// The number of transactions that one query examines.
const QUERY_TRANSACTIONS: usize = 32;
/// The number of datoms from which their entities are looked up.
const LOOKUP_DATOMS: usize = 5_000;
/// One read of the log passes at most this many transactions that it does not need.
const MAX_SKIPPED_TRANSACTIONS: u64 = 8;

const ENTITY_COUNTS: &str =
    "[:find ?tx (count-distinct ?e) :in $ [?tx ...] :where [(tx-data $ ?tx) [[?e]]] [(!= ?e ?tx)]]";
/// A retraction counts as a change too.
const CHANGED: &str = "[:find ?tx :in $ [?tx ...] :where [(tx-data $ ?tx) [[?e ?a ?v]]] (not [?e ?a ?v])]";
const FACTS: &str = "[:find ?e ?ident ?v ?tx :in $ [?e ...] :where [?e ?a ?v ?tx] [?a :db/ident ?ident]]";
const LATER_EXCISION: &str = "[:find ?tx :in $ ?first :where [_ :db/excise _ ?tx] [(> ?tx ?first)] :limit 1]";
const LAST_AT_INSTANT: &str =
    "[:find (max ?tx) :in $ ?first :where [?first :db/txInstant ?instant] [?tx :db/txInstant ?instant]]";

/// Consecutive transactions of an import.
pub struct CommittedRange {
    pub transactions: RangeInclusive<u64>,
    /// The number of entities that they have certainly written. The log has fewer after an excision.
    pub min_entities: usize,
}

/// What has become of the entities of an import.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// The first and the last t of the import.
    pub span: (u64, u64),
    /// The number of those that are known to be deleted, reverted or excised.
    pub missing: usize,
    /// Others may be missing too, or have lost what was imported.
    pub is_unverified: bool,
    /// Nothing is left of them, so importing them again duplicates nothing.
    pub is_gone: bool,
    /// The last transaction that some entity has not lost.
    pub last_present: Option<u64>,
    /// The last transaction that is reverted.
    pub last_reverted: Option<u64>,
    /// The transactions that have written any entity.
    pub transactions: Vec<u64>,
    /// The ranges that have all its transactions.
    ranges: UndoRanges,
}

/// The comparison of transactions with the present, in ascending order.
struct Comparison<'a> {
    reader: &'a Reader<'a>,
    /// The first t of the import.
    first: i64,
    /// The entities that have lost a transaction, each with the last such t, and whether it is missing.
    lost: HashMap<i64, (u64, bool)>,
    /// The transactions that some entity has not lost.
    present: BTreeSet<u64>,
    /// The transactions that an entity has lost which the import has created, and which has other facts, as after a migration.
    outlived: BTreeSet<u64>,
}

/// The current facts of some entities.
#[derive(Default)]
struct CurrentFacts {
    /// The values of each attribute, each with its t.
    values: HashMap<(i64, Keyword), Vec<(Edn, i64)>>,
    /// The t of the oldest fact of each entity.
    oldest: HashMap<i64, i64>,
}

impl Presence {
    /// Examines the transactions of `ranges`.
    ///
    /// # Errors
    /// A read fails.
    pub async fn of(client: &Client, database: &str, ranges: &[CommittedRange]) -> Result<Presence, Error> {
        let all = BTreeSet::from_iter(ranges.iter().flat_map(|range| range.transactions.clone()));
        let (all, reader) = (Vec::from_iter(all), Reader::latest(client, database));
        let (Some(&first), Some(&last)) = (all.first(), all.last()) else { return Ok(Presence::default()) };
        client.sync(database, None, DEFAULT_TIMEOUT).await?;
        let counts = entity_counts(&reader, &all).await?;
        let Comparison { lost, present, outlived, .. } = Comparison::of(&reader, &all, &counts).await?;
        let is_partial_view = has_policy(client, database).await;
        let is_excised =
            !is_partial_view && !reader.rows(LATER_EXCISION, &[id_of(first).to_string()]).await?.is_empty();
        let excised = ranges.iter().filter(|_| is_excised).map(|range| {
            let logged = range.transactions.clone().filter_map(|t| counts.get(&t)).sum();
            range.min_entities.saturating_sub(logged)
        });
        let missing = excised.sum::<usize>() + lost.values().filter(|(_, is_missing)| *is_missing).count();
        let undone = lost.values().map(|(t, _)| *t).filter(|t| !present.contains(t));
        let undone = undone.chain(outlived.iter().copied().filter(|_| present.is_empty())).collect();
        let reverted = reverted_among(&reader, undone).await?;
        let has_remains = !present.is_empty() || !outlived.is_subset(&reverted);
        Ok(Presence {
            span: (first, last),
            missing,
            is_unverified: is_partial_view || is_excised || lost.values().any(|(_, is_missing)| !is_missing),
            is_gone: !is_partial_view && !has_remains && (is_excised || !lost.is_empty()),
            last_present: present.last().copied(),
            last_reverted: reverted.last().copied(),
            transactions: all.iter().copied().filter(|t| counts.contains_key(t)).collect(),
            ranges: undo_ranges(&reader, &all).await?,
        })
    }

    /// How many entities are missing, as a part of a summary.
    pub fn describe_missing(missing: usize, is_unverified: bool) -> String {
        let (bound, entities) = (if is_unverified { "at least " } else { "" }, counted(missing, "entity"));
        format!(
            "of an earlier import skipped, with {bound}{entities} now missing (deleted, reverted or excised)"
        )
    }

    /// How to remove what is left of the import.
    pub fn removal_hint(&self, database: &str) -> String {
        format!("remove the rest, and import it again: {}", self.ranges.command(&[], database))
    }
}

/// The number of entities that each of `transactions` has in the log, if it has any.
///
/// # Errors
/// A read fails.
pub async fn entity_counts(reader: &Reader<'_>, transactions: &[u64]) -> Result<HashMap<u64, usize>, Error> {
    let mut counts = HashMap::new();
    for some in transactions.chunks(QUERY_TRANSACTIONS) {
        for row in reader.rows(ENTITY_COUNTS, &[vector(some.iter().copied().map(id_of))]).await? {
            counts.extend(t_in(&row[0]).zip(row[1].as_long().map(|count| count as usize)));
        }
    }
    Ok(counts)
}

/// Those of `transactions` that `annals revert` has reverted.
///
/// # Errors
/// A read fails.
pub async fn reverted_among(
    reader: &Reader<'_>,
    transactions: BTreeSet<u64>,
) -> Result<BTreeSet<u64>, Error> {
    let lookups = stream::iter(&transactions).map(|t| is_reverted(reader, t.cast_signed()));
    let found: Vec<bool> = lookups.buffered(CONCURRENT_LOOKUPS).try_collect().await?;
    Ok(transactions.into_iter().zip(found).filter_map(|(t, is_reverted)| is_reverted.then_some(t)).collect())
}

impl<'a> Comparison<'a> {
    /// Compares those of `all` transactions that have changed, and enough others to find the last one that is present.
    async fn of(
        reader: &'a Reader<'a>,
        all: &[u64],
        counts: &HashMap<u64, usize>,
    ) -> Result<Comparison<'a>, Error> {
        let mut changed = BTreeSet::new();
        for some in all.chunks(QUERY_TRANSACTIONS) {
            let ids = [vector(some.iter().copied().map(id_of))];
            changed.extend(reader.rows(CHANGED, &ids).await?.iter().filter_map(|row| t_in(&row[0])));
        }
        let first = all.first().map_or(0, |t| t.cast_signed());
        let mut comparison = Comparison {
            reader,
            first,
            lost: HashMap::new(),
            present: BTreeSet::new(),
            outlived: BTreeSet::new(),
        };
        comparison.read(&Vec::from_iter(changed.iter().copied())).await?;
        // An unchanged transaction may have nothing but schema.
        for t in all.iter().rev().filter(|t| counts.contains_key(*t) && !changed.contains(*t)) {
            if comparison.present.last().is_some_and(|last| last > t) {
                break;
            }
            comparison.read(&[*t]).await?;
        }
        Ok(comparison)
    }

    /// Compares the sorted `transactions`.
    async fn read(&mut self, transactions: &[u64]) -> Result<(), Error> {
        let (mut waiting, mut datoms) = (Vec::new(), 0);
        for near in transactions.chunk_by(|t, next| next - t <= MAX_SKIPPED_TRANSACTIONS) {
            let (from, to) = (near[0].cast_signed(), near[near.len() - 1].cast_signed() + 1);
            let mut log = Log::open(self.reader, Some(at(from)), Some(at(to))).await?;
            while let Some(mut transaction) = log.next().await? {
                if near.binary_search(&transaction.t.cast_unsigned()).is_err() {
                    continue;
                }
                keep_data(&mut transaction);
                datoms += transaction.datoms.len();
                waiting.push(transaction);
                if datoms >= LOOKUP_DATOMS {
                    self.compare(&std::mem::take(&mut waiting)).await?;
                    datoms = 0;
                }
            }
        }
        self.compare(&waiting).await
    }

    async fn compare(&mut self, transactions: &[Transaction]) -> Result<(), Error> {
        let entities = BTreeSet::from_iter(transactions.iter().flat_map(|it| &it.datoms).map(|it| it.e));
        let mut current = CurrentFacts::default();
        for some in Vec::from_iter(entities).chunks(LOOKUP_DATOMS) {
            for row in self.reader.rows(FACTS, &[vector(some.iter().copied())]).await? {
                if let (Some(e), Some(a), Some(tx)) =
                    (row[0].as_long(), row[1].as_keyword(), row[3].as_long())
                {
                    let t = tx - TX_BASE;
                    current.values.entry((e, a.clone())).or_default().push((row[2].clone(), t));
                    current.oldest.entry(e).and_modify(|oldest| *oldest = t.min(*oldest)).or_insert(t);
                }
            }
        }
        transactions.iter().for_each(|transaction| self.record(transaction, &current));
        Ok(())
    }

    fn record(&mut self, transaction: &Transaction, current: &CurrentFacts) {
        let (asserted, retracted): (Vec<&Datom>, Vec<&Datom>) =
            transaction.datoms.iter().partition(|datom| datom.added);
        let replaced: HashSet<_> = retracted.iter().map(|datom| (datom.e, &datom.a, &datom.v)).collect();
        let has_value = |datom: &&&Datom| {
            let mut values = current.values.get(&(datom.e, datom.a.clone())).into_iter().flatten();
            values.any(|(v, t)| *t >= transaction.t && !replaced.contains(&(datom.e, &datom.a, v)))
        };
        let present: HashSet<i64> = asserted.iter().filter(has_value).map(|datom| datom.e).collect();
        let t = transaction.t.cast_unsigned();
        let updated: HashSet<i64> = retracted.iter().map(|datom| datom.e).collect();
        // What the import itself has retracted is not lost.
        updated.iter().for_each(|entity| _ = self.lost.remove(entity));
        for entity in asserted.iter().map(|datom| datom.e).filter(|entity| !present.contains(entity)) {
            let oldest = current.oldest.get(&entity);
            self.lost.insert(entity, (t, oldest.is_none()));
            if oldest.is_some_and(|oldest| *oldest >= self.first) && !updated.contains(&entity) {
                self.outlived.insert(t);
            }
        }
        self.present.extend((!present.is_empty()).then_some(t));
    }
}

/// The last t of the bulk load that began at `first`, and ended at `bound` at the latest. Its transactions have one instant.
///
/// # Errors
/// A read fails.
pub async fn end_of_load(
    client: &Client,
    database: &str,
    first: u64,
    bound: Option<u64>,
) -> Result<u64, Error> {
    client.sync(database, Some(first), DEFAULT_TIMEOUT).await?;
    let id = [id_of(first).to_string()];
    let rows = Reader::latest(client, database).rows(LAST_AT_INSTANT, &id).await?;
    Ok(rows.first().and_then(|row| t_in(&row[0])).unwrap_or(first).min(bound.unwrap_or(u64::MAX)))
}

/// Whether the committed transaction `id` only marks something. An excision can make any other one look empty in the log,
/// but not in a replay.
///
/// # Errors
/// The request fails.
pub async fn is_marker(client: &Client, database: &str, id: TxId) -> Result<bool, Error> {
    match client.transact_as(database, "[]", id, DEFAULT_TIMEOUT).await {
        Err(error) if error.code() == Code::TransactionIdReused => Ok(false),
        replayed => replayed.map(|_| true),
    }
}

/// True for the attributes that make an entity a part of the schema.
pub fn is_schema(attribute: &Keyword) -> bool {
    is_built_in(attribute) && !["db/id", "db/doc", "db/ensure"].contains(&attribute.as_str())
}

/// Drops the annotations, and the entities of the schema, which a revert keeps.
fn keep_data(transaction: &mut Transaction) {
    transaction.drop_void_retractions();
    let schema = transaction.datoms.iter().filter(|datom| is_schema(&datom.a)).map(|datom| datom.e);
    let others: HashSet<i64> = schema.chain([transaction.entity()]).collect();
    transaction.datoms.retain(|datom| !others.contains(&datom.e));
}

fn id_of(t: u64) -> i64 {
    TX_BASE + t.cast_signed()
}

fn t_in(transaction: &Edn) -> Option<u64> {
    u64::try_from(transaction.as_long()? - TX_BASE).ok()
}

fn vector(numbers: impl Iterator<Item = i64>) -> String {
    Edn::vector(numbers.map(Edn::long).collect()).to_string()
}

/// The ranges that undo the sorted transactions `own`.
///
/// # Errors
/// A read fails.
pub async fn undo_ranges(reader: &Reader<'_>, own: &[u64]) -> Result<UndoRanges, Error> {
    let mut ranges: Vec<Range<u64>> = Vec::new();
    // Under a policy, the transaction of another writer may look empty.
    let sees_all = !has_policy(reader.client, reader.database).await;
    for &t in own {
        match ranges.last_mut() {
            Some(last) if last.end == t || (sees_all && is_empty(reader, last.end..t).await?) => {
                last.end = t + 1
            }
            _ => ranges.push(t..t + 1),
        }
    }
    Ok(UndoRanges(ranges))
}

/// Whether these transactions have changed no entity but themselves. A long gap is not examined.
async fn is_empty(reader: &Reader<'_>, gap: Range<u64>) -> Result<bool, Error> {
    const MAX_EXAMINED: u64 = 8;
    Ok(gap.end - gap.start <= MAX_EXAMINED && entity_counts(reader, &Vec::from_iter(gap)).await?.is_empty())
}
