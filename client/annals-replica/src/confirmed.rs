//! What the server has sent: the entities of all scopes, at one basis.
//!
//! Each scope has the set of its entities, and an entity is dropped with the last scope that has it. All scopes advance
//! together, so they agree on the facts of an entity that they share. The same records update this state whether they
//! come from the connection or from the store.
//!
//! The steps of a load are `#[inline(never)]`. A JavaScript engine optimizes a WebAssembly function as a whole, and only
//! for its next call, so one large function with all loops would be compiled at great cost and to no effect.

mod edits;
mod facts;
mod schema;

use std::collections::BTreeMap;

use annals_db::{Column, Datom, Db, EntityId, ValueRef};
use annals_edn::{Code, Error};
use annals_wire::db::column_in_format;
use annals_wire::{Message, v1 as wire};
use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::lineage::{counter_of, point_of};
use crate::v1::{FORMAT, Lineage, ROW_FORMAT, Record, ScopeChange};
use edits::Edits;
use facts::Facts;
pub(crate) use facts::SCRATCH_COUNTER;

/// The confirmed data.
#[derive(Default)]
pub(crate) struct Confirmed {
    facts: Facts,
    /// By encoded `LiveScope`.
    pub(crate) scopes: BTreeMap<Bytes, Scope>,
    /// The number of scopes that have each entity.
    holders: FxHashMap<u64, u32>,
    /// The basis, unless there is no data.
    pub(crate) advance: Option<wire::LiveAdvance>,
    pub(crate) lineage: Lineage,
}

/// The state of one scope.
#[derive(Default)]
pub(crate) struct Scope {
    members: FxHashSet<u64>,
    /// Resumes it. Empty if it must be loaded from scratch.
    pub(crate) token: Bytes,
    /// The encoded error, if it fails on the server.
    pub(crate) error: Bytes,
}

/// The scope that every replica holds: attributes, functions and other entities with an ident.
pub(crate) fn schema_scope() -> Bytes {
    let query = "[:find ?e :where [?e :db/ident]]".to_owned();
    wire::LiveScope { query, ..Default::default() }.encode_to_vec().into()
}

impl Confirmed {
    /// No data.
    pub(crate) fn new(advance: Option<wire::LiveAdvance>, lineage: Lineage) -> Confirmed {
        Confirmed { advance, lineage, ..Confirmed::default() }
    }

    /// The latest point that the replica has seen in this era.
    pub(crate) fn point(&self) -> Option<wire::HistoryPoint> {
        self.advance.as_ref().map(point_of).or_else(|| self.lineage.dropped_at.clone())
    }

    /// Whether the server compares histories, which earlier releases do not.
    pub(crate) fn is_compared(&self) -> bool {
        self.advance.as_ref().is_some_and(|advance| !advance.fingerprint.is_empty())
    }

    /// The encoded error of the schema's scope. While there is one, the other scopes may lack facts.
    pub(crate) fn schema_error(&self) -> Option<&Bytes> {
        self.scopes.get(&schema_scope()).map(|scope| &scope.error).filter(|error| !error.is_empty())
    }

    pub(crate) fn db(&self) -> &Db {
        self.facts.db()
    }

    pub(crate) fn basis(&self) -> u64 {
        self.advance.as_ref().map_or(0, |advance| advance.basis_t)
    }

    pub(crate) fn excised_t(&self) -> u64 {
        self.advance.as_ref().map_or(0, |advance| advance.excised_t)
    }

    /// Empty if it is not known.
    pub(crate) fn incarnation(&self) -> Bytes {
        self.advance.as_ref().map(|advance| advance.incarnation.clone()).unwrap_or_default()
    }

    /// Applies a record, and returns the datoms that have changed. `None` if anything may have.
    ///
    /// # Errors
    /// If the record is corrupt. The state must then be discarded.
    pub(crate) fn apply(&mut self, record: &Record) -> Result<Option<Vec<Datom>>> {
        if record.is_snapshot {
            *self = Confirmed { lineage: record.lineage.clone().unwrap_or_default(), ..Confirmed::default() };
        }
        let mut edits = Edits::for_record(record);
        for key in &record.dropped {
            let members = self.scopes.remove(key).unwrap_or_default().members;
            members.into_iter().for_each(|e| release(&mut self.holders, &mut edits, e));
        }
        let schema_scope = schema_scope();
        for ScopeChange { scope, change } in &record.changes {
            let change = change.as_ref().ok_or_else(corrupt)?;
            let state = self.scopes.entry(scope.clone()).or_default();
            // Without the schema, the facts of the other scopes could not be kept.
            if change.reset || (!change.error.is_empty() && *scope != schema_scope) {
                state.members.drain().for_each(|e| release(&mut self.holders, &mut edits, e));
            }
            state.apply(change, &mut self.holders, &mut edits)?;
        }
        self.advance.clone_from(&record.advance);
        if let Some(advance) = &record.advance {
            let counters = edits.facts.iter().filter_map(|edit| counter_of(EntityId(edit.e)));
            self.lineage.note(advance, counters.max().unwrap_or(0));
        }
        let schema_on_read = record.advance.as_ref().is_some_and(|advance| advance.schema_on_read);
        let is_held = |e| self.holders.contains_key(&e);
        let changed = self.facts.apply(edits, &is_held, schema_on_read, record.former_idents.as_ref())?;
        if self.holders.capacity() > 4 * self.holders.len() {
            self.holders.shrink_to_fit();
        }
        Ok(changed.filter(|_| !record.is_snapshot))
    }

    /// Computes digests along with the facts from now on, which is faster than reading the facts again later.
    pub(crate) fn track_digests(&self) {
        self.facts.digests();
    }

    /// The digest of one scope, as the server computes it. O(entities).
    pub(crate) fn digest_of(&self, scope: &Bytes) -> u128 {
        let members = self.scopes.get(scope).into_iter().flat_map(|scope| &scope.members);
        members.map(|e| self.facts.digest(*e)).fold(0, u128::wrapping_add)
    }

    /// The numbers of entities and datoms, and the digest of all of them.
    pub(crate) fn totals(&self) -> (usize, usize, u128) {
        let digest = self.holders.keys().map(|e| self.facts.digest(*e)).fold(0, u128::wrapping_add);
        (self.holders.len(), self.facts.len(), digest)
    }

    /// A record of all data, without outcomes.
    pub(crate) fn snapshot(&self) -> Result<Record> {
        let change = |(key, scope): (&Bytes, &Scope)| {
            let (resume_token, error) = (scope.token.clone(), scope.error.clone());
            let asserted = Some(self.chunk(&scope.members)?);
            let change =
                wire::LiveChange { reset: true, asserted, resume_token, error, ..Default::default() };
            Ok(ScopeChange { scope: key.clone(), change: Some(change) })
        };
        let (changes, advance) =
            (self.scopes.iter().map(change).collect::<Result<_>>()?, self.advance.clone());
        let (lineage, former_idents) = (Some(self.lineage.clone()), Some(self.facts.former_idents.clone()));
        let snapshot = Record { format: FORMAT, is_snapshot: true, ..Default::default() };
        Ok(Record { changes, advance, lineage, former_idents, ..snapshot })
    }

    fn chunk(&self, members: &FxHashSet<u64>) -> Result<wire::Chunk> {
        let mut members: Vec<u64> = members.iter().copied().collect();
        members.sort_unstable();
        let (mut entities, mut values) = (Vec::new(), Vec::new());
        let mut attributes = Column::of(annals_db::ValueType::Keyword);
        for e in members {
            for (a, value) in self.facts.of(e)? {
                entities.push(e);
                attributes.push(ValueRef::Keyword(self.facts.ident(a)));
                values.push(value);
            }
        }
        let rows = entities.len();
        let columns = [Column::Ref(entities), attributes, Column::Mixed(values)];
        let columns = columns.iter().map(|column| column_in_format(column, 0..rows, ROW_FORMAT)).collect();
        Ok(wire::Chunk { row_count: rows as u32, columns, ..Default::default() })
    }
}

impl Scope {
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    #[inline(never)]
    fn apply(
        &mut self,
        change: &wire::LiveChange,
        holders: &mut FxHashMap<u64, u32>,
        edits: &mut Edits,
    ) -> Result<()> {
        (self.token, self.error) = (change.resume_token.clone(), change.error.clone());
        change.left.iter().filter(|e| self.members.remove(e)).for_each(|e| release(holders, edits, *e));
        edits.read(change.retracted.as_ref(), false)?;
        let first = edits.facts.len();
        edits.read(change.asserted.as_ref(), true)?;
        let entities: Vec<u64> =
            edits.facts[first..].chunk_by(|x, y| x.e == y.e).map(|facts| facts[0].e).collect();
        self.members.reserve(entities.len().saturating_sub(self.members.len()));
        holders.reserve(entities.len().saturating_sub(holders.len()));
        for e in entities {
            if self.members.insert(e) {
                *holders.entry(e).or_default() += 1;
                edits.replaced.push(e);
            }
        }
        Ok(())
    }
}

/// Removes one holder of `e`.
fn release(holders: &mut FxHashMap<u64, u32>, edits: &mut Edits, e: u64) {
    let count = holders.entry(e).or_insert(1);
    *count -= 1;
    if *count == 0 {
        holders.remove(&e);
        edits.replaced.push(e);
    }
}

fn corrupt() -> Error {
    Error::new(Code::DataLoss, "a change of a scope is corrupt")
}
