//! The physical plan: pipelines of steps that process batches of rows.
//!
//! A pipeline passes seed rows through its steps. For the whole query, the seed is one row of constants. Except for
//! sort, order and window steps, every step preserves the order of its input, so the first scan orders the output. Steps can contain
//! pipelines: the build side of a hash join, the body of a `not`, the branches of an `or` and the rules of a fixpoint.
//!
//! Reading order: [`build`] (steps from an order of nodes), [`intersections`] (cyclic patterns), [`seeded`] (nested bodies), [`unread`] (columns that an aggregate ignores), [`distinctness`]
//! (proofs that rows are distinct), [`scales`] (equal decimals), and [`magic_sets`], [`counters`] and [`tail_recursion`] (recursive rules).

mod build;
mod counters;
mod distinctness;
mod intersections;
mod magic_sets;
mod scales;
mod seeded;
mod tail_recursion;
pub(crate) mod unread;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::Index;

use super::logical::extremum::ExtremumTest;
use super::logical::{AttributeTerm, Call, ClauseId, DataPattern, InputPattern, TuplePattern};
use crate::plan::logical::TableDelta;
use crate::syntax::ast::Binding;
use crate::syntax::window::Window;
use crate::values::variable::{VarId, VarSet};
pub(crate) use build::BuiltPipeline;

/// The number of rows that a sort step sorts at once.
pub(crate) const SORTED_ROWS: usize = 1 << 19;

/// The physical plan of a query.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// the top-level pipeline
    pub root: Pipeline,
    /// the result's first sort variable, if the rows arrive in its order
    pub lead: Option<VarId>,
    /// the scan is ascending in `lead`, so it can start at any of its values
    pub resumable: bool,
    /// rows are distinct on the output variables
    pub distinct: bool,
    /// rows are distinct on `lead` alone
    pub single: bool,
    /// the variables that are constant for the whole run
    pub fixed: VarSet,
    /// the number of variables, including those added by the planner
    pub width: usize,
    /// the number of steps, including those of nested pipelines; each has its own counters
    pub steps: usize,
    /// for a page plan: the plan that takes over if this one does not find enough rows
    pub fallback: Option<Arc<Plan>>,
    /// it omits the rows whose `lead` is nil, so the fallback takes over when it ends
    pub is_partial: bool,
}

impl Plan {
    /// The plan of a query with an empty result.
    pub(crate) fn nothing() -> Plan {
        let root = Pipeline::default();
        Plan {
            root,
            lead: None,
            resumable: false,
            distinct: true,
            single: false,
            fixed: VarSet::default(),
            width: 0,
            steps: 0,
            fallback: None,
            is_partial: false,
        }
    }
}

/// Steps, first to last.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pipeline {
    /// shared with the operators that run them
    pub steps: Vec<Arc<Step>>,
    /// the estimated output cardinality
    pub rows: f64,
    /// the estimated cost in nanoseconds
    pub cost: f64,
}

/// One step.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// the index of its counters
    pub id: usize,
    /// the operation
    pub kind: StepKind,
    /// variables that are still needed after it
    pub keep: VarSet,
    /// the estimated output cardinality
    pub rows: f64,
    /// the estimated cost of this step alone, in nanoseconds
    pub cost: f64,
    /// the clause it comes from
    pub origin: ClauseId,
}

/// The operation of a step. The payload is shared with the operator that executes it.
#[derive(Clone, Debug)]
pub(crate) enum StepKind {
    /// joins every row with a scan of the pattern, restricted by its constants
    Scan(Arc<ScanStep>),
    /// joins by looking up the bound variables in the source
    Lookup(Arc<LookupStep>),
    /// joins with the values that several edge patterns have in common, or tests edges whose ends are both bound
    Intersect(Arc<IntersectStep>),
    /// joins with a range of an index whose bounds are in the row
    Range(Arc<RangeStep>),
    /// joins with the rows of an input
    Rows(Arc<InputPattern>),
    /// joins with the rows of another pipeline on their common variables
    Hash(Arc<HashStep>),
    /// joins with the rows of another pipeline that may satisfy some conditions
    Conditions(Arc<ConditionStep>),
    /// keeps rows in which both are identical, or binds one to the value of the other
    Same(VarId, VarId),
    /// keeps rows for which a predicate holds
    Filter(Arc<Call>),
    /// binds what a function returns
    Bind(Arc<BindStep>),
    /// removes rows that are duplicates on `vars`; with `by_scale`, only if their decimals have the same scales
    Distinct { vars: Arc<[VarId]>, by_scale: bool },
    /// sorts rows by an entity, for the lookups that follow
    Sort(VarId),
    /// keeps the first rows in result order
    Order(Page),
    /// keeps rows for which the body has no solution
    Not(Arc<NotStep>),
    /// keeps rows for which one of several bodies has a solution
    Exists(Arc<ExistsStep>),
    /// filters rows by whether a body has a greater or lesser solution
    Extremum(Arc<ExtremumStep>),
    /// joins with the union of the branches
    Union(Arc<UnionStep>),
    /// joins with the solutions of its branch, if it has one, or else with nil; if there are variables, only where one of them is nil
    Optional(Arc<UnionStep>, Arc<[VarId]>),
    /// binds the result of a window, once it has all rows
    Window(Arc<WindowStep>),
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
    /// the pattern to read
    pub pattern: ScanPattern,
    /// which index, for a database
    pub index: Index,
    /// whether the order of that index matters, or the log is read instead
    pub method: ScanMethod,
    /// bounds of the value, as variables that are fixed
    pub bounds: (Bound<VarId>, Bound<VarId>),
    /// set if the scan produces the rows of a page
    pub page: Option<Page>,
}

/// How a scan of a database produces its rows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ScanMethod {
    /// in the order of its index
    InOrder,
    /// from its index, in any order
    AnyOrder,
    /// from the log, in the order of the transactions
    Log {
        /// bounds of the transaction, as variables that are fixed
        bounds: (Bound<VarId>, Bound<VarId>),
        /// the estimated rows of all those transactions, and of one
        rows: f64,
        rows_each: f64,
    },
}

/// The order and the batch sizes in which a page plan produces rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Page {
    /// the result's first sort variable, or the transaction whose instant that is
    pub key: VarId,
    /// `key` is a transaction
    pub is_by_transaction: bool,
    /// greatest first
    pub descending: bool,
    /// nil is greater than every value, instead of less
    pub nil_is_greatest: bool,
    /// the size of the first batch
    pub first: usize,
    /// the number of rows after which the fallback takes over
    pub most: usize,
    /// a composite that the scan reads instead of its pattern's attribute, and the tuple of its leading slots
    pub composite: Option<(annals_db::AttrId, VarId)>,
}

/// A pattern on either kind of source.
#[derive(Clone, Debug)]
pub(crate) enum ScanPattern {
    /// on a database
    Data(DataPattern),
    /// on a relation
    Tuple(TuplePattern),
}

/// A batched lookup in a database.
#[derive(Clone, Debug)]
pub(crate) struct LookupStep {
    /// the pattern to read
    pub pattern: DataPattern,
    /// the key position
    pub by: LookupBy,
    /// the variable in the key position
    pub key: VarId,
    /// one key may match very many rows
    pub many: bool,
    /// the estimated number of input rows
    pub keys: f64,
    /// if the transaction is bound too: the cost of one entity's versions, in datoms of the log
    pub entity_cost: Option<f64>,
}

/// Patterns on reference attributes that connect one variable to bound variables. None of them has a transaction or an
/// operation term, or reads a history view.
#[derive(Clone, Debug)]
pub(crate) struct IntersectStep {
    /// the variable opposite the key in every side; if it is already bound, the step only tests the edges
    pub var: VarId,
    /// the patterns, each keyed by its entity or its value
    pub sides: Vec<LookupStep>,
    /// bounds of `var` that later predicates also enforce
    pub bounds: (Bound<VarId>, Bound<VarId>),
}

/// A pattern on an attribute in AVET, none of whose variables is bound.
#[derive(Clone, Debug)]
pub(crate) struct RangeStep {
    /// the pattern to read
    pub pattern: DataPattern,
    /// bounds of the value that later predicates also enforce; at least one differs between rows
    pub bounds: (Bound<VarId>, Bound<VarId>),
}

/// The key position of a lookup.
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
    /// The variable in this position of `pattern`.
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
    /// the call
    pub call: Call,
    /// how its result is bound
    pub binding: Binding,
    /// a search tests the strings of the bound entities
    pub by_entity: bool,
}

/// A hash join. The build side runs once, seeded with the constants only.
#[derive(Clone, Debug)]
pub(crate) struct HashStep {
    /// the build side
    pub build: Pipeline,
    /// the join keys
    pub keys: Vec<VarId>,
    /// the variables that the build side adds
    pub outs: Vec<VarId>,
}

/// A join on computed keys or on ranges. Later steps apply its conditions, so it may let other rows through.
#[derive(Clone, Debug)]
pub(crate) struct ConditionStep {
    /// the build side, and the keys that must be identical
    pub join: HashStep,
    pub conditions: Conditions,
    /// only the conditions read the variables that it adds, so one match is enough
    pub is_test: bool,
}

/// The predicates between the two sides of a join.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conditions {
    /// both values are identical, or `=`
    pub equal: Vec<Condition>,
    /// the inner value is at most the outer one
    pub at_most: Option<Condition>,
    /// the inner value is at least the outer one
    pub at_least: Option<Condition>,
    /// those two stand for `==`, which fails for any value but a number
    pub needs_numbers: bool,
    /// an equality compares by value, so it can hold for values of different types
    pub is_by_value: bool,
}

/// A variable of the build side, and one of the input rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition {
    pub inner: VarId,
    pub outer: VarId,
}

impl Conditions {
    pub(crate) fn iter(&self) -> impl Iterator<Item = Condition> {
        self.equal.iter().copied().chain(self.at_most).chain(self.at_least)
    }
}

/// An anti-join: the body runs on the distinct join values.
#[derive(Clone, Debug)]
pub(crate) struct NotStep {
    /// the join variables, which seed the body
    pub join: Vec<VarId>,
    /// holds the number of each seed row
    pub seed: VarId,
    /// the negated pipeline
    pub body: Pipeline,
    /// a solution in which a call failed drops its row too, instead of marking it
    pub ignores_failures: bool,
}

/// An anti-join or semi-join that depends only on the maximum or minimum solution. The body runs on the distinct join
/// values.
#[derive(Clone, Debug)]
pub(crate) struct ExtremumStep {
    /// the join variables, which seed the body
    pub join: Vec<VarId>,
    /// holds the number of each seed row
    pub seed: VarId,
    /// produces the solutions
    pub body: Pipeline,
    /// the comparison between a solution and an input row
    pub test: ExtremumTest,
    /// true to keep rows with a matching solution, false to keep those without
    pub wanted: bool,
}

/// A semi-join: the bodies run on the distinct join values.
#[derive(Clone, Debug)]
pub(crate) struct ExistsStep {
    /// the join variables, which seed the bodies
    pub join: Vec<VarId>,
    /// holds the number of each seed row
    pub seed: VarId,
    /// at least one must have a solution
    pub bodies: Vec<Pipeline>,
    /// no call in the bodies can fail, so the first solution is enough
    pub sure: bool,
}

/// A union: the branches run on the distinct values of the bound variables.
#[derive(Clone, Debug)]
pub(crate) struct UnionStep {
    /// bound outside
    pub bound: Vec<VarId>,
    /// bound by the branches
    pub outs: Vec<VarId>,
    /// holds the number of each seed row
    pub seed: VarId,
    /// one pipeline per branch
    pub branches: Vec<Pipeline>,
    /// the solutions of a seed are distinct on `outs`
    pub is_distinct: bool,
}

/// A window over the distinct bindings of `rows`.
#[derive(Clone, Debug)]
pub(crate) struct WindowStep {
    pub window: Window,
    pub result: VarId,
    pub rows: Vec<VarId>,
    /// the input has no duplicates on `rows`
    pub is_distinct: bool,
    /// a fixed variable: the next steps drop the rows whose rank exceeds it
    pub last_rank: Option<VarId>,
}

/// A recursive rule, evaluated by semi-naive iteration from the values of its bound arguments.
#[derive(Clone, Debug)]
pub(crate) struct FixpointStep {
    /// the tables and their rules
    pub program: Arc<FixpointPlan>,
    /// set if `program` counts forward to a high limit: the plan that takes over if it keeps visiting the same entities
    pub fallback: Option<FixpointPlan>,
    /// arguments, in order
    pub args: Vec<VarId>,
    /// which of them are bound at the call
    pub bound: Vec<bool>,
}

/// Tables and the rules that fill them. Table 0 is the goal.
#[derive(Clone, Debug)]
pub(crate) struct FixpointPlan {
    /// the number of columns of each table
    pub arities: Vec<usize>,
    /// the goal's demand table, seeded with the bound arguments
    pub demand: Option<usize>,
    /// the rules that fill the tables
    pub rules: Vec<FixpointRule>,
}

/// A rule that adds rows to a table.
#[derive(Clone, Debug)]
pub(crate) struct FixpointRule {
    /// which table
    pub table: usize,
    /// its columns
    pub head: Vec<VarId>,
    /// produces rows that bind the head
    pub body: Pipeline,
    /// the table whose delta it reads; without one, it runs in the first round only
    pub delta: Option<usize>,
}

/// Within a recursive rule: a read of a table or of its delta.
#[derive(Clone, Debug)]
pub(crate) struct TableStep {
    /// which table
    pub table: usize,
    /// its columns
    pub args: Vec<VarId>,
    /// which part
    pub part: TableDelta,
    /// the subset of `args` that is already bound
    pub keys: Vec<VarId>,
}

/// A transitive closure.
#[derive(Clone, Debug)]
pub(crate) struct ClosureStep {
    /// the start node
    pub from: VarId,
    /// the end node
    pub to: VarId,
    /// whether each end is already bound
    pub bound: (bool, bool),
    /// the relation
    pub edge: Edge,
}

/// The relation whose closure is taken.
#[derive(Clone, Debug)]
pub(crate) enum Edge {
    /// a reference attribute
    Attribute(DataPattern),
    /// any conjunction with two endpoints
    Body(Box<EdgeBody>),
}

/// A relation defined by a conjunction, as the pipelines that produce its pairs.
#[derive(Clone, Debug)]
pub(crate) struct EdgeBody {
    /// its ends
    pub ends: (VarId, VarId),
    /// seeded with the first end
    pub forward: Pipeline,
    /// seeded with the second end
    pub backward: Pipeline,
    /// seeded with neither end
    pub whole: Pipeline,
}
