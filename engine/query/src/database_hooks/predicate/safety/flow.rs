//! A predicate as a flat list of patterns and calls, with what is known about each variable before any data is read.
//!
//! [`flatten`] inlines rules and nested queries, and turns literals into variables with a value. A variable is *fixed*
//! if its values follow from the arguments and the caller alone.

mod flatten;
mod links;

use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::schema::TupleKind;
use annals_db::{Actor, AttrId, Attribute, Schema, Value, ValueType};
use annals_edn::{Span, Symbol};

use super::Reads;
use crate::database_hooks::predicate::call::Part;
use crate::functions::Function;
use crate::syntax::ast::{Binding, VarId};
use crate::values::datum::{Datum, show};
pub(in crate::database_hooks) use links::{Link, Links, UnlinkedRead};

/// The maximum number of argument combinations for which a call on fixed variables is evaluated.
const MAX_COMBINATIONS: usize = 1 << 16;

/// The atoms and variables of a predicate.
#[derive(Default)]
pub(super) struct Flow {
    pub atoms: Vec<Atom>,
    pub variables: Vec<Variable>,
    /// the variable of each argument that is the same for all datoms
    pub inputs: Vec<VarId>,
    /// the variable of each part of the datom that the predicate uses
    pub parts: Vec<(Part, VarId)>,
    /// the calls that have a binding form, including nested queries
    pub results: Vec<CallResult>,
    /// whether a variable can hold the name of an entity
    pub reads_names: bool,
    /// whether a nested query selects a part of the datom among others, as by a limit
    has_ranking: bool,
    /// whether a nested query selects some of its rows, as by a limit
    omits_rows: bool,
    /// whether a nested query has a pull
    has_pull: bool,
    /// the atoms that are recursive calls of rules
    recursions: Vec<usize>,
    /// the calls that bind fixed variables, each after those that bind its arguments
    derivations: Vec<usize>,
}

/// A variable, a blank or a literal.
#[derive(Default)]
pub(super) struct Variable {
    pub name: Option<Symbol>,
    pub literal: Option<Datum>,
    /// the number of the literal's form
    pub span: Span,
    /// the number of its occurrences in clauses
    pub uses: usize,
    /// the number of negations around each place that can bind it, and the type there if that is known
    binders: Vec<(u32, Option<ValueType>)>,
    pub is_parameter: bool,
    pub is_fixed: bool,
    /// it is computed from a claim
    pub is_claim: bool,
    /// it is a value of an attribute that is not known in advance
    pub is_any_value: bool,
    /// it is the attribute of such a value, or that attribute's name
    is_attribute: bool,
}

/// A pattern or a call, and its position.
pub(super) struct Atom {
    pub form: Form,
    pub site: Site,
}

pub(super) enum Form {
    /// The attribute is `None` if it is a variable, or does not exist yet.
    Pattern { terms: [VarId; 4], attribute: Option<Arc<Attribute>> },
    /// A data source among the arguments is a blank. A predicate binds its result to a blank.
    Call { function: Function, args: Vec<VarId>, result: Binding, is_predicate: bool },
    /// A recursive call of a rule, or a nested query that computes its result.
    Opaque(Vec<VarId>),
}

/// A call with its binding form as written.
pub(super) struct CallResult {
    pub args: Vec<VarId>,
    pub binding: Binding,
    /// the variables that an enclosing query returns, and that are therefore not bound yet
    pub returned: Vec<VarId>,
    pub site: Site,
}

/// What encloses a clause.
#[derive(Clone)]
pub(super) struct Site {
    /// the number of the clause; none for an atom that has no clause
    pub span: Span,
    /// a solution of the clause can make the predicate true
    pub is_positive: bool,
    /// a solution of the clause can make the predicate false
    pub is_negative: bool,
    /// the number of negations around it
    pub depth: u32,
    /// the numbers of the conjunctions around it, outermost first
    pub conjunctions: Vec<u32>,
    /// it is in one of several branches
    pub is_alternative: bool,
    /// a clause next to it, or around it, selects the attribute of the datom
    pub is_attribute_named: bool,
    /// type tests, such as `string?`, that hold where the clause matters
    pub guards: Vec<(Function, VarId)>,
}

/// The values of the fixed variables for one caller.
pub(super) struct Values(Vec<Vec<Datum>>);

impl Variable {
    /// The type of all its values, if it is known.
    pub(super) fn value_type(&self) -> Option<ValueType> {
        let mut types =
            self.binders.iter().filter(|(depth, _)| !self.is_bound_above(*depth)).map(|(_, ty)| *ty);
        types.next()?.filter(|first| types.all(|ty| ty == Some(*first)))
    }

    /// True if it is bound outside the innermost of `depth` negations, so that a clause there only tests it.
    pub(super) fn is_bound_above(&self, depth: u32) -> bool {
        self.binders.iter().any(|(own, _)| *own < depth)
    }

    /// Its name or its literal, for a message.
    pub(super) fn describe(&self) -> String {
        let name = self.name.as_ref().map(ToString::to_string);
        name.or_else(|| self.literal.as_ref().map(show)).unwrap_or_else(|| "a value".to_owned())
    }
}

impl Atom {
    /// All its variables.
    pub(super) fn vars(&self) -> Vec<VarId> {
        match &self.form {
            Form::Pattern { terms, .. } => terms.to_vec(),
            Form::Call { args, result, .. } => args.iter().copied().chain(result.vars()).collect(),
            Form::Opaque(vars) => vars.clone(),
        }
    }
}

impl Values {
    pub(super) fn of(&self, var: VarId) -> &[Datum] {
        &self.0[var.0 as usize]
    }

    fn bind(&mut self, binding: &Binding, value: Datum) {
        let mut add = |var: &Option<VarId>, value| {
            if let Some(var) = var {
                self.0[var.0 as usize].push(value);
            }
        };
        let items = |value: Datum| value.items().unwrap_or_default();
        match binding {
            Binding::Scalar(var) => add(&Some(*var), value),
            _ if value == Datum::Nil => binding.vars().for_each(|var| add(&Some(var), Datum::Nil)),
            Binding::Collection(var) => items(value).into_iter().for_each(|item| add(var, item)),
            Binding::Tuple(vars) => vars.iter().zip(items(value)).for_each(|(var, item)| add(var, item)),
            Binding::Relation(vars) => {
                for row in items(value) {
                    vars.iter().zip(items(row)).for_each(|(var, item)| add(var, item));
                }
            }
            Binding::Blank => {}
        }
    }

    /// The values of `var` that pass its type tests among `guards`.
    pub(super) fn guarded<'v>(&'v self, var: VarId, guards: &[(Function, VarId)]) -> Vec<&'v Datum> {
        let passes = |value: &&Datum| {
            let mut tests = guards.iter().filter(|(_, tested)| *tested == var);
            tests.all(|(test, _)| test.call(std::slice::from_ref(value)).is_ok_and(|result| result.truthy()))
        };
        self.of(var).iter().filter(passes).collect()
    }

    /// Every choice of one value for each of `vars`; `None` if there are too many.
    fn combinations(&self, vars: &[VarId], site: &Site) -> Option<Vec<Vec<Datum>>> {
        vars.iter().try_fold(vec![Vec::new()], |rows: Vec<Vec<Datum>>, var| {
            let values = self.guarded(*var, &site.guards);
            let extended = rows.iter().flat_map(|row| {
                values.iter().map(move |value| [row.as_slice(), std::slice::from_ref(*value)].concat())
            });
            (rows.len() * values.len() <= MAX_COMBINATIONS).then(|| extended.collect())
        })
    }
}

impl Flow {
    pub(super) fn var(&self, var: VarId) -> &Variable {
        &self.variables[var.0 as usize]
    }

    fn var_mut(&mut self, var: VarId) -> &mut Variable {
        &mut self.variables[var.0 as usize]
    }

    /// Evaluates the fixed variables. A variable is nil if a conversion under a negation fails, because that makes the
    /// negation true.
    pub(super) fn values(&self, actor: Option<&Actor>, inputs: &[Datum]) -> Values {
        let mut values =
            Values(self.variables.iter().map(|var| Vec::from_iter(var.literal.clone())).collect());
        for (var, value) in self.inputs.iter().zip(inputs).filter(|(_, value)| **value != Datum::Nil) {
            values.bind(&Binding::Scalar(*var), value.clone());
        }
        for Atom { form, site } in self.derivations.iter().map(|at| &self.atoms[*at]) {
            let Form::Call { function, args, result, .. } = form else { continue };
            let Some(combinations) = values.combinations(own_arguments(*function, args), site) else {
                values.bind(result, Datum::Nil);
                continue;
            };
            // A call that fails hides the datom, so it needs no check.
            for value in combinations.iter().filter_map(|args| evaluate(*function, args, actor)) {
                if value != Datum::Nil || site.is_negative && function.name().starts_with("parse-") {
                    values.bind(result, value);
                }
            }
        }
        values
    }

    /// The facts that the predicate reads.
    pub(super) fn reads(&self, schema: &Schema) -> Reads {
        let mut reads = Reads { names: self.reads_names, ..Reads::default() };
        reads.of_unrelated.extend(self.has_ranking.then_some(None));
        let named = |var: &VarId| match self.var(*var).literal.as_ref()?.value()? {
            Value::Keyword(ident) => schema.attribute_of(ident).map(|attribute| attribute.id),
            _ => None,
        };
        for atom in &self.atoms {
            let (e, attributes) = match &atom.form {
                Form::Pattern { terms, attribute } => {
                    (Some(terms[0]), vec![attribute.as_ref().map(|a| a.id)])
                }
                Form::Call { function, args, .. } => match function {
                    Function::GetElse | Function::Missing => (Some(args[1]), vec![named(&args[2])]),
                    Function::GetSome => (Some(args[1]), args[2..].iter().map(named).collect()),
                    Function::Claim | Function::Principal | Function::Ident => continue,
                    _ if function.reads() => (None, vec![None]),
                    _ => continue,
                },
                Form::Opaque(_) => (None, vec![None]),
            };
            // The body of a recursive rule or a nested query is among the atoms, apart from a pull, which can read names.
            reads.is_open |=
                attributes.contains(&None) && (self.reads_names || !matches!(atom.form, Form::Opaque(_)));
            for a in attributes.into_iter().filter(|a| *a != Some(attr::IDENT)) {
                reads.attributes.push(a);
                let is = |part| e.is_some_and(|e| self.parts.contains(&(part, e)));
                reads.of_unrelated.extend((!is(Part::E) && !is(Part::Tx)).then_some(a));
            }
        }
        reads.attributes.extend(self.lookup_attributes(schema).map(Some));
        reads
    }

    /// The attributes of the lookup refs that the predicate has as literals, or builds.
    fn lookup_attributes(&self, schema: &Schema) -> impl Iterator<Item = AttrId> {
        let written = self.variables.iter().filter_map(|var| match var.literal.as_ref()?.value()? {
            Value::Tuple(slots) => slots.first()?.as_ref(),
            _ => None,
        });
        let built = self.atoms.iter().filter_map(|atom| match &atom.form {
            Form::Call { function, args, .. } if matches!(function.name(), "tuple" | "vector") => {
                self.var(*args.first()?).literal.as_ref()?.value()
            }
            _ => None,
        });
        written.chain(built).filter_map(|name| match name {
            Value::Keyword(ident) => schema
                .attribute_of(ident)
                .filter(|attribute| attribute.unique.is_some())
                .map(|attribute| attribute.id),
            _ => None,
        })
    }

    /// Removes the variables that a call only tests from its binding form.
    fn drop_tested(&mut self) {
        for Atom { form, site } in &mut self.atoms {
            let Form::Call { result, .. } = form else { continue };
            let is_tested = |var: &VarId| self.variables[var.0 as usize].is_bound_above(site.depth);
            let slots = match result {
                Binding::Scalar(var) if is_tested(var) => {
                    *result = Binding::Blank;
                    continue;
                }
                Binding::Collection(slot) => std::slice::from_mut(slot),
                Binding::Tuple(slots) | Binding::Relation(slots) => slots,
                Binding::Scalar(_) | Binding::Blank => continue,
            };
            slots.iter_mut().for_each(|slot| *slot = slot.filter(|var| !is_tested(var)));
        }
    }

    /// Finds the variables that are fixed, and those that are computed from claims.
    fn propagate(&mut self) {
        let mut is_derived = vec![false; self.atoms.len()];
        loop {
            let mut has_changed = false;
            for (at, is_derived) in is_derived.iter_mut().enumerate() {
                let Form::Call { function, args, result, .. } = &self.atoms[at].form else { continue };
                let args = || own_arguments(*function, args).iter().map(|arg| self.var(*arg));
                let is_pure = !function.reads() || matches!(function, Function::Claim | Function::Principal);
                let is_fixed = is_pure && args().all(|arg| arg.is_fixed);
                let is_claim = *function == Function::Claim || args().any(|arg| arg.is_claim);
                let is_any_value = is_identity(*function) && args().any(|arg| arg.is_any_value);
                for var in result.vars().collect::<Vec<_>>() {
                    let var = self.var_mut(var);
                    for (flag, is_set) in [
                        (&mut var.is_fixed, is_fixed),
                        (&mut var.is_claim, is_claim),
                        (&mut var.is_any_value, is_any_value),
                    ] {
                        has_changed |= is_set && !std::mem::replace(flag, true);
                    }
                }
                if is_fixed && !std::mem::replace(is_derived, true) {
                    self.derivations.push(at);
                }
            }
            if !has_changed {
                return;
            }
        }
    }
}

/// The type of each slot of a tuple attribute. A homogeneous one repeats its type.
pub(super) fn slot_types(schema: &Schema, attribute: &Attribute) -> Vec<Option<ValueType>> {
    const MAX_SLOTS: usize = 8;
    match &attribute.tuple {
        Some(TupleKind::Composite(members)) => {
            members.iter().map(|a| schema.attribute(*a)?.value_type).collect()
        }
        Some(TupleKind::Heterogeneous(types)) => types.iter().copied().map(Some).collect(),
        Some(TupleKind::Homogeneous(ty)) => vec![Some(*ty); MAX_SLOTS],
        None => Vec::new(),
    }
}

/// True for a function that returns its argument.
pub(super) fn is_identity(function: Function) -> bool {
    matches!(function.name(), "ground" | "identity")
}

/// The arguments of a call without the data source that the parser adds.
fn own_arguments(function: Function, args: &[VarId]) -> &[VarId] {
    &args[usize::from(matches!(function, Function::Claim | Function::Principal))..]
}

fn evaluate(function: Function, args: &[Datum], actor: Option<&Actor>) -> Option<Datum> {
    match (function, args) {
        (Function::Ground, [value]) => Some(value.clone()),
        (Function::Principal, _) => Some(Value::String(actor?.principal.clone()).into()),
        (Function::Claim, [Datum::Value(Value::String(name))]) => Datum::from_edn(actor?.claim(name)?).ok(),
        (Function::Claim, _) => None,
        _ => function.call(args).ok(),
    }
}
