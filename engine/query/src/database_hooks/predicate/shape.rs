//! Recognizes predicates that are trees: from a part of the datom, they follow references to constants and claims.
//!
//! Such a predicate is a condition on one entity at a time, so it needs neither joins nor a plan. `or`, `not` and rules
//! without recursion are supported. Anything else, such as a cycle of patterns or a function of a stored value, has no
//! shape.

use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::{AttrId, Attribute, Schema, ValueType};
use rustc_hash::FxHashMap;

use super::call::Part;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Clause, Input, Pattern, Query, RuleCall, Term, VarId};
use crate::syntax::check::CheckedQuery;
use crate::values::datum::Datum;

/// The maximum number of clauses visited, which bounds the expansion of rules and of `or`.
const MAX_STEPS: usize = 512;

/// The condition on a row, and the inputs that are collections.
pub(super) struct Shape {
    pub root: Condition,
    pub collections: Vec<usize>,
}

/// A condition on a subject, which is an entity or, at the root, a row.
pub(super) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    /// This part of the row satisfies the condition.
    Part(Part, Box<Condition>),
    /// The subject is this entity.
    Is(Constant),
    /// The subject has this value.
    Has(Arc<Attribute>, Constant),
    /// The subject has a value that satisfies the condition.
    Forward(Arc<Attribute>, Box<Condition>),
    /// An entity that refers to the subject satisfies the condition.
    Backward(Arc<Attribute>, Box<Condition>),
    /// Whatever the subject, some entity satisfies both conditions. The first is `Is`, or `Has` of a unique attribute.
    Exists(Box<[Condition; 2]>),
    /// A pure function of constants is neither false nor nil.
    Call(Function, Vec<Constant>),
}

/// A value that is the same for all datoms.
#[derive(Clone)]
pub(super) enum Constant {
    Literal(Datum),
    /// the input with this index, or any of its elements if it is a collection
    Input(usize),
    /// the result of [`Function::Resolve`] or [`Function::Members`] for these arguments
    Comparand(Function, Vec<Constant>),
}

impl Constant {
    /// The number of its references to `input`.
    fn uses(&self, input: usize) -> usize {
        match self {
            Constant::Literal(_) => 0,
            Constant::Input(at) => usize::from(*at == input),
            Constant::Comparand(_, args) => args.iter().map(|arg| arg.uses(input)).sum(),
        }
    }
}

/// A clause with its rules inlined. Variables are numbered across all scopes.
#[derive(Clone)]
enum Atom {
    Part(Part, u32),
    Edge(Slot, Arc<Attribute>, Slot),
    Call(Function, Vec<Constant>),
    Not(Vec<Atom>),
    Or(Vec<Vec<Atom>>),
}

#[derive(Clone)]
enum Slot {
    Var(u32),
    Constant(Constant),
}

/// The variable of the row.
const ROW: u32 = 0;

type Scope = FxHashMap<VarId, Slot>;

struct Recognizer<'a> {
    query: &'a Query,
    schema: &'a Schema,
    /// the last variable number
    vars: u32,
    steps: usize,
}

impl Condition {
    /// True if the datom's entity can pass because its value of `a` is an input or leads to an entity that passes.
    pub(super) fn selects_by(&self, a: AttrId) -> bool {
        match self {
            Condition::All(parts) | Condition::Any(parts) => parts.iter().any(|part| part.selects_by(a)),
            Condition::Part(Part::E, inner) => inner.selects_by(a),
            Condition::Has(attribute, Constant::Input(_)) => attribute.id == a,
            Condition::Forward(attribute, _) => attribute.id == a && attribute.is_ref(),
            _ => false,
        }
    }
}

impl Shape {
    /// The shape of a predicate's query, whose input `rows` has `parts`; `None` if it is not a tree.
    pub(super) fn of(checked: &CheckedQuery, schema: &Schema, rows: usize, parts: &[Part]) -> Option<Shape> {
        let query = &checked.query;
        let mut recognizer = Recognizer { query, schema, vars: ROW, steps: 0 };
        let (mut scope, mut atoms, mut collections) = (Scope::default(), Vec::new(), Vec::new());
        let Input::Binding(Binding::Relation(columns), _) = &query.inputs[rows] else { return None };
        for (part, var) in parts.iter().zip(&columns[1..]) {
            let number = (!matches!(part, Part::V | Part::Added)).then_some(recognizer.fresh())?;
            scope.insert((*var)?, Slot::Var(number));
            atoms.push(Atom::Part(*part, number));
        }
        for (at, input) in query.inputs[rows + 1..].iter().enumerate() {
            let Input::Binding(binding, _) = input else { return None };
            match binding {
                Binding::Blank | Binding::Scalar(_) => {}
                Binding::Collection(_) => collections.push(at),
                Binding::Tuple(_) | Binding::Relation(_) => return None,
            }
            scope.extend(binding.vars().map(|var| (var, Slot::Constant(Constant::Input(at)))));
        }
        for given in &checked.given {
            scope.insert(given.resolved, scope.get(&given.given)?.clone());
        }
        atoms.extend(recognizer.atoms(&query.clauses, &mut scope)?);
        let root = recognizer.conjunction(ROW, atoms)?;
        // An element of a collection is chosen where it is used, so it cannot join two places.
        collections.iter().all(|input| root.uses(*input) <= 1).then_some(Shape { root, collections })
    }
}

impl Condition {
    /// How many places must agree on the value of an input. A negated or computed use counts as two.
    fn uses(&self, input: usize) -> usize {
        let of = |constant: &Constant| constant.uses(input);
        match self {
            Condition::All(all) => all.iter().map(|inner| inner.uses(input)).sum(),
            Condition::Exists(both) => both.iter().map(|inner| inner.uses(input)).sum(),
            Condition::Any(any) => any.iter().map(|inner| inner.uses(input)).max().unwrap_or(0),
            Condition::Not(inner) => 2 * inner.uses(input).min(1),
            Condition::Part(_, inner) | Condition::Forward(_, inner) | Condition::Backward(_, inner) => {
                inner.uses(input)
            }
            Condition::Is(constant) | Condition::Has(_, constant) => of(constant),
            Condition::Call(_, args) => 2 * args.iter().map(of).sum::<usize>(),
        }
    }
}

impl Recognizer<'_> {
    fn fresh(&mut self) -> u32 {
        self.vars += 1;
        self.vars
    }

    fn step(&mut self) -> Option<()> {
        self.steps += 1;
        (self.steps <= MAX_STEPS).then_some(())
    }

    fn atoms(&mut self, clauses: &[Clause], scope: &mut Scope) -> Option<Vec<Atom>> {
        let mut atoms = Vec::with_capacity(clauses.len());
        for clause in clauses {
            match clause {
                // It precedes the call that uses its result.
                Clause::Function(call, Binding::Scalar(result))
                    if matches!(call.function, Function::Resolve | Function::Members) =>
                {
                    let values = call.args.iter().filter(|arg| !matches!(arg, Arg::Source(_)));
                    let args = values.map(|arg| self.constant(*arg, scope)).collect::<Option<_>>()?;
                    scope.insert(*result, Slot::Constant(Constant::Comparand(call.function, args)));
                }
                _ => atoms.push(self.atom(clause, scope)?),
            }
        }
        Some(atoms)
    }

    fn atom(&mut self, clause: &Clause, scope: &mut Scope) -> Option<Atom> {
        self.step()?;
        match clause {
            Clause::Pattern(pattern) => self.edge(pattern, scope),
            Clause::Predicate(call) if !call.function.reads() => {
                let args = call.args.iter().map(|arg| self.constant(*arg, scope));
                Some(Atom::Call(call.function, args.collect::<Option<_>>()?))
            }
            Clause::Not(not) => self.atoms(&not.clauses, scope).map(Atom::Not),
            Clause::Or(or) => {
                let branches = or.branches.iter().map(|branch| self.atoms(branch, scope));
                branches.collect::<Option<_>>().map(Atom::Or)
            }
            Clause::Rule(call) => self.rule(call, scope),
            Clause::Predicate(_)
            | Clause::Function(..)
            | Clause::Optional(_)
            | Clause::Given(_)
            | Clause::Window(_) => None,
        }
    }

    fn edge(&mut self, pattern: &Pattern, scope: &mut Scope) -> Option<Atom> {
        use ValueType::{Boolean, Instant, Keyword, Long, Ref, String, Uuid};
        let (Term::Const(a), Term::Blank, Term::Blank) = (pattern.a(), pattern.tx(), pattern.op()) else {
            return None;
        };
        let attribute = self.schema.attribute_of(self.query.constant(a).as_keyword()?)?.clone();
        let is_plain =
            matches!(attribute.value_type?, Boolean | Instant | Keyword | Long | Ref | String | Uuid);
        if !is_plain || matches!(attribute.id, attr::TX_ID | attr::TX_INSTANT) {
            return None;
        }
        Some(Atom::Edge(self.slot(pattern.e(), scope)?, attribute, self.slot(pattern.v(), scope)?))
    }

    fn rule(&mut self, call: &RuleCall, scope: &mut Scope) -> Option<Atom> {
        let query = self.query;
        let rule = query.rules.get(call.rule).filter(|rule| !rule.recursive)?;
        let args: Vec<Slot> = call.args.iter().map(|arg| self.slot(*arg, scope)).collect::<Option<_>>()?;
        let mut branches = Vec::new();
        for branch in &rule.branches {
            let mut inner: Scope = branch.head.iter().copied().zip(args.iter().cloned()).collect();
            // A head that repeats a variable requires two arguments to be equal.
            (inner.len() == args.len()).then_some(())?;
            branches.push(self.atoms(&branch.clauses, &mut inner)?);
        }
        Some(Atom::Or(branches))
    }

    fn slot(&mut self, term: Term, scope: &mut Scope) -> Option<Slot> {
        Some(match term {
            Term::Blank => Slot::Var(self.fresh()),
            Term::Var(var) => scope.entry(var).or_insert_with(|| Slot::Var(self.fresh())).clone(),
            Term::Const(id) => Slot::Constant(self.constant(Arg::Const(id), scope)?),
        })
    }

    fn constant(&self, arg: Arg, scope: &Scope) -> Option<Constant> {
        match arg {
            Arg::Const(id) => Datum::from_edn(self.query.constant(id)).ok().map(Constant::Literal),
            Arg::Var(var) => match scope.get(&var)? {
                Slot::Constant(constant) => Some(constant.clone()),
                Slot::Var(_) => None,
            },
            Arg::Source(_) => None,
        }
    }

    /// The condition that `atoms` place on `subject`, which is the only variable that they share with other clauses.
    fn conjunction(&mut self, subject: u32, mut atoms: Vec<Atom>) -> Option<Condition> {
        let mut all = Vec::new();
        while !atoms.is_empty() {
            self.step()?;
            let mut group = vec![atoms.remove(0)];
            let is_joined = |group: &[Atom], atom: &Atom| {
                atom.any_var(&|var| var != subject && group.iter().any(|member| member.mentions(var)))
            };
            while let Some(at) = atoms.iter().position(|atom| is_joined(&group, atom)) {
                group.push(atoms.remove(at));
            }
            all.push(self.connected(subject, group)?);
        }
        Some(Condition::All(all))
    }

    /// As [`Recognizer::conjunction`], for atoms that are joined by other variables than `subject`.
    fn connected(&mut self, subject: u32, mut atoms: Vec<Atom>) -> Option<Condition> {
        let touching: Vec<usize> = (0..atoms.len()).filter(|at| atoms[*at].mentions(subject)).collect();
        match (&atoms[..], &touching[..]) {
            ([Atom::Not(body)], _) => {
                return Some(Condition::Not(Box::new(self.conjunction(subject, body.clone())?)));
            }
            ([Atom::Call(function, args)], _) => return Some(Condition::Call(*function, args.clone())),
            (_, [at]) if matches!(atoms[*at], Atom::Part(..) | Atom::Edge(..)) => {
                let first = atoms.remove(*at);
                return self.follow(subject, first, atoms);
            }
            (_, []) if atoms.iter().any(Atom::is_anchor) => {
                let anchor = atoms.remove(atoms.iter().position(Atom::is_anchor)?);
                return self.exists(anchor, atoms);
            }
            _ => {}
        }
        // Distribute the other atoms over the branches of an `or`, each of which may then be a tree.
        let at = atoms.iter().position(|atom| matches!(atom, Atom::Or(_)))?;
        let Atom::Or(branches) = atoms.remove(at) else { return None };
        let branch = |branch: Vec<Atom>| self.conjunction(subject, [branch, atoms.clone()].concat());
        branches.into_iter().map(branch).collect::<Option<_>>().map(Condition::Any)
    }

    /// The condition for the only atom that mentions `subject`, and the `rest` that its other end leads to.
    fn follow(&mut self, subject: u32, first: Atom, rest: Vec<Atom>) -> Option<Condition> {
        use Slot::{Constant, Var};
        Some(match first {
            Atom::Part(part, var) => Condition::Part(part, Box::new(self.conjunction(var, rest)?)),
            Atom::Edge(Var(_), a, Constant(value)) => Condition::Has(a, value),
            Atom::Edge(Var(e), a, Var(v))
                if v != subject && e == subject && (a.is_ref() || rest.is_empty()) =>
            {
                Condition::Forward(a, Box::new(self.conjunction(v, rest)?))
            }
            Atom::Edge(Var(e), a, Var(_)) if e != subject && a.is_ref() => {
                Condition::Backward(a, Box::new(self.conjunction(e, rest)?))
            }
            Atom::Edge(Constant(e), a, Var(_)) if a.is_ref() => {
                Condition::Backward(a, Box::new(Condition::Is(e)))
            }
            _ => return None,
        })
    }

    /// The condition for atoms that do not depend on the subject, starting at the entity that `anchor` identifies.
    fn exists(&mut self, anchor: Atom, mut rest: Vec<Atom>) -> Option<Condition> {
        let (first, var) = match anchor {
            Atom::Edge(Slot::Constant(e), a, v) => {
                let var = self.fresh();
                rest.push(Atom::Edge(Slot::Var(var), a, v));
                (Condition::Is(e), var)
            }
            Atom::Edge(Slot::Var(var), a, Slot::Constant(value)) => (Condition::Has(a, value), var),
            _ => return None,
        };
        Some(Condition::Exists(Box::new([first, self.conjunction(var, rest)?])))
    }
}

impl Atom {
    fn any_var(&self, is: &dyn Fn(u32) -> bool) -> bool {
        match self {
            Atom::Part(_, var) => is(ROW) || is(*var),
            Atom::Edge(e, _, v) => [e, v].into_iter().any(|slot| matches!(slot, Slot::Var(var) if is(*var))),
            Atom::Call(..) => false,
            Atom::Not(body) => body.iter().any(|atom| atom.any_var(is)),
            Atom::Or(branches) => branches.iter().flatten().any(|atom| atom.any_var(is)),
        }
    }

    fn mentions(&self, var: u32) -> bool {
        self.any_var(&|other| other == var)
    }

    /// True for a pattern whose entity is determined by a constant.
    fn is_anchor(&self) -> bool {
        match self {
            Atom::Edge(Slot::Constant(_), ..) => true,
            Atom::Edge(_, a, Slot::Constant(_)) => a.unique.is_some(),
            _ => false,
        }
    }
}
