//! Infers the types of a query's variables from its patterns. This gives the types of the result columns, and of
//! untyped arguments, which take the type of the attribute that their variable is a value of.

use std::collections::HashSet;

use annals_db::{Attribute, Db, ValueType};
use annals_edn::{Edn, Node};
use annals_query::ast::{Binding, Clause, FindElem, Input, Pattern, SourceId, Term, VarId};
use annals_query::functions::Aggregate;
use annals_query::{Argument, CheckedQuery};
use annals_wire::db::Untyped;
use annals_wire::value::without_schema;

use crate::Result;

/// Resolves the untyped values among `arguments`.
///
/// # Errors
/// If a value cannot be converted to the type of its attribute. The span is that of its argument.
pub fn settle(checked: &CheckedQuery, arguments: &mut [Argument]) -> Result<()> {
    let has_untyped = |argument: &Argument| matches!(argument, Argument::Form(form) if Untyped::are_in(form));
    if !arguments.iter().any(has_untyped) {
        return Ok(());
    }
    let types = Types::of(checked, arguments);
    for (input, argument) in checked.query.inputs.iter().zip(arguments) {
        let Argument::Form(form) = argument else { continue };
        let resolved = match input {
            Input::Binding(binding, _) => types.in_input(binding, form),
            _ => types.in_value(None, form),
        };
        resolved.map_err(|error| error.at(form.span))?;
        // What the binding did not reach, such as the entries of a map.
        without_schema(form);
    }
    Ok(())
}

/// What is known of a query's variables.
pub struct Types<'a> {
    checked: &'a CheckedQuery,
    /// Indexed by source number.
    databases: Vec<Option<Db>>,
}

impl<'a> Types<'a> {
    /// The types in `checked`, given the databases among `arguments`.
    #[must_use]
    pub fn of(checked: &'a CheckedQuery, arguments: &[Argument]) -> Types<'a> {
        let database = |input: usize| match arguments.get(input) {
            Some(Argument::Db(db)) => Some(db.clone()),
            _ => None,
        };
        let databases = checked.query.sources.iter().map(|source| database(source.input)).collect();
        Types { checked, databases }
    }

    /// The type that all values of a column have, if that is known.
    pub fn of_column(&self, element: &FindElem) -> Option<ValueType> {
        match element {
            FindElem::Var(var, _) => self.of_var(*var),
            FindElem::Aggregate { aggregate: Aggregate::Count | Aggregate::CountDistinct, .. } => {
                Some(ValueType::Long)
            }
            FindElem::Aggregate { aggregate: Aggregate::Min | Aggregate::Max, var, .. } => self.of_var(*var),
            _ => None,
        }
    }

    fn of_var(&self, var: VarId) -> Option<ValueType> {
        let binds = |input: &Input| matches!(input, Input::Binding(binding, _) if binding.vars().any(|bound| bound == var));
        // An input is shown as it was given.
        if self.checked.query.inputs.iter().any(binds) {
            return None;
        }
        let mut types = self.checked.query.clauses.iter().filter_map(|clause| match clause {
            Clause::Pattern(pattern) => self.in_pattern(pattern, var),
            _ => None,
        });
        let first = types.next()?;
        first.filter(|_| types.all(|other| other == first))
    }

    /// The type that a pattern gives a variable. `Some(None)` means that it occurs there with any type.
    fn in_pattern(&self, pattern: &Pattern, var: VarId) -> Option<Option<ValueType>> {
        let is = |term: Term| term == Term::Var(var);
        if !pattern.terms.iter().copied().any(is) {
            return None;
        }
        let on_database = self.databases.get(usize::from(pattern.source.0)).is_some_and(Option::is_some);
        Some(match () {
            () if !on_database => None,
            () if is(pattern.v()) => {
                self.attribute(pattern, None).and_then(|(_, attribute)| attribute.value_type)
            }
            () if is(pattern.op()) => Some(ValueType::Boolean),
            () => Some(ValueType::Ref),
        })
    }

    fn in_input(&self, binding: &Binding, form: &mut Edn) -> Result<()> {
        match binding {
            Binding::Blank => self.in_value(None, form),
            Binding::Scalar(var) => self.in_value(Some(*var), form),
            Binding::Collection(var) => items(form).try_for_each(|item| self.in_value(*var, item)),
            Binding::Tuple(vars) => self.in_tuple(vars, form),
            Binding::Relation(vars) => items(form).try_for_each(|row| self.in_tuple(vars, row)),
        }
    }

    fn in_tuple(&self, vars: &[Option<VarId>], form: &mut Edn) -> Result<()> {
        let vars = vars.iter().copied().chain(std::iter::repeat(None));
        items(form).zip(vars).try_for_each(|(item, var)| self.in_value(var, item))
    }

    fn in_value(&self, var: Option<VarId>, form: &mut Edn) -> Result<()> {
        match var.and_then(|var| self.attribute_of(var)) {
            Some((db, attribute)) => Untyped::of(db).in_value(Some(attribute), form),
            None => Untyped::of(self.databases.iter().flatten().next()).in_value(None, form),
        }
    }

    /// The attribute that a variable of an input is a value of, and its database.
    fn attribute_of(&self, var: VarId) -> Option<(&Db, &Attribute)> {
        // Patterns may know it by another number.
        let twin = self.checked.given.iter().find(|given| given.given == var);
        let var = twin.map_or(var, |given| given.resolved);
        self.among(&self.checked.query.clauses, var, None, &mut HashSet::new())
    }

    /// `caller` is the source of a rule's body; `seen` has the arguments of rules that were looked at.
    fn among(
        &self,
        clauses: &[Clause],
        var: VarId,
        caller: Option<SourceId>,
        seen: &mut HashSet<(usize, usize)>,
    ) -> Option<(&Db, &Attribute)> {
        clauses.iter().find_map(|clause| match clause {
            Clause::Pattern(pattern) if pattern.v() == Term::Var(var) => self.attribute(pattern, caller),
            Clause::Not(not) => self.among(&not.clauses, var, caller, seen),
            Clause::Or(or) => or.branches.iter().find_map(|branch| self.among(branch, var, caller, seen)),
            Clause::Rule(call) => {
                let source = caller.unwrap_or(call.source);
                let at = call.args.iter().position(|arg| *arg == Term::Var(var))?;
                let branches = &self.checked.query.rules[call.rule].branches;
                let is_new = seen.insert((call.rule, at));
                branches
                    .iter()
                    .filter(|_| is_new)
                    .find_map(|branch| self.among(&branch.clauses, branch.head[at], Some(source), seen))
            }
            _ => None,
        })
    }

    fn attribute(&self, pattern: &Pattern, caller: Option<SourceId>) -> Option<(&Db, &Attribute)> {
        let source = if pattern.source == SourceId::CALLER { caller? } else { pattern.source };
        let db = self.databases.get(usize::from(source.0))?.as_ref()?;
        let Term::Const(name) = pattern.a() else { return None };
        let name = self.checked.query.constant(name).as_keyword()?;
        Some((db, db.schema().attribute_of(name)?))
    }
}

fn items(form: &mut Edn) -> impl Iterator<Item = &mut Edn> {
    match &mut form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => items.iter_mut(),
        _ => [].iter_mut(),
    }
}
