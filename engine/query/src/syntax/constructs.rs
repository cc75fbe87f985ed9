//! The nodes of the syntax tree for `optional`, `given` and windows.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};

use annals_edn::Node;

use crate::batches::sort::SortKey;
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{Arg, At, Call, Clause, ConstId, FindElem, Query, VarId};
use crate::syntax::window::Window;
use crate::values::variable::VarSet;

/// A left join of a conjunction. Until the query is validated, all its variables count as outputs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OptionalClause {
    /// The variables that are bound outside.
    pub keys: Vec<VarId>,
    /// The variables that it binds, to nil if there is no match.
    pub outputs: Vec<VarId>,
    /// If there are any, a row without a match is kept only if one of these keys is nil.
    pub nil_keys: Vec<VarId>,
    /// A conjunction.
    pub clauses: Vec<Clause>,
    /// The source location.
    pub at: At,
}

/// A filter by a conjunction, which applies unless its guard is nil. Until the query is validated, all its variables count
/// as shared.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GivenClause {
    /// The variable that may be nil.
    pub guard: VarId,
    /// The other variables that are bound outside.
    pub shared: Vec<VarId>,
    /// A conjunction.
    pub clauses: Vec<Clause>,
    /// The source location.
    pub at: At,
}

/// A window over the rows of the clauses before it.
#[derive(Clone, Debug)]
pub struct WindowClause {
    pub(crate) window: Window,
    /// The arguments of `over`, as written.
    pub text: String,
    /// The variable that it binds.
    pub result: VarId,
    /// The source location.
    pub at: At,
}

impl OptionalClause {
    /// The variables that it shares with its context.
    pub fn join(&self) -> impl Iterator<Item = VarId> + '_ {
        self.keys.iter().chain(&self.outputs).copied()
    }
}

impl GivenClause {
    pub(crate) fn new(guard: VarId, mut shared: Vec<VarId>, clauses: Vec<Clause>, at: At) -> GivenClause {
        shared.retain(|var| *var != guard);
        GivenClause { guard, shared, clauses, at }
    }

    /// The variables that it shares with its context.
    pub fn join(&self) -> impl Iterator<Item = VarId> + '_ {
        std::iter::once(self.guard).chain(self.shared.iter().copied())
    }
}

// The text determines the window, apart from the numbers of its variables.
impl PartialEq for WindowClause {
    fn eq(&self, other: &WindowClause) -> bool {
        self.text == other.text && self.result == other.result && self.window.vars().eq(other.window.vars())
    }
}

impl Eq for WindowClause {}

impl Hash for WindowClause {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.text, self.result).hash(state);
    }
}

impl Clause {
    pub(crate) fn is_window(&self) -> bool {
        matches!(self, Clause::Window(_))
    }
}

/// The predicate that `var` is not nil.
pub(crate) fn is_present(var: VarId, at: At) -> Clause {
    Clause::Predicate(implied_call(Function::IS_PRESENT, [var], at))
}

/// A call that the text of the query only implies. It cannot fail, so its number does not matter.
pub(crate) fn implied_call(function: Function, args: impl IntoIterator<Item = VarId>, at: At) -> Call {
    Call { function, args: args.into_iter().map(Arg::Var).collect(), number: 0, at }
}

/// The clauses that bind `var`: the body of the `optional` among `clauses` whose output it is, or else `clauses`.
#[must_use]
pub fn binding_clauses(clauses: &[Clause], var: VarId) -> &[Clause] {
    for clause in clauses {
        if let Clause::Optional(optional) = clause
            && optional.outputs.contains(&var)
        {
            return binding_clauses(&optional.clauses, var);
        }
    }
    clauses
}

/// `clauses` with the body in place of each `optional` whose output must not be nil. It can then be joined in any order.
pub(crate) fn with_inner_joins(clauses: &[Clause]) -> Cow<'_, [Clause]> {
    let tested = |clause: &Clause| match clause {
        // `Function::IS_PRESENT` has this name too.
        Clause::Predicate(call) if call.function.name() == "some?" => call.vars().next(),
        _ => None,
    };
    let mut clauses = Cow::Borrowed(clauses);
    loop {
        let present: VarSet = clauses.iter().filter_map(tested).collect();
        let required = clauses.iter().enumerate().find_map(|(at, clause)| {
            let Clause::Optional(optional) = clause else { return None };
            optional.outputs.iter().any(|var| present.has(*var)).then(|| (at, optional.clauses.clone()))
        });
        let Some((at, body)) = required else { return clauses };
        clauses.to_mut().splice(at..=at, body);
    }
}

impl Query {
    /// Whether it has a window.
    #[must_use]
    pub fn has_windows(&self) -> bool {
        self.clauses.iter().any(Clause::is_window)
    }

    /// Whether it or one of its rules has an `optional`, a `given` or a window.
    pub(crate) fn has_constructs(&self) -> bool {
        self.find_clause(|clause| {
            matches!(clause, Clause::Optional(_) | Clause::Given(_) | Clause::Window(_))
        })
        .is_some()
    }

    /// The keys of `:order-by`. A column is an index into the `:find` elements, followed by the `:with` variables.
    pub(crate) fn sort_keys(&self) -> impl Iterator<Item = SortKey> + '_ {
        self.order_by.iter().map(|key| SortKey {
            nil_is_greatest: key.nil_is_greatest,
            ..SortKey::compared(key.column, key.descending)
        })
    }

    /// The variable of a column of [`Query::sort_keys`].
    pub(crate) fn sorted_var(&self, column: usize) -> VarId {
        self.find
            .elements
            .get(column)
            .map_or_else(|| self.with[column - self.find.elements.len()], FindElem::var)
    }

    /// The fraction, if `element` is a percentile.
    pub(crate) fn percentile(&self, element: &FindElem) -> Option<f64> {
        let FindElem::Aggregate { aggregate: Aggregate::Stored(constant), .. } = element else { return None };
        if let Node::Double(fraction) = self.constant(ConstId(*constant)).node {
            Some(fraction)
        } else {
            None
        }
    }
}
