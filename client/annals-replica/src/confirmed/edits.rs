//! The changes of facts in one record, decoded from its chunks.

use annals_db::{AttrId, Column, CompactSort, Keyword, Schema, Value};
use annals_wire::db::{column_from_wire, value_from_wire};
use annals_wire::v1 as wire;
use annals_wire::v1::column::Kind;
use rustc_hash::FxHashMap;

use super::corrupt;
use crate::Result;
use crate::v1::Record;

/// What one record says about facts. Scopes that share an entity repeat its edits.
#[derive(Default)]
pub(super) struct Edits {
    pub(super) facts: Vec<Edit>,
    /// The idents of the attributes, once per chunk that has them.
    pub(super) idents: Vec<Keyword>,
    /// The entities whose earlier facts no longer count, because they have entered a scope or left the last.
    pub(super) replaced: Vec<u64>,
}

pub(super) struct Edit {
    pub(super) e: u64,
    /// A position in [`Edits::idents`].
    pub(super) ident: usize,
    pub(super) value: Value,
    pub(super) added: bool,
}

impl Edits {
    /// No edits, with room for those of `record`.
    pub(super) fn for_record(record: &Record) -> Edits {
        let chunks = record.changes.iter().flat_map(|it| &it.change).flat_map(|it| &it.asserted);
        // Unlike `row_count`, the length of a column cannot be more than the record holds.
        let rows = |chunk: &wire::Chunk| match chunk.columns.first().and_then(|column| column.kind.as_ref()) {
            Some(Kind::Refs(entities)) => entities.ids.len(),
            _ => 0,
        };
        Edits { facts: Vec::with_capacity(chunks.map(rows).sum()), ..Edits::default() }
    }

    /// Appends the rows of a chunk with the columns e, a and v.
    #[inline(never)]
    pub(super) fn read(&mut self, chunk: Option<&wire::Chunk>, added: bool) -> Result<()> {
        let Some(chunk) = chunk.filter(|chunk| chunk.row_count > 0) else { return Ok(()) };
        let ([e, a, v], rows) = (&chunk.columns[..], chunk.row_count as usize) else { return Err(corrupt()) };
        let Column::Ref(entities) = column_from_wire(e, rows)? else { return Err(corrupt()) };
        let idents = self.read_idents(a, rows)?;
        self.facts.reserve(rows);
        let mut push = |row: usize, value| {
            self.facts.push(Edit { e: entities[row], ident: idents[row], value, added });
        };
        match &v.kind {
            // The usual case, in which a decoded column would only be one more copy.
            Some(Kind::Values(list)) if list.values.len() == rows => {
                for (row, value) in list.values.iter().enumerate() {
                    push(row, value_from_wire(value)?.ok_or_else(corrupt)?);
                }
            }
            _ => {
                let values = column_from_wire(v, rows)?;
                (0..rows).for_each(|row| push(row, values.get(row).to_value()));
            }
        }
        Ok(())
    }

    /// Sorts the facts and the replaced entities by entity.
    pub(super) fn sort(&mut self) {
        self.facts.compact().sort_by_key(|edit| edit.e);
        self.replaced.sort_unstable();
    }

    /// After [`Edits::sort`], the affected entities with their edits, ascending. One that is not held has none.
    #[inline(never)]
    pub(super) fn by_entity(&self, is_held: &dyn Fn(u64) -> bool) -> Vec<(u64, &[Edit])> {
        let edited = self.facts.chunk_by(|x, y| x.e == y.e).map(|edits| (edits[0].e, edits));
        let mut entities: Vec<(u64, &[Edit])> = edited.filter(|(e, _)| is_held(*e)).collect();
        entities.extend(self.replaced.iter().filter(|e| !is_held(**e)).map(|e| (*e, &[][..])));
        entities.compact().sort_by_key(|(e, _)| *e);
        entities.dedup_by_key(|(e, _)| *e);
        entities
    }

    /// The attribute of each ident in `schema`.
    pub(super) fn attributes(&self, schema: &Schema) -> Vec<Option<AttrId>> {
        self.idents.iter().map(|ident| Some(schema.attribute_of(ident)?.id)).collect()
    }

    /// Adds the idents of a column, and returns the position of that of each row.
    #[inline(never)]
    fn read_idents(&mut self, column: &wire::Column, rows: usize) -> Result<Vec<usize>> {
        let Some(Kind::Dictionary(wire::DictionaryColumn { entries: Some(entries), codes })) = &column.kind
        else {
            let Column::Keyword(names) = column_from_wire(column, rows)? else { return Err(corrupt()) };
            let mut known: FxHashMap<&str, usize> = FxHashMap::default();
            let mut add = |name: &&str| {
                self.idents.push(Keyword::new(*name));
                self.idents.len() - 1
            };
            return Ok((0..rows)
                .map(|row| *known.entry(names.get(row)).or_insert_with_key(&mut add))
                .collect());
        };
        let texts = wire::Column { kind: Some(Kind::Texts(entries.clone())) };
        let idents = self.read_idents(&texts, entries.lengths.len())?;
        if codes.len() != rows || codes.iter().any(|code| *code as usize >= idents.len()) {
            return Err(corrupt());
        }
        Ok(codes.iter().map(|code| idents[*code as usize]).collect())
    }
}
