//! The state that all operators of a run share, apart from the budget: data sources, constants and intermediate
//! results.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, SOUND};
use crate::run::budget::Budget;
use crate::run::exists::extremum::FarthestSolutions;
use crate::run::fixpoint::RuleTables;
use crate::run::nested::NestedQueries;
use crate::run::resources::Resources;
use crate::run::shared_tables::SharedTables;
use crate::sources::QuerySources;
use crate::values::datum::DatumColumn;

/// Rows of an input that is a collection or a relation.
#[derive(Clone, Debug, Default)]
pub(crate) struct InputRows {
    /// how many
    pub rows: usize,
    /// by slot, then the resolved forms
    pub cols: Vec<DatumColumn>,
}

/// By number of input; queries have few.
pub(crate) type InputList = SmallVec<[Option<Arc<InputRows>>; 4]>;

/// What binding makes of the arguments.
pub(crate) struct BoundArguments<'a> {
    /// by source number
    pub sources: QuerySources<'a>,
    /// one row with the value of each fixed variable
    pub fixed: DataFrame,
    /// by number of input
    pub inputs: InputList,
    /// an input names nothing: there are no rows
    pub nothing: bool,
}

/// What a run reads, and what its operators share.
pub(crate) struct RunContext<'a> {
    /// by number
    pub sources: QuerySources<'a>,
    /// one row with every constant
    pub constants: DataFrame,
    /// by number of input
    pub inputs: InputList,
    /// the first error of each call that failed on a row
    pub errors: RefCell<BTreeMap<u32, Error>>,
    /// once a step has one
    pub tables: OnceCell<Arc<SharedTables>>,
    /// cores and disk, where some were lent
    pub resources: Option<Arc<Resources>>,
    /// the result drops repeats whatever the plan says, so steps may let some pass
    pub tolerates_repeats: bool,
    /// how often a join has scanned a side that it cannot hold
    pub rescans: Cell<u32>,
    /// what decides comparisons with the greatest or least, by number of step
    pub farthest: RefCell<FxHashMap<usize, FarthestSolutions>>,
    /// runs nested queries
    pub nested: Box<dyn NestedQueries + 'a>,
}

/// What operators are given.
#[derive(Clone, Copy)]
pub(crate) struct Execution<'e, 'a> {
    /// what may be used
    pub budget: &'e Budget<'a>,
    /// what is read
    pub context: &'e RunContext<'a>,
    /// within a recursive rule: its tables
    pub tables: Option<&'e RuleTables>,
}

impl<'a> RunContext<'a> {
    /// Before any step has run.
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

    /// For another thread of the same run.
    pub(crate) fn fork(&self) -> RunContext<'_> {
        let (sources, fixed, inputs) = (self.sources.clone(), self.constants.clone(), self.inputs.clone());
        let bound = BoundArguments { sources, fixed, inputs, nothing: false };
        RunContext {
            tables: self.tables().clone().into(),
            ..RunContext::new(bound, self.nested.fork(), self.resources.clone())
        }
    }

    /// What steps build once.
    pub(crate) fn tables(&self) -> &Arc<SharedTables> {
        self.tables.get_or_init(Arc::default)
    }

    /// Remembers why call number `call` failed, if it is the first time.
    pub(crate) fn fail(&self, call: u32, error: Error) {
        self.errors.borrow_mut().entry(call).or_insert(error);
    }

    /// Refuses rows with these marks if a call failed in one of them.
    ///
    /// # Errors
    /// Of the first call that failed.
    pub(crate) fn refuse_failed(&self, marks: &[u32]) -> Result<(), Error> {
        let Some(mark) = marks.iter().copied().min().filter(|mark| *mark != SOUND) else { return Ok(()) };
        let error = self.errors.borrow().get(&mark).cloned();
        Err(error.unwrap_or_else(|| Error::new(Code::FunctionFailed, "a function failed on a row")))
    }
}
