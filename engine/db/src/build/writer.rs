//! Splits rows into leaves, within the size limits of a leaf.

use rustc_hash::FxHashMap;

use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::segment::envelope;
use crate::segment::inner::MAX_INNER_ENTRIES;
use crate::segment::leaf_writer::{LeafRow, OwnedRow, encode_leaf, span, weight};
use crate::segment::sep::Sep;
use crate::segment::{Build, Entry, Hash, Kind, MAX_LEAF_ROWS, Root, Span};

use super::SegmentSink;
use super::directory::DirectoryChild;
use super::pace::Pace;

/// Size limits of tree nodes. Tests use small limits to get many nodes from few rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeLimits {
    /// rows per leaf
    pub(crate) rows: usize,
    /// total weight of the rows in a leaf, in bytes
    pub(crate) weight: usize,
    /// children per inner node, at least 4
    pub(crate) children: usize,
}

impl NodeLimits {
    /// 8,192 rows or 256 KiB, 512 children.
    pub(crate) const FORMAT: NodeLimits =
        NodeLimits { rows: MAX_LEAF_ROWS, weight: 256 << 10, children: MAX_INNER_ENTRIES };
}

/// Seals segments and writes them to the sink.
pub(crate) struct Writer<'a> {
    build: Build,
    pub(crate) limits: NodeLimits,
    pub(super) pace: Pace,
    sink: &'a mut dyn SegmentSink,
    /// the number of excised rows omitted from the tree being written, per attribute
    excised: FxHashMap<AttrId, u64>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(build: Build, limits: NodeLimits, sink: &'a mut dyn SegmentSink) -> Writer<'a> {
        Writer { build, limits, pace: sink.pace(), sink, excised: FxHashMap::default() }
    }

    /// Counts an omitted row.
    pub(crate) fn excised(&mut self, a: AttrId) {
        *self.excised.entry(a).or_default() += 1;
    }

    /// Returns and resets the counts of omitted rows.
    pub(crate) fn take_excised(&mut self) -> FxHashMap<AttrId, u64> {
        std::mem::take(&mut self.excised)
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        self.sink.flush()
    }

    /// Seals and writes a payload. The entry has its hash and size; the caller fills in the rest.
    pub(crate) fn seal(&mut self, kind: Kind, payload: &[u8]) -> Result<Entry> {
        self.pace.pause();
        let (hash, stored) = envelope::seal(kind, self.build, payload);
        self.put(hash, &stored)
    }

    /// Seals and writes a root.
    pub(crate) fn seal_root(&mut self, root: &Root) -> Result<Entry> {
        let (hash, stored) = root.seal(self.build);
        self.put(hash, &stored)
    }

    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<Entry> {
        self.pace.pause();
        self.sink.put(hash, stored)?;
        self.pace.pause();
        let stored = stored.len() as u64;
        Ok(Entry { sep: Sep::default(), hash, count: 0, retractions: 0, span: Span::EMPTY, stored })
    }
}

/// Buffers the rows of adjacent leaves and splits them into new leaves.
pub(crate) struct LeafGatherer {
    index: Index,
    history: bool,
    /// leaves so far
    children: Vec<DirectoryChild>,
    rows: Vec<OwnedRow>,
    weight: usize,
    /// the separator before the first buffered row
    sep: Sep,
}

impl LeafGatherer {
    pub(crate) fn new(index: Index, history: bool) -> LeafGatherer {
        LeafGatherer {
            index,
            history,
            children: Vec::new(),
            rows: Vec::new(),
            weight: 0,
            sep: Sep::default(),
        }
    }

    /// True if the buffered rows would make a leaf so small that it should be merged with its neighbour.
    pub(crate) fn is_small(&self, limits: NodeLimits) -> bool {
        !self.rows.is_empty() && self.rows.len() < limits.rows / 4 && self.weight < limits.weight / 4
    }

    /// Sets the separator of the next leaf, unless rows are already buffered.
    pub(crate) fn begin(&mut self, sep: &Sep) {
        if self.rows.is_empty() {
            self.sep = sep.clone();
        }
    }

    pub(crate) fn push(&mut self, writer: &mut Writer<'_>, row: OwnedRow) -> Result<()> {
        writer.pace.step();
        self.weight += weight(&row.v.as_ref());
        self.rows.push(row);
        let limits = writer.limits;
        let full = self.rows.len() >= 2 * limits.rows || self.weight >= 2 * limits.weight;
        // A single oversized row waits for the next row, from which the next separator is derived.
        if full && self.rows.len() > 1 {
            let first = self.rows.len().min(limits.rows);
            let first = fitting(&self.rows[..first], limits.weight);
            self.emit(writer, first)?;
        }
        Ok(())
    }

    /// Writes the buffered rows as leaves.
    pub(crate) fn flush(&mut self, writer: &mut Writer<'_>) -> Result<()> {
        while !self.rows.is_empty() {
            let NodeLimits { rows, weight, .. } = writer.limits;
            let leaves = self.rows.len().div_ceil(rows).max(self.weight.div_ceil(weight));
            let share = self.rows.len().div_ceil(leaves);
            let share = fitting(&self.rows[..share], weight);
            self.emit(writer, share)?;
        }
        Ok(())
    }

    /// Reuses leaf `origin` of the old tree.
    pub(crate) fn keep(&mut self, origin: usize, entry: Entry) {
        self.children.push(DirectoryChild { entry, origin: Some(origin) });
    }

    /// The leaves, in order.
    pub(crate) fn finish(mut self, writer: &mut Writer<'_>) -> Result<Vec<DirectoryChild>> {
        self.flush(writer)?;
        Ok(self.children)
    }

    /// Writes the first `count` buffered rows as a leaf.
    fn emit(&mut self, writer: &mut Writer<'_>, count: usize) -> Result<()> {
        let rows: Vec<LeafRow<'_>> = writer.pace.each(&self.rows[..count]).map(OwnedRow::row).collect();
        let mut entry = writer.seal(Kind::Leaf, &encode_leaf(self.index, self.history, &rows))?;
        entry.count = count as u64;
        entry.span = span(&rows, self.history);
        entry.sep = std::mem::take(&mut self.sep);
        if let Some(next) = self.rows.get(count) {
            self.sep = Sep::between(self.index, &self.rows[count - 1].datom(), &next.datom());
        }
        self.children.push(DirectoryChild { entry, origin: None });
        writer.pace.each(self.rows.drain(..count)).for_each(drop);
        self.weight = self.rows.iter().map(|row| weight(&row.v.as_ref())).sum();
        Ok(())
    }
}

/// How many of `rows` fit within the weight limit `most`; at least one.
fn fitting(rows: &[OwnedRow], most: usize) -> usize {
    let mut sum = 0;
    let over = rows.iter().position(|row| {
        sum += weight(&row.v.as_ref());
        sum > most
    });
    over.unwrap_or(rows.len()).max(1)
}
