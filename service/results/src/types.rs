//! Infers the types of a query's variables from its clauses. This gives the types of the result columns here, and those
//! of the arguments in `inputs`.

mod inputs;
mod uses;

use std::cell::LazyCell;

use annals_db::{Db, ValueType};
use annals_query::ast::{Clause, FindElem, Input, Pattern, Term, VarId};
use annals_query::check::column_types;
use annals_query::functions::Aggregate;
use annals_query::{Argument, CheckedQuery, InputShape, Prepared};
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
            Signature { columns: types.of_columns(arguments), inputs: KnownUsages::new(checked) }
        })
    }
}

/// What is known of a query's variables.
struct Types<'a> {
    checked: &'a CheckedQuery,
    /// Indexed by source number.
    databases: Vec<Option<Db>>,
}

impl<'a> Types<'a> {
    /// The types in `checked`, given the databases among `arguments`.
    fn of(checked: &'a CheckedQuery, arguments: &[Argument]) -> Types<'a> {
        let database = |input: usize| match arguments.get(input) {
            Some(Argument::Db(db)) => Some(db.clone()),
            _ => None,
        };
        let databases = checked.query.sources.iter().map(|source| database(source.input)).collect();
        Types { checked, databases }
    }

    /// For each column, the type that all its values have, apart from nil, if that is known.
    fn of_columns(&self, arguments: &[Argument]) -> Vec<Option<ValueType>> {
        let shape = |argument: &Argument| match argument {
            Argument::Db(db) => InputShape::Db(db.schema().clone()),
            _ => InputShape::Data,
        };
        let computed =
            LazyCell::new(|| column_types(self.checked, &Vec::from_iter(arguments.iter().map(shape))));
        let type_of = |(at, element): (usize, &FindElem)| {
            self.of_stored(element).or_else(|| self.is_inferable(element).then(|| computed[at])?)
        };
        self.checked.query.find.elements.iter().enumerate().map(type_of).collect()
    }

    /// The type of a count, or of a column whose values come from patterns.
    fn of_stored(&self, element: &FindElem) -> Option<ValueType> {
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
        if self.is_input(var) {
            return None;
        }
        let mut types = self.in_patterns(var);
        let first = types.next()?;
        first.filter(|_| types.all(|other| other == first))
    }

    /// Whether the engine's inference applies. Unlike [`Types::of_var`], it tolerates patterns of different types.
    fn is_inferable(&self, element: &FindElem) -> bool {
        let var = element.var();
        !matches!(element, FindElem::Pull { .. })
            && !self.is_input(var)
            && (self.of_var(var).is_some() || self.in_patterns(var).next().is_none())
    }

    fn in_patterns(&self, var: VarId) -> impl Iterator<Item = Option<ValueType>> {
        binding_clauses(&self.checked.query.clauses, var).iter().filter_map(move |clause| match clause {
            Clause::Pattern(pattern) => self.in_pattern(pattern, var),
            _ => None,
        })
    }

    /// An input is shown as it was given, so it can have any type.
    fn is_input(&self, var: VarId) -> bool {
        let binds = |input: &Input| matches!(input, Input::Binding(binding, _) if binding.vars().any(|bound| bound == var));
        self.checked.query.inputs.iter().any(binds)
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
