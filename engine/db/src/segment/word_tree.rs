//! The stored word indexes of a root: one tree of ordinary leaves in AVET order, whose attributes number its sections.
//! No leaf has rows of two sections.
//!
//! ```text
//! section 0       a row for each indexed attribute; t identifies the definition of words; v is bytes:
//!                   4 attribute (big-endian), varint runs; for each, oldest first:
//!                   varint number n, 1 past, varint documents, retractions, documents per page and size in memory
//! section 2n + 1  a leaf with one row for each page of the documents of run n; v is bytes:
//!                   4 page number (big-endian); for each document:
//!                   8 entity, 8 fingerprint, 8 t, 4 words * 4 + (2: history is not kept) + (1: asserted)
//! section 2n + 2  a row for each word of run n; v is bytes: the word, a zero, its postings
//! ```
//!
//! A document is one record instead of a row of columns, so that reading it costs one miss of the CPU cache.

use std::ops::{Bound, Range as Rows};

use smallvec::SmallVec;

use super::ReadAhead;
use super::leaf::{LEAF_GROUP, Leaf};
use super::tree::Tree;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::gallop::gallop;
use crate::datoms::id::AttrId;
use crate::datoms::range::Range;
use crate::datoms::value::{Value, ValueRef};
use crate::text::Term;
use crate::text::index::{Document, Inverted, ListVisitor};
use crate::text::words::ANALYZER;
use crate::varint::put_varint;

/// The section that lists the runs of each attribute.
pub(crate) const CATALOG: u32 = 0;

const DOCUMENT_BYTES: usize = 28;

/// An immutable index of some documents of one attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    /// unique within its tree
    pub(crate) number: u32,
    /// its facts have been retracted, and the past runs have both events of each
    pub(crate) is_past: bool,
    pub(crate) documents: u32,
    pub(crate) retractions: u32,
    /// the documents in each page but the last
    pub(crate) page: u32,
    /// the size as a `WordIndex`
    pub(crate) bytes: usize,
}

impl Run {
    /// The sections of its documents and of its words.
    pub(crate) fn sections(&self) -> [u32; 2] {
        [2 * self.number + 1, 2 * self.number + 2]
    }
}

/// The row of the catalog for the `runs` of `a`.
pub(crate) fn catalog_row(a: AttrId, runs: &[Run]) -> Vec<u8> {
    let mut out = a.0.to_be_bytes().to_vec();
    put_varint(&mut out, runs.len() as u64);
    for run in runs {
        let fields = [
            run.number.into(),
            run.is_past.into(),
            run.documents.into(),
            run.retractions.into(),
            run.page.into(),
            run.bytes as u64,
        ];
        fields.into_iter().for_each(|field| put_varint(&mut out, field));
    }
    out
}

/// The value in the row of page `number`.
pub(crate) fn page_row(number: u32, documents: &[Document]) -> Vec<u8> {
    let mut out = number.to_be_bytes().to_vec();
    for it in documents {
        [it.e, it.fingerprint, it.t].iter().for_each(|field| out.extend(field.to_le_bytes()));
        out.extend((it.length << 2 | u32::from(it.unkept) << 1 | u32::from(it.added)).to_le_bytes());
    }
    out
}

#[inline]
fn read_document(record: &[u8; DOCUMENT_BYTES]) -> Document {
    let (fields, last) = record.as_chunks::<8>();
    let [e, fingerprint, t] = [0, 1, 2].map(|at| u64::from_le_bytes(fields[at]));
    let last = u32::from_le_bytes([last[0], last[1], last[2], last[3]]);
    Document { e, fingerprint, t, length: last >> 2, added: last & 1 != 0, unkept: last & 2 != 0 }
}

/// A tree of word indexes.
#[derive(Clone)]
pub(crate) struct WordTree(pub(crate) Tree);

impl WordTree {
    /// Whether it has the words that this build would find.
    pub(crate) fn is_current(&self) -> bool {
        self.0.entries().first().is_some_and(|catalog| catalog.span.added_max.0 == ANALYZER)
    }

    /// The runs of `a`; `None` if it is not indexed, or with another definition of words.
    pub(crate) fn runs(&self, a: AttrId) -> Result<Option<Vec<Run>>> {
        let mut runs = None;
        self.each_value(CATALOG, &a.0.to_be_bytes(), &mut |row| {
            let mut reader = Reader::new(row.get(4..).unwrap_or_default());
            runs = Some((0..reader.count(6)?).map(|_| read_run(&mut reader)).collect::<Result<_>>()?);
            Ok(())
        })?;
        Ok(runs.filter(|_| self.is_current()))
    }

    /// The positions of the leaves of `section`.
    pub(crate) fn leaves(&self, section: u32) -> Rows<usize> {
        let start = |section| {
            self.0.entries().partition_point(|entry| entry.sep.a.map_or(CATALOG, |a| a.0) < section)
        };
        start(section)..start(section + 1)
    }

    /// Opens a run for reading.
    pub(crate) fn open(&self, run: Run) -> StoredRun<'_> {
        StoredRun { tree: self, run }
    }

    /// Visits the values of `section` that start with `prefix`.
    fn each_value(
        &self,
        section: u32,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        // No value continues an attribute or a word with this byte more than a few times.
        let end = [prefix, &[u8::MAX; 16]].concat();
        let [start, end] = [prefix, &end].map(|bytes| Bound::Included(Value::Bytes(bytes.into())));
        for found in self.0.leaves(&Range::attr_values(AttrId(section), start, end)).complete().complete() {
            let (leaf, mut rows) = found?;
            rows.try_for_each(|row| match leaf.v(row) {
                ValueRef::Bytes(value) => visit(value),
                _ => Err(malformed()),
            })?;
        }
        Ok(())
    }
}

fn read_run(reader: &mut Reader<'_>) -> Result<Run> {
    let mut field = || u32::try_from(reader.varint()?).map_err(|_| malformed());
    let run = Run {
        number: field()?,
        is_past: field()? != 0,
        documents: field()?,
        retractions: field()?,
        page: field()?,
        bytes: field()? as usize,
    };
    if run.number < u32::MAX / 4 && run.page > 0 { Ok(run) } else { Err(malformed()) }
}

fn malformed() -> annals_edn::Error {
    damaged("a word index is malformed")
}

/// A run in its tree.
pub(crate) struct StoredRun<'t> {
    tree: &'t WordTree,
    run: Run,
}

impl Inverted for StoredRun<'_> {
    fn len(&self) -> u32 {
        self.run.documents
    }

    fn each_list(&self, term: Option<&Term>, visit: &mut ListVisitor<'_>) -> Result<()> {
        let prefix = term.map_or_else(Vec::new, |term| match term.prefix() {
            Some(prefix) => prefix.as_bytes().to_vec(),
            None => [term.word.as_bytes(), &[0]].concat(),
        });
        self.tree.each_value(self.run.sections()[1], &prefix, &mut |value| {
            let end = value.iter().position(|byte| *byte == 0).ok_or_else(malformed)?;
            let word = str::from_utf8(&value[..end]).map_err(|_| malformed())?;
            if term.is_none_or(|term| term.includes(word)) { visit(word, &value[end + 1..]) } else { Ok(()) }
        })
    }

    fn documents(&self, numbers: &[u32]) -> Result<Vec<Document>> {
        let (leaves, page) = (self.tree.leaves(self.run.sections()[0]), self.run.page);
        let (mut positions, mut parts, mut rest) = (Vec::new(), Vec::new(), numbers);
        while let Some(number) = rest.first() {
            let first = number - number % page;
            let (part, later) = rest.split_at(gallop(0..rest.len(), |at| rest[at] - first < page));
            positions.push(leaves.clone().nth((number / page) as usize).ok_or_else(malformed)?);
            parts.push((first, part));
            rest = later;
        }
        let (mut documents, mut loaded) = (Vec::with_capacity(numbers.len()), SmallVec::new());
        let (tree, mut ahead) = (&self.tree.0, ReadAhead::complete());
        for (group, parts) in positions.chunks(LEAF_GROUP).zip(parts.chunks(LEAF_GROUP)) {
            loaded.clear();
            tree.load(group, &mut loaded, |at| {
                let steps = positions.partition_point(|position| *position < at)..positions.len();
                tree.read_ahead(&mut ahead, steps, |step| Some(positions[step]));
            })?;
            // Finding all pages first lets the reads of their documents overlap.
            let pages: SmallVec<&[[u8; DOCUMENT_BYTES]], LEAF_GROUP> =
                loaded.iter().map(|leaf| records(leaf)).collect();
            for (records, (first, part)) in pages.into_iter().zip(parts) {
                if part.last().is_some_and(|last| (last - first) as usize >= records.len()) {
                    return Err(malformed());
                }
                documents
                    .extend(part.iter().map(|number| read_document(&records[(number - first) as usize])));
            }
        }
        Ok(documents)
    }
}

/// The documents in the leaf of a page; none if it is malformed.
fn records(leaf: &Leaf) -> &[[u8; DOCUMENT_BYTES]] {
    match (!leaf.is_empty()).then(|| leaf.v(0)) {
        Some(ValueRef::Bytes([_, _, _, _, records @ ..])) => records.as_chunks().0,
        _ => &[],
    }
}
