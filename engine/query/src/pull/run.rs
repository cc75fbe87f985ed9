//! Executes a pull one level at a time: first all entities of a level, then the entities that they refer to. It does
//! not recurse on the stack, so only the configured limits bound the depth.
//!
//! Going down, [`read`] fills the levels with one index pass per attribute ([`facts`]). Going up, [`assemble`] builds the maps,
//! deepest level first.

mod assemble;
mod facts;
mod order;
mod read;
mod wildcard;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_db::{Column, Db, EntityId, Value};
use annals_db::{fetches_started, in_series, overlapped};
use annals_edn::{Code, Dialect, Edn, Error};
use smallvec::SmallVec;

use super::layout::Layout;
use crate::batches::radix_sort;
use crate::governor::{Governor, Ungoverned};
use crate::syntax::pull_pattern::Pattern;
use crate::values::datum::Datum;
use crate::values::identify;
use facts::FactReader;
use order::SortedLists;

/// The maximum number of entities that one pull can visit. In a recursion, an entity counts once for each path to it.
pub const MAX_VISITED: usize = 4_000_000;

/// The maximum depth of recursion and of nested components.
pub const MAX_PULL_DEPTH: u32 = 1_000;

/// A pull pattern resolved for one database. It can be run any number of times.
pub struct Pull<'a> {
    db: &'a Db,
    layout: Layout,
    cancel: &'a AtomicBool,
    governor: &'a dyn Governor,
    max_bytes: usize,
    totals: Totals,
    sorted: SortedLists,
}

/// The sums over the runs of a pull.
#[derive(Default)]
struct Totals {
    entities: usize,
    fetches: usize,
    bytes: usize,
}

/// For callers that pull a long sequence of entities in batches.
pub trait PullBatches {
    /// The best size of the next batch. It grows once segments have to be fetched.
    fn batch_rows(&self) -> usize;
}

/// The least and the greatest result of [`PullBatches::batch_rows`].
const BATCH_ENTITIES: (usize, usize) = (256, 1 << 16);
/// A larger batch should fetch this many segments, and have at most this many bytes.
const BATCH_FETCHES: usize = 64;
const BATCH_BYTES: usize = 16 << 20;

static NEVER: AtomicBool = AtomicBool::new(false);

/// The number of identifiers resolved between two cancellation checks.
const IDENTIFIED: usize = 1024;

/// An entity to output at some level.
#[derive(Clone, Copy)]
struct PulledNode {
    entity: u64,
    /// the index of its path step, or [`NONE`] if the path does not matter
    path: u32,
    /// it already occurs on its path, so recursive slots output only ids
    seen: bool,
}

/// A step of a path, linked to its parent.
struct PathStep {
    entity: u64,
    parent: u32,
    depth: u32,
    /// an index into [`PullRun::lefts`], or [`NONE`] if nothing recurses
    left: u32,
}

/// The remaining recursion depth of each recursive slot of a level.
type RemainingRecursion = SmallVec<u64, 2>;

const NONE: u32 = u32::MAX;

/// The entities at one level of the layout, with the data read for them.
struct Visit {
    level: usize,
    nodes: Vec<PulledNode>,
    /// one per slot of the level, plus one per component attribute found by a wildcard
    read: Vec<AttributeRead>,
    /// for each node, the rest of what a wildcard has found
    scanned: Vec<wildcard::Entries>,
}

/// The data read for one attribute.
struct AttributeRead {
    slot: SlotRef,
    /// the values or, for a reverse slot, the referring entities
    values: Column,
    /// the start and length of each node's values
    spans: Vec<(u32, u32)>,
    /// how each value is output, in node order
    shown: ValueDisplay,
}

/// A slot of the level, or a component attribute that a wildcard found.
enum SlotRef {
    Slot(usize),
    Found(Box<super::layout::AttributeSlot>),
}

/// How the values of an attribute are output.
enum ValueDisplay {
    /// as values
    Value,
    /// as `{:db/id n}`
    Id,
    /// as nodes of a later visit, one per value, in order; `[SKIP]` omits a value and `[ID]` outputs only its id
    Visit { visit: usize, nodes: Vec<u32>, starts: Vec<u32> },
}

const SKIP: u32 = u32::MAX;
const ID: u32 = u32::MAX - 1;

/// The state of a pull in progress.
struct PullRun<'p, 'a> {
    pull: &'p Pull<'a>,
    layout: &'p Layout,
    facts: FactReader<'p, 'a>,
    visits: Vec<Visit>,
    steps: Vec<PathStep>,
    /// each is shared by the steps that leave one entity
    lefts: Vec<RemainingRecursion>,
    nodes: usize,
}

impl PullBatches for Pull<'_> {
    fn batch_rows(&self) -> usize {
        let (Totals { entities, fetches, bytes }, (least, most)) = (&self.totals, BATCH_ENTITIES);
        // Batches decide how many rows precede an error, which must not depend on hidden facts.
        if *fetches == 0 || self.db.is_restricted() {
            return least;
        }
        let fitting = BATCH_BYTES / bytes.div_ceil((*entities).max(1)).max(1);
        (entities.saturating_mul(BATCH_FETCHES) / fetches).min(fitting).clamp(least, most)
    }
}

impl<'a> Pull<'a> {
    /// Resolves `pattern` for `db`.
    ///
    /// # Errors
    /// `INVALID_VIEW` for a history view. In the native dialect, `INVALID_PULL`, `INVALID_ATTR_SPEC` or `NOT_AN_ENTITY` for
    /// a part that could never select anything.
    pub fn new(db: &'a Db, pattern: &Pattern) -> Result<Pull<'a>, Error> {
        Pull::in_dialect(db, pattern, pattern.dialect)
    }

    pub(crate) fn in_dialect(db: &'a Db, pattern: &Pattern, dialect: Dialect) -> Result<Pull<'a>, Error> {
        if db.view().history {
            return Err(Error::new(Code::InvalidView, "cannot pull from a history view")
                .hint("use the current database or an as-of view"));
        }
        let layout = Layout::new(pattern, db.schema(), dialect);
        if layout.is_suspect && dialect == Dialect::Native {
            pattern.check(db.schema(), db.options().schema_on_write)?;
        }
        Ok(Pull {
            db,
            layout,
            cancel: &NEVER,
            governor: &Ungoverned,
            max_bytes: usize::MAX,
            totals: Totals::default(),
            sorted: SortedLists::default(),
        })
    }

    /// Makes the pull fail with `MEMORY_BUDGET_EXCEEDED` if one batch needs more than `max_bytes`.
    #[must_use]
    pub fn limited_to(self, max_bytes: usize) -> Pull<'a> {
        Pull { max_bytes, ..self }
    }

    /// Makes the pull fail with `CANCELLED` soon after `cancel` is set.
    #[must_use]
    pub fn cancelled_by(self, cancel: &'a AtomicBool) -> Pull<'a> {
        Pull { cancel, ..self }
    }

    /// Makes the pull ask `governor` for memory and for its turn.
    #[must_use]
    pub fn governed_by(self, governor: &'a dyn Governor) -> Pull<'a> {
        Pull { governor, ..self }
    }

    /// Checks the cancel flag.
    fn check(&self) -> Result<(), Error> {
        match self.cancel.load(Ordering::Relaxed) {
            true => Err(Error::new(Code::Cancelled, "the pull was cancelled")),
            false => Ok(()),
        }
    }

    /// Returns one form per entity, in order: a map, or nil if nothing was found or requested.
    ///
    /// # Errors
    /// `PULL_TOO_DEEP`, `INVALID_ATTR_SPEC` for a subpattern on an attribute that is not a reference, `CANCELLED`,
    /// `MEMORY_BUDGET_EXCEEDED`, or an error from the store.
    pub fn run(&mut self, entities: &[u64]) -> Result<Vec<Edn>, Error> {
        let (least, _) = BATCH_ENTITIES;
        let is_enlarged = entities.len().min(self.batch_rows()) > least;
        match self.run_batch(entities) {
            // The limits apply to each batch, and must not depend on the cache.
            Err(error)
                if is_enlarged && matches!(error.code(), Code::PullTooDeep | Code::MemoryBudgetExceeded) =>
            {
                let mut forms = Vec::with_capacity(entities.len());
                for part in entities.chunks(least) {
                    forms.append(&mut self.run_batch(part)?);
                }
                Ok(forms)
            }
            result => result,
        }
    }

    fn run_batch(&mut self, entities: &[u64]) -> Result<Vec<Edn>, Error> {
        self.with_run(entities.len(), |run| {
            if entities.is_sorted_by(|x, y| x < y) {
                return run.read(entities).and_then(|()| run.assemble(None));
            }
            let mut unique = entities.to_vec();
            unique.sort_unstable();
            unique.dedup();
            let at = |e: &u64| unique.binary_search(e).expect("every entity is listed") as u32;
            let order: Vec<u32> = entities.iter().map(at).collect();
            run.read(&unique).and_then(|()| run.assemble(Some(&order)))
        })
    }

    /// The entities that a pull of `entities` (distinct, ascending) reads, including those: distinct and ascending.
    ///
    /// # Errors
    /// The same as [`Pull::run`].
    pub fn reach(&mut self, entities: &[u64]) -> Result<Vec<u64>, Error> {
        self.with_run(entities.len(), |run| {
            run.read(entities)?;
            let nodes = run.visits.iter().flat_map(|visit| &visit.nodes);
            Ok(radix_sort::distinct(nodes.map(|node| node.entity).collect()).0)
        })
    }

    fn with_run<R>(&mut self, entities: usize, work: impl FnOnce(&mut PullRun<'_, 'a>) -> R) -> R {
        self.sorted.trim();
        let (bytes, (visits, steps, lefts)) = (Cell::new(0), Default::default());
        let (facts, started) = (FactReader { pull: self, bytes: &bytes }, fetches_started());
        let mut run = PullRun { pull: self, layout: &self.layout, facts, visits, steps, lefts, nodes: 0 };
        let result = in_series(self.totals.fetches, || work(&mut run));
        let totals = &mut self.totals;
        totals.entities = totals.entities.saturating_add(entities);
        totals.fetches = totals.fetches.saturating_add(fetches_started().wrapping_sub(started));
        totals.bytes = totals.bytes.saturating_add(bytes.get());
        result
    }

    /// Like [`Pull::run`], for entities given by id, ident or lookup ref. An identifier that does not resolve yields
    /// nil.
    ///
    /// # Errors
    /// An error for an invalid identifier, and the errors of [`Pull::run`].
    pub fn run_identified(&mut self, entities: &[Edn]) -> Result<Vec<Edn>, Error> {
        let mut ids: Vec<Option<EntityId>> = Vec::with_capacity(entities.len());
        for id in overlapped(entities, |form| identify(self.db, form).map_err(|error| error.at(form.span))) {
            if ids.len().is_multiple_of(IDENTIFIED) {
                self.check()?;
            }
            ids.push(id?);
        }
        let known: Vec<u64> = ids.iter().flatten().map(|e| e.0).collect();
        let mut forms = self.run(&known)?.into_iter();
        let form = |id: &Option<EntityId>| id.and_then(|_| forms.next()).unwrap_or_else(Edn::nil);
        Ok(ids.iter().map(form).collect())
    }
}

/// Pulls `pattern` for one entity, given by id, ident or lookup ref. Returns nil if the identifier does not resolve.
///
/// # Errors
/// An error for an invalid identifier, and the errors of [`Pull`].
pub fn pull(db: &Db, pattern: &Pattern, entity: &Edn) -> Result<Edn, Error> {
    let forms = pull_many(db, pattern, std::slice::from_ref(entity))?;
    Ok(forms.into_iter().next().unwrap_or_else(Edn::nil))
}

/// Pulls `pattern` for all `entities` in one batch.
///
/// # Errors
/// The same as [`pull`].
pub fn pull_many(db: &Db, pattern: &Pattern, entities: &[Edn]) -> Result<Vec<Edn>, Error> {
    pull_many_until(db, pattern, entities, &NEVER)
}

/// Like [`pull_many`], but stops soon after `cancel` is set.
///
/// # Errors
/// The same as [`pull`], and `CANCELLED`.
pub fn pull_many_until(
    db: &Db,
    pattern: &Pattern,
    entities: &[Edn],
    cancel: &AtomicBool,
) -> Result<Vec<Edn>, Error> {
    Pull::new(db, pattern)?.cancelled_by(cancel).run_identified(entities)
}

/// The entity that a form identifies. Nil and numbers that are not ids identify none.
pub(crate) fn identify(db: &Db, form: &Edn) -> Result<Option<EntityId>, Error> {
    match Datum::from_edn(form)? {
        Datum::Nil | Datum::Value(Value::Double(_) | Value::BigDec(_) | Value::Float(_)) => Ok(None),
        datum => identify::entity(db, &datum),
    }
}
