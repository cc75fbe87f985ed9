//! Joins rows with the matches of full-text searches.

use std::sync::Arc;

use annals_db::SearchScope;
use annals_db::database::Match;
use annals_db::{Column, Db, EntityId, Value, ValueRef, ValueType};
use annals_edn::Error;
use rustc_hash::FxHashMap;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::functions::no_transactions;
use crate::functions::search::{self, ENTITY, SCORE, TEXT, TX};
use crate::plan::logical::CallArg;
use crate::plan::steps::BindStep;
use crate::run::context::Execution;
use crate::run::join::JoinTable;
use crate::run::paced::GatheredRows;
use crate::syntax::ast::Binding;
use crate::values::datum::Datum;
use crate::values::variable::{VarId, VarSet};

/// Reading a deferred text reads all strings of its entity. With more matches in one entity, no text is deferred.
const MAX_DEFERRED_PER_ENTITY: usize = 16;

/// Applies step number `id` to `frame`, keeping the order of its rows. `call_each` takes the rows that a join cannot
/// handle: those with invalid or failed values, and all if the binding is not a relation of distinct variables.
pub(super) fn apply(
    run: Execution<'_, '_>,
    (id, step): (usize, &BindStep),
    mut frame: DataFrame,
    keep: &VarSet,
    call_each: &dyn Fn(DataFrame) -> Result<DataFrame, Error>,
) -> Result<DataFrame, Error> {
    if let Some((var, texts)) = deferred_texts(run, step, &frame)? {
        frame.set(var, FrameColumn::Data(texts.into()));
        frame.keep(keep);
        return run.budget.check_bytes(frame.bytes()).map(|()| frame);
    }
    let Some((source, attribute, text)) = step.call.search().filter(|_| frame.rows > 0) else {
        return call_each(frame);
    };
    let Some(db) = run.context.sources.database(source) else { return call_each(frame) };
    let Some(mut join) = SearchJoin::new(run, db, step, &frame, keep)? else { return call_each(frame) };
    let is_constant = step.call.vars().all(|var| run.context.constants.constant(var).is_some());
    join.shared_as = is_constant.then_some(id);
    let arguments = |row: usize| {
        let has_failed =
            step.call.vars().chain(join.keys.iter().copied()).any(|var| frame.col(var).failed(row));
        (!has_failed).then(|| [attribute, text].map(|var| frame.col(var).get(row)))
    };
    let is_uniform = is_constant && frame.marks.is_empty();
    let arguments = Vec::from_iter((0..if is_uniform { 1 } else { frame.rows }).map(arguments));
    let mut apply = |arguments: &Option<[Datum; 2]>, part: DataFrame| match arguments
        .as_ref()
        .map_or(Ok(None), |arguments| join.table(arguments, &part))?
    {
        Some(table) => table.join(run, part, &join.outs, keep),
        None => call_each(part),
    };
    if arguments.iter().all(|other| *other == arguments[0]) {
        let joined = apply(&arguments[0], frame)?;
        return run.budget.check_bytes(joined.bytes()).map(|()| joined);
    }
    let (mut all, mut first) = (GatheredRows::default(), 0);
    for equal in arguments.chunk_by(PartialEq::eq) {
        let rows = Vec::from_iter(first..first + equal.len() as u32);
        first += equal.len() as u32;
        let joined = apply(&equal[0], frame.gather_all(&rows))?;
        if joined.rows > 0 {
            all.add(run.budget, joined)?;
            run.budget.check_bytes(all.most_bytes())?;
        }
    }
    Ok(all.whole(run.budget)?.unwrap_or_else(|| DataFrame::empty(frame.cols.len())))
}

/// The column that `step` binds, if it reads deferred texts, and the rows of `frame` can be read together.
fn deferred_texts(
    run: Execution<'_, '_>,
    step: &BindStep,
    frame: &DataFrame,
) -> Result<Option<(VarId, Column)>, Error> {
    let (
        [CallArg::Source(source), CallArg::Var(attributes), CallArg::Var(e), CallArg::Var(key)],
        Binding::Scalar(text),
    ) = (&step.call.args[..], &step.binding)
    else {
        return Ok(None);
    };
    let number = |var: &VarId, row| Some(frame.col(*var).get_ref(row)?.as_integer()?.cast_unsigned());
    let matches: Option<Vec<_>> = (0..frame.rows).map(|row| number(e, row).zip(number(key, row))).collect();
    let (Some(db), Some(attributes), Some(matches)) = (
        run.context.sources.database(*source),
        frame.constant(*attributes),
        matches.filter(|it| !it.is_empty()),
    ) else {
        return Ok(None);
    };
    let (scope, mut column) = (search::scope(db, attributes)?, Column::of(ValueType::String));
    let texts = search::checked(charge(run), |progress| scope.texts(db, &matches, progress))?;
    texts.iter().for_each(|text| column.push(ValueRef::String(text)));
    Ok(Some((*text, column)))
}

/// Charges the rows and bytes of a search to the budget.
fn charge(run: Execution<'_, '_>) -> impl Fn(usize, usize) -> Result<(), Error> + Copy {
    move |rows, bytes| {
        run.budget.read(rows);
        run.budget.check().and_then(|()| run.budget.check_bytes(bytes))
    }
}

/// The searches of one batch.
struct SearchJoin<'e, 'a> {
    run: Execution<'e, 'a>,
    db: &'e Db,
    by_entity: bool,
    defers_text: bool,
    /// the variable of each column of a match, if it is used
    columns: [Option<VarId>; 4],
    /// those that are already bound, and the others
    keys: Vec<VarId>,
    outs: Vec<VarId>,
    /// the step under which the run keeps the matches, if the arguments are constant
    shared_as: Option<usize>,
    /// otherwise the matches by arguments, and their size
    known: FxHashMap<[Datum; 2], Arc<JoinTable>>,
    known_bytes: usize,
}

impl<'e, 'a> SearchJoin<'e, 'a> {
    /// `None` if the binding of `step` is not a relation of distinct variables.
    fn new(
        run: Execution<'e, 'a>,
        db: &'e Db,
        step: &BindStep,
        frame: &DataFrame,
        keep: &VarSet,
    ) -> Result<Option<Self>, Error> {
        let is_bound = |var: &VarId| frame.bound(*var).is_ok();
        let are_distinct =
            step.binding.vars().collect::<VarSet>().iter().count() == step.binding.vars().count();
        let columns = match &step.binding {
            Binding::Relation(slots) if are_distinct && slots.len() <= SCORE + 1 => Some(
                [ENTITY, TEXT, TX, SCORE]
                    .map(|at| slots.get(at)?.filter(|var| keep.has(*var) || is_bound(var))),
            ),
            _ => None,
        };
        if db.is_replica() && columns.is_none_or(|columns| columns[TX].is_some()) {
            return Err(no_transactions().at(step.call.at));
        }
        Ok(columns.map(|columns| {
            let ((keys, outs), known) =
                (columns.into_iter().flatten().partition(is_bound), FxHashMap::default());
            SearchJoin {
                run,
                db,
                by_entity: step.by_entity,
                defers_text: step.call.defers_text,
                columns,
                keys,
                outs,
                shared_as: None,
                known,
                known_bytes: 0,
            }
        }))
    }

    /// At least the matches that the rows of `frame` join with; `None` if the arguments are invalid.
    fn table(&mut self, arguments: &[Datum; 2], frame: &DataFrame) -> Result<Option<Arc<JoinTable>>, Error> {
        if let Some(table) = self.known.get(arguments) {
            return Ok(Some(table.clone()));
        }
        let (run, db, columns, defers_text) = (self.run, self.db, self.columns, self.defers_text);
        let Ok((scope, search)) = search::arguments(db, &arguments[0], &arguments[1]) else {
            return Ok(None);
        };
        let check = charge(run);
        let mut table = |matches: Vec<Match>, defers_text: bool| {
            let rows = rows(&matches, columns, defers_text, frame.cols.len());
            self.known_bytes += 2 * rows.bytes();
            JoinTable::new(run, rows, self.keys.clone())
        };
        // Scores and limits depend on all matches, and so does the choice among the strings of an entity.
        let is_scored = search.limit().is_some()
            || columns[if scope.is_per_entity() { TEXT } else { SCORE }..].iter().any(Option::is_some);
        if let Some(e) = columns[ENTITY].filter(|_| self.by_entity && !is_scored) {
            let entities = entities(frame, e)?;
            let matches =
                search::checked(check, |progress| scope.search_among(db, &search, &entities, progress))?;
            return Ok(Some(table(matches, false)?.into()));
        }
        let find =
            |with_texts| search::checked(check, |progress| scope.search(db, &search, with_texts, progress));
        let mut whole = || {
            let matches = find(columns[TEXT].is_some() && !defers_text)?;
            let is_crowded = |matches: &[Match]| matches.len() > MAX_DEFERRED_PER_ENTITY;
            match defers_text && matches.chunk_by(|x, y| x.e == y.e).any(is_crowded) {
                true => table(find(true)?, false),
                false => table(matches, defers_text),
            }
        };
        if let Some(step) = self.shared_as {
            return run.context.tables().searches.get(step, || whole().map(Some));
        }
        let table = Arc::new(whole()?);
        if run.budget.may_keep(self.known_bytes) {
            self.known.insert(arguments.clone(), table.clone());
        }
        Ok(Some(table))
    }
}

/// The distinct entity ids that `var` is bound to, ascending.
fn entities(frame: &DataFrame, var: VarId) -> Result<Vec<u64>, Error> {
    let column = frame.bound(var)?.clone().into_data(frame.rows);
    let id = |row| Some(EntityId::from_long(column.get_ref(row)?.as_integer()?)?.0);
    let mut entities: Vec<u64> = (0..frame.rows).filter_map(id).collect();
    entities.sort_unstable();
    entities.dedup();
    Ok(entities)
}

/// A frame of `matches`, with the columns that have a variable.
fn rows(matches: &[Match], vars: [Option<VarId>; 4], defers_text: bool, width: usize) -> DataFrame {
    use ValueType::{Double, Long, Ref, String};
    let mut rows = DataFrame { rows: matches.len(), ..DataFrame::empty(width) };
    for (at, (var, ty)) in
        vars.into_iter().zip([Ref, if defers_text { Long } else { String }, Ref, Double]).enumerate()
    {
        let Some(var) = var else { continue };
        let mut column = Column::of(ty);
        matches
            .iter()
            .filter_map(|found| match ty {
                Long => Some(Value::Long(SearchScope::text_key(found).cast_signed())),
                _ => search::column(found, at),
            })
            .for_each(|value| column.push(value.as_ref()));
        rows.set(var, FrameColumn::Data(column.into()));
    }
    rows
}
