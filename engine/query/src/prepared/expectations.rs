//! Tests the constants and the arguments of a native query for names that do not exist, and for values of the wrong type.
//!
//! Only arguments that are forms are tested. The others are values that rows pass to a subquery, which may match nothing,
//! and the claims of a policy, which fail closed.

use annals_db::bootstrap::{attr, is_reserved};
use annals_db::identify::keyword;
use annals_db::{Batch, Columns, Db, Range, Value, ValueRef, ValueType};
use annals_edn::suggest::nearest;
use annals_edn::{Edn, Error, Keyword, Node};

use crate::syntax::ast::{Query, SourceId};
use crate::syntax::check::CheckedQuery;
use crate::syntax::check::mistakes::{
    Expected, InputTest, Part, Relation, Types, Use, equals_no_float, identifier_in_tuple, incomparable,
};
use crate::values::argument::Argument;
use crate::values::datum::Datum;
use crate::values::identify;

/// The maximum number of idents that are compared with an unknown one.
const MAX_SUGGESTED: usize = 10_000;

/// The databases of a query.
#[derive(Clone, Copy)]
struct Tester<'a> {
    query: &'a Query,
    args: &'a [Argument],
}

/// Tests the constants of `checked`. Of `args`, only the databases are used.
///
/// # Errors
/// `NOT_AN_ENTITY`, `INCOMPARABLE_TYPES`, and the errors of invalid lookup refs.
pub(super) fn check_literals(checked: &CheckedQuery, args: &[Argument]) -> Result<(), Error> {
    let tester = Tester { query: &checked.query, args };
    checked.expectations.literals.iter().try_for_each(|test| {
        let located = |error: Error| error.at(test.form.span).at(test.expected[0].span);
        tester.value(&test.form, &test.expected).map_err(located)
    })
}

/// Tests the arguments of a run.
///
/// # Errors
/// As [`check_literals`].
#[inline]
pub(crate) fn check_arguments(checked: &CheckedQuery, args: &[Argument]) -> Result<(), Error> {
    let tester = Tester { query: &checked.query, args };
    for InputTest { input, part, expected } in &checked.expectations.inputs {
        if let Some(Argument::Form(form)) = args.get(*input) {
            let located = |error: Error| error.at(expected[0].span).with("input", input + 1);
            tester.argument(form, *part, expected).map_err(located)?;
        }
    }
    Ok(())
}

impl Tester<'_> {
    /// An argument that does not have the shape of its binding form is rejected when it is bound.
    fn argument(self, form: &Edn, part: Part, expected: &[Expected]) -> Result<(), Error> {
        let row = |row: &Edn| match part.slot {
            None => self.value(row, expected),
            Some(at) => elements(row).get(at).map_or(Ok(()), |item| self.value(item, expected)),
        };
        if part.is_repeated { elements(form).iter().try_for_each(row) } else { row(form) }
    }

    /// Fails with the first error if `form` meets none of `expected`.
    fn value(self, form: &Edn, expected: &[Expected]) -> Result<(), Error> {
        if expected.iter().any(|it| self.suits(form, it)) {
            return Ok(());
        }
        // The elements of a collection can be meant for different uses.
        let of_elements = Vec::from_iter(expected.iter().filter(|it| it.of_elements));
        let Some(first) = of_elements.first() else { return Err(self.error(form, &expected[0])) };
        let is_unsuited = |item: &&Edn| !of_elements.iter().any(|it| self.accepts(item, &it.usage));
        elements(form).iter().find(is_unsuited).map_or(Ok(()), |item| Err(self.error(item, first)))
    }

    fn suits(self, form: &Edn, expected: &Expected) -> bool {
        match expected.of_elements {
            true => elements(form).iter().all(|item| self.accepts(item, &expected.usage)),
            false => self.accepts(form, &expected.usage) && self.unsuited_slot(form, expected).is_none(),
        }
    }

    /// The first element of the tuple `form` that cannot be compared with its counterpart, and the types of that.
    fn unsuited_slot<'f>(self, form: &'f Edn, expected: &Expected) -> Option<(&'f Edn, Types)> {
        let Use::Typed(_, relation) = expected.usage else { return None };
        let mut slots = elements(form).iter().zip(expected.slots.iter().copied());
        slots.find(|(item, types)| !self.accepts(item, &Use::Typed(*types, relation)))
    }

    fn accepts(self, form: &Edn, usage: &Use) -> bool {
        match (usage, &form.node) {
            (_, Node::Nil) => true,
            (Use::Typed(types, Relation::Equality), _) if equals_no_float(form, *types) => false,
            (Use::Typed(types, relation), _) => types.comparable(*relation).meets(Types::of_form(form)),
            (Use::Constant(constant), _) => constant == form,
            (Use::Entity(source) | Use::Reference(source), Node::Vector(parts) | Node::List(parts)) => {
                let attribute = parts.first().and_then(Edn::as_keyword);
                let schema = self.db(*source).schema();
                attribute.is_none_or(|name| schema.attribute_of(name).is_some_and(|it| it.unique.is_some()))
            }
            (Use::Entity(source) | Use::Reference(source), _) => match keyword(form) {
                Some(name) => self.db(*source).schema().entid(&name).is_some(),
                None => matches!(usage, Use::Entity(_)) || Types::of_form(form).meets(Types::INTEGERS),
            },
            // The attributes of Annals itself are installed when they are first needed.
            (Use::Attribute(source), Node::Keyword(name)) => {
                let db = self.db(*source);
                db.schema().entid(name).is_some() || !db.options().schema_on_write || is_reserved(name)
            }
            (Use::Attribute(_), _) => true,
        }
    }

    #[cold]
    fn error(self, form: &Edn, expected: &Expected) -> Error {
        let datum = match Datum::from_edn(form) {
            Ok(datum) => datum,
            Err(error) => return error,
        };
        let error = match (&expected.usage, keyword(form)) {
            _ if let Some((item, types)) = self.unsuited_slot(form, expected) => {
                let subject = format!("an element of {}", expected.subject);
                match types == ValueType::Ref.into() && Types::of_form(item).meets(Types::NAMES) {
                    true => identifier_in_tuple(subject, item),
                    false => incomparable(subject, types, item),
                }
            }
            (Use::Typed(types, _), _) => incomparable(&expected.subject, *types, form),
            (Use::Attribute(source), Some(name)) => unknown_attribute(self.db(*source), &name),
            (Use::Entity(source) | Use::Reference(source), Some(name)) => {
                identify::names_nothing(&datum).hint(ident_hint(self.db(*source), &name))
            }
            (Use::Entity(source) | Use::Reference(source), None)
                if form.as_seq().is_some()
                    && let Err(error) = identify::entity(self.db(*source), &datum) =>
            {
                return error;
            }
            _ => incomparable(&expected.subject, ValueType::Ref.into(), form),
        };
        expected.subject.attribute().into_iter().fold(error, |error, ident| error.with("attribute", ident))
    }

    fn db(&self, source: SourceId) -> &Db {
        match &self.args[self.query.sources[usize::from(source.0)].input] {
            Argument::Db(db) => db,
            _ => unreachable!("a prepared query runs only on arguments that it fits"),
        }
    }
}

fn elements(form: &Edn) -> &[Edn] {
    match &form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => items,
        _ => &[],
    }
}

fn unknown_attribute(db: &Db, name: &Keyword) -> Error {
    let error = identify::unknown_attribute(db, &Value::Keyword(name.clone()).into());
    let forward = Keyword::new(name.as_str().replacen("/_", "/", 1));
    match db.schema().attribute_of(&forward) {
        Some(_) => error.hint(format!("follow a reference backward with a pattern: (not [_ {forward} ?e])")),
        None if error.hint_text().is_none() => error.hint("check its spelling, or install it first"),
        None => error,
    }
}

fn ident_hint(db: &Db, name: &Keyword) -> String {
    // Without a suggestion, the error is still right.
    let idents = readable_idents(db).unwrap_or_default();
    match nearest(name.as_str(), idents.iter().map(String::as_str)) {
        Some(near) => format!("did you mean :{near}?"),
        None => format!("check its spelling; to find out whether it exists, write [?e :db/ident {name}]"),
    }
}

fn readable_idents(db: &Db) -> Result<Vec<String>, Error> {
    let (mut scan, mut batch) = (db.scan(&Range::attr(attr::IDENT), Columns::V), Batch::new(None));
    let mut idents = Vec::new();
    while idents.len() < MAX_SUGGESTED && scan.next(&mut batch)? {
        for row in 0..batch.rows {
            if let ValueRef::Keyword(name) = batch.v.get(row) {
                idents.push(name.to_owned());
            }
        }
    }
    Ok(idents)
}
