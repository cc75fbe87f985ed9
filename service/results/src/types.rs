//! Infers the types of a query's variables from its clauses. This gives the types of the result columns here, and those
//! of the arguments in `inputs`.

mod inputs;
mod uses;

use annals_db::{Db, ValueType};
use annals_query::ast::{Clause, FindElem, Input, Pattern, Term, VarId};
use annals_query::functions::Aggregate;
use annals_query::{Argument, CheckedQuery, Prepared};
use annals_query::{annotation, binding_clauses};
pub(crate) use inputs::{KnownUsages, convert};

use crate::Result;

/// Resolves the untyped values among `arguments`.
///
/// # Errors
/// If a value cannot be converted to the type of its attribute. The span is that of its argument.
pub fn settle(checked: &CheckedQuery, arguments: &mut [Argument]) -> Result<()> {
    convert(checked, &KnownUsages::new(checked), arguments, &[])
}

/// The types of a prepared query. They are the same for all arguments that it fits.
pub(crate) struct Signature {
    pub(crate) columns: Vec<Option<ValueType>>,
    pub(crate) inputs: KnownUsages,
}

impl Signature {
    pub(crate) fn of<'a>(prepared: &'a Prepared, arguments: &[Argument]) -> &'a Signature {
        annotation(prepared, || {
            let (checked, types) = (prepared.checked(), Types::of(prepared.checked(), arguments));
            let columns =
                checked.query.find.elements.iter().map(|element| types.of_column(element)).collect();
            Signature { columns, inputs: KnownUsages::new(checked) }
        })
    }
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

    /// The type that all values of a column have, apart from nil, if that is known.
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
        let mut types =
            binding_clauses(&self.checked.query.clauses, var).iter().filter_map(|clause| match clause {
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
            () if is(pattern.v()) => self.value_type(pattern),
            () if is(pattern.op()) => Some(ValueType::Boolean),
            () => Some(ValueType::Ref),
        })
    }

    fn value_type(&self, pattern: &Pattern) -> Option<ValueType> {
        let db = self.databases.get(usize::from(pattern.source.0))?.as_ref()?;
        let Term::Const(name) = pattern.a() else { return None };
        db.schema().attribute_of(self.checked.query.constant(name).as_keyword()?)?.value_type
    }
}
