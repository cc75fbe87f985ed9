//! Semi-naive evaluation of recursive rules: each round derives new rows from those that the previous round added.
//!
//! The tables live as long as the step, so a later batch adds its demands and continues from the known rows. Iteration
//! terminates because the tables contain distinct rows of existing values. If a rule computes new values indefinitely,
//! the row limit stops it. Evaluation does not recurse on the native stack, regardless of the depth of the data.

use std::cell::RefCell;
use std::sync::Arc;

use annals_db::Column;
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use crate::batches::frame::{DataFrame, FrameColumn, SOUND};
use crate::batches::key_table::{KeyTable, NONE};
use crate::batches::pace;
use crate::plan::steps::{FixpointPlan, FixpointRule, FixpointStep};
use crate::run::budget::Budget;
use crate::run::context::Execution;
use crate::run::join::argument_positions;
use crate::run::paced::{self, RowPairs};
use crate::run::pipeline::{BatchOperator, collect};
use crate::values::datum::{DatumColumn, Sharing};
use crate::values::variable::{VarId, VarSet};

/// A plan with a fallback is checked in this round, and whenever the number of rounds has doubled.
const FIRST_CHECKED_ROUND: u64 = 8;
/// It gives up if it has visited its entities more often than this, without answers to show for it.
const MAX_VISITS: usize = 4;

/// The rows of one table, numbered in insertion order.
#[derive(Debug)]
pub(crate) struct RuleTable {
    keys: KeyTable,
    /// by position
    pub cols: Vec<DatumColumn>,
    /// the row count before the last round
    pub old: usize,
    /// the row count after the last round; later rows belong to the next round
    pub seen: usize,
}

/// All tables of a recursive rule.
#[derive(Debug, Default)]
pub(crate) struct RuleTables {
    /// by table number
    pub tables: Vec<RuleTable>,
    indexes: RefCell<FxHashMap<(usize, Vec<usize>), TableIndex>>,
    /// the lowest mark of any row that failed in a rule; it applies to all answers
    mark: Option<u32>,
}

/// An index of a table on some of its columns.
#[derive(Debug)]
struct TableIndex {
    keys: KeyTable,
    rows: Vec<Vec<u32>>,
    upto: usize,
}

impl RuleTable {
    fn new(arity: usize) -> RuleTable {
        let cols = vec![DatumColumn::empty(); arity];
        RuleTable { keys: KeyTable::new(arity), cols, old: 0, seen: 0 }
    }

    /// Inserts the rows that are not already present.
    fn insert(&mut self, budget: &Budget<'_>, cols: &[&FrameColumn], rows: usize) -> Result<(), Error> {
        let mut fresh = Vec::new();
        pace::insert(&budget.pace(), &mut self.keys, cols, rows, |row, _, new| {
            if new {
                fresh.push(row as u32);
            }
        })?;
        if fresh.is_empty() {
            return Ok(());
        }
        for (mine, theirs) in self.cols.iter_mut().zip(cols) {
            let data = paced::frame_column(budget, theirs, &fresh)?.into_data(fresh.len());
            if mine.is_empty() {
                *mine = data;
            } else {
                paced::append(budget, mine, &data)?;
            }
        }
        Ok(())
    }

    fn len(&self) -> usize {
        self.keys.len()
    }

    /// Begins a round: the rows added since the last one become the delta. True if the delta is not empty.
    fn advance(&mut self) -> bool {
        self.old = self.seen;
        self.seen = self.len();
        self.seen > self.old
    }
}

impl RuleTables {
    fn new(plan: &FixpointPlan) -> RuleTables {
        let tables = plan.arities.iter().map(|arity| RuleTable::new(*arity)).collect();
        RuleTables { tables, indexes: RefCell::default(), mark: None }
    }

    /// Probes `table` on the columns at `positions`, and calls `each` with every matching input row and its matches.
    pub(crate) fn probe(
        &self,
        table: usize,
        positions: &[usize],
        cols: &[&FrameColumn],
        rows: usize,
        mut each: impl FnMut(u32, &[u32]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut indexes = self.indexes.borrow_mut();
        let index = indexes.entry((table, positions.to_vec())).or_insert_with(|| TableIndex {
            keys: KeyTable::new(positions.len()),
            rows: Vec::new(),
            upto: 0,
        });
        index.extend(&self.tables[table], positions);
        let ids = index.keys.find(cols, rows);
        for (row, id) in ids.iter().enumerate().filter(|(_, id)| **id != NONE) {
            each(row as u32, &index.rows[*id as usize])?;
        }
        Ok(())
    }

    /// True if a table of a tail form has many times more rows than there are answers and entities that it has reached.
    fn are_repetitive(&self, budget: &Budget<'_>) -> Result<bool, Error> {
        let [answers, calls, reached @ ..] = &self.tables[..] else { return Ok(false) };
        let Some(largest) = reached.iter().max_by_key(|table| table.len()) else { return Ok(false) };
        let is_count = |col: &&DatumColumn| matches!(col, DatumColumn::Stored(Column::Long(_)));
        let cols = largest.cols.iter().skip(calls.cols.len()).filter(|col| !is_count(col));
        let cols = Vec::from_iter(cols.map(|col| FrameColumn::Data(col.clone())));
        let mut distinct = KeyTable::new(cols.len());
        if !cols.is_empty() {
            pace::insert(&budget.pace(), &mut distinct, &Vec::from_iter(&cols), largest.len(), |_, _, _| {})?;
        }
        Ok(largest.len() > MAX_VISITS * (distinct.len() + answers.len()))
    }

    /// The approximate size of the tables and their indexes, in bytes.
    fn bytes(&self) -> usize {
        let of_table = |table: &RuleTable| {
            let values: usize = table.cols.iter().map(|col| col.heap_bytes(Sharing::Divided)).sum();
            table.len() * table.cols.len() * 24 + table.keys.heap_bytes() + values
        };
        let of_index =
            |index: &TableIndex| index.keys.bytes() + size_of_val(&index.rows[..]) + index.upto * 4;
        let indexes: usize = self.indexes.borrow().values().map(of_index).sum();
        self.tables.iter().map(of_table).sum::<usize>() + indexes
    }
}

impl TableIndex {
    /// Indexes the rows added to the table since the last call.
    fn extend(&mut self, table: &RuleTable, positions: &[usize]) {
        let len = table.len();
        if self.upto == len {
            return;
        }
        let fresh: Vec<u32> = (self.upto as u32..len as u32).collect();
        let cols: Vec<FrameColumn> =
            positions.iter().map(|i| FrameColumn::Data(table.cols[*i].gather(&fresh))).collect();
        let borrowed: Vec<&FrameColumn> = cols.iter().collect();
        let (rows, upto) = (&mut self.rows, self.upto);
        self.keys.insert(&borrowed, 0..fresh.len(), |row, id, new| {
            if new {
                rows.push(Vec::new());
            }
            rows[id as usize].push((upto + row) as u32);
        });
        self.upto = len;
    }
}

/// A join with the result of a recursive rule.
pub(crate) struct FixpointJoin {
    fix: Arc<FixpointStep>,
    tables: Option<RuleTables>,
    /// the fallback has taken over
    has_fallen_back: bool,
}

impl FixpointJoin {
    /// Creates the operator for a fixpoint step.
    pub(crate) fn new(fix: Arc<FixpointStep>) -> FixpointJoin {
        FixpointJoin { fix, tables: None, has_fallen_back: false }
    }
}

impl BatchOperator for FixpointJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let fix = &*self.fix;
        let first = self.tables.is_none();
        let plan = fix.fallback.as_ref().filter(|_| self.has_fallen_back).unwrap_or(&fix.program);
        let tables = self.tables.get_or_insert_with(|| RuleTables::new(plan));
        let bound: Vec<VarId> =
            fix.args.iter().zip(&fix.bound).filter(|(_, b)| **b).map(|(v, _)| *v).collect();
        if let Some(demand) = plan.demand {
            let cols = frame.all_bound(&bound)?;
            tables.tables[demand].insert(run.budget, &cols, frame.rows)?;
        }
        let is_tentative = fix.fallback.is_some() && !self.has_fallen_back;
        let produced = run.budget.counters.borrow().produced;
        let is_over_limit =
            |error: &Error| matches!(error.code(), Code::RowsBudgetExceeded | Code::MemoryBudgetExceeded);
        let is_saturated = match saturate(run, plan, tables, first, is_tentative) {
            Err(error) if is_tentative && is_over_limit(&error) => false,
            outcome => outcome?,
        };
        if !is_saturated {
            // An abandoned attempt does not count toward the row limit.
            run.budget.counters.borrow_mut().produced = produced;
            (self.tables, self.has_fallen_back) = (None, true);
            return self.apply(run, frame, keep);
        }
        answer(run, fix, tables, frame, &bound, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.fix.args.clone(), self.fix.args.clone())
    }
}

/// Joins the rows with the answers that match their bound arguments.
fn answer(
    run: Execution<'_, '_>,
    fix: &FixpointStep,
    tables: &RuleTables,
    frame: DataFrame,
    bound: &[VarId],
    keep: &VarSet,
) -> Result<DataFrame, Error> {
    let goal = &tables.tables[0];
    let positions = argument_positions(&fix.args, bound)?;
    let binds = |var: &VarId| keep.has(*var) && !bound.contains(var);
    let mut pairs = RowPairs::new(!fix.args.iter().any(binds));
    if positions.is_empty() {
        for row in 0..frame.rows as u32 {
            pairs.add_range(run.budget, row, 0, goal.len() as u32)?;
        }
    } else {
        let cols = frame.all_bound(bound)?;
        tables.probe(0, &positions, &cols, frame.rows, |row, matches| pairs.add(run.budget, row, matches))?;
    }
    let mut joined = pairs.rows(run.budget, frame, keep)?;
    for (i, var) in fix.args.iter().enumerate() {
        if binds(var) {
            joined.set(*var, FrameColumn::Data(paced::column(run.budget, &goal.cols[i], &pairs.right)?));
        }
    }
    if let Some(mark) = tables.mark {
        joined.marks = vec![SOUND; joined.rows];
        (0..joined.rows).for_each(|row| joined.mark(row, mark));
    }
    Ok(joined)
}

/// Runs the rules until they reach a fixpoint. With `may_give_up`, returns false once they mostly repeat visits.
fn saturate(
    run: Execution<'_, '_>,
    plan: &FixpointPlan,
    tables: &mut RuleTables,
    first: bool,
    may_give_up: bool,
) -> Result<bool, Error> {
    if first {
        for rule in plan.rules.iter().filter(|rule| rule.delta.is_none()) {
            fire(run, rule, tables)?;
        }
    }
    let mut round = 0_u64;
    loop {
        run.budget.check()?;
        round += 1;
        if may_give_up
            && round >= FIRST_CHECKED_ROUND
            && round.is_power_of_two()
            && tables.are_repetitive(run.budget)?
        {
            return Ok(false);
        }
        let grown: Vec<bool> = tables.tables.iter_mut().map(RuleTable::advance).collect();
        if !grown.contains(&true) {
            return Ok(true);
        }
        for rule in &plan.rules {
            if rule.delta.is_some_and(|table| grown[table]) {
                fire(run, rule, tables)?;
            }
        }
        run.budget.check_bytes(tables.bytes())?;
    }
}

fn fire(run: Execution<'_, '_>, rule: &FixpointRule, tables: &mut RuleTables) -> Result<(), Error> {
    let inner = Execution { budget: run.budget, context: run.context, tables: Some(tables) };
    let found = collect(inner, &rule.body, run.context.constants.clone())?;
    if found.rows == 0 {
        return Ok(());
    }
    let mark = found.marks.iter().copied().min().filter(|mark| *mark != SOUND);
    let cols = found.all_bound(&rule.head)?;
    tables.tables[rule.table].insert(run.budget, &cols, found.rows)?;
    if let Some(mark) = mark {
        tables.mark = Some(tables.mark.map_or(mark, |known| known.min(mark)));
    }
    Ok(())
}
