//! Binds arguments for a run: data sources, the values of fixed variables, and the rows of inputs.

mod computed;

use std::sync::Arc;

use annals_db::overlapped;
use annals_db::{Column, Db, Value, ValueType};
use annals_edn::{Code, Error, Node};
use rustc_hash::FxHashSet;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::functions::comparands;
use crate::plan::logical::lower::{KnownArguments, lower};
use crate::plan::logical::{Fixed, InputPattern, LogicalPlan, Node as LogicNode};
use crate::prepared::expectations::check_arguments;
use crate::run::context::BoundArguments;
use crate::run::context::{InputList, InputRows};
use crate::sources::database::keys::value_of;
use crate::sources::log::{Events, Transactions};
use crate::sources::{Database, QuerySources, Relation, SourceKind};
use crate::syntax::ast::{Binding, Clause, Input, Pattern, Query, SourceId, Term};
use crate::syntax::check::{CheckedQuery, Given, Identifier, Role};
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::identify;
use crate::values::variable::VarId;
use computed::{Evaluator, Outcome};

/// The databases among the sources of a query, by source number.
pub(crate) fn databases<'a>(query: &crate::syntax::ast::Query, args: &'a [Argument]) -> Vec<Option<&'a Db>> {
    let database = |source: &crate::syntax::ast::Source| match args.get(source.input) {
        Some(Argument::Db(db)) => Some(db),
        _ => None,
    };
    query.sources.iter().map(database).collect()
}

/// The logical form of `checked` for arguments like `args`.
///
/// # Errors
/// As [`lower`].
pub(super) fn lowered(
    checked: &CheckedQuery,
    args: &[Argument],
    optimistic: bool,
) -> Result<LogicalPlan, Error> {
    let is_nil = &|input: usize| args.get(input).is_some_and(Argument::is_nil);
    lower(checked, KnownArguments { databases: &databases(&checked.query, args), is_nil }, optimistic)
}

/// Binds `args`.
///
/// # Errors
/// `INVALID_DATA_SOURCE`, `ARGS_MISMATCH`, and errors from resolving identifiers.
pub(crate) fn bind<'a>(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    args: &'a [Argument],
) -> Result<BoundArguments<'a>, Error> {
    bound(checked, logic, args, KnownInputs::Nothing)
}

/// As [`bind`], with the rows of one input given as columns. The rows must be distinct.
///
/// # Errors
/// As [`bind`].
pub(crate) fn bind_rows<'a>(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    args: &'a [Argument],
    input: usize,
    columns: &[DatumColumn],
) -> Result<BoundArguments<'a>, Error> {
    bound(checked, logic, args, KnownInputs::Rows(input, columns))
}

/// As [`bind`], for a query that is only explained. A nil input stands for an unknown value.
///
/// # Errors
/// As [`bind`].
pub(crate) fn sketch<'a>(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    args: &'a [Argument],
) -> Result<BoundArguments<'a>, Error> {
    bound(checked, logic, args, KnownInputs::Unknown)
}

/// Information about the inputs in addition to their arguments.
#[derive(Clone, Copy)]
enum KnownInputs<'c> {
    Nothing,
    /// nil inputs stand for unknown values
    Unknown,
    /// the rows of one input
    Rows(usize, &'c [DatumColumn]),
}

fn bound<'a>(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    args: &'a [Argument],
    beside: KnownInputs<'_>,
) -> Result<BoundArguments<'a>, Error> {
    let sketch = matches!(beside, KnownInputs::Unknown);
    let query = &checked.query;
    let mut kinds = Vec::with_capacity(query.sources.len());
    for source in &query.sources {
        kinds.push(match args.get(source.input) {
            Some(Argument::Db(db)) => SourceKind::Database(Database(db)),
            Some(Argument::Events(db, start, end)) => {
                SourceKind::Events(Events { db, start: *start, end: *end })
            }
            Some(Argument::Transactions(db, start, end)) => {
                SourceKind::Transactions(Transactions { db, start: *start, end: *end })
            }
            Some(other) => SourceKind::Relation(Arc::new(Relation::new(&datum(other)?)?)),
            None => return Err(missing(source.input)),
        });
    }
    let sources = QuerySources { kinds, window: None };
    if checked.has_pattern_identifiers {
        constants(query, &sources)?;
    }
    check_arguments(checked, args)?;
    let binder = Binder { checked, args, sources: &sources, sketch, beside };
    let Some((fixed, has_result)) = binder.fixed(logic)? else {
        let bound = bound(checked, fallback(checked, logic, args)?, args, beside)?;
        return Ok(BoundArguments { fallback: true, ..bound });
    };
    let mut inputs: InputList = smallvec::from_elem(None, query.inputs.len());
    for node in logic.nodes() {
        if let LogicNode::Rows(rows) = node {
            let found = binder.rows(rows).map_err(|error| binder.at_input(error, rows.input));
            inputs[rows.input] = Some(Arc::new(found?));
        }
    }
    let is_empty = |input: &Arc<InputRows>| input.rows == 0 && !sketch;
    binder.check_blanks()?;
    let nothing = !has_result || inputs.iter().flatten().any(is_empty);
    for rows in &logic.local_inputs {
        if inputs[rows.input].is_none() {
            let found = binder.rows(rows).map_err(|error| binder.at_input(error, rows.input));
            inputs[rows.input] = Some(Arc::new(found?));
        }
    }
    Ok(BoundArguments { sources, fixed, inputs, nothing, fallback: false })
}

/// The form of `logic` that makes no assumptions about the arguments.
fn fallback<'l>(
    checked: &CheckedQuery,
    logic: &'l LogicalPlan,
    args: &[Argument],
) -> Result<&'l LogicalPlan, Error> {
    if let Some(lowered) = logic.fallback.get() {
        return Ok(lowered);
    }
    let plain = lowered(checked, args, false)?;
    Ok(logic.fallback.get_or_init(|| Arc::new(plain)))
}

/// Rejects pattern constants that are invalid in their position, even if the plan never reads them.
fn constants(query: &Query, sources: &QuerySources<'_>) -> Result<(), Error> {
    let mut databases = (0..sources.kinds.len() as u16).filter_map(|at| sources.database(SourceId(at)));
    // A rule reads its caller's source. With several databases, that is known only at run time.
    let only = databases.next().filter(|_| databases.next().is_none());
    let bodies = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| branch.clauses.as_slice());
    for clauses in std::iter::once(query.clauses.as_slice()).chain(bodies) {
        crate::syntax::check::visit(clauses, &mut |clause| {
            let Clause::Pattern(pattern) = clause else { return Ok(()) };
            let db = if pattern.source == SourceId::CALLER { only } else { sources.database(pattern.source) };
            db.map_or(Ok(()), |db| pattern_constants(query, db, pattern))
        })?;
    }
    Ok(())
}

fn pattern_constants(query: &Query, db: &Db, pattern: &Pattern) -> Result<(), Error> {
    let identifier = |term: Term| match term {
        Term::Const(id) => match &query.constant(id).node {
            Node::Long(_) => None,
            _ => Some(Datum::from_edn(query.constant(id))),
        },
        _ => None,
    };
    // The error points at the term, not at the whole pattern.
    let refused = |term: Term| {
        let span = match term {
            Term::Const(id) => query.constant(id).span,
            _ => pattern.at.0,
        };
        move |error: Error| error.at(span)
    };
    for term in [pattern.e(), pattern.tx()] {
        if let Some(datum) = identifier(term) {
            let datum = datum?;
            let found = identify::entity(db, &datum).map_err(refused(term))?;
            // A lookup ref may legitimately match nothing, but an unknown ident is a misspelling.
            if found.is_none() && matches!(datum, Datum::Value(Value::Keyword(_))) {
                return Err(refused(term)(identify::names_nothing(&datum)));
            }
        }
    }
    // The query may have been prepared for a caller who can see the datom that a lookup ref for the attribute finds.
    if db.is_restricted()
        && let Term::Const(id) = pattern.a()
        && query.constant(id).is_collection()
    {
        identify::attribute(db, &Datum::from_edn(query.constant(id))?).map_err(refused(pattern.a()))?;
    }
    let Some(value) = identifier(pattern.v()) else { return Ok(()) };
    let Some(attribute) = identifier(pattern.a()) else { return Ok(()) };
    let attribute = identify::attribute(db, &attribute?).map_err(refused(pattern.a()))?;
    identify::value(db, &attribute, &value?).map_err(refused(pattern.v()))?;
    Ok(())
}

fn missing(input: usize) -> Error {
    Error::new(Code::TooFewInputs, format!("missing argument for input {}", input + 1))
}

/// An argument as a value.
pub(crate) fn datum(argument: &Argument) -> Result<Datum, Error> {
    match argument {
        Argument::Data(datum) if holds_failure(datum) => {
            Err(Error::new(Code::ArgsMismatch, "an input is the result of a failed call"))
        }
        Argument::Data(datum) => Ok(datum.clone()),
        Argument::Form(form) => Datum::from_edn(form),
        Argument::Db(_) | Argument::Events(..) | Argument::Transactions(..) => {
            Err(Error::new(Code::ArgsMismatch, "a database was passed for an input that expects a value"))
        }
    }
}

fn holds_failure(datum: &Datum) -> bool {
    match datum {
        Datum::Failed => true,
        Datum::Vector(items) | Datum::Set(items) => items.iter().any(holds_failure),
        Datum::Map(entries) => entries.iter().any(|(key, value)| holds_failure(key) || holds_failure(value)),
        _ => false,
    }
}

struct Binder<'b, 'a> {
    checked: &'b CheckedQuery,
    args: &'a [Argument],
    sources: &'b QuerySources<'a>,
    /// nil stands for an unknown value
    sketch: bool,
    beside: KnownInputs<'b>,
}

impl Binder<'_, '_> {
    fn argument(&self, input: usize) -> Result<Datum, Error> {
        let found = datum(self.args.get(input).ok_or_else(|| missing(input))?)?;
        if matches!(found, Datum::Nil) {
            let message = format!("input {} is nil", input + 1);
            let hint = "to make a filter optional, write (given ?input clauses…)";
            return Err(Error::new(Code::ArgsMismatch, message).hint(hint));
        }
        Ok(found)
    }

    /// Points an error about an argument at its input.
    fn at_input(&self, error: Error, input: usize) -> Error {
        self.checked
            .query
            .inputs
            .get(input)
            .map(crate::syntax::check::span)
            .into_iter()
            .fold(error, Error::at)
    }

    fn unknown(&self, input: usize) -> bool {
        self.sketch && matches!(self.args.get(input), Some(Argument::Data(Datum::Nil)))
    }

    /// The values of the fixed variables, and whether the query can have a result. `None` if an assumption of `logic`
    /// does not hold for them.
    fn fixed(&self, logic: &LogicalPlan) -> Result<Option<(DataFrame, bool)>, Error> {
        let mut values = DataFrame::unit(logic.width);
        for (var, from) in &logic.fixed {
            if self.sketch && self.depends_on_unknown(logic, *from, &values) {
                continue;
            }
            let value = match self.value(logic, *from, &values)? {
                Outcome::Value(value) => value,
                // An explanation shows the plan for arguments that do have a result.
                Outcome::NoSolution if self.sketch => continue,
                Outcome::NoSolution => return Ok(Some((values, false))),
                Outcome::Unavailable => return Ok(None),
            };
            let has_type = |ty| value.value().is_some_and(|value| value_of(value.as_ref(), ty).is_some());
            if !logic.assumed_types.iter().all(|(assumed, ty)| assumed != var || has_type(*ty)) {
                return Ok(None);
            }
            values.set(*var, FrameColumn::Const(value));
        }
        Ok(Some((values, true)))
    }

    fn depends_on_unknown(&self, logic: &LogicalPlan, from: Fixed, values: &DataFrame) -> bool {
        let is_unknown = |var: VarId| values.constant(var).is_none();
        match from {
            Fixed::Const(_) | Fixed::Absent(_) => false,
            Fixed::Input(input, _) => self.unknown(input),
            Fixed::Given(at) => is_unknown(self.checked.given[at].given),
            Fixed::Typed(var, _) | Fixed::Identifier(var, _) | Fixed::After(var) => is_unknown(var),
            Fixed::Resolved(var, _) | Fixed::Members(var) => is_unknown(var),
            Fixed::Computed(at) => logic.computed[at].inputs().into_iter().any(is_unknown),
        }
    }

    /// The value of one fixed variable, given the `values` of the earlier ones.
    fn value(&self, logic: &LogicalPlan, from: Fixed, values: &DataFrame) -> Result<Outcome, Error> {
        Ok(Outcome::Value(match from {
            Fixed::Const(id) => Datum::from_edn(self.checked.query.constant(id))?,
            Fixed::Absent(input) if self.args.get(input).is_some_and(Argument::is_nil) => Datum::Nil,
            Fixed::Absent(input) => {
                let message = format!("the query was prepared for nil as input {}", input + 1);
                return Err(Error::new(Code::ArgsMismatch, message));
            }
            Fixed::Identifier(var, at) => {
                let value = values.constant(var).cloned().unwrap_or(Datum::Nil);
                let Identifier { source, role, .. } = self.checked.identifiers[at];
                self.resolve(source, role, &value)?.map_or(value, Datum::Value)
            }
            Fixed::Typed(var, ty) => {
                let value = values.constant(var).and_then(Datum::value);
                value.and_then(|value| identify::integer_or_same(ty, value)).into()
            }
            Fixed::Resolved(var, source) => {
                let db = self.sources.database(source).expect("only a database has references");
                comparands::resolve(db, values.constant(var).unwrap_or(&Datum::Nil), None)?
            }
            Fixed::Members(var) => comparands::members(values.constant(var).unwrap_or(&Datum::Nil)),
            Fixed::After(var) => after(values.constant(var).and_then(Datum::value)).into(),
            Fixed::Input(input, slot) => {
                self.input(input, slot).map_err(|error| self.at_input(error, input))?
            }
            Fixed::Given(at) => {
                let given = &self.checked.given[at];
                let value = values.constant(given.given).cloned().unwrap_or(Datum::Nil);
                // An unresolved identifier becomes nil, which matches nothing. It is not dropped, because a `not` must
                // keep its row.
                self.resolve(given.source, given.role, &value)?.into()
            }
            Fixed::Computed(at) => {
                return Ok(Evaluator { sources: self.sources, values }.evaluate(&logic.computed[at]));
            }
        }))
    }

    /// The argument of an input, or one slot of its tuple.
    fn input(&self, input: usize, slot: Option<usize>) -> Result<Datum, Error> {
        let given = self.argument(input)?;
        let Some(slot) = slot else { return Ok(given) };
        let items = given.items().unwrap_or_default();
        items.get(slot).cloned().ok_or_else(|| short(input, items.len()))
    }

    /// Resolves a value against the database; `None` if it identifies nothing.
    fn resolve(&self, source: SourceId, role: Role, datum: &Datum) -> Result<Option<Value>, Error> {
        let Some(db) = self.sources.database(source) else { return Ok(None) };
        let found = match role {
            Role::Entity => identify::entity(db, datum).map(|found| found.map(Value::Ref)),
            Role::Attribute => {
                identify::attribute(db, datum).map(|found| Some(Value::Ref(found.id.entity())))
            }
            Role::ValueOf(attribute) => match db.schema().attribute(attribute) {
                Some(attribute) => identify::value(db, attribute, datum),
                None => Ok(None),
            },
        };
        match found {
            Err(error) if error.code() == Code::NotAnEntity && role != Role::Attribute => Ok(None),
            other => other,
        }
    }

    /// The distinct rows of an input. The resolved form of an unresolved identifier is nil.
    fn rows(&self, form: &InputPattern) -> Result<InputRows, Error> {
        if self.unknown(form.input) {
            return Ok(InputRows::default());
        }
        if let KnownInputs::Rows(input, columns) = self.beside
            && input == form.input
        {
            return self.columns(form, columns);
        }
        let given = self.argument(form.input)?;
        let refuse = || {
            let message = format!("input {} is not a collection", form.input + 1);
            Error::new(Code::ArgsMismatch, message)
        };
        let mut rows: Vec<Vec<Datum>> = Vec::new();
        let mut seen = FxHashSet::default();
        // The last slot then takes the position of the element.
        let is_numbered = self.checked.query.multiplicity.position(form.input).is_some();
        let bound_slots = form.slots.len() - usize::from(is_numbered);
        let row = |item: &Datum| {
            let held = if form.collection { None } else { Some(item.items().ok_or_else(refuse)?) };
            let slots = held.as_deref().unwrap_or(std::slice::from_ref(item));
            if slots.len() < bound_slots {
                return Err(short(form.input, slots.len()));
            }
            let mut row: Vec<Datum> = form.slots[..bound_slots]
                .iter()
                .zip(slots)
                .map(|(slot, datum)| if slot.is_some() { datum.clone() } else { Datum::Nil })
                .collect();
            self.complete(form, slots, &mut row).map(|()| row)
        };
        for row in overlapped(given.items().ok_or_else(refuse)?, row) {
            let mut row = row?;
            if is_numbered {
                row.insert(bound_slots, Datum::long(rows.len() as i64));
            }
            if seen.insert(row.clone()) {
                rows.push(row);
            }
        }
        let width = form.slots.len() + form.resolved.len();
        let column = |i: usize| DatumColumn::from_data(rows.iter().map(|row| row[i].clone()).collect());
        Ok(InputRows { rows: rows.len(), cols: (0..width).map(column).collect() })
    }

    /// The rows of an input that is given as columns.
    fn columns(&self, form: &InputPattern, columns: &[DatumColumn]) -> Result<InputRows, Error> {
        let (rows, mut cols) = (columns.first().map_or(0, DatumColumn::len), columns.to_vec());
        for (slot, given, _) in &form.resolved {
            let Given { source, role, .. } = self.checked.given[*given];
            if self.is_resolved(source, role, &columns[*slot]) {
                cols.push(columns[*slot].clone());
                continue;
            }
            let resolve =
                |row: &usize| self.resolve(source, role, &columns[*slot].get(*row)).map(Datum::from);
            cols.push(DatumColumn::from_data(overlapped(0..rows, resolve).collect::<Result<_, Error>>()?));
        }
        Ok(InputRows { rows, cols })
    }

    /// True if every value of `column` resolves to itself.
    fn is_resolved(&self, source: SourceId, role: Role, column: &DatumColumn) -> bool {
        let (Some(db), DatumColumn::Stored(column)) = (self.sources.database(source), column) else {
            return false;
        };
        let ty = match role {
            Role::Entity => Some(ValueType::Ref),
            Role::ValueOf(a) => db.schema().attribute(a).and_then(|attribute| attribute.value_type),
            Role::Attribute => None,
        };
        matches!(
            (ty, column),
            (Some(ValueType::Ref), Column::Ref(_)) | (Some(ValueType::Long), Column::Long(_))
        )
    }

    /// Appends the resolved forms to a row, with nil for unresolved identifiers.
    fn complete(&self, form: &InputPattern, slots: &[Datum], row: &mut Vec<Datum>) -> Result<(), Error> {
        for (slot, given, _) in &form.resolved {
            let Given { source, role, .. } = self.checked.given[*given];
            row.push(self.resolve(source, role, &slots[*slot])?.into());
        }
        Ok(())
    }

    /// Rejects a missing or nil argument for a blank input.
    fn check_blanks(&self) -> Result<(), Error> {
        for (input, form) in self.checked.query.inputs.iter().enumerate() {
            if let Input::Binding(Binding::Blank, _) = form
                && !self.unknown(input)
            {
                self.argument(input)?;
            }
        }
        Ok(())
    }
}

fn short(input: usize, len: usize) -> Error {
    Error::new(
        Code::ArgsMismatch,
        format!("input {} contains a tuple of length {len}, which is too short for its binding", input + 1),
    )
}

/// The least string greater than all that start with `prefix`, formed by incrementing its last incrementable character.
fn after(prefix: Option<&Value>) -> Option<Value> {
    let Some(Value::String(prefix)) = prefix else { return None };
    let next = |(at, last): (usize, char)| {
        let next = (last..=char::MAX).nth(1)?;
        Some(Value::String(format!("{}{next}", &prefix[..at]).into()))
    };
    prefix.char_indices().rev().find_map(next)
}
