//! Lists what the predicates, entity specs and composites of a database require of each entity.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_edn::{Edn, Keyword, Node, Symbol, read_one};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::tx::functions::{Function, ident_of};
use crate::tx::settle::members;

/// The built-in functions whose result depends on who writes.
const WRITER_FUNCTIONS: [&str; 2] = ["annals/principal", "annals/claim"];

/// A requirement for every entity that has one attribute.
pub(super) struct Rule {
    /// the attribute or the spec that declares it
    pub(super) holder: EntityId,
    /// the attribute that selects the entities
    pub(super) scope: AttrId,
    pub(super) test: Test,
    /// the body of each stored function that the test can call, directly or not
    code: BTreeMap<Symbol, Arc<str>>,
}

/// What a rule requires.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Test {
    /// The entity has this composite. Its uniqueness and its predicates apply only to the tuples that exist.
    HasTuple(AttrId),
    /// The entity has the attribute of a spec.
    HasAttribute(AttrId),
    /// No entity passes, because a spec requires an attribute that does not exist.
    HasUnknown(Keyword),
    /// The value satisfies an attribute predicate.
    Value(Symbol),
    /// The entity satisfies the predicate of a spec.
    Entity(Symbol),
}

impl Rule {
    pub(super) fn is_of_spec(&self) -> bool {
        !matches!(self.test, Test::HasTuple(_) | Test::Value(_))
    }
}

/// The rules of `after` that `before` does not have, or whose functions have changed.
///
/// # Errors
/// Store errors.
pub(super) fn added(before: &Db, after: &Db) -> Result<Vec<Rule>> {
    let known = all(before)?.into_iter().map(|rule| ((rule.scope, rule.test), rule.code));
    let known: FxHashMap<_, _> = known.collect();
    let mut rules = all(after)?;
    rules.retain(|rule| match known.get(&(rule.scope, rule.test.clone())) {
        Some(code) => rule.code.iter().any(|(name, body)| code.get(name) != Some(body)),
        None => true,
    });
    Ok(rules)
}

fn all(db: &Db) -> Result<Vec<Rule>> {
    let (schema, mut rules) = (db.schema(), Vec::new());
    let mut add = |holder: EntityId, scope: AttrId, test: Test| -> Result<()> {
        let code = match &test {
            Test::Value(name) | Test::Entity(name) => code_of(db, name)?,
            _ => Some(BTreeMap::new()),
        };
        rules.extend(code.map(|code| Rule { holder, scope, test, code }));
        Ok(())
    };
    for &composite in schema.composites() {
        let is_unique = schema.attribute(composite).is_some_and(|it| it.unique.is_some());
        if is_unique || schema.checks.predicates_of(composite).next().is_some() {
            for &member in members(schema, composite) {
                add(composite.entity(), member, Test::HasTuple(composite))?;
            }
        }
    }
    for (a, name) in schema.checks.predicates() {
        add(a.entity(), *a, Test::Value(name.clone()))?;
    }
    for (trigger, spec) in schema.checks.always() {
        let Some(scope) = schema.attribute_of(trigger) else { continue };
        for (required, _) in db.values(*spec, attr::ENTITY_ATTRS)? {
            let Value::Keyword(name) = required else { continue };
            let known = schema.attribute_of(&name).map(|attribute| Test::HasAttribute(attribute.id));
            add(*spec, scope.id, known.unwrap_or(Test::HasUnknown(name)))?;
        }
        for (predicate, _) in db.values(*spec, attr::ENTITY_PREDS)? {
            let Value::Symbol(name) = predicate else { continue };
            add(*spec, scope.id, Test::Entity(name))?;
        }
    }
    Ok(rules)
}

/// The stored functions that `predicate` can call. `None` if it depends on who writes, so that it cannot judge old data.
fn code_of(db: &Db, predicate: &Symbol) -> Result<Option<BTreeMap<Symbol, Arc<str>>>> {
    let (mut code, mut names) = (BTreeMap::new(), vec![predicate.clone()]);
    while let Some(name) = names.pop() {
        if WRITER_FUNCTIONS.contains(&name.as_str()) {
            return Ok(None);
        }
        if !code.contains_key(&name)
            && let Some(function) = Function::find(db, &ident_of(&name))?
        {
            if let Ok(body) = read_one(&function.body) {
                collect_symbols(&body, &mut names);
            }
            code.insert(name, function.body);
        }
    }
    Ok(Some(code))
}

/// The reader limits the depth of `form`.
fn collect_symbols(form: &Edn, symbols: &mut Vec<Symbol>) {
    match &form.node {
        Node::Symbol(symbol) => symbols.push(symbol.clone()),
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            items.iter().for_each(|item| collect_symbols(item, symbols));
        }
        Node::Map(entries) => entries.iter().for_each(|(_, value)| collect_symbols(value, symbols)),
        // A subquery can be given as a string.
        Node::Str(text) if text.contains(":find") => {
            read_one(text).iter().for_each(|query| collect_symbols(query, symbols));
        }
        _ => {}
    }
}
