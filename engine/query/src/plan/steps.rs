//! The physical plan: pipelines of steps that process batches of rows.
//!
//! A pipeline passes seed rows through its steps. For the whole query, the seed is one row of constants. Every step
//! preserves the order of its input, so the order of the first scan is the order of the output. Steps can contain
//! pipelines: the build side of a hash join, the body of a `not`, the branches of an `or` and the rules of a fixpoint.
//!
//! Reading order: [`build`] (steps from an order of nodes), [`distinctness`] (proofs that rows are distinct), and
//! [`magic_sets`] and [`tail_recursion`] (recursive rules).

mod build;
mod distinctness;
mod magic_sets;
mod tail_recursion;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::Index;

use super::logical::extremum::ExtremumTest;
use super::logical::{AttributeTerm, Call, ClauseId, DataPattern, InputPattern, TuplePattern};
use crate::plan::logical::TableDelta;
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// How a whole query runs.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// what makes the rows
    pub root: Pipeline,
    /// the variable by which the rows arrive in ascending index order
    pub lead: Option<VarId>,
    /// rows are distinct by the variables that are kept
    pub distinct: bool,
    /// rows are distinct by `lead` alone
    pub single: bool,
    /// how many variables, those that only the plan has included
    pub width: usize,
    /// how many steps, those of inner pipelines included: the numbers of counters
    pub steps: usize,
}

impl Plan {
    /// Of a query that has no rows.
    pub(crate) fn nothing() -> Plan {
        let root = Pipeline::default();
        Plan { root, lead: None, distinct: true, single: false, width: 0, steps: 0 }
    }
}

/// Steps, first to last.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pipeline {
    /// shared with the operators that run them
    pub steps: Vec<Arc<Step>>,
    /// rows it is thought to make
    pub rows: f64,
    /// what it is thought to cost, nanoseconds
    pub cost: f64,
}

/// One step.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// number of its counters
    pub id: usize,
    /// what it does
    pub kind: StepKind,
    /// variables that are still needed after it
    pub keep: VarSet,
    /// rows it is thought to make
    pub rows: f64,
    /// what it is thought to cost by itself, nanoseconds
    pub cost: f64,
    /// the clause it comes from
    pub origin: ClauseId,
}

/// What a step does. The operator that does it shares what is said here.
#[derive(Clone, Debug)]
pub(crate) enum StepKind {
    /// joins every row with a scan of the pattern that its constants restrict
    Scan(Arc<ScanStep>),
    /// joins with what the source finds by the bound variables
    Lookup(Arc<LookupStep>),
    /// joins with the rows of an input
    Rows(Arc<InputPattern>),
    /// joins with the rows of another pipeline, by the variables that both bind
    Hash(Arc<HashStep>),
    /// keeps rows in which both are identical, or gives one the value of the other
    Same(VarId, VarId),
    /// keeps rows for which a predicate holds
    Filter(Arc<Call>),
    /// binds what a function returns
    Bind(Arc<BindStep>),
    /// keeps one row of those that are identical in what is kept
    Distinct(Arc<[VarId]>),
    /// keeps rows for which the body has no solution
    Not(Arc<NotStep>),
    /// keeps rows for which one of several bodies has a solution
    Exists(Arc<ExistsStep>),
    /// keeps rows by whether a body has a solution that is greater, or less
    Extremum(Arc<ExtremumStep>),
    /// joins with the union of the branches
    Union(Arc<UnionStep>),
    /// joins with the result of a recursive rule
    Fixpoint(Arc<FixpointStep>),
    /// joins with the transitive closure of a relation
    Closure(Arc<ClosureStep>),
    /// within a recursive rule: joins with the rows of a table
    Table(Arc<TableStep>),
}

/// A scan of a database or a relation.
#[derive(Clone, Debug)]
pub(crate) struct ScanStep {
    /// what is read
    pub pattern: ScanPattern,
    /// which index, for a database
    pub index: Index,
    /// bounds of the value, as variables that are fixed
    pub bounds: (Bound<VarId>, Bound<VarId>),
}

/// A pattern on either kind of source.
#[derive(Clone, Debug)]
pub(crate) enum ScanPattern {
    /// on a database
    Data(DataPattern),
    /// on a relation
    Tuple(TuplePattern),
}

/// A batched look-up in a database.
#[derive(Clone, Debug)]
pub(crate) struct LookupStep {
    /// what is read
    pub pattern: DataPattern,
    /// by what
    pub by: LookupBy,
    /// the variable that stands there
    pub key: VarId,
    /// one key may have very many rows
    pub many: bool,
}

/// What a look-up starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupBy {
    /// the entity
    Entity,
    /// the value
    Value,
    /// the attribute
    Attribute,
    /// the transaction
    Transaction,
}

impl LookupBy {
    /// The variable that stands there in `pattern`.
    pub(crate) fn key(self, pattern: &DataPattern) -> Option<VarId> {
        match (self, &pattern.a) {
            (LookupBy::Entity, _) => pattern.e,
            (LookupBy::Value, _) => pattern.v,
            (LookupBy::Transaction, _) => pattern.tx,
            (LookupBy::Attribute, AttributeTerm::Var(var)) => Some(*var),
            (LookupBy::Attribute, _) => None,
        }
    }
}

/// A call whose result is bound.
#[derive(Clone, Debug)]
pub(crate) struct BindStep {
    /// what is called
    pub call: Call,
    /// what its result becomes
    pub binding: Binding,
}

/// A hash join: the other pipeline is run once, on the constants alone.
#[derive(Clone, Debug)]
pub(crate) struct HashStep {
    /// makes the rows of the table
    pub build: Pipeline,
    /// joined by
    pub keys: Vec<VarId>,
    /// added
    pub outs: Vec<VarId>,
}

/// An anti-join: the body runs on the distinct join values.
#[derive(Clone, Debug)]
pub(crate) struct NotStep {
    /// bound outside, and what the body is seeded with
    pub join: Vec<VarId>,
    /// numbers the seeds
    pub seed: VarId,
    /// what must have no solution
    pub body: Pipeline,
}

/// An anti-join or semi-join of which only the solution farthest beyond matters: the body runs on the distinct join
/// values.
#[derive(Clone, Debug)]
pub(crate) struct ExtremumStep {
    /// bound outside, and what the body is seeded with
    pub join: Vec<VarId>,
    /// numbers the seeds
    pub seed: VarId,
    /// makes the solutions
    pub body: Pipeline,
    /// what a solution must pass beside a row
    pub test: ExtremumTest,
    /// rows stay that have one; else those that have none
    pub wanted: bool,
}

/// A semi-join: the bodies run on the distinct join values.
#[derive(Clone, Debug)]
pub(crate) struct ExistsStep {
    /// bound outside, and what the bodies are seeded with
    pub join: Vec<VarId>,
    /// numbers the seeds
    pub seed: VarId,
    /// one of which must have a solution
    pub bodies: Vec<Pipeline>,
    /// nothing in them can fail: the first solution is enough
    pub sure: bool,
}

/// A union: the branches run on the distinct values of what is bound.
#[derive(Clone, Debug)]
pub(crate) struct UnionStep {
    /// bound outside
    pub bound: Vec<VarId>,
    /// bound by the branches
    pub outs: Vec<VarId>,
    /// numbers the seeds
    pub seed: VarId,
    /// one a branch
    pub branches: Vec<Pipeline>,
}

/// A recursive rule, by semi-naive iteration from the values of its bound arguments.
#[derive(Clone, Debug)]
pub(crate) struct FixpointStep {
    /// rules of tables
    pub program: Arc<FixpointPlan>,
    /// arguments, in order
    pub args: Vec<VarId>,
    /// which of them are bound at the call
    pub bound: Vec<bool>,
}

/// Tables and the rules that fill them. Table 0 is the goal.
#[derive(Clone, Debug)]
pub(crate) struct FixpointPlan {
    /// columns of each table
    pub arities: Vec<usize>,
    /// the table of the goal's demand, seeded with the bound arguments
    pub demand: Option<usize>,
    /// what fills them
    pub rules: Vec<FixpointRule>,
}

/// One way to fill a table.
#[derive(Clone, Debug)]
pub(crate) struct FixpointRule {
    /// which table
    pub table: usize,
    /// its columns
    pub head: Vec<VarId>,
    /// makes rows that bind the head
    pub body: Pipeline,
    /// the table whose newest rows it reads; without one it runs in the first round only
    pub delta: Option<usize>,
}

/// Within a recursive rule: a table, whole or what the last round added.
#[derive(Clone, Debug)]
pub(crate) struct TableStep {
    /// which table
    pub table: usize,
    /// its columns
    pub args: Vec<VarId>,
    /// which part
    pub part: TableDelta,
    /// those of `args` that are bound before
    pub keys: Vec<VarId>,
}

/// A transitive closure.
#[derive(Clone, Debug)]
pub(crate) struct ClosureStep {
    /// reached from
    pub from: VarId,
    /// reached
    pub to: VarId,
    /// which ends are bound before
    pub bound: (bool, bool),
    /// the relation
    pub edge: Edge,
}

/// The relation whose closure is taken.
#[derive(Clone, Debug)]
pub(crate) enum Edge {
    /// a reference attribute
    Attribute(DataPattern),
    /// any conjunction of two ends
    Body(Box<EdgeBody>),
}

/// A relation that is a conjunction, as the pipelines that find its pairs.
#[derive(Clone, Debug)]
pub(crate) struct EdgeBody {
    /// its ends
    pub ends: (VarId, VarId),
    /// seeded with the first end
    pub forward: Pipeline,
    /// seeded with the second end
    pub backward: Pipeline,
    /// seeded with nothing
    pub whole: Pipeline,
}
