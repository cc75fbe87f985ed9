//! Joins with in-memory rows: hash joins, inputs and the tables of recursive rules.

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn, SOUND, is_identity, selected};
use crate::batches::identity::packed;
use crate::batches::key_table::{KeyTable, NONE, RowGroups};
use crate::batches::pace;
use crate::plan::logical::{InputPattern, TableDelta};
use crate::plan::steps::{HashStep, TableStep};
use crate::run::context::Execution;
use crate::run::paced::{self, GatheredRows, RowPairs};
use crate::run::pipeline::{BatchOperator, RunningPipeline};
use crate::values::variable::{VarId, VarSet};

/// The build side of a join, indexed by key.
pub(crate) struct JoinTable {
    rows: DataFrame,
    keys: Vec<VarId>,
    table: KeyTable,
    /// `None` if the keys are unique, so that the id of a key is its row
    groups: Option<RowGroups>,
}

impl JoinTable {
    /// Indexes `rows` by `keys`.
    pub(crate) fn new(run: Execution<'_, '_>, rows: DataFrame, keys: Vec<VarId>) -> Result<JoinTable, Error> {
        let mut table = KeyTable::new(keys.len());
        let mut ids = Vec::with_capacity(rows.rows);
        let cols = rows.all_bound(&keys)?;
        if !keys.is_empty() {
            pace::insert(&run.budget.pace(), &mut table, &cols, rows.rows, |_, id, _| ids.push(id))?;
        }
        let group = || RowGroups::new(&ids, table.len(), &run.budget.pace());
        let groups = (table.len() < ids.len()).then(group).transpose()?;
        Ok(JoinTable { rows, keys, table, groups })
    }

    /// Probes the table with `frame` and adds `outs`. If none of them is kept, this is a semi-join.
    pub(crate) fn join(
        &self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        outs: &[VarId],
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let once = self.rows.marks.is_empty() && !outs.iter().any(|var| keep.has(*var));
        let pairs = self.pairs(run, &frame, once)?;
        if once {
            return pairs.rows(run.budget, frame, keep);
        }
        run.budget.check_bytes(pairs.left.len() * 16)?;
        if self.rows.marks.is_empty() && pairs.left.len() == frame.rows && is_identity(&pairs.left) {
            frame.keep(keep);
            for var in outs.iter().filter(|var| keep.has(**var)) {
                frame.set(*var, paced::frame_column(run.budget, self.rows.col(*var), &pairs.right)?);
            }
            return Ok(frame);
        }
        paired(run, &frame, &self.rows, &pairs, outs, keep)
    }

    fn pairs(&self, run: Execution<'_, '_>, frame: &DataFrame, once: bool) -> Result<RowPairs, Error> {
        let mut pairs = RowPairs::new(once);
        if self.keys.is_empty() {
            let matches = if once { self.rows.rows.min(1) } else { self.rows.rows };
            run.budget.check_bytes(frame.rows.saturating_mul(matches).saturating_mul(8))?;
            for row in 0..frame.rows as u32 {
                pairs.add_range(run.budget, row, 0, matches as u32)?;
            }
            return Ok(pairs);
        }
        let cols = frame.all_bound(&self.keys)?;
        let ids = self.table.find(&cols, frame.rows);
        let Some(groups) = self.groups.as_ref().filter(|_| !once) else {
            pairs.left = selected(ids.iter().map(|id| *id != NONE));
            if !once {
                pairs.right = pairs.left.iter().map(|row| ids[*row as usize]).collect();
            }
            return Ok(pairs);
        };
        for (row, id) in ids.iter().enumerate().filter(|(_, id)| **id != NONE) {
            let matches = groups.of(*id);
            run.budget.check_size(pairs.left.len() + matches.len(), 0)?;
            pairs.add(run.budget, row as u32, matches)?;
        }
        Ok(pairs)
    }
}

/// Materializes the `pairs` of rows from `frame` and `other`, taking `outs` from `other`.
pub(crate) fn paired(
    run: Execution<'_, '_>,
    frame: &DataFrame,
    other: &DataFrame,
    pairs: &RowPairs,
    outs: &[VarId],
    keep: &VarSet,
) -> Result<DataFrame, Error> {
    let mut joined = paced::gather(run.budget, frame, &pairs.left, keep)?;
    for var in outs.iter().filter(|var| keep.has(**var)) {
        joined.set(*var, paced::frame_column(run.budget, other.col(*var), &pairs.right)?);
    }
    if !other.marks.is_empty() {
        joined.marks.resize(joined.rows, SOUND);
        for (mark, row) in joined.marks.iter_mut().zip(&pairs.right) {
            *mark = (*mark).min(other.marks[*row as usize]);
        }
    }
    Ok(joined)
}

/// A hash join. The build side runs when the first rows arrive, once per run even if the join is opened repeatedly.
///
/// A build side that does not fit in memory is not spilled. It is rescanned for every large batch, and only the rows
/// that match the batch are retained.
pub(crate) struct HashJoin {
    /// the step number, under which the run caches the build side
    id: usize,
    hash: Arc<HashStep>,
    /// set on first use
    build: Option<Option<Arc<JoinTable>>>,
}

impl HashJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, hash: Arc<HashStep>) -> HashJoin {
        HashJoin { id, hash, build: None }
    }

    /// The whole build side, or `None` if it is too large.
    fn whole(&self, run: Execution<'_, '_>) -> Result<Option<JoinTable>, Error> {
        let has_choice = run.context.resources.is_some() && !self.hash.keys.is_empty();
        let mut all = GatheredRows::default();
        let mut scan = RunningPipeline::new(&self.hash.build, run.context.constants.clone(), None);
        scan.expect_to_finish();
        while let Some(frame) = scan.next(run)? {
            let bytes = if has_choice { all.most_bytes() + frame.bytes() } else { 0 };
            if bytes > run.budget.ctx.limits.bytes {
                return Ok(None);
            }
            run.budget.check_bytes(bytes)?;
            all.add(run.budget, frame)?;
        }
        self.indexed(run, all).map(Some)
    }

    /// The rows of the build side that match the keys of `frame`.
    fn matching(&self, run: Execution<'_, '_>, frame: &DataFrame) -> Result<JoinTable, Error> {
        run.context.rescans.update(|rescans| rescans + 1);
        let keys = &self.hash.keys;
        let (mut wanted, mut all) = (KeyTable::new(keys.len()), GatheredRows::default());
        pace::insert(&run.budget.pace(), &mut wanted, &frame.all_bound(keys)?, frame.rows, |_, _, _| {})?;
        let mut scan = RunningPipeline::new(&self.hash.build, run.context.constants.clone(), None);
        scan.expect_to_finish();
        while let Some(other) = scan.next(run)? {
            let ids = wanted.find(&other.all_bound(keys)?, other.rows);
            all.add(run.budget, other.gather_all(&selected(ids.iter().map(|id| *id != NONE))))?;
        }
        self.indexed(run, all)
    }

    fn indexed(&self, run: Execution<'_, '_>, rows: GatheredRows) -> Result<JoinTable, Error> {
        let rows =
            rows.whole(run.budget)?.unwrap_or_else(|| DataFrame::empty(run.context.constants.cols.len()));
        JoinTable::new(run, rows, self.hash.keys.clone())
    }
}

impl BatchOperator for HashJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        if self.build.is_none() {
            self.build = Some(run.context.tables().joins.get(self.id, || self.whole(run))?);
        }
        let build = match &self.build {
            Some(Some(whole)) => whole,
            _ => &self.matching(run, &frame)?,
        };
        if build.rows.rows == 0 {
            return Ok(DataFrame::empty(frame.cols.len()));
        }
        build.join(run, frame, &self.hash.outs, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.hash.keys.clone(), self.hash.outs.clone())
    }
}

/// A join with the rows of an input.
pub(crate) struct InputJoin {
    input: Arc<InputPattern>,
    build: Option<(JoinTable, Vec<VarId>)>,
}

impl InputJoin {
    /// Creates the operator for an input that is a collection or a relation.
    pub(crate) fn new(input: Arc<InputPattern>) -> InputJoin {
        InputJoin { input, build: None }
    }
}

/// Indexes the rows of `input` by the variables that `frame` binds. Also returns the variables that they add.
fn indexed(
    run: Execution<'_, '_>,
    input: &InputPattern,
    frame: &DataFrame,
) -> Result<(JoinTable, Vec<VarId>), Error> {
    let Some(Some(rows)) = run.context.inputs.get(input.input) else {
        return Err(Error::new(Code::Internal, "a joined input is not bound"));
    };
    let mut held = DataFrame::empty(frame.cols.len());
    held.rows = rows.rows;
    let vars = input.slots.iter().copied().chain(input.resolved.iter().map(|(_, _, var)| Some(*var)));
    for (var, col) in vars.zip(&rows.cols) {
        if let Some(var) = var {
            held.set(var, packed(col.clone()));
        }
    }
    let bound = |var: &VarId| !matches!(frame.col(*var), FrameColumn::Absent);
    let (keys, outs): (Vec<VarId>, Vec<VarId>) = input.vars().partition(|var| bound(var));
    Ok((JoinTable::new(run, held, keys)?, outs))
}

impl BatchOperator for InputJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let (build, outs) = match &mut self.build {
            Some(known) => known,
            none => none.insert(indexed(run, &self.input, &frame)?),
        };
        build.join(run, frame, outs, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.input.vars().collect(), self.input.vars().collect())
    }
}

/// The positions of `keys` among the arguments of a rule.
pub(super) fn argument_positions(args: &[VarId], keys: &[VarId]) -> Result<Vec<usize>, Error> {
    let position = |key: &VarId| {
        let found = args.iter().position(|arg| arg == key);
        found.ok_or_else(|| Error::new(Code::Internal, "a join variable is not an argument of the rule"))
    };
    keys.iter().map(position).collect()
}

/// A join with part of a table of the recursive rule that is being evaluated.
pub(crate) struct TableJoin {
    read: Arc<TableStep>,
}

impl TableJoin {
    /// Creates the operator for a table step.
    pub(crate) fn new(read: Arc<TableStep>) -> TableJoin {
        TableJoin { read }
    }
}

impl BatchOperator for TableJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let read = &*self.read;
        let tables = run.tables.ok_or_else(|| {
            Error::new(Code::Internal, "a table was read outside the recursive rule that populates it")
        })?;
        let table = &tables.tables[read.table];
        let (from, to) = match read.part {
            TableDelta::Old => (0, table.old),
            TableDelta::Delta => (table.old, table.seen),
            TableDelta::Whole => (0, table.seen),
        };
        let binds = |var: &VarId| keep.has(*var) && !read.keys.contains(var);
        let mut pairs = RowPairs::new(!read.args.iter().any(binds));
        let positions: Vec<usize> = argument_positions(&read.args, &read.keys)?;
        if positions.is_empty() {
            for row in 0..frame.rows as u32 {
                pairs.add_range(run.budget, row, from as u32, to as u32)?;
            }
        } else {
            let cols = frame.all_bound(&read.keys)?;
            tables.probe(read.table, &positions, &cols, frame.rows, |row, matches| {
                let start = matches.partition_point(|&id| (id as usize) < from);
                let end = matches.partition_point(|&id| (id as usize) < to);
                pairs.add(run.budget, row, &matches[start..end])
            })?;
        }
        run.budget.check_bytes(pairs.left.len() * 16)?;
        let mut joined = pairs.rows(run.budget, frame, keep)?;
        for (i, var) in read.args.iter().enumerate() {
            if binds(var) {
                joined.set(*var, FrameColumn::Data(paced::column(run.budget, &table.cols[i], &pairs.right)?));
            }
        }
        Ok(joined)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.read.keys.clone(), self.read.args.clone())
    }
}
