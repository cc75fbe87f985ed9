//! The types that a literal subquery returns, and those that it expects. That includes the body of a stored function.
//!
//! A subquery that is invalid or cannot be analyzed yet has unknown types. Its errors are reported when it is prepared.

use annals_edn::Edn;
use rustc_hash::FxHashMap;

use super::inference::{Inference, Scope};
use super::types::{Kind, Types};
use super::usage::InputTest;
use super::{comparisons, results};
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{
    Arg, Binding, Clause, ConstId, FindElem, FindShape, Input, Query, SourceId, VarId, visit_clauses,
};
use crate::syntax::check::{InputShape, arguments, calls, components, scopes};
use crate::syntax::parse::parse;

/// A subquery, with the sources of its caller.
pub(super) struct Subquery {
    shape: FindShape,
    /// empty if its rows are maps
    columns: Vec<Kind>,
    /// for each column that is a collection of values, their kind
    members: Vec<Option<Kind>>,
    pub tests: Vec<InputTest>,
}

impl Subquery {
    /// The subqueries in the query of `outer` and in its rules.
    pub(super) fn all(outer: &Inference<'_>) -> FxHashMap<ConstId, Subquery> {
        let mut found = FxHashMap::default();
        for (clauses, caller) in outer.bodies() {
            visit_clauses(clauses, &mut |clause| {
                if let Clause::Predicate(call) | Clause::Function(call, _) = clause
                    && let (Function::Query, [Arg::Const(form), args @ ..]) = (call.function, &call.args[..])
                    && let Some(subquery) = Subquery::of(outer, outer.query.constant(*form), args, caller)
                {
                    found.insert(*form, subquery);
                }
            });
        }
        found
    }

    /// The kind of position `at` of `binding`, if it is known.
    pub(super) fn result(&self, binding: &Binding, at: usize) -> Option<Kind> {
        match (self.shape, binding) {
            (FindShape::Scalar, Binding::Scalar(_))
            | (FindShape::Collection, Binding::Collection(_))
            | (FindShape::Tuple, Binding::Tuple(_))
            | (FindShape::Relation, Binding::Relation(_)) => self.columns.get(at).copied(),
            _ => None,
        }
    }

    /// The kind of the elements of `var`, if `binding` binds it to a collection.
    pub(super) fn members(&self, binding: &Binding, var: VarId) -> Option<Kind> {
        match (self.shape, binding) {
            (FindShape::Collection, Binding::Scalar(_)) => self.columns.first().copied(),
            (FindShape::Scalar, Binding::Scalar(_)) => *self.members.first()?,
            (FindShape::Tuple, Binding::Tuple(slots)) | (FindShape::Relation, Binding::Relation(slots)) => {
                *self.members.get(slots.iter().position(|slot| *slot == Some(var))?)?
            }
            _ => None,
        }
    }

    fn of(outer: &Inference<'_>, form: &Edn, args: &[Arg], caller: Option<SourceId>) -> Option<Subquery> {
        let database =
            |arg: &Arg| if let Arg::Source(source) = arg { outer.database(*source, caller) } else { None };
        let shape = |arg: &Arg| match database(arg) {
            Some(source) => outer.inputs[outer.query.sources[usize::from(source.0)].input].clone(),
            None => InputShape::Data,
        };
        let inputs = Vec::from_iter(args.iter().map(shape));
        let query = resolved(outer.query, form, args, &inputs)?;
        let outer_source = |inner: SourceId| {
            let arg = &args[query.sources[usize::from(inner.0)].input];
            database(arg).expect("only a database has entities")
        };
        let inference = Inference::new(&query, &inputs);
        let mut tests = comparisons::check(&inference).ok()?.1.inputs;
        tests.iter_mut().flat_map(|test| &mut test.expected).for_each(|it| it.map_source(outer_source));
        let scope = inference.walk_query(&mut |_, _, _| Ok(())).ok()?;
        let elements = if query.return_map.is_some() { &[] } else { &query.find.elements[..] };
        let outside = |kind: Kind| Kind { source: kind.source.map(outer_source), ..kind };
        let columns = elements.iter().map(|element| outside(column(element, &scope))).collect();
        let members = elements.iter().map(|element| members(element, &scope).map(outside)).collect();
        Some(Subquery { shape: query.find.shape, columns, members, tests })
    }
}

/// The query `form` with its rules and scopes, if it is valid for `args` and its rules are literal.
fn resolved(outer: &Query, form: &Edn, args: &[Arg], inputs: &[InputShape]) -> Option<Query> {
    let mut query = parse(form).ok()?;
    arguments::check(&query, inputs).ok()?;
    let rules = match query.inputs.iter().zip(args).find(|(input, _)| matches!(input, Input::Rules(_))) {
        Some((_, Arg::Const(rules))) => Some(outer.constant(*rules)),
        _ => None,
    };
    let names = calls::add_rules(&mut query, rules).ok()?;
    calls::limit(&query).ok()?;
    calls::resolve(&mut query, &names).ok()?;
    components::find(&mut query).ok()?;
    scopes::resolve(&mut query, &mut Vec::new()).ok()?;
    Some(query)
}

pub(super) fn column(element: &FindElem, scope: &Scope<'_>) -> Kind {
    match element {
        FindElem::Var(var, _) => scope.copy(*var),
        FindElem::Aggregate { aggregate, var, .. } => results::of_aggregate(*aggregate, scope.copy(*var)),
        FindElem::Pull { .. } => Kind::of(Types::OTHER),
    }
}

fn members(element: &FindElem, scope: &Scope<'_>) -> Option<Kind> {
    use Aggregate::{Distinct, MaxN, MinN, RandN, Sample};
    let FindElem::Aggregate { aggregate, var, .. } = element else { return None };
    matches!(aggregate, Distinct | MinN(_) | MaxN(_) | RandN(_) | Sample(_)).then(|| scope.copy(*var))
}
