//! The forms that make a transaction fail if a value of cardinality one is no longer its *base*, and the conflicts that
//! they reveal.
//!
//! A replacement is checked by `[:db/cas e a base value]`. That cannot retract, so a retraction is checked by the pair
//! `[:db/retract e a] [:db/retract e a base]`: the writer rejects the retraction of two different values. That pair
//! would detach a component, so one that a patch removes has [`REMOVE_COMPONENT`] as the second operation.
//!
//! Equal new values are a conflict too, because both may be increments. The values of a set merge, and are not checked.

use annals_db::REMOVE_COMPONENT;
use annals_db::{AttrId, Cardinality, Datom, Db, EntityId, Keyword, TxBody, Value};
use annals_edn::{Code, Error};
use annals_wire::db::value_to_wire;
use annals_wire::v1::value::Kind;
use annals_wire::value::nil;
use annals_wire::{decode_error, encode_error, v1 as wire};
use bytes::Bytes;

use crate::components::Replacements;
use crate::confirmed::SCRATCH_COUNTER;
use crate::forms::{self, keyword, vector};
use crate::ids::Ids;
use crate::v1::{Conflict, Edit};

/// An attribute of an entity.
pub(crate) type Field = (EntityId, AttrId);

/// The operation that retracts a value, which `is_replaced` if it is a component that must not be detached.
pub(crate) fn retraction(is_replaced: bool) -> &'static str {
    if is_replaced { REMOVE_COMPONENT } else { "db/retract" }
}

/// The checks of one change from `base`, which may be nil, to `value`.
pub(crate) fn of_change(
    e: wire::Value,
    attribute: &Keyword,
    base: wire::Value,
    value: Option<wire::Value>,
    is_replaced: bool,
) -> Vec<wire::Value> {
    let form = |operation: &str, values: Vec<wire::Value>| {
        vector(
            [keyword(operation), e.clone(), keyword(attribute.as_str())].into_iter().chain(values).collect(),
        )
    };
    match value {
        Some(value) => vec![form("db/cas", vec![base, value])],
        None => vec![form("db/retract", Vec::new()), form(retraction(is_replaced), vec![base])],
    }
}

/// The checks of the values that `body`, a transaction on `db`, replaces or retracts.
pub(crate) fn of_prediction(
    db: &Db,
    body: &TxBody,
    replacements: &Replacements,
    ids: &Ids,
) -> Vec<wire::Value> {
    let check = |same: &[Datom]| {
        let Datom { e, a, .. } = *same.first()?;
        let is_shared = ids.name(e).is_none() && e.counter() < SCRATCH_COUNTER && e.as_t().is_none();
        let is_checked = is_shared && !db.schema().composites().contains(&a);
        let attribute =
            db.schema().attribute(a).filter(|it| is_checked && it.cardinality == Cardinality::One)?;
        if same.iter().all(|datom| replacements.cause(datom)) {
            return None;
        }
        let base =
            same.iter().find(|datom| !datom.added).map_or_else(nil, |old| value_to_wire(old.v.as_ref()));
        let value = same.iter().find(|datom| datom.added).map(|new| {
            // An entity that this transaction creates is named by its tempid.
            let own = body.tempids.iter().find(|(_, e)| ids.name(*e).is_some() && new.v == Value::Ref(*e));
            own.map_or_else(|| value_to_wire(new.v.as_ref()), |(name, _)| forms::string(name.to_string()))
        });
        let is_replaced = same.iter().any(|datom| replacements.contains(datom));
        Some(of_change(forms::entity(e), &attribute.ident, base, value, is_replaced))
    };
    body.datoms.chunk_by(|x, y| (x.e, x.a) == (y.e, y.a)).filter_map(check).flatten().collect()
}

/// Whether the form `check` compares a value, or an edit of a draft. The others guard and remove a draft or an edit.
pub(crate) fn is_of_value(check: &wire::Value) -> bool {
    let [operation, entity, ..] = forms::items(check) else { return false };
    forms::name(operation) == "db/cas" || forms::entity_of(entity).is_some()
}

/// Removes the base of `conflict`, and replaces the other user's value by that in `db`.
pub(crate) fn forget_values(db: &Db, conflict: &mut Conflict) {
    conflict.theirs = field_of(db, conflict).and_then(|field| current(db, field));
    conflict.mine.iter_mut().for_each(|mine| mine.base = None);
}

/// The value of a field of cardinality one.
pub(crate) fn current(db: &Db, (e, a): Field) -> Option<wire::Value> {
    db.values(e, a).ok()?.pop().map(|(value, _)| value_to_wire(value.as_ref()))
}

/// The entity and the attribute of `conflict`.
pub(crate) fn field_of(db: &Db, conflict: &Conflict) -> Option<Field> {
    let mine = conflict.mine.as_ref()?;
    Some((EntityId(mine.entity), db.schema().attribute_of(&Keyword::new(mine.attribute.as_str()))?.id))
}

/// A conflict as the application has shown it.
pub(crate) struct Shown {
    pub(crate) field: Field,
    pub(crate) theirs: Option<wire::Value>,
    /// Whether the resolution sets the field. Otherwise it accepts `theirs`.
    pub(crate) is_set: bool,
}

impl Shown {
    /// Makes `checks`, those of the prediction `body` on `db`, compare with the value that was shown.
    pub(crate) fn enforce(self, db: &Db, body: &TxBody, checks: &mut Vec<wire::Value>) {
        let Shown { field: (e, a), theirs, is_set } = self;
        let mut own = checks.iter_mut().filter(|check| field(db, check) == Some((e, a)));
        // Of a pair, the second form has the base.
        if let Some(Kind::VectorValue(check)) = own.next_back().and_then(|check| check.kind.as_mut()) {
            match &mut check.values[..] {
                [_, _, _, base, _] => *base = theirs.unwrap_or_else(nil),
                [_, _, _, base] => theirs.into_iter().for_each(|theirs| *base = theirs),
                _ => {}
            }
            return;
        }
        // The choice changes nothing locally, but would hide or overwrite a newer value.
        let value = if is_set { current(db, (e, a)) } else { theirs.clone() };
        let is_changed = body.datoms.iter().any(|datom| (datom.e, datom.a) == (e, a));
        if let Some(attribute) = db.schema().attribute(a).filter(|_| value.is_some() && !is_changed) {
            checks.extend(of_change(
                forms::entity(e),
                &attribute.ident,
                theirs.unwrap_or_else(nil),
                value,
                false,
            ));
        }
    }
}

/// The entity and the attribute that the form `check` is about.
pub(crate) fn field(db: &Db, check: &wire::Value) -> Option<Field> {
    let [_, e, wire::Value { kind: Some(Kind::KeywordValue(attribute)) }, ..] = forms::items(check) else {
        return None;
    };
    Some((forms::entity_of(e)?, db.schema().attribute_of(&Keyword::new(attribute.as_str()))?.id))
}

/// The conflict that makes the form `check` fail on `db`, if there is one.
pub(crate) fn conflict(db: &Db, check: &wire::Value) -> Option<Conflict> {
    let [_, _, wire::Value { kind: Some(Kind::KeywordValue(attribute)) }, base, value @ ..] =
        forms::items(check)
    else {
        return None;
    };
    let (e, a) = field(db, check)?;
    let theirs = current(db, (e, a));
    let (base, value) = (Some(base).filter(|base| **base != nil()), value.first());
    if forms::is_same(theirs.as_ref(), base) || (theirs.is_none() && value.is_none()) {
        return None;
    }
    let mine = Edit { entity: e.0, attribute: attribute.clone(), base: base.cloned(), value: value.cloned() };
    Some(Conflict { mine: Some(mine), theirs })
}

/// Gives a rejection with `conflicts` the code of a failed replacement, if a retraction has failed or the reason was
/// lost. `status` is the encoded rejection.
pub(crate) fn translate(status: &mut Bytes, conflicts: &[Conflict]) {
    let mut edits = conflicts.iter().filter_map(|conflict| conflict.mine.as_ref());
    let cause = match decode_error(status.clone()).code() {
        Code::DatomsConflict => edits.find(|edit| edit.value.is_none()),
        Code::TransactionIdReused => edits.next(),
        _ => None,
    };
    if let Some(Edit { entity, attribute, value, .. }) = cause {
        let verb = if value.is_none() { "retracts" } else { "replaces" };
        let message =
            format!("the transaction {verb} a value of :{attribute} that has changed on the server");
        let error = Error::new(Code::CasFailed, message)
            .with("entity", entity)
            .with("attribute", format!(":{attribute}"));
        *status = encode_error(&error);
    }
}
