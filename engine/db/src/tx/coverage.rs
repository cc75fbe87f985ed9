//! Checks the existing data against the predicates, entity specs and composite keys that a transaction adds or changes.
//! Earlier stages do that for uniqueness, cardinality and references.
//!
//! A *rule* is an attribute, a test for the entities that have it, and the bodies of all functions that the test can
//! call. Each rule that is new, or has another body, is evaluated on db-after. With `[:db/checked t]`, only the
//! entities in the log after `t` are tested, which makes a check outside the writer atomic. The t of the transaction
//! itself skips the test, which the replay of a history needs.

mod rules;

use std::ops::ControlFlow;
use std::sync::Arc;

use annals_edn::{Code, Dialect, Edn, Error, Keyword, Symbol};

use crate::Result;
use crate::database::Db;
use crate::database::filtered_scan::to_the_end;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::form::form;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::segment::attempt::outside_attempt;
use crate::transaction::TxBody;
use crate::tx::functions::{Caller, Function, ident_of};
use crate::tx::op::ResolvedFact;
use crate::tx::places::FactPlaces;
use crate::tx::predicates::passes;
use crate::tx::refusal::{attribute_name, ends_the_stage, show_value};
use rules::{Rule, Test};

/// The additional fuel for each call of a predicate, because the size of the data is not that of the transaction.
const FUEL_PER_CALL: u64 = 1000;

/// Checks db-after. With `checked`, only the entities that have changed after that t are checked.
///
/// # Errors
/// `INVALID_ALTER_ATTRIBUTE`, with the violated rule in the detail `error`; `FUEL_EXHAUSTED`; store errors.
pub(super) fn check(
    db: &Db,
    body: &Arc<TxBody>,
    checked: Option<T>,
    places: &FactPlaces,
    caller: &Caller<'_>,
) -> Result<()> {
    let is_native =
        |fact: &ResolvedFact| places.paths().dialect_at(fact.place, caller.actor) == Dialect::Native;
    let definitions = || body.datoms.iter().filter(|datom| may_add_rule(db, datom));
    let native = definitions().find(|datom| places.about(datom.e, datom.a).iter().any(is_native));
    let Some(definition) = native.or_else(|| definitions().next()) else { return Ok(()) };
    // A replica has only a part of the data.
    if db.is_replica() || checked == Some(body.t) {
        return Ok(());
    }
    // A repetition after each cache miss would be quadratic.
    outside_attempt(|| {
        let after = db.fork().apply(body)?;
        let mut rules = rules::added(db, &after)?;
        // Specs follow our rules in every dialect.
        rules.retain(|rule| native.is_some() || rule.is_of_spec());
        if rules.is_empty() {
            return Ok(());
        }
        let changed = checked.map(|t| changed_since(&after, t)).transpose()?;
        let validation = Validation { db: &after, caller, changed };
        rules.iter().try_for_each(|rule| {
            validation.check(rule).map_err(|error| match places.of(rule.holder) {
                [] => places.of_datom(db, error, definition),
                _ => places.of_entity(db, error, rule.holder),
            })
        })
    })
}

/// False for most datoms, without a lookup.
fn may_add_rule(db: &Db, datom: &Datom) -> bool {
    match (datom.added, datom.a, &datom.v) {
        (false, ..) => false,
        (true, attr::UNIQUE | attr::ATTR_PREDS | attr::FN, _) => true,
        (true, attr::ENTITY_ATTRS | attr::ENTITY_PREDS | attr::ENTITY_ALWAYS, _) => true,
        // Rules refer to attributes and functions by name, and a new enumerated value is neither.
        (true, attr::IDENT, Value::Keyword(name)) => {
            let is_new_entity = datom.e.partition() >= Partition::USER && !db.is_allocated(datom.e);
            !is_new_entity || db.schema().entid(name).is_some()
        }
        (true, ..) => false,
    }
}

/// The entities with a datom after `t`, ascending.
fn changed_since(db: &Db, t: T) -> Result<Vec<EntityId>> {
    let mut changed = Vec::new();
    db.visit_changes(t, |datom| {
        if changed.last() != Some(&datom.e) {
            changed.push(datom.e);
        }
        ControlFlow::<()>::Continue(())
    })?;
    changed.compact().sort_unstable();
    changed.dedup();
    Ok(changed)
}

/// The data that new rules must cover.
struct Validation<'a> {
    /// db-after
    db: &'a Db,
    caller: &'a Caller<'a>,
    /// the only entities to check, if the sender has checked the others
    changed: Option<Vec<EntityId>>,
}

impl Validation<'_> {
    fn check(&self, rule: &Rule) -> Result<()> {
        let function = match &rule.test {
            Test::Value(name) | Test::Entity(name) => Function::find(self.db, &ident_of(name))?,
            _ => None,
        };
        let mut previous = None;
        self.visit(rule.scope, |e, v| {
            let is_repeated = previous.replace(e) == Some(e) && !matches!(rule.test, Test::Value(_));
            // A spec for the annotations of transactions is about the writes that follow it.
            if is_repeated || (rule.is_of_spec() && e.partition() == Partition::TX) {
                return Ok(());
            }
            let is_satisfied = match &rule.test {
                Test::HasTuple(a) | Test::HasAttribute(a) => Ok(!self.db.values(e, *a)?.is_empty()),
                Test::HasUnknown(_) => Ok(false),
                Test::Value(name) => self.satisfies(name, function.as_ref(), form(&v)),
                Test::Entity(name) => self.satisfies(name, function.as_ref(), Edn::long(e.as_long())),
            };
            match is_satisfied {
                Ok(true) => Ok(()),
                Ok(false) => Err(self.violation(rule, e, &v, "")),
                Err(error) if error.code() == Code::FuelExhausted => {
                    Err(error
                        .hint("add the constraint with 'annals schema apply', which checks the data first"))
                }
                Err(error) if ends_the_stage(&error) => Err(error),
                Err(error) => Err(self.violation(rule, e, &v, &format!(": {}", error.message()))),
            }
        })
    }

    /// Visits the facts of `a` that must be checked, by entity.
    fn visit(&self, a: AttrId, mut visit: impl FnMut(EntityId, Value) -> Result<()>) -> Result<()> {
        if let Some(changed) = &self.changed {
            for &e in changed {
                self.db.values(e, a)?.into_iter().try_for_each(|(v, _)| visit(e, v))?;
            }
            return Ok(());
        }
        let mut scan = to_the_end(self.db.scan(&Range::attr(a), Columns::E.with(Columns::V)));
        let mut batch = Batch::new(None);
        while scan.next(&mut batch)? {
            (0..batch.rows).try_for_each(|row| visit(EntityId(batch.e[row]), batch.v.get(row).to_value()))?;
        }
        Ok(())
    }

    fn satisfies(&self, name: &Symbol, function: Option<&Function>, argument: Edn) -> Result<bool> {
        self.caller.fuel.refill(FUEL_PER_CALL);
        Ok(passes(&self.caller.ask(self.db, name, function, &[argument])?))
    }

    /// `cause` describes the failure of a predicate, if any.
    fn violation(&self, rule: &Rule, e: EntityId, v: &Value, cause: &str) -> Error {
        let holder =
            self.db.schema().ident(rule.holder).map_or_else(|| rule.holder.to_string(), Keyword::to_string);
        let (code, problem) = match &rule.test {
            Test::HasTuple(_) => (Code::EntityAttr, format!("entity {e} does not have that composite yet")),
            Test::HasAttribute(a) => {
                (Code::EntityAttr, format!("entity {e} is missing {}", attribute_name(self.db, *a)))
            }
            Test::HasUnknown(name) => (Code::EntityAttr, format!("entity {e} is missing {name}")),
            Test::Value(name) => {
                (Code::AttrPred, format!("the value {} of entity {e} does not satisfy {name}", show_value(v)))
            }
            Test::Entity(name) => (Code::EntityPred, format!("entity {e} does not satisfy {name}")),
        };
        let hint = match rule.test {
            Test::HasTuple(_) => {
                "use 'annals schema apply', which computes the composite for existing entities"
            }
            _ => {
                "correct the data first; 'annals schema apply' lists the violations, and then adds the constraint"
            }
        };
        let message = format!("the constraint of {holder} does not hold for existing data: {problem}{cause}");
        Error::new(Code::InvalidAlterAttribute, message)
            .with("error", code.as_str())
            .with("attribute", attribute_name(self.db, rule.scope))
            .with("entity", e)
            .hint(hint)
    }
}
