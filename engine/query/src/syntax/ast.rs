//! The syntax tree of a query. [`mod@super::parse`] builds it from EDN, [`mod@super::check`] validates it, and the
//! planner consumes it.
//!
//! The tree is normalized. `or` becomes an or-join, `not` becomes a not-join, and names become numbers. A variable that
//! is local to a `not`, an `or` or a rule gets its own number, so equal numbers always denote the same variable.
//! Constants are stored in one table and referenced by index. Two queries that differ only in constants that are not
//! `structural` have equal trees (spans are ignored), and the plan cache relies on this.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use annals_edn::{Dialect, Edn, Span, Symbol};

use crate::functions::{Aggregate, Function};
pub use crate::syntax::constructs::{GivenClause, OptionalClause, WindowClause};
use crate::syntax::multiplicity::Multiplicity;
use crate::syntax::pull_pattern::Pattern as PullPattern;
pub use crate::values::variable::VarId;

/// A constant: index into [`Query::constants`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConstId(pub u32);

/// A data source: index into [`Query::sources`], or [`SourceId::CALLER`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(pub u16);

impl SourceId {
    /// In a rule body, the data source that the rule was called on. In a rule call from a query without `$`, no data
    /// source, which is sufficient for rules that read nothing.
    pub const CALLER: SourceId = SourceId(u16::MAX);
}

/// A location in the query text. All locations compare equal, so that trees are compared by structure.
#[derive(Clone, Copy, Debug, Default)]
pub struct At(pub Span);

impl PartialEq for At {
    fn eq(&self, _: &At) -> bool {
        true
    }
}

impl Eq for At {}

impl Hash for At {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// A parsed query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Query {
    /// The columns and shape of the result.
    pub find: Find,
    /// `:keys`, `:syms` or `:strs`
    pub return_map: Option<ReturnMap>,
    /// Variables that keep rows distinct but are not returned.
    pub with: Vec<VarId>,
    /// One input per argument, in order.
    pub inputs: Vec<Input>,
    /// The clauses of `:where`, in source order.
    pub clauses: Vec<Clause>,
    /// The sort keys that take precedence over the canonical order.
    pub order_by: Vec<OrderKey>,
    /// The maximum number of rows.
    pub limit: Option<u64>,
    /// The number of rows to skip.
    pub offset: u64,
    /// All variables, including those of rules.
    pub vars: Vec<Var>,
    /// All data sources in `:in`.
    pub sources: Vec<Source>,
    /// All constants of the query and its rules.
    pub constants: Vec<Constant>,
    /// The rules passed for `%`. Empty until [`mod@crate::syntax::check`] has run.
    pub rules: Vec<Rule>,
    /// How it is interpreted. The parser leaves it native.
    pub dialect: Dialect,
    /// How many rows it counts and returns.
    pub multiplicity: Multiplicity,
}

/// The name of a variable. Variables with the same name in different scopes have separate entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Var {
    /// The name, including the question mark.
    pub name: Symbol,
}

/// A data source and its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    /// The name, including the dollar sign.
    pub name: Symbol,
    /// index into [`Query::inputs`]
    pub input: usize,
}

/// A literal. Only structural literals (attributes, and function arguments that determine what is read) affect
/// equality. The others are parameters of the plan.
#[derive(Clone, Debug)]
pub struct Constant {
    /// the form as written
    pub form: Edn,
    /// Whether the literal affects the plan.
    pub structural: bool,
}

impl PartialEq for Constant {
    fn eq(&self, other: &Self) -> bool {
        self.structural == other.structural && (!self.structural || self.form == other.form)
    }
}

impl Eq for Constant {}

impl Hash for Constant {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.structural.hash(state);
        if let (true, annals_edn::Node::Keyword(name)) = (self.structural, &self.form.node) {
            name.hash(state);
        }
    }
}

/// The shape of the result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Find {
    /// Relation, collection, scalar or tuple.
    pub shape: FindShape,
    /// the columns
    pub elements: Vec<FindElem>,
}

/// The four shapes of `:find`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FindShape {
    /// `:find ?a ?b`
    Relation,
    /// `:find [?a ...]`
    Collection,
    /// `:find [?a ?b]`
    Tuple,
    /// `:find ?a .`
    Scalar,
}

/// One column of the result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FindElem {
    /// `?x`
    Var(VarId, At),
    /// `(pull $ ?e pattern)`
    Pull {
        /// the database pulled from
        source: SourceId,
        /// the entity
        var: VarId,
        /// what is pulled
        pattern: PullSpec,
        /// The source location.
        at: At,
    },
    /// `(sum ?x)`
    Aggregate {
        /// The aggregate, with its constant arguments.
        aggregate: Aggregate,
        /// the variable aggregated
        var: VarId,
        /// The source location.
        at: At,
    },
}

impl FindElem {
    /// The variable that the column is computed from.
    #[must_use]
    pub fn var(&self) -> VarId {
        match self {
            FindElem::Var(var, _) | FindElem::Pull { var, .. } | FindElem::Aggregate { var, .. } => *var,
        }
    }
}

/// The source of a pull pattern.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PullSpec {
    /// written in the query
    Literal(Arc<PullPattern>),
    /// the input of that index
    Input(usize),
}

/// The keys of return maps.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReturnMap {
    /// keyword, symbol or string
    pub kind: KeyKind,
    /// One key per column.
    pub names: Vec<Symbol>,
}

/// `:keys`, `:syms`, `:strs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyKind {
    /// keywords
    Keys,
    /// symbols
    Syms,
    /// strings
    Strs,
}

/// One argument of a query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// `$name`: a database, or a collection of tuples
    Source(SourceId, At),
    /// `%`
    Rules(At),
    /// a plain symbol: a pull pattern
    Pull(Symbol, At),
    /// variables
    Binding(Binding, At),
}

/// A binding form for an input or a function result. If a variable appears twice, both values must be equal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Binding {
    /// `_`
    Blank,
    /// `?x`
    Scalar(VarId),
    /// `[?x _ ?y]`
    Tuple(Vec<Option<VarId>>),
    /// `[?x ...]`, `[_ ...]`
    Collection(Option<VarId>),
    /// `[[?x _]]`
    Relation(Vec<Option<VarId>>),
}

impl Binding {
    /// The variables that it binds, including repetitions.
    pub fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        let (one, many): (Option<VarId>, &[Option<VarId>]) = match self {
            Binding::Blank => (None, &[]),
            Binding::Scalar(var) => (Some(*var), &[]),
            Binding::Collection(var) => (*var, &[]),
            Binding::Tuple(slots) | Binding::Relation(slots) => (None, slots),
        };
        one.into_iter().chain(many.iter().flatten().copied())
    }
}

/// One position of a pattern or argument of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Term {
    /// a variable
    Var(VarId),
    /// a constant
    Const(ConstId),
    /// `_`, or not written
    Blank,
}

/// One argument of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arg {
    /// a variable
    Var(VarId),
    /// a constant
    Const(ConstId),
    /// a data source
    Source(SourceId),
}

/// One clause.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Clause {
    /// `[$ e a v tx op]`, on a database or on a relation, whichever the source is
    Pattern(Pattern),
    /// `[(f args)]`: keeps the rows for which the result is neither false nor nil.
    Predicate(Call),
    /// `[(f args) binding]`
    Function(Call, Binding),
    /// not, not-join
    Not(Not),
    /// or, or-join
    Or(Or),
    /// `(rule args)`
    Rule(RuleCall),
    /// `(optional clauses)`
    Optional(OptionalClause),
    /// `(given ?x clauses)`
    Given(GivenClause),
    /// `[(over …) ?x]`
    Window(Box<WindowClause>),
}

impl Clause {
    /// The source location.
    #[must_use]
    pub fn span(&self) -> Span {
        match self {
            Clause::Pattern(x) => x.at.0,
            Clause::Predicate(x) | Clause::Function(x, _) => x.at.0,
            Clause::Not(x) => x.at.0,
            Clause::Or(x) => x.at.0,
            Clause::Rule(x) => x.at.0,
            Clause::Optional(x) => x.at.0,
            Clause::Given(x) => x.at.0,
            Clause::Window(x) => x.at.0,
        }
    }

    /// The conjunctions inside it.
    #[must_use]
    pub fn bodies(&self) -> &[Vec<Clause>] {
        match self {
            Clause::Not(Not { clauses, .. })
            | Clause::Optional(OptionalClause { clauses, .. })
            | Clause::Given(GivenClause { clauses, .. }) => std::slice::from_ref(clauses),
            Clause::Or(or) => &or.branches,
            Clause::Pattern(_)
            | Clause::Predicate(_)
            | Clause::Function(..)
            | Clause::Rule(_)
            | Clause::Window(_) => &[],
        }
    }

    pub(crate) fn bodies_mut(&mut self) -> &mut [Vec<Clause>] {
        match self {
            Clause::Not(Not { clauses, .. })
            | Clause::Optional(OptionalClause { clauses, .. })
            | Clause::Given(GivenClause { clauses, .. }) => std::slice::from_mut(clauses),
            Clause::Or(or) => &mut or.branches,
            Clause::Pattern(_)
            | Clause::Predicate(_)
            | Clause::Function(..)
            | Clause::Rule(_)
            | Clause::Window(_) => &mut [],
        }
    }
}

/// A data pattern. On a database it has at most five terms, in the order e, a, v, tx, op. Omitted terms are blanks.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pattern {
    /// The data source.
    pub source: SourceId,
    /// The terms as written.
    pub terms: Vec<Term>,
    /// The source location.
    pub at: At,
}

impl Pattern {
    /// Term number `i`, a blank if it was not written.
    #[must_use]
    pub fn term(&self, i: usize) -> Term {
        self.terms.get(i).copied().unwrap_or(Term::Blank)
    }

    /// entity
    #[must_use]
    pub fn e(&self) -> Term {
        self.term(0)
    }

    /// attribute
    #[must_use]
    pub fn a(&self) -> Term {
        self.term(1)
    }

    /// value
    #[must_use]
    pub fn v(&self) -> Term {
        self.term(2)
    }

    /// transaction
    #[must_use]
    pub fn tx(&self) -> Term {
        self.term(3)
    }

    /// asserted or retracted
    #[must_use]
    pub fn op(&self) -> Term {
        self.term(4)
    }
}

/// A function call. `number` is its position among the calls in source order. If several calls fail, the first is
/// reported.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    /// The function.
    pub function: Function,
    /// The arguments, including data sources.
    pub args: Vec<Arg>,
    /// The position among all calls of the query and its rules.
    pub number: u32,
    /// The source location.
    pub at: At,
}

/// Keeps the rows for which the conjunction has no solution. All variables in `join` are bound outside, and the others
/// are local.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Not {
    /// variables shared with the outside
    pub join: Vec<VarId>,
    /// a conjunction
    pub clauses: Vec<Clause>,
    /// The source location.
    pub at: At,
}

/// Keeps the rows for which some branch has a solution. A variable in `join` that a branch does not bind must be bound
/// outside. Other variables are local to a branch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Or {
    /// variables shared with the outside, the required ones first
    pub join: Vec<VarId>,
    /// The number of leading `join` variables that are declared as required. The clauses can require others.
    pub required: usize,
    /// conjunctions
    pub branches: Vec<Vec<Clause>>,
    /// The source location.
    pub at: At,
}

/// A call of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RuleCall {
    /// The data source that the rule body reads.
    pub source: SourceId,
    /// its name
    pub name: Symbol,
    /// index into [`Query::rules`], set by [`mod@crate::syntax::check`]
    pub rule: usize,
    /// One argument per head variable.
    pub args: Vec<Term>,
    /// The source location.
    pub at: At,
}

/// The union of all definitions of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rule {
    /// its name
    pub name: Symbol,
    /// The number of arguments.
    pub arity: usize,
    /// Which arguments are declared as required, as in `(rule [?a] ?b)`. The clauses can require others.
    pub required: Vec<bool>,
    /// One branch per definition.
    pub branches: Vec<Branch>,
    /// its strongly connected component, callees first; rules of one component are mutually recursive
    pub component: usize,
    /// Whether the rule calls itself, directly or indirectly.
    pub recursive: bool,
}

/// One definition of a rule. Its variables are local.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Branch {
    /// One variable per argument.
    pub head: Vec<VarId>,
    /// The source location of each head variable.
    pub head_at: Vec<At>,
    /// a conjunction
    pub clauses: Vec<Clause>,
    /// The source location.
    pub at: At,
}

/// One key of `:order-by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OrderKey {
    /// An index into the `:find` elements followed by the `with` variables.
    pub column: usize,
    /// Whether to sort in descending order.
    pub descending: bool,
    /// Whether nil is greater than every value, instead of less.
    pub nil_is_greatest: bool,
}

impl Query {
    /// The name of a variable.
    #[must_use]
    pub fn name(&self, var: VarId) -> &Symbol {
        &self.vars[var.0 as usize].name
    }

    /// The form of a constant.
    #[must_use]
    pub fn constant(&self, id: ConstId) -> &Edn {
        &self.constants[id.0 as usize].form
    }

    /// The distinct variables of the result: those of the `:find` elements in order, then those of `:with`. Rows are
    /// deduplicated on these before aggregation.
    #[must_use]
    pub fn basis(&self) -> Vec<VarId> {
        let mut vars: Vec<VarId> = Vec::new();
        for var in self.find.elements.iter().map(FindElem::var).chain(self.with.iter().copied()) {
            if !vars.contains(&var) {
                vars.push(var);
            }
        }
        vars
    }

    /// True when some column is aggregated.
    #[must_use]
    pub fn aggregates(&self) -> bool {
        self.find.elements.iter().any(|elem| matches!(elem, FindElem::Aggregate { .. }))
    }

    /// The first call in the query or its rules whose function satisfies `is_wanted`.
    pub fn find_call(&self, is_wanted: impl Fn(Function) -> bool) -> Option<&Call> {
        match self.find_clause(|clause| matches!(clause, Clause::Predicate(call) | Clause::Function(call, _) if is_wanted(call.function)))? {
            Clause::Predicate(call) | Clause::Function(call, _) => Some(call),
            _ => None,
        }
    }

    /// The first clause in the query or its rules that satisfies `is_wanted`.
    pub(crate) fn find_clause(&self, is_wanted: impl Fn(&Clause) -> bool) -> Option<&Clause> {
        let mut found = None;
        let branches = self.rules.iter().flat_map(|rule| &rule.branches).map(|branch| &branch.clauses);
        for clauses in std::iter::once(&self.clauses).chain(branches) {
            visit_clauses(clauses, &mut |clause| {
                if found.is_none() && is_wanted(clause) {
                    found = Some(clause);
                }
            });
        }
        found
    }
}

/// Calls `visit` for every clause, including nested ones, in pre-order.
pub(crate) fn visit_clauses<'c>(clauses: &'c [Clause], visit: &mut impl FnMut(&'c Clause)) {
    for clause in clauses {
        visit(clause);
        clause.bodies().iter().for_each(|body| visit_clauses(body, visit));
    }
}

/// Calls `visit` for each occurrence of a variable that `clause` shares with its context.
pub fn visit_vars(clause: &Clause, visit: &mut impl FnMut(VarId)) {
    let mut term = |term: &Term| {
        if let Term::Var(var) = term {
            visit(*var);
        }
    };
    match clause {
        Clause::Pattern(pattern) => pattern.terms.iter().for_each(&mut term),
        Clause::Rule(call) => call.args.iter().for_each(&mut term),
        Clause::Predicate(call) => call.vars().for_each(visit),
        Clause::Function(call, binding) => call.vars().chain(binding.vars()).for_each(visit),
        Clause::Not(Not { join, .. }) | Clause::Or(Or { join, .. }) => join.iter().copied().for_each(visit),
        Clause::Optional(optional) => optional.join().for_each(visit),
        Clause::Given(given) => given.join().for_each(visit),
        Clause::Window(over) => over.window.vars().chain([over.result]).for_each(visit),
    }
}

impl Call {
    /// The variables among its arguments.
    pub fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        self.args.iter().filter_map(|arg| match arg {
            Arg::Var(var) => Some(*var),
            _ => None,
        })
    }
}
