//! Splits rows into leaves, within the size limits of a leaf.

use rustc_hash::FxHashSet;

use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::schema::Schema;
use crate::segment::envelope::{self, Compression, FORMAT_VERSION};
use crate::segment::inner::MAX_INNER_ENTRIES;
use crate::segment::leaf_writer::{LeafRow, OwnedRow, encode_leaf, span, weight};
use crate::segment::sep::Sep;
use crate::segment::{Build, Entry, Hash, Kind, MAX_LEAF_ROWS, Root, SchemaSegment, Span};

use super::SegmentSink;
use super::directory::DirectoryChild;
use super::pace::Pace;

/// In a local store, a leaf of a current tree with a larger payload than this is split. A full leaf of integers is
/// usually smaller.
pub(crate) const LOCAL_LEAF_BYTES: usize = 64 << 10;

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
    /// for segments that no job is expected to replace soon
    compression: Compression,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(build: Build, limits: NodeLimits, sink: &'a mut dyn SegmentSink) -> Writer<'a> {
        Writer { build, limits, pace: sink.pace(), sink, compression: Compression::Size }
    }

    /// Compresses all segments quickly, for a caller that waits for them.
    pub(super) fn favoring_speed(self) -> Writer<'a> {
        Writer { compression: Compression::Speed, ..self }
    }

    /// Pauses and reports progress after a leaf was read.
    pub(super) fn note_read(&mut self) -> Result<()> {
        self.pace.pause();
        self.sink.note_read()
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        self.sink.flush()
    }

    /// Seals and writes a payload. The entry has its hash and size; the caller fills in the rest.
    pub(crate) fn seal(&mut self, kind: Kind, payload: &[u8]) -> Result<Entry> {
        self.seal_with(self.compression, kind, payload)
    }

    fn seal_with(&mut self, compression: Compression, kind: Kind, payload: &[u8]) -> Result<Entry> {
        self.pace.pause();
        let (hash, stored) = envelope::seal_as(FORMAT_VERSION, kind, self.build, payload, compression);
        self.put(hash, &stored)
    }

    /// Seals and writes a schema.
    pub(crate) fn seal_schema(&mut self, schema: &Schema, avet: &FxHashSet<AttrId>) -> Result<Entry> {
        let (version, payload) = (SchemaSegment::version(schema), SchemaSegment::encode(schema, avet));
        let (hash, stored) =
            envelope::seal_as(version, Kind::Schema, self.build, &payload, Compression::Size);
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
    /// the rows of replaced leaves, minus the rows written since
    replaced: usize,
    /// the payload per row of the previous leaf, in bytes; zero if that leaf was reused
    row_bytes: usize,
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
            replaced: 0,
            row_bytes: 0,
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

    /// The last row that was pushed since the last flush.
    pub(super) fn last(&self) -> Option<&OwnedRow> {
        self.rows.last()
    }

    /// Records that the next rows replace an old leaf with this many `rows`.
    pub(crate) fn replace(&mut self, rows: usize) {
        self.replaced += rows;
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
            let first = fitting(weights(&self.rows[..first]), limits.weight);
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
            let share = fitting(weights(&self.rows[..share]), weight);
            self.emit(writer, share)?;
        }
        Ok(())
    }

    /// Reuses leaf `origin` of the old tree.
    pub(crate) fn keep(&mut self, origin: usize, entry: Entry) {
        (self.replaced, self.row_bytes) = (0, 0);
        self.children.push(DirectoryChild { entry, origin: Some(origin) });
    }

    /// The leaves, in order.
    pub(crate) fn finish(mut self, writer: &mut Writer<'_>) -> Result<Vec<DirectoryChild>> {
        self.flush(writer)?;
        Ok(self.children)
    }

    /// Appends a leaf that is written already, after the buffered rows.
    pub(super) fn push_leaf(&mut self, writer: &mut Writer<'_>, entry: Entry) -> Result<()> {
        self.flush(writer)?;
        self.children.push(DirectoryChild { entry, origin: None });
        Ok(())
    }

    /// Writes `rows`, which are at most as many as a leaf has, without buffering them. No separator precedes them.
    pub(super) fn write_all(&mut self, writer: &mut Writer<'_>, mut rows: &[LeafRow<'_>]) -> Result<()> {
        let (total, most) = (rows.iter().map(|row| weight(&row.v)).sum::<usize>(), writer.limits.weight);
        let share = rows.len().div_ceil(total.div_ceil(most).max(1));
        while !rows.is_empty() {
            let weights = rows.iter().take(share).map(|row| weight(&row.v));
            let (some, rest) = rows.split_at(if total <= most { share } else { fitting(weights, most) });
            self.write(writer, some, None)?;
            rows = rest;
        }
        Ok(())
    }

    /// Writes the first `count` buffered rows.
    fn emit(&mut self, writer: &mut Writer<'_>, count: usize) -> Result<()> {
        let mut buffered = std::mem::take(&mut self.rows);
        let rows: Vec<LeafRow<'_>> = writer.pace.each(&buffered[..count]).map(OwnedRow::row).collect();
        self.write(writer, &rows, buffered.get(count).map(OwnedRow::row))?;
        self.weight -= writer.pace.each(&rows).map(|row| weight(&row.v)).sum::<usize>();
        writer.pace.each(buffered.drain(..count)).for_each(drop);
        self.rows = buffered;
        Ok(())
    }

    /// Writes `rows` as one leaf, or as several if its payload would be too large. The row `next` follows them.
    fn write(
        &mut self,
        writer: &mut Writer<'_>,
        rows: &[LeafRow<'_>],
        next: Option<LeafRow<'_>>,
    ) -> Result<()> {
        let max_bytes = if writer.sink.is_local() && !self.history { LOCAL_LEAF_BYTES } else { usize::MAX };
        // A leaf that is rewritten once tends to be rewritten again, unlike one that is appended.
        let compression =
            if 2 * self.replaced >= rows.len() { Compression::Speed } else { writer.compression };
        let mut start = 0;
        while start < rows.len() {
            let (len, payload) = self.encode_share(&rows[start..], max_bytes);
            let mut entry = writer.seal_with(compression, Kind::Leaf, &payload)?;
            entry.count = len as u64;
            entry.span = span(&rows[start..start + len], self.history);
            entry.sep = std::mem::take(&mut self.sep);
            (start, self.row_bytes) = (start + len, payload.len().div_ceil(len));
            if let Some(next) = rows.get(start).or(next.as_ref()) {
                self.sep = Sep::between(self.index, &rows[start - 1].datom(), &next.datom());
            }
            self.children.push(DirectoryChild { entry, origin: None });
        }
        self.replaced = self.replaced.saturating_sub(rows.len());
        Ok(())
    }

    /// Divides `rows` into equal shares of at most `max_bytes` or one row. Returns the row count and the payload of the
    /// first. The previous leaf predicts its size, so that most rows are encoded only once.
    fn encode_share(&self, rows: &[LeafRow<'_>], max_bytes: usize) -> (usize, Vec<u8>) {
        let encode = |row_bytes: usize| {
            let fitting = (max_bytes / row_bytes.max(1)).max(1);
            let len = rows.len().div_ceil(rows.len().div_ceil(fitting));
            (len, encode_leaf(self.index, self.history, &rows[..len]))
        };
        let (mut len, mut payload) = encode(self.row_bytes);
        if len < rows.len() && payload.len() < max_bytes / 4 {
            (len, payload) = encode(0);
        }
        while len > 1 && payload.len() > max_bytes {
            (len, payload) = encode(payload.len().div_ceil(len));
        }
        (len, payload)
    }
}

fn weights(rows: &[OwnedRow]) -> impl Iterator<Item = usize> {
    rows.iter().map(|row| weight(&row.v.as_ref()))
}

/// How many rows of these `weights` fit within the limit `most`; at least one.
fn fitting(weights: impl Iterator<Item = usize>, most: usize) -> usize {
    let mut sum = 0;
    let fits = |weight: &usize| {
        sum += weight;
        sum <= most
    };
    weights.take_while(fits).count().max(1)
}
