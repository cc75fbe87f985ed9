//! How the syntax tree represents the constructs that are newer than its types, which cannot gain variants or fields.
//!
//! | Construct | Representation |
//! |---|---|
//! | `(optional body…)` | An `or` of the body and a call of [`Function::NO_MATCH`], which binds its outputs. Its keys are required |
//! | `(given ?x body…)` | An `or` of [`Function::IS_ABSENT`], and of [`Function::IS_PRESENT`] with the body |
//! | `[(over …) ?x]` | A call of [`Function::WINDOW`] |
//! | `(percentile 0.9 ?x)` | A stored aggregate whose constant is the fraction |
//! | `:nil-first`, `:nil-last` | A constant that no clause uses, with the number of a sort key |

use std::borrow::Cow;

use annals_edn::{Edn, Node};

use crate::batches::sort::SortKey;
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{Arg, At, Binding, Call, Clause, ConstId, FindElem, Or, Query, VarId};
use crate::values::variable::VarSet;

const NIL_IS_GREATEST: &str = "annals/nil-is-greatest";

/// A left join of `body` on `keys`.
pub(crate) fn optional(keys: Vec<VarId>, outputs: Vec<VarId>, body: Vec<Clause>, at: At) -> Or {
    let binding = Binding::Tuple(outputs.iter().copied().map(Some).collect());
    let no_match = Clause::Function(marker(Function::NO_MATCH, None, at), binding);
    Or { required: keys.len(), join: [keys, outputs].concat(), branches: vec![body, vec![no_match]], at }
}

/// A filter by `body`, unless `guard` is nil. `shared` has the variables that are bound outside.
pub(crate) fn given(guard: VarId, mut shared: Vec<VarId>, mut body: Vec<Clause>, at: At) -> Or {
    shared.retain(|var| *var != guard);
    shared.insert(0, guard);
    body.insert(0, is_present(guard, at));
    let is_absent = Clause::Predicate(marker(Function::IS_ABSENT, Some(guard), at));
    Or { required: shared.len(), join: shared, branches: vec![vec![is_absent], body], at }
}

/// The predicate that `var` is not nil.
pub(crate) fn is_present(var: VarId, at: At) -> Clause {
    Clause::Predicate(marker(Function::IS_PRESENT, Some(var), at))
}

/// The constant that makes nil the greatest value of sort key `number`.
pub(crate) fn nil_is_greatest(number: usize) -> Edn {
    Edn::tagged(NIL_IS_GREATEST, Edn::long(number as i64))
}

/// Whether `query` has a window.
#[must_use]
pub fn has_windows(query: &Query) -> bool {
    query.clauses.iter().any(|clause| clause.as_window().is_some())
}

/// The clauses that bind `var`: the body of the `optional` among `clauses` whose output it is, or else `clauses`.
#[must_use]
pub fn binding_clauses(clauses: &[Clause], var: VarId) -> &[Clause] {
    let mut optionals =
        clauses.iter().filter_map(|clause| if let Clause::Or(or) = clause { or.as_optional() } else { None });
    let found = optionals.find(|(_, outputs)| outputs.vars().any(|output| output == var));
    found.map_or(clauses, |(body, _)| binding_clauses(body, var))
}

/// `clauses` with the body in place of each `optional` whose output must not be nil. It can then be joined in any order.
pub(crate) fn with_inner_joins(clauses: &[Clause]) -> Cow<'_, [Clause]> {
    let tested = |clause: &Clause| match clause {
        Clause::Predicate(call) if call.function == Function::IS_PRESENT => call.vars().next(),
        _ => None,
    };
    let mut clauses = Cow::Borrowed(clauses);
    loop {
        let present: VarSet = clauses.iter().filter_map(tested).collect();
        let required = clauses.iter().enumerate().find_map(|(at, clause)| {
            let Clause::Or(or) = clause else { return None };
            let (body, outputs) = or.as_optional()?;
            outputs.vars().any(|var| present.has(var)).then(|| (at, body.to_vec()))
        });
        let Some((at, body)) = required else { return clauses };
        clauses.to_mut().splice(at..=at, body);
    }
}

/// These calls cannot fail, so their number does not matter.
fn marker(function: Function, arg: Option<VarId>, at: At) -> Call {
    Call { function, args: arg.into_iter().map(Arg::Var).collect(), number: 0, at }
}

impl Or {
    /// Makes this `optional` keep a row without a match only if one of `keys` is nil, unless there are none.
    pub(crate) fn only_for_nil(mut self, keys: &VarSet) -> Or {
        if let Some([Clause::Function(no_match, _)]) = self.branches.last_mut().map(Vec::as_mut_slice) {
            no_match.args = keys.iter().map(Arg::Var).collect();
        }
        self
    }

    /// The body and the outputs, if this is an `optional`.
    pub(crate) fn as_optional(&self) -> Option<(&[Clause], &Binding)> {
        let [body, no_match] = self.branches.as_slice() else { return None };
        let [Clause::Function(call, outputs)] = no_match.as_slice() else { return None };
        (call.function == Function::NO_MATCH).then_some((body, outputs))
    }

    /// The guard and the body, if this is a `given`.
    pub(crate) fn as_given(&self) -> Option<(VarId, &[Clause])> {
        let [is_absent, body] = self.branches.as_slice() else { return None };
        let [Clause::Predicate(call)] = is_absent.as_slice() else { return None };
        (call.function == Function::IS_ABSENT).then_some((call.vars().next()?, body.get(1..)?))
    }
}

impl Clause {
    /// The call and its result, if this is a window.
    pub(crate) fn as_window(&self) -> Option<(&Call, VarId)> {
        match self {
            Clause::Function(call, Binding::Scalar(var)) if call.function == Function::WINDOW => {
                Some((call, *var))
            }
            _ => None,
        }
    }
}

impl Function {
    /// Whether a call of it is part of an `optional`, a `given` or a window.
    pub(crate) fn marks_construct(self) -> bool {
        matches!(self, Function::NO_MATCH | Function::IS_ABSENT | Function::WINDOW)
    }
}

impl Query {
    /// The keys of `:order-by`. A column is an index into the `:find` elements, followed by the `:with` variables.
    pub(crate) fn sort_keys(&self) -> impl Iterator<Item = SortKey> + '_ {
        let marked =
            Vec::from_iter(self.constants.iter().filter(|it| it.structural).filter_map(|constant| {
                constant.form.as_tagged().filter(|(tag, _)| *tag == NIL_IS_GREATEST)?.1.as_long()
            }));
        self.order_by.iter().zip(0..).map(move |(key, number)| SortKey {
            nil_is_greatest: marked.contains(&number),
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
