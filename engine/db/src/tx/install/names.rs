//! Keeps the names in stored functions, entity specs and checked references from changing their meaning.
//!
//! A former name resolves to its entity until another one takes it. That would silently point a policy or a constraint at
//! the wrong attribute, so it is rejected while one of them uses the name. Clients may use it too, so the transaction must
//! also state that it reuses the name.

use annals_edn::{Code, Dialect, Edn, Error, Keyword, Node, read_one};

use super::named;
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::transaction::TxBody;
use crate::tx::directives::Directives;
use crate::tx::functions::Caller;
use crate::tx::places::FactPlaces;

/// Checks the idents that `body` takes away from their entities. Reads the functions and specs only if there is one.
///
/// # Errors
/// `INVALID_ALTER_ATTRIBUTE`, and store errors.
pub(super) fn check(db: &Db, body: &TxBody, places: &FactPlaces) -> Result<()> {
    for datom in body.datoms.iter().filter(|datom| datom.a == attr::IDENT) {
        let Value::Keyword(name) = &datom.v else { continue };
        let Some(holder) = db.schema().entid(name) else { continue };
        let is_attribute = holder.as_attr().is_some_and(|a| db.schema().attribute(a).is_some());
        let is_used = || Ok::<_, Error>(is_attribute || is_referred_to_after(db, body, holder)?);
        let (change, sought) = match datom.added {
            // A function is replaced by giving its name to another one.
            true if holder != datom.e
                && (has_ident_after(db, body, holder)? || is_used()?)
                && db.values(holder, attr::FN)?.is_empty() =>
            {
                (format!("give the name {name} to another entity"), name.clone())
            }
            false if !has_ident_after(db, body, holder)? && is_used()? => {
                (format!("leave {name} without an ident"), Keyword::new("db/ident"))
            }
            _ => continue,
        };
        if let Some(user) = user_of(db, body, &sought)? {
            let (user, holder) = (named(db.schema(), user), named(db.schema(), holder));
            let message =
                format!("cannot {change}: {user} uses {sought}, and so depends on the name of {holder}");
            let error = Error::new(Code::InvalidAlterAttribute, message)
                .with("ident", name)
                .with("used-by", &user)
                .hint(format!("change {user} first, or in the same transaction"));
            return Err(places.of_datom(db, error, datom));
        }
    }
    Ok(())
}

/// Rejects a transaction that gives the former name of a renamed entity to another one, unless it has `:db/reuse-name`.
///
/// # Errors
/// `INVALID_ALTER_ATTRIBUTE`, and store errors.
pub(in crate::tx) fn check_former_names(
    db: &Db,
    directives: &Directives,
    places: &FactPlaces,
    caller: &Caller<'_>,
) -> Result<()> {
    for fact in places.facts().iter().filter(|fact| fact.added && fact.a == attr::IDENT) {
        let Value::Keyword(name) = &fact.v else { continue };
        let Some(holder) = db.schema().entid(name) else { continue };
        if holder == fact.e
            || directives.reused_names.contains(name)
            || places.paths().dialect_at(fact.place, caller.actor) == Dialect::Compatible
        {
            continue;
        }
        let Some((Value::Keyword(current), _)) = db.values(holder, attr::IDENT)?.pop() else { continue };
        // A function is replaced by giving its name to another one.
        if current == *name || !db.values(holder, attr::FN)?.is_empty() {
            continue;
        }
        let message = format!("{name} is a former name of {current}, and clients may still use it for that");
        let error = Error::new(Code::InvalidAlterAttribute, message).with("ident", name).hint(format!(
            "at startup, install attributes with :db/declare; to give the name away, add [:db/reuse-name {name}] to the \
             transaction, or use 'annals schema apply --reuse-name {name}'"
        ));
        return Err(places.paths().placed(db, error, fact.place, Some(fact.a)));
    }
    Ok(())
}

fn has_ident_after(db: &Db, body: &TxBody, e: EntityId) -> Result<bool> {
    match changes(body, e, attr::IDENT) {
        [] => Ok(!db.values(e, attr::IDENT)?.is_empty()),
        changes => Ok(changes.iter().any(|datom| datom.added)),
    }
}

fn is_referred_to_after(db: &Db, body: &TxBody, e: EntityId) -> Result<bool> {
    let is_retracted =
        |from, a| changes(body, from, a).iter().any(|datom| !datom.added && datom.v == Value::Ref(e));
    Ok(db.referrers(e)?.into_iter().any(|(a, from, _)| !is_retracted(from, a)))
}

/// A function, spec or reference that uses `name`, and that the transaction does not change in this respect.
fn user_of(db: &Db, body: &TxBody, name: &Keyword) -> Result<Option<EntityId>> {
    let [target, _] = db.schema().reference_properties();
    for a in [attr::FN, attr::ENTITY_ATTRS, attr::ENTITY_ALWAYS].into_iter().chain(target) {
        let (mut scan, mut batch) = (db.scan(&Range::attr(a), Columns::E.with(Columns::V)), Batch::new(None));
        while scan.next(&mut batch)? {
            for row in 0..batch.rows {
                let (e, value) = (EntityId(batch.e[row]), batch.v.get(row).to_value());
                let uses = match &value {
                    Value::String(text) => read_one(text).is_ok_and(|form| mentions(&form, name)),
                    value => *value == Value::Keyword(name.clone()),
                };
                if uses && !changes(body, e, a).iter().any(|datom| datom.v == value) {
                    return Ok(Some(e));
                }
            }
        }
    }
    Ok(None)
}

/// True if `form` contains `name`, also as a reverse attribute or as a string.
fn mentions(form: &Edn, name: &Keyword) -> bool {
    match &form.node {
        Node::Keyword(own) => {
            own == name
                || own.namespace() == name.namespace() && own.name().strip_prefix('_') == Some(name.name())
        }
        Node::Str(text) => text.strip_prefix(':') == Some(name.as_str()),
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            items.iter().any(|item| mentions(item, name))
        }
        Node::Map(entries) => entries.iter().any(|(key, value)| mentions(key, name) || mentions(value, name)),
        _ => false,
    }
}

/// The datoms of `body` for one entity and attribute.
fn changes(body: &TxBody, e: EntityId, a: AttrId) -> &[Datom] {
    let start = body.datoms.partition_point(|datom| (datom.e, datom.a) < (e, a));
    &body.datoms[start..body.datoms.partition_point(|datom| (datom.e, datom.a) <= (e, a))]
}
