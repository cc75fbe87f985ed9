//! Creates attributes on first use, in databases that do not require declarations (`schema-flexibility read`).
//!
//! An unknown ident in attribute position becomes a cardinality-one attribute whose values keep their literal types. It
//! exists from this transaction on: later stages read a database value whose schema includes it, but functions do not.
//! The order of the forms affects the ids of the new attributes, but not which ones are created.
//!
//! In every database, the properties of checked references are created in the same way.

use annals_edn::{Code, Error, Keyword};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, T};
use crate::datoms::value::Value;
use crate::schema::Attribute;
use crate::schema::bootstrap::{self, attr};
use crate::schema::references::reference_property;
use crate::tx::refusal::Refusals;
use crate::tx::settle;

/// Holds new attributes while a transaction is evaluated.
pub(super) type NewAttributes = boxcar::Vec<Attribute>;

/// The attributes that expansion has created so far.
pub(super) struct AttributeMint<'a> {
    db: &'a Db,
    made: &'a NewAttributes,
    by_ident: FxHashMap<Keyword, &'a Attribute>,
}

impl<'a> AttributeMint<'a> {
    pub(super) fn new(db: &'a Db, made: &'a NewAttributes) -> AttributeMint<'a> {
        AttributeMint { db, made, by_ident: FxHashMap::default() }
    }

    /// Returns the new attribute for an unknown ident, creating it on first use. `None` if the ident names another entity,
    /// or if it is not a property of references and is reserved or must be declared.
    ///
    /// # Errors
    /// `INVALID_INSTALL_ATTRIBUTE` if the maximum number of schema elements is reached.
    pub(super) fn attribute(&mut self, ident: &Keyword) -> Result<Option<&'a Attribute>> {
        let (schema, property) = (self.db.schema(), reference_property(ident));
        let is_free = !self.db.options().schema_on_write && !bootstrap::is_reserved(ident);
        if !(is_free || property.is_some()) || schema.entid(ident).is_some() {
            return Ok(None);
        }
        if let Some(made) = self.by_ident.get(ident) {
            return Ok(Some(made));
        }
        let id = schema.next_element() + self.made.count() as u32;
        if id >= bootstrap::MAX_ELEMENTS {
            return Err(bootstrap::no_more_elements().with("attribute", ident));
        }
        let value_type = property.and_then(|property| property.value_type);
        let at = self.made.push(Attribute { value_type, ..Attribute::free(AttrId(id), ident.clone()) });
        self.by_ident.insert(ident.clone(), &self.made[at]);
        Ok(Some(&self.made[at]))
    }

    /// The attribute with this id, if this transaction created it.
    pub(super) fn made(&self, a: AttrId) -> Option<&'a Attribute> {
        made_as(self.db, self.made, a)
    }
}

/// Adds the definitions of the new attributes that `datoms` use to `datoms`, keeping them sorted.
///
/// # Errors
/// `UNIQUE_CONFLICT` if the same transaction assigns the ident of such an attribute to another entity.
pub(super) fn install(db: &Db, made: &NewAttributes, datoms: &mut Vec<Datom>) -> Result<()> {
    if made.is_empty() {
        return Ok(());
    }
    let mut used: FxHashMap<AttrId, &Attribute> = FxHashMap::default();
    for datom in datoms.iter().filter(|datom| datom.added) {
        if let Some(attribute) = made_as(db, made, datom.a) {
            used.insert(datom.a, attribute);
        }
    }
    check_idents(&used, datoms)?;
    let t = T(db.basis().0 + 1);
    for attribute in used.into_values() {
        let e = attribute.id.entity();
        let ident = Value::Keyword(attribute.ident.clone());
        let mut fact = |a, v| datoms.push(Datom { e, a, v, t, added: true });
        fact(attr::IDENT, ident);
        fact(attr::CARDINALITY, Value::Ref(bootstrap::CARDINALITY_ONE));
        if let Some(ty) = attribute.value_type {
            fact(attr::VALUE_TYPE, Value::Ref(bootstrap::type_entity(ty)));
        }
    }
    settle::sort(datoms);
    Ok(())
}

fn made_as<'m>(db: &Db, made: &'m NewAttributes, a: AttrId) -> Option<&'m Attribute> {
    made.get(a.0.checked_sub(db.schema().next_element())? as usize)
}

fn check_idents(used: &FxHashMap<AttrId, &Attribute>, datoms: &[Datom]) -> Result<()> {
    let mut refusals = Refusals::default();
    for datom in datoms.iter().filter(|datom| datom.added && datom.a == attr::IDENT) {
        let Value::Keyword(ident) = &datom.v else { continue };
        if used.values().any(|attribute| attribute.ident == *ident) {
            let message = format!(
                "{ident} is used both as an attribute and as an entity's ident in the same transaction"
            );
            refusals.note(
                Error::new(Code::UniqueConflict, message)
                    .with("attribute", ":db/ident")
                    .with("value", ident)
                    .with("entity", datom.e)
                    .hint("declare the attribute in a separate transaction before using it"),
            )?;
        }
    }
    refusals.finish()
}
