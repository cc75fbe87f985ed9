//! The transitive closure step. It starts from whichever end is bound, or computes the whole closure.

mod graph;

use std::sync::Arc;

use annals_db::CompactSort;
use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::plan::steps::ClosureStep;
use crate::run::closure::graph::{Direction, Graph, whole};
use crate::run::context::Execution;
use crate::run::paced::{self, RowPairs};
use crate::run::pipeline::BatchOperator;
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// A join with a transitive closure. Results are cached across batches.
pub(crate) struct ClosureJoin {
    /// the number of the step that the pairs are charged to
    id: usize,
    closure: Arc<ClosureStep>,
    graph: Option<Graph>,
    reached: FxHashMap<u32, Arc<Vec<u32>>>,
    /// the size of `reached`
    reached_bytes: usize,
    /// the whole closure
    pairs: Option<DataFrame>,
}

impl ClosureJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, closure: Arc<ClosureStep>) -> ClosureJoin {
        ClosureJoin { id, closure, graph: None, reached: FxHashMap::default(), reached_bytes: 0, pairs: None }
    }

    /// Both ends free: the cross product of the rows and all pairs.
    fn free(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let closure = &*self.closure;
        let pairs = match &mut self.pairs {
            Some(known) => known,
            none => none.insert(whole(run, closure, self.id)?),
        };
        let rows = pairs.rows;
        if rows == 0 {
            return Ok(DataFrame::empty(frame.cols.len()));
        }
        if !keep.has(closure.from) && !keep.has(closure.to) {
            let every: Vec<u32> = (0..frame.rows as u32).collect();
            return Ok(frame.select(&every, keep));
        }
        let [FrameColumn::Data(from), FrameColumn::Data(to)] = &pairs.cols[..] else {
            return Err(Error::new(Code::Internal, "a transitive closure requires two columns"));
        };
        let mut joined = DataFrame::empty(frame.cols.len());
        if frame.rows == 1 {
            joined = paced::gather(run.budget, &frame, &vec![0; rows], keep)?;
            set(&mut joined, closure.from, keep, || paced::copy(run.budget, from, 0))?;
            set(&mut joined, closure.to, keep, || paced::copy(run.budget, to, 0))?;
            return Ok(joined);
        }
        let every: Vec<u32> = (0..rows as u32).collect();
        for row in 0..frame.rows as u32 {
            run.budget.moved(rows)?;
            let mut part = frame.gather(&vec![row; rows], keep);
            set(&mut part, closure.from, keep, || paced::column(run.budget, from, &every))?;
            set(&mut part, closure.to, keep, || paced::column(run.budget, to, &every))?;
            joined.append(part);
            run.budget.check_bytes(joined.bytes())?;
        }
        Ok(joined)
    }

    /// One end bound: joins each row with the nodes reachable from its value.
    fn bound(
        &mut self,
        run: Execution<'_, '_>,
        frame: DataFrame,
        direction: Direction,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let closure = &*self.closure;
        let (start, end) = match direction {
            Direction::Forward => (closure.from, closure.to),
            Direction::Backward => (closure.to, closure.from),
        };
        let graph = self.graph.get_or_insert_with(|| Graph::new(direction));
        let starts =
            graph.nodes.intern(frame.bound(start)?, if is_const(&frame, start) { 1 } else { frame.rows });
        if !run.budget.may_keep(self.reached_bytes) {
            (self.reached, self.reached_bytes) = Default::default();
        }
        for node in &starts {
            if !self.reached.contains_key(node) {
                let found = graph.reach(run, closure, *node)?;
                self.reached_bytes += size_of_val(&found[..]);
                run.budget.check_bytes(self.reached_bytes)?;
                self.reached.insert(*node, Arc::new(found));
            }
        }
        let of_row = |row: usize| if starts.len() == 1 { starts[0] } else { starts[row] };
        let mut pairs = RowPairs::new(!keep.has(end));
        for row in 0..frame.rows {
            pairs.add(run.budget, row as u32, &self.reached[&of_row(row)])?;
            run.budget.check_bytes(pairs.right.len() * 16)?;
        }
        let mut joined = pairs.rows(run.budget, frame, keep)?;
        let values = &graph.nodes.values;
        if keep.has(end) {
            joined.set(end, FrameColumn::Data(paced::column(run.budget, values, &pairs.right)?));
        }
        Ok(joined)
    }

    /// Both ends bound: keeps the rows whose second end is reachable from the first.
    fn test(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let closure = &*self.closure;
        let graph = self.graph.get_or_insert_with(|| Graph::new(Direction::Forward));
        let rows_of = |var| if is_const(&frame, var) { 1 } else { frame.rows };
        let from = graph.nodes.intern(frame.bound(closure.from)?, rows_of(closure.from));
        let to = graph.nodes.intern(frame.bound(closure.to)?, rows_of(closure.to));
        let at = |nodes: &[u32], row: u32| if nodes.len() == 1 { nodes[0] } else { nodes[row as usize] };
        // The rows are grouped by their first end, so that only one set of reachable nodes is held at a time.
        let (mut by_start, mut rows) = (Vec::from_iter(0..frame.rows as u32), Vec::new());
        by_start.compact().sort_by_key(|row| at(&from, *row));
        for group in by_start.chunk_by(|x, y| at(&from, *x) == at(&from, *y)) {
            let reached: FxHashSet<u32> =
                graph.reach(run, closure, at(&from, group[0]))?.into_iter().collect();
            rows.extend(group.iter().copied().filter(|row| reached.contains(&at(&to, *row))));
        }
        rows.sort_unstable();
        Ok(frame.select(&rows, keep))
    }
}

/// Binds `var` if it is in `keep`.
fn set(
    frame: &mut DataFrame,
    var: VarId,
    keep: &VarSet,
    column: impl FnOnce() -> Result<DatumColumn, Error>,
) -> Result<(), Error> {
    if keep.has(var) {
        frame.set(var, FrameColumn::Data(column()?));
    }
    Ok(())
}

fn is_const(frame: &DataFrame, var: VarId) -> bool {
    matches!(frame.col(var), FrameColumn::Const(_))
}

impl BatchOperator for ClosureJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        match self.closure.bound {
            (false, false) => self.free(run, frame, keep),
            (true, false) => self.bound(run, frame, Direction::Forward, keep),
            (false, true) => self.bound(run, frame, Direction::Backward, keep),
            (true, true) => self.test(run, frame, keep),
        }
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        let ends = vec![self.closure.from, self.closure.to];
        (ends.clone(), ends)
    }
}
