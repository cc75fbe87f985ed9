//! The changes that give comparisons their intended meaning. Each is a departure from 0.3.0.

use annals_db::ValueType;
use annals_db::identify::show;
use annals_edn::{Edn, Span, Symbol};
use rustc_hash::FxHashMap;

use super::types::Relation;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Call, Clause, ConstId, Constant, Query, SourceId, Var, VarId};
use crate::syntax::check::Departure;

/// Changes to a query that has not been modified since they were recorded.
#[derive(Default)]
pub(super) struct Edits {
    constants: FxHashMap<ConstId, Edn>,
    /// by the address of a call, which unlike its number is unique
    arguments: FxHashMap<*const Call, Vec<(usize, Adaptation)>>,
    /// the functions that replace those of calls
    functions: FxHashMap<*const Call, Function>,
    type_tests: TypeTests,
    departures: Vec<Departure>,
}

/// The variables whose function's result is tested in each row, each with the type that patterns match it with.
#[derive(Default)]
pub(crate) struct TypeTests(FxHashMap<VarId, ValueType>);

/// A function that is applied to an argument first.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Adaptation {
    /// [`Function::Members`]
    Members,
    /// [`Function::Resolve`]
    Resolve(SourceId),
    /// The same, only in the rows in which this variable is a reference.
    ResolveLike(SourceId, VarId),
    /// [`Function::Resolve`] of a key or a set of keys, to their forms in the collection that is the first argument.
    KeyIn(SourceId),
    /// [`Function::convert_like`] of this variable.
    ConvertLike(VarId, Relation),
    /// The same for a constant of this type, so that the comparison can still use an index.
    ConvertTo(ValueType, Relation),
}

impl Edits {
    /// Replaces the constant `id`, which was `written`.
    pub(super) fn replace(&mut self, id: ConstId, written: &Edn, form: Edn) {
        self.depart(format!("{} is now read as {}", show(written), show(&form)), written.span);
        self.constants.insert(id, Edn { span: written.span, ..form });
    }

    /// Applies `adaptation` to the argument of `call` at `position`, after the earlier ones.
    pub(super) fn adapt(&mut self, query: &Query, call: &Call, position: usize, adaptation: Adaptation) {
        let known = self.arguments.entry(call).or_default();
        if known.contains(&(position, adaptation)) {
            return;
        }
        known.push((position, adaptation));
        let name = match call.args[position] {
            Arg::Var(var) => query.name(var).to_string(),
            Arg::Const(id) => show(query.constant(id)),
            Arg::Source(_) => unreachable!("a data source is not compared"),
        };
        let message = match adaptation {
            Adaptation::Members => format!("{name} now stands for its elements if it is a vector"),
            Adaptation::KeyIn(_) => format!("{name} now finds a key that is its ident, or an equal number"),
            Adaptation::ConvertLike(..) | Adaptation::ConvertTo(..) => {
                format!("{name} is now converted to the type that it is compared with")
            }
            _ => format!("an ident or a lookup ref in {name} now equals the reference to its entity"),
        };
        self.depart(message, call.at.0);
    }

    /// Makes `call` a call of `function`, which compares by value.
    pub(super) fn compare_by_value(&mut self, call: &Call, function: Function) {
        if self.functions.insert(call, function).is_none() {
            let message =
                format!("{} now compares values of different types by their meaning", function.name());
            self.depart(message, call.at.0);
        }
    }

    /// Tests the type of what `call` binds to `var`.
    pub(super) fn test_result(&mut self, query: &Query, call: &Call, var: VarId, ty: ValueType) {
        self.type_tests.0.insert(var, ty);
        self.depart(
            format!(
                "{} now fails if it has another type than the values that it is matched with",
                query.name(var)
            ),
            call.at.0,
        );
    }

    /// Returns the changes that remain.
    pub(super) fn apply(mut self, query: &mut Query, departures: &mut Vec<Departure>) -> TypeTests {
        departures.append(&mut self.departures);
        for (id, form) in self.constants.drain() {
            query.constants[id.0 as usize].form = form;
        }
        let Query { clauses, rules, vars, constants, .. } = query;
        let branches = rules.iter_mut().flat_map(|rule| &mut rule.branches);
        for clauses in std::iter::once(clauses).chain(branches.map(|branch| &mut branch.clauses)) {
            self.apply_to(clauses, vars, constants);
        }
        assert!(self.is_applied(), "no call has moved since its edit was recorded");
        self.type_tests
    }

    fn is_applied(&self) -> bool {
        self.arguments.is_empty() && self.functions.is_empty()
    }

    fn depart(&mut self, message: String, span: Span) {
        self.departures.push(Departure { message, span });
    }

    /// Puts the clauses that adapt the arguments of a call in front of it.
    fn apply_to(&mut self, clauses: &mut Vec<Clause>, vars: &mut Vec<Var>, constants: &mut Vec<Constant>) {
        if self.is_applied() {
            return;
        }
        let mut added: Vec<Vec<Clause>> = Vec::with_capacity(clauses.len());
        for clause in clauses.iter_mut() {
            clause.bodies_mut().iter_mut().for_each(|body| self.apply_to(body, vars, constants));
            let (Clause::Predicate(call) | Clause::Function(call, _)) = clause else {
                added.push(Vec::new());
                continue;
            };
            call.function = self.functions.remove(&std::ptr::from_ref(call)).unwrap_or(call.function);
            let adaptations = self.arguments.remove(&std::ptr::from_ref(call)).unwrap_or_default();
            added
                .push(adaptations.into_iter().map(|(at, it)| it.insert(call, at, vars, constants)).collect());
        }
        let pairs = added.into_iter().zip(std::mem::take(clauses));
        clauses.extend(pairs.flat_map(|(added, clause)| added.into_iter().chain([clause])));
    }
}

impl TypeTests {
    /// Follows each of their calls with a test, which binds the variable so that no pattern can discard its error. That
    /// adds variables, which must not decide what an aggregate counts.
    pub(crate) fn apply(self, query: &mut Query) {
        if self.0.is_empty() {
            return;
        }
        let Query { clauses, rules, vars, constants, .. } = query;
        let branches = rules.iter_mut().flat_map(|rule| &mut rule.branches);
        for clauses in std::iter::once(clauses).chain(branches.map(|branch| &mut branch.clauses)) {
            self.apply_to(clauses, vars, constants);
        }
    }

    fn apply_to(&self, clauses: &mut Vec<Clause>, vars: &mut Vec<Var>, constants: &mut Vec<Constant>) {
        for mut clause in std::mem::take(clauses) {
            clause.bodies_mut().iter_mut().for_each(|body| self.apply_to(body, vars, constants));
            let mut type_tests = Vec::new();
            if let Clause::Function(call, binding) = &mut clause {
                for var in variables(binding) {
                    let Some(ty) = self.0.get(var) else { continue };
                    let function = Function::REQUIRE_LIKE;
                    // Messages must show the name that the user wrote.
                    vars.push(Var { name: vars[var.0 as usize].name.clone() });
                    let tested = std::mem::replace(var, VarId(vars.len() as u32 - 1));
                    let args = vec![Arg::Var(*var), add_sample(constants, *ty)];
                    type_tests
                        .push(Clause::Function(Call { function, args, ..*call }, Binding::Scalar(tested)));
                }
            }
            clauses.push(clause);
            clauses.append(&mut type_tests);
        }
    }
}

impl Adaptation {
    /// Replaces the argument of `call` at `position` with a new variable, and returns the clause that binds it.
    fn insert(
        self,
        call: &mut Call,
        position: usize,
        vars: &mut Vec<Var>,
        constants: &mut Vec<Constant>,
    ) -> Clause {
        let value = call.args[position];
        let (function, args) = match self {
            Adaptation::Members => (Function::Members, vec![value]),
            Adaptation::Resolve(source) => (Function::Resolve, vec![Arg::Source(source), value]),
            Adaptation::ResolveLike(source, other) => {
                (Function::Resolve, vec![Arg::Source(source), value, Arg::Var(other)])
            }
            Adaptation::KeyIn(source) => (Function::Resolve, vec![Arg::Source(source), value, call.args[0]]),
            Adaptation::ConvertLike(other, relation) => {
                (Function::convert_like(relation), vec![value, Arg::Var(other)])
            }
            Adaptation::ConvertTo(ty, relation) => {
                (Function::convert_like(relation), vec![value, add_sample(constants, ty)])
            }
        };
        let result = VarId(vars.len() as u32);
        // It is named like a nested call, so that it moves with the call that uses it.
        vars.push(Var { name: Symbol::new(format!("?_adapted({})", function.name())) });
        call.args[position] = Arg::Var(result);
        Clause::Function(Call { function, args, number: call.number, at: call.at }, Binding::Scalar(result))
    }
}

fn variables(binding: &mut Binding) -> Vec<&mut VarId> {
    match binding {
        Binding::Blank => Vec::new(),
        Binding::Scalar(var) => vec![var],
        Binding::Collection(var) => var.iter_mut().collect(),
        Binding::Tuple(slots) | Binding::Relation(slots) => slots.iter_mut().flatten().collect(),
    }
}

fn add_sample(constants: &mut Vec<Constant>, ty: ValueType) -> Arg {
    constants.push(Constant { form: sample(ty).expect("it was chosen for its sample"), structural: true });
    Arg::Const(ConstId(constants.len() as u32 - 1))
}

/// A value of the type `ty`, if [`Adaptation::ConvertTo`] supports that.
pub(super) fn sample(ty: ValueType) -> Option<Edn> {
    match ty {
        ValueType::Long => Some(Edn::long(0)),
        ValueType::Double => Some(Edn::double(0.0)),
        ValueType::BigDec => Some(Edn::bigdec(0.into())),
        ValueType::Instant => Some(Edn::instant(0)),
        ValueType::Uuid => Some(Edn::uuid(0)),
        ValueType::String => Some(Edn::string("")),
        _ => None,
    }
}
