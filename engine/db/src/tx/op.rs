//! The intermediate representations of a transaction: operations that may contain tempids, and facts about entity ids.

use std::ops::Range;
use std::sync::Arc;

use annals_edn::Edn;
use rustc_hash::FxHashMap;

use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::tx::directives::Directives;
use crate::tx::limits::Allowance;
use crate::tx::paths::{Paths, Place};
use crate::tx::temp::{Temp, TempidEntities, Temps};

/// The entity of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// a resolved entity
    Id(EntityId),
    /// a tempid
    Temp(Temp),
}

/// The value of an operation.
#[derive(Clone, Debug)]
pub(super) enum Object {
    /// a value, checked against its attribute's type
    Value(Value),
    /// a reference to a tempid
    Temp(Temp),
    /// a tuple with a tempid in at least one slot
    Tuple(Box<[TupleSlot]>),
}

/// One slot of a tuple.
#[derive(Clone, Debug)]
pub(super) enum TupleSlot {
    /// nil or a value
    Value(Option<Value>),
    /// a reference to a tempid
    Temp(Temp),
}

/// One assertion or retraction, after expansion: attribute and value are known, entities may be tempids.
#[derive(Debug)]
pub(super) struct Op {
    pub(super) e: Subject,
    pub(super) a: AttrId,
    pub(super) v: Object,
    pub(super) added: bool,
    /// resolves tempids: the attribute is a unique identity
    pub(super) identity: bool,
    /// on a composite attribute: used only to resolve tempids and to derive members, then dropped
    pub(super) composite: bool,
    /// its position in the tx-data
    pub(super) place: Place,
}

/// A request to check an entity against a spec.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ensure<S> {
    pub(super) subject: S,
    pub(super) spec: EntityId,
    pub(super) place: Place,
}

/// An entry of a replacing map that may end values without naming them.
#[derive(Debug)]
pub(super) struct Stated {
    pub(super) e: Subject,
    pub(super) a: AttrId,
    pub(super) place: Place,
    /// the operations of its value, with those of nested maps
    pub(super) ops: Range<usize>,
    /// the tempids from this one on have not appeared before its value
    pub(super) first_temp: Temp,
    /// the hash of its value as written
    pub(super) digest: u64,
}

/// The transaction after expansion.
#[derive(Debug, Default)]
pub(super) struct Expanded {
    pub(super) ops: Vec<Op>,
    pub(super) temps: Temps,
    pub(super) ensures: Vec<Ensure<Subject>>,
    pub(super) replaced: Replaced,
    /// each entry before those of its nested maps
    pub(super) stated: Vec<Stated>,
    pub(super) allowance: Allowance,
    /// the entities that native forms name by an id or an ident, and that may therefore be deleted
    pub(super) named: Vec<EntityId>,
    pub(super) directives: Directives,
    pub(super) paths: Paths,
}

/// One assertion or retraction about an entity id.
#[derive(Debug)]
pub(super) struct ResolvedFact {
    pub(super) e: EntityId,
    pub(super) a: AttrId,
    pub(super) v: Value,
    pub(super) added: bool,
    pub(super) place: Place,
}

/// The transaction after all tempids are resolved.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) facts: Vec<ResolvedFact>,
    pub(super) ensures: Vec<Ensure<EntityId>>,
    /// the instant given in the transaction, or else the clock's
    pub(super) instant: i64,
    pub(super) tempids: Vec<(Arc<str>, EntityId)>,
    pub(super) entities: TempidEntities,
    pub(super) next_counter: u64,
    pub(super) new_keys: NewKeys,
    pub(super) paths: Paths,
}

/// Identity values that are not in db-before, each with a tempid that asserts it.
pub(super) type NewKeys = FxHashMap<(AttrId, Value), Temp>;

/// The sets that are patched, each with the position of its patch and the new values.
pub(super) type Replaced = FxHashMap<(EntityId, AttrId), (Place, Edn)>;
