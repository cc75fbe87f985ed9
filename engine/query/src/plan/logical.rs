//! The logical form of a query: conjunctions of nodes over numbered variables.
//!
//! [`lower`] builds it from a validated query. Constants become variables whose values are supplied at bind time,
//! non-recursive rules are inlined, and attributes are resolved against the schema. No literals remain, so one logical
//! form serves all queries of the same shape. [`rewrite`] optimizes it, and may add [`computed`] values. [`point_query`] and
//! [`transitive_closure`] recognize forms that have specialized plans.

pub(crate) mod computed;
pub(crate) mod equality_joins;
pub(crate) mod extremum;
pub(crate) mod lower;
pub(crate) mod point_query;
mod rewrite;
pub(crate) mod transitive_closure;

use std::sync::{Arc, OnceLock};

use annals_db::{AttrId, Attribute, Db, ValueType};
use annals_edn::{Edn, Span, Symbol};
use rustc_hash::FxHashMap;

use crate::functions::Function;
use crate::syntax::ast::{Binding, Clause, ConstId, Query, SourceId};
use crate::syntax::check::nullable::Nullable;
use crate::syntax::window::Window;
use crate::values::datum::Datum;
use crate::values::identify::{self, Role};
use crate::values::variable::{VarId, VarSet};
use computed::Computed;

/// A part of a table in semi-naive iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableDelta {
    /// the rows from before the last round
    Old,
    /// the rows that the last round added
    Delta,
    /// both
    Whole,
}

/// A whole query, ready to be planned.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogicalPlan {
    /// `:where` and the inputs that are relations
    pub main: Conjunction,
    /// the windows, each with the clauses that follow it; `main` has those before the first
    pub stages: Vec<Stage>,
    /// the inputs that are joined where they are used, which can be in nested nodes or nowhere
    pub local_inputs: Vec<InputPattern>,
    /// the variables that may be nil, and the inputs that accept it
    pub nullable: Nullable,
    /// the number of variables, including those of inlined rules
    pub width: usize,
    /// variables that are constant for the whole run, with the source of each value
    pub fixed: Vec<(VarId, Fixed)>,
    /// the definitions of [`Fixed::Computed`] variables
    pub computed: Vec<Computed>,
    /// the types that rewrites have assumed fixed variables to have
    pub assumed_types: Vec<(VarId, ValueType)>,
    /// the same query without computed values and assumed types, lowered when a run first needs it
    pub fallback: OnceLock<Arc<LogicalPlan>>,
    /// the original clauses, by clause id
    pub written: Vec<WrittenClause>,
    /// maps each variable introduced by lowering to the original variable
    pub names: FxHashMap<VarId, VarId>,
    /// the facts that this form depends on
    pub lookups: Vec<AttributeLookup>,
    /// the composite tuples that a page plan may scan
    pub composites: Vec<CompositeOrder>,
    /// a source is a history view
    pub reads_history: bool,
}

impl LogicalPlan {
    /// The top-level nodes of all stages.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.main.iter().chain(self.stages.iter().flat_map(|stage| &stage.nodes))
    }

    /// The variables that are needed after [`LogicalPlan::main`].
    pub(crate) fn outputs(&self, query: &Query) -> Vec<VarId> {
        self.stages.first().map_or_else(|| query.basis(), |stage| stage.rows.iter().collect())
    }
}

/// A window and the clauses up to the next one. No clause moves across a window.
#[derive(Clone, Debug)]
pub(crate) struct Stage {
    /// the variables whose distinct bindings are the rows of the window
    pub rows: VarSet,
    /// the same variables, in the order in which they break ties
    pub tie_order: Vec<VarId>,
    pub window: Window,
    pub result: VarId,
    pub origin: ClauseId,
    pub nodes: Conjunction,
}

/// A composite tuple whose index orders the entities that match some patterns with constants by another pattern's value.
#[derive(Clone, Debug)]
pub(crate) struct CompositeOrder {
    /// the composite
    pub attribute: Arc<Attribute>,
    /// the patterns on its leading members, as indexes into [`LogicalPlan::main`]
    pub filters: Vec<usize>,
    /// the pattern on its next member
    pub sorted: usize,
    /// the [`Computed::Prefix`] of the constants
    pub prefix: VarId,
}

/// A lookup ref, and the attribute that it identified when the query was lowered.
#[derive(Clone, Debug)]
pub(crate) struct AttributeLookup {
    source: SourceId,
    lookup_ref: Datum,
    attribute: Option<AttrId>,
}

impl AttributeLookup {
    /// Whether it has the same result in `databases`, which are indexed by source.
    pub(crate) fn holds(&self, databases: &[Option<&Db>]) -> bool {
        let found = |db| identify::attribute(db, &self.lookup_ref).ok().map(|attribute| attribute.id);
        databases.get(self.source.0 as usize).copied().flatten().and_then(found) == self.attribute
    }
}

/// A clause as it was written.
#[derive(Clone, Debug)]
pub(crate) struct WrittenClause {
    /// the clause
    pub clause: Clause,
    /// the rule whose body contains it
    pub rule: Option<Symbol>,
}

/// The clause that a node or step originates from: an index into [`LogicalPlan::written`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClauseId(pub u32);

impl ClauseId {
    /// No clause. Used for inputs, equalities of repeated variables and nodes added by the planner.
    pub(crate) const NONE: ClauseId = ClauseId(u32::MAX);
}

/// The source of a fixed variable's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fixed {
    /// a constant of the query
    Const(ConstId),
    /// an input, or a slot of an input that is a tuple
    Input(usize, Option<usize>),
    /// nil, for an optional input that is absent, and for its resolved forms
    Absent(usize),
    /// an input resolved against the database: an index into the query's given variables
    Given(usize),
    /// another fixed variable's value, resolved as the query's identifier at this index specifies
    Identifier(VarId, usize),
    /// another fixed variable's value, converted to this type; nil if it does not convert
    Typed(VarId, ValueType),
    /// [`Function::Resolve`] of another fixed variable
    Resolved(VarId, SourceId),
    /// [`Function::Members`] of another fixed variable
    Members(VarId),
    /// the exclusive upper bound of the strings prefixed by another fixed variable's value; nil if there is none
    After(VarId),
    /// a value that is computed from earlier ones: an index into [`LogicalPlan::computed`]
    Computed(usize),
}

/// Some rewrites skip conjunctions with more nodes, because their time is quadratic and they cannot be cancelled.
const MAX_ANALYZED_NODES: usize = 1024;
/// The nodes that one analysis may visit: in the whole query for a rewrite, and in one conjunction for the search.
pub(crate) const MAX_WORK: usize = 4 * MAX_ANALYZED_NODES * MAX_ANALYZED_NODES;

/// Conditions that must all hold, in written order. The planner uses that order to break ties.
pub(crate) type Conjunction = Vec<Node>;

/// One condition.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    /// a pattern on a database
    Data(DataPattern),
    /// a pattern on a relation
    Tuple(TuplePattern),
    /// an input that is a collection or a relation
    Rows(InputPattern),
    /// two variables are identical
    Same(VarId, VarId),
    /// a predicate holds
    Filter(Call),
    /// a function's result is bound
    Bind(Call, Binding),
    /// the body has no solution
    Not(NotNode),
    /// at least one branch has a solution
    Or(OrNode),
    /// a call of a recursive rule
    Rule(RuleNode),
    /// within a recursive rule: a call of a rule of the same component
    Table(TableNode),
}

/// The term in the attribute position.
#[derive(Clone, Debug)]
pub(crate) enum AttributeTerm {
    /// an attribute of the schema
    Known(Arc<Attribute>),
    /// a variable over attributes' entity ids
    Var(VarId),
    /// any
    Blank,
}

/// `[e a v tx op]`. `None` is a blank; no variable occurs twice.
#[derive(Clone, Debug)]
pub(crate) struct DataPattern {
    /// which database
    pub source: SourceId,
    /// entity
    pub e: Option<VarId>,
    /// attribute
    pub a: AttributeTerm,
    /// value
    pub v: Option<VarId>,
    /// transaction entity
    pub tx: Option<VarId>,
    /// asserted or retracted
    pub op: Option<VarId>,
    /// its position in the query text
    pub at: Span,
    /// its clause
    pub origin: ClauseId,
}

/// A pattern on a relation; no variable occurs twice.
#[derive(Clone, Debug)]
pub(crate) struct TuplePattern {
    /// which relation
    pub source: SourceId,
    /// by position
    pub terms: Vec<Option<VarId>>,
    /// its position in the query text
    pub at: Span,
    /// its clause
    pub origin: ClauseId,
}

/// The rows of an input binding.
#[derive(Clone, Debug)]
pub(crate) struct InputPattern {
    /// which input
    pub input: usize,
    /// the variable of each slot
    pub slots: Vec<Option<VarId>>,
    /// the input has one slot, and each row is a bare value
    pub collection: bool,
    /// slots resolved against the database: (slot, index into the query's given variables, variable)
    pub resolved: Vec<(usize, usize, VarId)>,
}

/// A call; constants are variables here.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// which function
    pub function: Function,
    /// its arguments
    pub args: Vec<CallArg>,
    /// it computes a sort key from stored values: it cannot fail, and its results are totally ordered
    pub is_sort_key: bool,
    /// for a `ground` of a literal list that fits its binding and has no duplicates: the number of rows
    pub listed_rows: Option<u32>,
    /// for a search: its text column has only the key with which a later call reads the text
    pub defers_text: bool,
    /// its index among the calls, in written order
    pub number: u32,
    /// its position in the query text
    pub at: Span,
    /// its clause
    pub origin: ClauseId,
}

/// An argument of a call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum CallArg {
    /// a variable
    Var(VarId),
    /// a database or a relation
    Source(SourceId),
    /// the query of a nested `q`
    Form(Arc<Edn>),
}

/// not-join.
#[derive(Clone, Debug)]
pub(crate) struct NotNode {
    /// bound outside
    pub join: Vec<VarId>,
    /// the negated clauses
    pub body: Conjunction,
    /// its clause
    pub origin: ClauseId,
}

/// or-join, or a rule of several branches.
#[derive(Clone, Debug)]
pub(crate) struct OrNode {
    /// the variables shared with the enclosing clauses
    pub join: Vec<VarId>,
    /// the subset of `join` that the enclosing clauses must bind
    pub required: VarSet,
    /// for each variable of `join`, the kinds of values that the branches bind it to
    pub gives: Vec<ValueKinds>,
    /// conjunctions
    pub branches: Vec<Conjunction>,
    /// its clause
    pub origin: ClauseId,
}

/// A call of a recursive rule.
#[derive(Clone, Debug)]
pub(crate) struct RuleNode {
    /// the component's rules
    pub program: Arc<RuleComponent>,
    /// which of them is called
    pub goal: usize,
    /// no variable occurs twice
    pub args: Vec<VarId>,
    /// its clause
    pub origin: ClauseId,
}

/// Within a recursive rule: the table of a rule of its component.
#[derive(Clone, Debug)]
pub(crate) struct TableNode {
    /// an index into [`RuleComponent::preds`]; a table number once the component is planned
    pub pred: usize,
    /// which rows are read
    pub part: TableDelta,
    /// the arguments that must all be bound for a read to match few rows; set when the component is planned
    pub keys: Vec<VarId>,
    /// no variable occurs twice
    pub args: Vec<VarId>,
    /// its clause
    pub origin: ClauseId,
}

/// A strongly connected component of recursive rules, on one source.
#[derive(Clone, Debug)]
pub(crate) struct RuleComponent {
    /// its rules
    pub preds: Vec<RecursiveRule>,
}

/// One branch of a recursive rule.
#[derive(Clone, Debug)]
pub(crate) struct RuleBranch {
    /// its arguments; no variable occurs twice
    pub head: Vec<VarId>,
    /// its clauses
    pub body: Conjunction,
}

/// All branches of one recursive rule.
#[derive(Clone, Debug)]
pub(crate) struct RecursiveRule {
    /// the number of arguments
    pub arity: usize,
    /// whether each argument must be bound by the caller
    pub required: Vec<bool>,
    /// the alternatives; at least one must hold
    pub branches: Vec<RuleBranch>,
    /// the kinds of values that each argument accepts and produces
    pub params: Vec<RuleParam>,
}

/// The values that an argument of a recursive rule accepts and produces, for identifier resolution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleParam {
    /// the restricted pattern position in which the argument occurs
    pub takes: Option<RestrictedPlace>,
    /// the kinds of values that the rule's clauses bind it to
    pub gives: ValueKinds,
}

/// A pattern position that accepts only certain values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RestrictedPlace {
    /// which database
    pub source: SourceId,
    /// how a value is interpreted there
    pub role: Role,
    /// the kinds of values that must be converted first
    pub converts: ValueKinds,
}

/// A bit set of the kinds of values that pattern positions distinguish.
pub(crate) type ValueKinds = u8;

impl DataPattern {
    /// Every variable.
    pub(crate) fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        let a = match self.a {
            AttributeTerm::Var(var) => Some(var),
            _ => None,
        };
        [self.e, a, self.v, self.tx, self.op].into_iter().flatten()
    }
}

impl OrNode {
    /// The body and the outputs, if this is an `optional`.
    pub(crate) fn as_optional(&self) -> Option<(&[Node], VarSet)> {
        let [body, no_match] = self.branches.as_slice() else { return None };
        let [Node::Bind(call, outputs)] = no_match.as_slice() else { return None };
        (call.function == Function::NO_MATCH).then(|| (body.as_slice(), outputs.vars().collect()))
    }

    /// True if this is an `optional`, and one of the nodes `around` it keeps only the rows without a match.
    pub(crate) fn is_tested_for_nil(&self, around: &[Node]) -> bool {
        let Some((body, outputs)) = self.as_optional() else { return false };
        let is_stored = |var: VarId| {
            outputs.has(var) && body.iter().any(|node| matches!(node, Node::Data(_)) && node.vars().has(var))
        };
        around.iter().any(|node| {
            matches!(node, Node::Filter(call) if call.function.name() == "nil?" && call.vars().any(is_stored))
        })
    }
}

impl InputPattern {
    /// Every variable, slot variables first.
    pub(crate) fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        self.slots.iter().flatten().copied().chain(self.resolved.iter().map(|(_, _, var)| *var))
    }
}

impl Call {
    /// The string and the prefix, if this is a call of `starts-with?`.
    pub(crate) fn prefix(&self) -> Option<(VarId, VarId)> {
        match self.args.as_slice() {
            [CallArg::Var(text), CallArg::Var(prefix)]
                if self.function.name() == "clojure.string/starts-with?" =>
            {
                Some((*text, *prefix))
            }
            _ => None,
        }
    }

    /// The database, the attributes and the search, if this is a call of `fulltext`.
    pub(crate) fn search(&self) -> Option<(SourceId, VarId, VarId)> {
        match (self.function, self.args.as_slice()) {
            (Function::Fulltext, [CallArg::Source(db), CallArg::Var(a), CallArg::Var(text)]) => {
                Some((*db, *a, *text))
            }
            _ => None,
        }
    }

    /// The entity, if this call reads the text that a search has deferred.
    pub(crate) fn deferred_text(&self) -> Option<VarId> {
        match (self.function, self.args.as_slice()) {
            (Function::Fulltext, [_, _, CallArg::Var(entity), _]) => Some(*entity),
            _ => None,
        }
    }

    /// Whether it reads or highlights the text of a match, which is worth postponing.
    pub(crate) fn reads_text(&self) -> bool {
        self.deferred_text().is_some() || self.function.name() == "fulltext-positions"
    }

    /// The columns of its result that accept any identifier of an entity.
    pub(crate) fn id_columns(&self) -> &'static [usize] {
        if self.search().is_some() { &crate::functions::search::IDS } else { &[] }
    }

    /// Its variables.
    pub(crate) fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        self.args.iter().filter_map(|arg| match arg {
            CallArg::Var(var) => Some(*var),
            CallArg::Source(_) | CallArg::Form(_) => None,
        })
    }
}

impl Node {
    /// Every variable that the node reads or binds.
    pub(crate) fn vars(&self) -> VarSet {
        match self {
            Node::Data(x) => x.vars().collect(),
            Node::Tuple(x) => x.terms.iter().flatten().copied().collect(),
            Node::Rows(x) => x.vars().collect(),
            Node::Same(x, y) => [*x, *y].into_iter().collect(),
            Node::Filter(call) => call.vars().collect(),
            Node::Bind(call, binding) => call.vars().chain(binding.vars()).collect(),
            Node::Not(x) => x.join.iter().copied().collect(),
            Node::Or(x) => x.join.iter().copied().collect(),
            Node::Rule(x) => x.args.iter().copied().collect(),
            Node::Table(x) => x.args.iter().copied().collect(),
        }
    }

    /// The variable, if the node binds one to the elements of a literal list.
    pub(crate) fn listed(&self) -> Option<VarId> {
        match self {
            Node::Bind(Call { listed_rows: Some(_), .. }, Binding::Collection(var)) => *var,
            _ => None,
        }
    }

    /// The clause that it comes from.
    pub(crate) fn origin(&self) -> ClauseId {
        match self {
            Node::Data(x) => x.origin,
            Node::Tuple(x) => x.origin,
            Node::Filter(call) | Node::Bind(call, _) => call.origin,
            Node::Not(x) => x.origin,
            Node::Or(x) => x.origin,
            Node::Rule(x) => x.origin,
            Node::Table(x) => x.origin,
            Node::Rows(_) | Node::Same(..) => ClauseId::NONE,
        }
    }

    /// The variables that must be bound before the node can run.
    pub(crate) fn needs(&self) -> VarSet {
        match self {
            Node::Filter(call) | Node::Bind(call, _) => call.vars().collect(),
            Node::Not(x) => x.join.iter().copied().collect(),
            Node::Or(x) => x.required.clone(),
            Node::Rule(x) => {
                let required = &x.program.preds[x.goal].required;
                x.args.iter().zip(required).filter(|(_, required)| **required).map(|(var, _)| *var).collect()
            }
            _ => VarSet::default(),
        }
    }
}
