//! What a subscription evaluates, and how one window of it becomes a slice.
//!
//! This has two stages, so that a result that is too large for one slice is divided before its pulls are run.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use annals_db::scan_entities;
use annals_db::{AttrId, Columns, CompactSort, Db, EntityId, ValueRef};
use annals_edn::{Code, Edn, Error};
use annals_query::ast::FindElem;
use annals_query::functions::{Aggregate, Function};
use annals_query::with_all_rows;
use annals_query::{Argument, DatumColumn, Governor, Pattern, Prepared, Pull, QueryCtx, RowBatch, Shaper};

use crate::Result;
use crate::answer::{ALL, Shape};
use crate::rows::{MAX_SLICE_BYTES, Slice};

/// The number of entities that are pulled or read together.
const ENTITY_BATCH: usize = 256;
/// The assumed memory of one cell that has not been encoded yet.
const CELL_BYTES: usize = 24;

/// A subscription as its owner defines it: a subject, and the policy, view and filters under which it is read.
pub trait Definition: Send + Sync {
    /// The subject for the committed value `db`. Everything that the result depends on must be read through `db` or a
    /// value derived from it, and nothing that was read may be kept for another call.
    ///
    /// # Errors
    /// Any error in the definition. It becomes the answer, unless it is transient.
    fn bind(&self, db: &Db) -> Result<Subject>;

    /// The approximate memory of the definition.
    fn bytes(&self) -> usize {
        0
    }
}

/// What is evaluated.
pub enum Subject {
    /// The rows of a query, and its arguments.
    Query(Arc<Prepared>, Vec<Argument>),
    /// The datoms of the entities that a query finds.
    Scope {
        /// A query with one variable in `:find`.
        prepared: Arc<Prepared>,
        /// The arguments of the query.
        arguments: Vec<Argument>,
        /// The value from which the entities are read.
        db: Db,
        /// The entities that this reaches are included too.
        pattern: Option<Arc<Pattern>>,
    },
    /// One row for each of some entities, given as identifiers.
    Pull(Db, Arc<Pattern>, Vec<Edn>),
}

/// The resources of one evaluation.
#[derive(Clone, Copy, Default)]
pub struct Context<'a> {
    /// The limits and the cancellation flag of each run of the query.
    pub query: QueryCtx<'a>,
    /// Grants the memory for rows.
    pub governor: Option<&'a dyn Governor>,
    /// The limits of the subscription.
    pub limits: Limits,
}

/// The limits of one subscription.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of rows, or of datoms in a scope.
    pub rows: usize,
    /// The maximum number of keys and regions in its read sets.
    pub reads: usize,
    /// The number of rows of the query in a new slice. A slice is split when it has more than twice as many.
    pub slice_rows: usize,
    /// For tests: chooses plans at random.
    pub plan_seed: Option<u64>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { rows: 1_000_000, reads: 4_000_000, slice_rows: 100, plan_seed: None }
    }
}

/// The rows of the query in one window.
#[derive(Default)]
pub(crate) struct Found {
    batches: Vec<RowBatch>,
    pub(crate) rows: usize,
    /// the entity of each row, if the rows are sorted by one
    pub(crate) keys: Option<Vec<u64>>,
    /// the rows that the query read
    pub(crate) scanned: u64,
}

impl Subject {
    /// The query and its arguments, unless it is a pull.
    pub(crate) fn query(&self) -> Option<(&Prepared, &[Argument])> {
        match self {
            Subject::Query(prepared, arguments) | Subject::Scope { prepared, arguments, .. } => {
                Some((prepared, arguments))
            }
            Subject::Pull(..) => None,
        }
    }

    pub(crate) fn shape(&self) -> Shape {
        match self {
            Subject::Scope { pattern: Some(_), .. } => Shape::SharedEntities,
            Subject::Scope { pattern: None, .. } => Shape::Entities,
            Subject::Query(..) | Subject::Pull(..) => Shape::List,
        }
    }

    /// Fails with `UNSUPPORTED` if it cannot be live.
    pub(crate) fn check(&self) -> Result<()> {
        let Some((prepared, _)) = self.query() else { return Ok(()) };
        let (query, unsupported) =
            (&prepared.checked().query, |message| Error::new(Code::Unsupported, message));
        if let Some(call) = query.find_call(|function| function == Function::BasisT) {
            let error = unsupported("a subscription cannot call basis-t, which every transaction changes");
            return Err(error.at(call.at.0).hint("every update of a subscription includes its basis t"));
        }
        for element in &query.find.elements {
            use Aggregate::{Rand, RandN, Sample};
            if let FindElem::Aggregate { aggregate: Rand | RandN(_) | Sample(_), at, .. } = element {
                let error =
                    unsupported("a subscription cannot use rand or sample, which every transaction changes");
                return Err(error
                    .at(at.0)
                    .hint("subscribe to all values and choose among them in the client"));
            }
        }
        match (self, &query.find.elements[..]) {
            (Subject::Query(..), _) | (_, [FindElem::Var(..)]) => Ok(()),
            _ => Err(unsupported("the query of a scope must find exactly one variable")
                .hint("write [:find ?e :where …], and name further entities in the pattern of the scope")),
        }
    }

    /// Runs the query for the entities in `window`.
    ///
    /// # Errors
    /// Those of the query; `INTERNAL` if `window` is partial and a row is not sorted by an entity.
    pub(crate) fn find(&self, window: &RangeInclusive<u64>, context: &Context<'_>) -> Result<Found> {
        let Some((prepared, arguments)) = self.query() else { return Ok(Found::default()) };
        let column = prepared.partitioning_column();
        let mut found = Found { keys: column.map(|_| Vec::new()), ..Found::default() };
        let mut rows = with_all_rows(prepared.run_within(
            arguments,
            context.query,
            window.clone(),
            context.limits.plan_seed,
        )?);
        while let Some(mut batch) = rows.next()? {
            let keys: Option<Vec<u64>> = column.and_then(|at| ids(&batch.columns[at]).collect());
            match (keys, &mut found.keys) {
                (Some(keys), Some(all)) => {
                    let start = keys.partition_point(|key| key < window.start());
                    let end = keys.partition_point(|key| key <= window.end());
                    batch = if end - start == batch.rows { batch } else { part_of(&batch, start..end) };
                    all.extend(&keys[start..end]);
                }
                _ if *window == ALL => found.keys = None,
                _ => return Err(Error::new(Code::Internal, "the result cannot be divided into slices")),
            }
            found.rows += batch.rows;
            context.check(found.rows, found.rows * batch.columns.len() * CELL_BYTES)?;
            found.batches.push(batch);
        }
        found.scanned = rows.rows_scanned();
        Ok(found)
    }

    /// Reads the rest of what `found` stands for, and encodes it.
    pub(crate) fn fill(&self, found: &Found, context: &Context<'_>) -> Result<Slice> {
        let mut slice = Slice::default();
        match self {
            Subject::Query(prepared, arguments) => {
                let shaper = Shaper::new(prepared.checked(), arguments)?.within(&context.query);
                let mut shaper = context.governor.into_iter().fold(shaper, Shaper::governed_by);
                for batch in &found.batches {
                    add_batch(&mut slice, batch, found.keys.as_deref(), &mut shaper, context)?;
                }
            }
            Subject::Scope { db, pattern, .. } => {
                let roots = found.batches.iter().flat_map(|batch| ids(&batch.columns[0]));
                let mut entities = roots.collect::<Option<Vec<u64>>>().ok_or_else(not_an_entity)?;
                entities.compact().sort_unstable();
                entities.dedup();
                if let Some(pattern) = pattern {
                    entities = context.pull(db, pattern)?.reach(&entities)?;
                }
                add_entities(&mut slice, db, &entities, context)?;
            }
            Subject::Pull(db, pattern, entities) => {
                let mut pull = context.pull(db, pattern)?;
                for entities in entities.chunks(ENTITY_BATCH) {
                    for form in pull.run_identified(entities)? {
                        slice.push_form(&form);
                        slice.end_row(0);
                    }
                    context.check(slice.len(), slice.size())?;
                }
            }
        }
        Ok(slice)
    }
}

impl<'a> Context<'a> {
    /// Checks the limits for an evaluation that holds `rows` rows in `bytes`.
    pub(crate) fn check(&self, rows: usize, bytes: usize) -> Result<()> {
        if rows > self.limits.rows {
            return Err(over_limit("rows", self.limits.rows, "live.rows"));
        }
        let most = self.query.limits.bytes.min(MAX_SLICE_BYTES);
        if bytes > most {
            let message = format!("the result of the subscription exceeds {most} bytes");
            return Err(Error::new(Code::MemoryBudgetExceeded, message).with("limit", most).hint(NARROW));
        }
        self.governor.inspect(|governor| governor.reserve(bytes));
        if self.query.cancel.load(Relaxed) {
            return Err(Error::new(Code::Cancelled, "the evaluation was cancelled"));
        }
        match self.query.timer {
            Some(timer) if timer.elapsed() > self.query.limits.time => {
                Err(Error::new(Code::DeadlineExceeded, "the evaluation exceeded its time limit"))
            }
            _ => Ok(()),
        }
    }

    fn pull(&self, db: &'a Db, pattern: &Pattern) -> Result<Pull<'a>> {
        let pull =
            Pull::new(db, pattern)?.limited_to(self.query.limits.bytes).cancelled_by(self.query.cancel);
        Ok(self.governor.into_iter().fold(pull, Pull::governed_by))
    }
}

const NARROW: &str = "make the subscription more selective, or raise the limit";

/// The error for a subscription with more than `limit` of `what`.
pub(crate) fn over_limit(what: &str, limit: usize, setting: &str) -> Error {
    let message = format!("the subscription exceeds the limit of {limit} {what} ({setting})");
    Error::new(Code::RowsBudgetExceeded, message).with("limit", limit).with("setting", setting).hint(NARROW)
}

fn not_an_entity() -> Error {
    Error::new(Code::NotAnEntity, "the query of the scope found a value that is not an entity id")
        .with("unresolved", "syntax")
        .hint("find a variable that is the entity of a pattern, or the value of a reference attribute")
}

/// The entity id of each row, where it has one.
fn ids(column: &DatumColumn) -> impl Iterator<Item = Option<u64>> {
    (0..column.len()).map(|row| Some(EntityId::from_long(column.get_ref(row)?.as_integer()?)?.0))
}

fn part_of(batch: &RowBatch, rows: std::ops::Range<usize>) -> RowBatch {
    let rows: Vec<u32> = (rows.start as u32..rows.end as u32).collect();
    RowBatch { rows: rows.len(), columns: batch.columns.iter().map(|column| column.gather(&rows)).collect() }
}

/// Runs the pulls of `batch`, and appends its rows. `keys` are those of all rows of the slice.
fn add_batch(
    slice: &mut Slice,
    batch: &RowBatch,
    keys: Option<&[u64]>,
    shaper: &mut Shaper<'_>,
    context: &Context<'_>,
) -> Result<()> {
    if batch.rows > ENTITY_BATCH {
        return (0..batch.rows).step_by(ENTITY_BATCH).try_for_each(|start| {
            let part = part_of(batch, start..batch.rows.min(start + ENTITY_BATCH));
            add_batch(slice, &part, keys, shaper, context)
        });
    }
    let pull = |at: usize| shaper.is_pull(at).then(|| shaper.column(at, batch)).transpose();
    let pulled: Vec<Option<Vec<Edn>>> = (0..batch.columns.len()).map(pull).collect::<Result<_>>()?;
    for row in 0..batch.rows {
        for (column, forms) in batch.columns.iter().zip(&pulled) {
            match (forms, column.get_ref(row)) {
                (Some(forms), _) => slice.push_form(&forms[row]),
                (None, Some(value)) => slice.push_result(value),
                (None, None) => slice.push_form(&column.get(row).to_edn()),
            }
        }
        slice.end_row(keys.map_or(0, |keys| keys[slice.len()]));
        if slice.size() > MAX_SLICE_BYTES {
            break;
        }
    }
    context.check(slice.len(), slice.size())
}

/// Appends the datoms of `entities`, which ascend.
fn add_entities(slice: &mut Slice, db: &Db, entities: &[u64], context: &Context<'_>) -> Result<()> {
    if db.view().history {
        return Err(Error::new(Code::InvalidView, "a scope cannot be read from a history view"));
    }
    scan_entities(db, entities, None, Columns::A.with(Columns::V), |number, batch| {
        let e = EntityId(entities[number]);
        for (row, a) in batch.a.iter().enumerate() {
            let Some(attribute) = db.schema().attribute(AttrId(*a)) else { continue };
            slice.push_value(ValueRef::Ref(e));
            slice.push_value(ValueRef::Keyword(attribute.ident.as_str()));
            slice.push_value(batch.v.get(row));
            slice.end_row(e.0);
        }
        if (number + 1).is_multiple_of(ENTITY_BATCH) {
            context.check(slice.len(), slice.size())?;
        }
        Ok(slice.len() <= context.limits.rows && slice.size() <= MAX_SLICE_BYTES)
    })?;
    context.check(slice.len(), slice.size())
}
