//! Encodes datoms as a chunk with the columns e, a, v, tx and added, where a is the attribute's ident.

use annals_db::bootstrap::attr;
use annals_db::{AttrId, Column, DatomRef, EntityId, T, TxBody, ValueRef};

use super::column::column_in_format;
use crate::v1;
use crate::v1::TextKind;
use crate::v1::column::Kind;

/// What the chunk of a transaction has room for at first.
const USUAL_ATTRIBUTES: usize = 32;
const USUAL_IDENT_BYTES: usize = 20;

/// Encodes the datoms of a transaction. The first is its `:db/txInstant`, which is stored in the transaction table
/// instead of the body. `ident` is called once per attribute to get its name.
#[must_use]
pub fn datoms_of(body: &TxBody, ident: impl Fn(AttrId) -> String) -> v1::Chunk {
    datoms_with_idents(body, |a, idents| idents.push_str(&ident(a)))
}

/// Like [`datoms_of`], with a function that appends the name of an attribute to a string.
#[must_use]
pub fn datoms_with_idents(body: &TxBody, ident: impl Fn(AttrId, &mut String)) -> v1::Chunk {
    let (e, v) = (EntityId::of_tx(body.t), ValueRef::Instant(body.instant));
    let instant = DatomRef { e, a: attr::TX_INSTANT, v, t: body.t, added: true };
    let mut chunk = DatomChunk::new();
    chunk.reserve(body.datoms.len() + 1);
    chunk.push_with(instant, |_, idents| idents.push_str("db/txInstant"));
    body.datoms.iter().for_each(|datom| chunk.push_with(datom.as_ref(), &ident));
    chunk.finish()
}

/// A builder for a chunk of datoms.
#[derive(Default)]
pub struct DatomChunk {
    with_t: bool,
    format: u32,
    t: Vec<i64>,
    e: Vec<u64>,
    a: Vec<u32>,
    /// The names of the attributes by their codes, concatenated.
    idents: String,
    ident_lengths: Vec<u32>,
    /// Sorted by attribute.
    codes: Vec<(AttrId, u32)>,
    v: Option<Column>,
    tx: Vec<u64>,
    added: Vec<bool>,
    bytes: usize,
}

impl DatomChunk {
    /// Creates a builder with the columns e, a, v, tx and added.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a builder with the columns of the log: t, e, a, v, tx and added.
    #[must_use]
    pub fn with_t() -> Self {
        Self { with_t: true, ..Self::default() }
    }

    /// Sets the latest row format that the client supports.
    #[must_use]
    pub fn in_format(self, format: u32) -> Self {
        Self { format, ..self }
    }

    fn reserve(&mut self, rows: usize) {
        self.e.reserve(rows);
        self.a.reserve(rows);
        self.tx.reserve(rows);
        self.added.reserve(rows);
        let attributes = rows.min(USUAL_ATTRIBUTES);
        self.codes.reserve(attributes);
        self.ident_lengths.reserve(attributes);
        self.idents.reserve(attributes * USUAL_IDENT_BYTES);
    }

    /// Appends a datom. `ident` is called to get the name of its attribute if the chunk does not have it yet.
    pub fn push(&mut self, datom: DatomRef<'_>, ident: impl FnOnce(AttrId) -> String) {
        self.push_with(datom, |a, idents| idents.push_str(&ident(a)));
    }

    fn push_with(&mut self, datom: DatomRef<'_>, ident: impl FnOnce(AttrId, &mut String)) {
        self.e.push(datom.e.0);
        let at = self.codes.binary_search_by_key(&datom.a, |(a, _)| *a).unwrap_or_else(|at| {
            let start = self.idents.len();
            ident(datom.a, &mut self.idents);
            self.codes.insert(at, (datom.a, self.ident_lengths.len() as u32));
            self.ident_lengths.push((self.idents.len() - start) as u32);
            at
        });
        self.a.push(self.codes[at].1);
        self.v.get_or_insert_with(|| Column::of(datom.v.value_type())).push(datom.v);
        let T(t) = datom.t;
        if self.with_t {
            self.t.push(t.cast_signed());
        }
        self.tx.push(EntityId::of_tx(datom.t).0);
        self.added.push(datom.added);
        self.bytes += 20 + weight(&datom);
    }

    /// The number of datoms appended.
    #[must_use]
    pub fn len(&self) -> usize {
        self.e.len()
    }

    /// Whether no datoms have been appended.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.e.is_empty()
    }

    /// The estimated size of the chunk in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the chunk and resets the builder. The caller sets the resume token and the counts.
    #[must_use]
    pub fn finish(&mut self) -> v1::Chunk {
        let done =
            std::mem::replace(self, Self { with_t: self.with_t, format: self.format, ..Self::default() });
        let rows = done.e.len();
        let values = done.v.unwrap_or(Column::Mixed(Vec::new()));
        let entries = v1::TextColumn {
            kind: TextKind::Keyword.into(),
            data: done.idents.into(),
            lengths: done.ident_lengths,
        };
        let column = |kind| v1::Column { kind: Some(kind) };
        let mut columns = Vec::with_capacity(6);
        if done.with_t {
            columns.push(column(Kind::Longs(v1::LongColumn { values: done.t })));
        }
        columns.extend([
            column(Kind::Refs(v1::RefColumn { ids: done.e })),
            column(Kind::Dictionary(v1::DictionaryColumn { entries: Some(entries), codes: done.a })),
            column_in_format(&values, 0..rows, done.format),
            column(Kind::Refs(v1::RefColumn { ids: done.tx })),
            column(Kind::Bools(v1::BoolColumn { values: done.added })),
        ]);
        v1::Chunk { row_count: rows as u32, columns, ..Default::default() }
    }
}

/// The estimated size of the value in bytes.
fn weight(datom: &DatomRef<'_>) -> usize {
    match datom.v {
        ValueRef::String(text) | ValueRef::Symbol(text) | ValueRef::Uri(text) | ValueRef::Keyword(text) => {
            text.len() + 2
        }
        ValueRef::Bytes(bytes) => bytes.len() + 4,
        ValueRef::Uuid(_) => 16,
        ValueRef::Tuple(slots) => slots.len() * 16,
        _ => 8,
    }
}
