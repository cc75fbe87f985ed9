//! The state that all operators of a run share, apart from the budget: data sources, constants and intermediate
//! results.

use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;

use annals_edn::Error;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, SOUND};
use crate::run::budget::Budget;
use crate::run::exists::extremum::FarthestSolutions;
use crate::run::failures::RowFailures;
use crate::run::fixpoint::RuleTables;
use crate::run::nested::NestedQueries;
use crate::run::resources::Resources;
use crate::run::shared_tables::SharedTables;
use crate::sources::QuerySources;
use crate::values::datum::DatumColumn;

/// Rows of an input that is a collection or a relation.
#[derive(Clone, Debug, Default)]
pub(crate) struct InputRows {
    /// the row count
    pub rows: usize,
    /// by slot, then the resolved forms
    pub cols: Vec<DatumColumn>,
}

/// Indexed by input number; queries have few inputs.
pub(crate) type InputList = SmallVec<Option<Arc<InputRows>>, 4>;

/// The arguments of a query after binding.
pub(crate) struct BoundArguments<'a> {
    /// by source number
    pub sources: QuerySources<'a>,
    /// one row with the value of each fixed variable
    pub fixed: DataFrame,
    /// by input number
    pub inputs: InputList,
    /// an input has no rows or a folded clause has no solution, so the result is empty
    pub nothing: bool,
    /// an assumption of the rewritten query does not hold, so the variables are those of its fallback form
    pub fallback: bool,
}

/// The data sources of a run, and the state that its operators share.
pub(crate) struct RunContext<'a> {
    /// by source number
    pub sources: QuerySources<'a>,
    /// one row with every constant
    pub constants: DataFrame,
    /// by input number
    pub inputs: InputList,
    /// the errors of the rows on which a call failed
    pub errors: RefCell<RowFailures>,
    /// created on first use
    pub tables: OnceCell<Arc<SharedTables>>,
    /// shared cores and spill space, if the caller provided them
    pub resources: Option<Arc<Resources>>,
    /// the result is deduplicated regardless of the plan, so steps may let duplicates through
    pub tolerates_repeats: bool,
    /// the number of times that a hash join has rescanned a build side that does not fit in memory
    pub rescans: Cell<u32>,
    /// the cached extrema of extremum steps, by step number
    pub farthest: RefCell<FxHashMap<usize, FarthestSolutions>>,
    /// runs nested queries
    pub nested: Box<dyn NestedQueries + 'a>,
}

/// The execution state passed to operators.
#[derive(Clone, Copy)]
pub(crate) struct Execution<'e, 'a> {
    /// the limits and usage
    pub budget: &'e Budget<'a>,
    /// the sources and shared state
    pub context: &'e RunContext<'a>,
    /// within a recursive rule: its tables
    pub tables: Option<&'e RuleTables>,
}

impl<'a> RunContext<'a> {
    /// Creates the context of a run that has not started.
    pub(crate) fn new(
        bound: BoundArguments<'a>,
        nested: Box<dyn NestedQueries + 'a>,
        resources: Option<Arc<Resources>>,
    ) -> RunContext<'a> {
        let BoundArguments { sources, fixed: constants, inputs, .. } = bound;
        let (errors, tables, farthest) = Default::default();
        RunContext {
            sources,
            constants,
            inputs,
            errors,
            tables,
            resources,
            tolerates_repeats: false,
            rescans: Cell::new(0),
            farthest,
            nested,
        }
    }

    /// Creates a context for another thread of the same run.
    pub(crate) fn fork(&self) -> RunContext<'_> {
        let (sources, fixed, inputs) = (self.sources.clone(), self.constants.clone(), self.inputs.clone());
        let bound = BoundArguments { sources, fixed, inputs, nothing: false, fallback: false };
        RunContext {
            tables: self.tables().clone().into(),
            ..RunContext::new(bound, self.nested.fork(), self.resources.clone())
        }
    }

    /// The tables that are built once per run.
    pub(crate) fn tables(&self) -> &Arc<SharedTables> {
        self.tables.get_or_init(Arc::default)
    }

    /// Records that call number `call` failed on a row, and returns the mark for that row.
    pub(crate) fn fail(&self, call: u32, error: Error) -> u32 {
        self.errors.borrow_mut().add(call, error)
    }

    /// Fails if any of `marks` records a failed call.
    ///
    /// # Errors
    /// The error of the lowest-numbered failed call.
    pub(crate) fn refuse_failed(&self, marks: &[u32]) -> Result<(), Error> {
        let Some(mark) = marks.iter().copied().min().filter(|mark| *mark != SOUND) else { return Ok(()) };
        Err(self.errors.borrow().error(mark))
    }
}
