//! The inputs and the result header of a query.

use std::sync::Arc;

use annals_db::identify::entid;
use annals_db::{Db, EntityId};
use annals_edn::counted;
use annals_edn::{Code, Dialect, Edn, Error, Node, read_one};
use annals_query::ast::{Binding, Input, Query};
use annals_query::check::{pull_departures, reject_ignored_warning};
use annals_query::read_query;
use annals_query::{Argument, Pattern, Prepared, PreparedCell, Resources, parse_inputs};
use annals_wire::v1;
use annals_wire::v1::entity_ref::Ref;
use annals_wire::v1::query_input::Input as Given;
use annals_wire::value::{is_literal, requested, without_schema};

pub use crate::header::header;
use crate::texts::{Texts, placed};
use crate::types::Signature;
use crate::{Result, types};

/// The prepared forms of one query text, in either dialect.
pub type PreparedQueries = PreparedCell<Dialect>;

/// Marks an argument that was sent as a structured value, between [`argument`] and [`prepare`].
const STRUCTURED_TAG: &str = "annals/structured";

/// The main text as a query whose inputs are known: that of `known`, or else one that is parsed into `parsed`.
///
/// # Errors
/// A syntax error, with its position.
pub fn with_inputs<'q>(
    texts: &Texts,
    known: Option<&'q Prepared>,
    parsed: &'q mut Option<Query>,
) -> Result<&'q Query> {
    if let Some(prepared) = known {
        return Ok(&prepared.checked().query);
    }
    // Only the inputs are parsed: the query may call functions that are stored in its databases.
    let read = read_query(texts.main()).and_then(|form| parse_inputs(&form));
    Ok(parsed.insert(read.map_err(|error| texts.told(error))?))
}

/// Whether `input` takes rules or a pull pattern.
#[must_use]
pub fn is_code(input: &Input) -> bool {
    matches!(input, Input::Rules(_) | Input::Pull(..))
}

/// Whether `input` binds a collection.
#[must_use]
pub fn is_column(input: &Input) -> bool {
    matches!(input, Input::Binding(Binding::Collection(_), _))
}

/// The form of an input that is not a database. `is_column` is true if it binds a collection.
///
/// # Errors
/// A syntax error, with its span; `INVALID_ARGUMENT` for an invalid value.
pub fn data(given: &v1::QueryInput, is_column: bool) -> Result<Edn> {
    match &given.input {
        Some(Given::Edn(text)) => read_one(text),
        Some(Given::Value(value)) => requested(value),
        Some(Given::Rows(chunk)) => annals_wire::db::rows(chunk, is_column),
        Some(Given::Database(_)) | None => Err(Error::new(
            Code::InvalidArgument,
            "the input is empty or of a type that this server does not support",
        )
        .hint("set one of value, database, rows or edn in QueryInput")),
    }
}

/// Argument number `at` as [`prepare`] takes it, given the `form` that [`data`] returned.
///
/// # Errors
/// A syntax error in rules or a pattern that are given as a string.
pub fn argument(input: &Input, at: usize, given: &v1::QueryInput, mut form: Edn) -> Result<Edn> {
    if is_code(input) && text_of(given).is_none() {
        without_schema(&mut form);
        if let Some(text) = form.as_str() {
            form = read_one(text)?.without_spans();
        }
    }
    let is_structured = match &given.input {
        Some(Given::Value(value)) => !is_literal(value),
        other => matches!(other, Some(Given::Rows(_))),
    };
    let form = placed(form, at);
    Ok(if is_structured && !is_code(input) { Edn::tagged(STRUCTURED_TAG, form) } else { form })
}

/// The text of an input that is given as EDN.
#[must_use]
pub fn text_of(input: &v1::QueryInput) -> Option<&str> {
    match &input.input {
        Some(Given::Edn(text)) => Some(text),
        _ => None,
    }
}

/// Whether `input` is `$`.
#[must_use]
pub fn is_main(query: &Query, input: &Input) -> bool {
    matches!(input, Input::Source(id, _) if query.sources[usize::from(id.0)].name.as_str() == "$")
}

/// The error for a request with only `given` arguments.
#[must_use]
pub fn too_few(query: &Query, given: usize, is_positional: bool) -> Error {
    if is_positional {
        let message = format!("the query takes {}, but got {given}", counted(query.inputs.len(), "argument"));
        return Error::new(Code::TooFewInputs, message)
            .hint("pass one argument for each input in :in, including $");
    }
    let wanted = query.inputs.iter().filter(|input| !is_main(query, input)).count();
    Error::new(
        Code::TooFewInputs,
        format!("the query takes {} in addition to $, but got {given}", counted(wanted, "argument")),
    )
    .hint("pass one argument for each input in :in other than $")
}

/// The error for a request with `given` arguments, which are more than the query takes.
#[must_use]
pub fn too_many(given: usize) -> Error {
    let message = format!("the query takes fewer arguments than the {given} given");
    Error::new(Code::ArgsMismatch, message).hint("add an input to :in for each argument")
}

/// Prepares the query `text`, and converts its arguments to the types that it uses. Also returns whether it was cached.
///
/// # Errors
/// An error in the query or an argument. Its span is not yet relative to its text.
pub fn prepare(
    text: &str,
    dialect: Dialect,
    plans: &PreparedQueries,
    resources: Option<&Arc<Resources>>,
    arguments: &mut [Argument],
) -> Result<(Arc<Prepared>, bool)> {
    let (mut known, mut structured) = (true, Vec::new());
    for (at, argument) in arguments.iter_mut().enumerate() {
        if let Argument::Form(Edn { node: Node::Tagged(tag, form), .. }) = argument
            && tag.as_str() == STRUCTURED_TAG
        {
            *argument = Argument::Form(std::mem::replace(form, Edn::nil()));
            structured.push(at);
        }
    }
    let prepare = || {
        known = false;
        let prepared = Prepared::with_dialect(&read_one(text)?, arguments, dialect)?;
        reject_ignored_warning(text, &prepared.checked().departures)?;
        Ok((resources.into_iter().cloned().fold(prepared, Prepared::using), dialect))
    };
    let prepared = plans.get(arguments, |known| *known == dialect, prepare)?.prepared.clone();
    types::convert(prepared.checked(), &Signature::of(&prepared, arguments).inputs, arguments, &structured)?;
    Ok((prepared, known))
}

/// Rejects the pull pattern `text` if a comment asks for the result of 0.3.0, and that can differ.
///
/// # Errors
/// `INVALID_QUERY`, with the span of the comment.
pub fn check_pattern(db: &Db, pattern: &Pattern, text: &str) -> Result<()> {
    // Hardly any pattern has a comment, so a point read does not pay for this.
    if pattern.dialect == Dialect::Native && text.contains(';') {
        reject_ignored_warning(text, &pull_departures(pattern, db.schema()))?;
    }
    Ok(())
}

/// Parses the entity identifiers of a request, given as text or as values, and adds them to its texts.
///
/// # Errors
/// An invalid identifier, with its position.
pub fn entities(db: &Db, main: Texts, texts: &[String], refs: &[v1::EntityRef]) -> Result<(Vec<Edn>, Texts)> {
    one_of("entities", texts, "entity_refs", refs)?;
    fn text_of(given: &v1::EntityRef) -> Option<&str> {
        match &given.r#ref {
            Some(Ref::Edn(text)) => Some(text),
            _ => None,
        }
    }
    let all = match refs {
        [] => main.and("argument", "entities", texts.iter().map(|text| Some(text.as_str()))),
        refs => main.and("argument", "entity_refs", refs.iter().map(text_of)),
    };
    let texts = texts.iter().map(|text| read_one(text));
    let refs = refs.iter().map(|given| annals_wire::db::entity(db, given));
    // A provisional id that has outlived its transaction would silently find nothing.
    let checked = |form: Edn| match form.as_long().and_then(EntityId::from_long) {
        Some(_) => entid(db, &form).map(|_| form),
        None => Ok(form),
    };
    let read = |(at, form): (usize, Result<Edn>)| match form.and_then(checked) {
        Ok(form) => Ok(placed(form, at)),
        Err(error) => Err(all.told_of(&error, at)),
    };
    let forms = texts.chain(refs).enumerate().map(read).collect::<Result<_>>()?;
    Ok((forms, all))
}

/// Rejects a request that sets both the text form and the typed form of a field.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn one_of<T, V>(name: &str, texts: &[T], typed_name: &str, values: &[V]) -> Result<()> {
    if texts.is_empty() || values.is_empty() {
        return Ok(());
    }
    Err(Error::new(Code::InvalidArgument, format!("{name} and {typed_name} cannot both be set"))
        .hint("use either the text field or the typed field"))
}
