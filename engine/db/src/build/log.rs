//! Appends transactions to the log tree.

use std::borrow::Cow;

use super::directory::{DirectoryChild, OldTree, directories};
use super::excise::ExcisedRows;
use super::fetches::Wanted;
use super::writer::{NodeLimits, Writer};
use crate::Result;
use crate::database::Db;
use crate::datoms::id::T;
use crate::datoms::lineage::Lineage;
use crate::segment::attempt::overlapped;
use crate::segment::log_leaf::LogRow;
use crate::segment::{Base, Entry, Kind, LogLeaf, LogTree, ReadAhead, TreeRef, log_tree};
use crate::transaction::TxBody;

/// Maximum weight of the rows in a log leaf, in bytes.
const LEAF_WEIGHT: usize = 256 << 10;
/// A last leaf is rewritten together with the new transactions if its stored size is below this, or below a quarter of
/// the limit for the leaves of an index.
const SMALL_LEAF_BYTES: usize = 16 << 10;

/// Appends transactions to a log one at a time, and holds only those of its last leaf.
pub(super) struct LogAppender {
    entries: Vec<DirectoryChild>,
    /// the t of the first of `rows`
    first: T,
    rows: Vec<LogRow<'static>>,
    weight: usize,
}

impl LogAppender {
    /// Continues `log`, which ends at `t`.
    pub(super) fn after(log: &LogTree, t: T) -> LogAppender {
        LogAppender { entries: kept(Some(log)), first: T(t.0 + 1), rows: Vec::new(), weight: 0 }
    }

    /// Appends the transaction that follows `lineage`, and returns the lineage after it.
    pub(super) fn push(
        &mut self,
        writer: &mut Writer<'_>,
        body: &TxBody,
        lineage: Lineage,
    ) -> Result<Lineage> {
        let row = new_row(body);
        if self.weight + row.weight() > LEAF_WEIGHT {
            self.flush(writer)?;
        }
        let lineage = lineage.after_digest(&row.digest);
        self.weight += row.weight();
        self.rows.push(row);
        Ok(lineage)
    }

    pub(super) fn finish(mut self, writer: &mut Writer<'_>, base: &Base) -> Result<Option<TreeRef>> {
        self.flush(writer)?;
        directories(writer, self.entries, &OldTree::read(&**base.port(), base.root.log.as_ref())?)
    }

    fn flush(&mut self, writer: &mut Writer<'_>) -> Result<()> {
        let rows = std::mem::take(&mut self.rows);
        if !rows.is_empty() {
            self.entries.push(DirectoryChild { entry: leaf(writer, self.first, &rows)?, origin: None });
        }
        (self.first, self.weight) = (T(self.first.0 + rows.len() as u64), 0);
        Ok(())
    }
}

/// Appends the unindexed transactions of `db` to the old log (its tree and the root's reference to it), and drops the
/// data in `removal`. The sorted transactions `partial` are marked as partly excised.
pub(super) fn append(
    writer: &mut Writer<'_>,
    old: Option<(&LogTree, Option<&TreeRef>)>,
    db: &Db,
    removal: Option<&ExcisedRows<'_>>,
    partial: &[T],
) -> Result<Option<TreeRef>> {
    let inner = match old {
        Some((log, top)) => OldTree::read(&**log.port(), top)?,
        None => OldTree::default(),
    };
    let old = old.map(|(log, _)| log);
    let mut entries = kept(old);
    let last = match old.filter(|log| is_last_leaf_rewritten(log, db, writer.limits)) {
        Some(log) => Some(log.leaf(entries.len() - 1)?),
        None => None,
    };
    let mut rows: Vec<LogRow<'_>> = Vec::new();
    let mut first = T(db.base_t().0 + 1);
    if let Some(leaf) = &last {
        entries.pop();
        first = leaf.first();
        rows.extend(rest(leaf, removal)?);
    }
    if let (Some(log), Some(removal)) = (old, removal) {
        let touched = Vec::from_iter((0..entries.len()).filter(|at| removal.touches_log(*at)));
        let mut ahead = ReadAhead::complete();
        for (step, &at) in touched.iter().enumerate() {
            log.read_ahead(&mut ahead, step..touched.len(), |step| Some(touched[step]));
            let old = log.leaf(at)?;
            let entry = leaf(writer, old.first(), &rest(&old, Some(removal))?)?;
            entries[at] = DirectoryChild { entry, origin: None };
        }
    }
    // The hash chain uses the transactions as committed, including excised data.
    let whole = db.with_excised();
    for t in db.base_t().0 + 1..=db.basis().0 {
        writer.pace.pause();
        for body in whole.log(T(t), T(t + 1), 1)? {
            let mut row = new_row(&body);
            if partial.binary_search(&body.t).is_ok() {
                row.body = Cow::Owned(body.encode_rest());
            }
            rows.push(without_excised(row, &body, removal)?);
        }
    }
    let mut rows = rows.as_slice();
    while !rows.is_empty() {
        let count = fitting(rows);
        let (some, rest) = rows.split_at(count);
        entries.push(DirectoryChild { entry: leaf(writer, first, some)?, origin: None });
        first = T(first.0 + count as u64);
        rows = rest;
    }
    directories(writer, entries, &inner)
}

/// Adds the first segments that [`append`] reads.
pub(super) fn want(wanted: &mut Wanted, base: &Base, db: &Db, limits: NodeLimits) {
    let (leaves, is_rewritten) = (base.log.entries(), is_last_leaf_rewritten(&base.log, db, limits));
    // Otherwise, the changes go into a new leaf.
    let position = leaves.len() - usize::from(is_rewritten);
    wanted.add(leaves, base.root.log.as_ref(), [position]);
}

fn is_last_leaf_rewritten(log: &LogTree, db: &Db, limits: NodeLimits) -> bool {
    let small_bytes = SMALL_LEAF_BYTES.max(limits.weight / 4) as u64;
    db.basis() > db.base_t() && log.entries().last().is_some_and(|last| last.stored < small_bytes)
}

/// The leaves of the old log.
fn kept(old: Option<&LogTree>) -> Vec<DirectoryChild> {
    let entries = old.map_or(&[][..], LogTree::entries).iter().cloned().enumerate();
    entries.map(|(at, entry)| DirectoryChild { entry, origin: Some(at) }).collect()
}

/// The rows of a leaf, without their excised data.
fn rest<'l>(leaf: &'l LogLeaf, removal: Option<&ExcisedRows<'_>>) -> Result<Vec<LogRow<'l>>> {
    if removal.is_none() {
        return Ok(leaf.rows().collect());
    }
    // Whether a retraction after a cutoff is excised takes a lookup.
    let rest = |(at, row): &(usize, LogRow<'l>)| without_excised(row.clone(), &leaf.body(*at)?, removal);
    overlapped(leaf.rows().enumerate(), rest).collect()
}

/// Keeps the digest of the original transaction, so that the hash chain is unchanged.
fn without_excised<'l>(
    row: LogRow<'l>,
    body: &TxBody,
    removal: Option<&ExcisedRows<'_>>,
) -> Result<LogRow<'l>> {
    let rest = removal.map(|removal| removal.rest(body)).transpose()?.flatten();
    Ok(match rest {
        Some(rest) => {
            let is_intact =
                rest.change_count() == body.change_count() && !TxBody::may_have_lost_changes(&row.body)?;
            LogRow {
                body: Cow::Owned(if is_intact { rest.encode_intact_rest() } else { rest.encode_rest() }),
                ..row
            }
        }
        None => row,
    })
}

fn leaf(writer: &mut Writer<'_>, first: T, rows: &[LogRow<'_>]) -> Result<Entry> {
    let mut entry = writer.seal(Kind::LogLeaf, &LogLeaf::encode(first, rows))?;
    entry.sep = log_tree::sep(first, rows[0].instant);
    entry.count = rows.len() as u64;
    entry.span.add(first.0, 0);
    entry.span.add(first.0 + rows.len() as u64 - 1, 0);
    Ok(entry)
}

fn fitting(rows: &[LogRow<'_>]) -> usize {
    let mut sum = 0;
    let over = rows.iter().position(|row| {
        sum += row.weight();
        sum > LEAF_WEIGHT
    });
    over.unwrap_or(rows.len()).max(1)
}

fn new_row(body: &TxBody) -> LogRow<'static> {
    let bytes = body.encode();
    LogRow {
        instant: body.instant,
        next_counter: body.next_counter,
        client_id: body.client_id,
        request_hash: body.request_hash,
        digest: *blake3::hash(&bytes).as_bytes(),
        body: Cow::Owned(bytes),
    }
}
