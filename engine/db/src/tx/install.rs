//! The fourth stage: validates the schema changes of the settled datoms. New attributes must be complete and
//! alterations valid; both are recorded on `:db.part/db`. The new schema is derived once, by [`Schema::apply`], and
//! compared with the old one.

mod alter;
mod names;
mod references;

use annals_edn::{Code, Error, Keyword};

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::value::{Value, ValueType};
use crate::schema::bootstrap::{self, attr};
use crate::schema::references::reference_property;
use crate::schema::{Attribute, Cardinality, Schema, TupleKind, makes_sense};
use crate::transaction::TxBody;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{Refusals, attribute_name, show_value};
use crate::tx::{principal, settle};
pub(super) use names::check_former_names;

/// Validates the schema changes in `body`, and adds the derived `:db.install/…` and `:db.alter/…` facts. Returns
/// the new schema, if there is one.
///
/// # Errors
/// `INVALID_INSTALL_ATTRIBUTE`, `INVALID_ALTER_ATTRIBUTE` and related codes, `RESERVED_NAMESPACE`, and store errors.
pub(super) fn install(db: &Db, body: &mut TxBody, places: &FactPlaces) -> Result<Option<Schema>> {
    let properties = db.schema().reference_properties();
    if !body.datoms.iter().any(|datom| concerns_schema(datom) || properties.contains(&Some(datom.a))) {
        return Ok(None);
    }
    let mut refusals = Refusals::default();
    for datom in body.datoms.iter().filter(|datom| concerns_schema(datom)) {
        let step = check_fact(db.schema(), datom).map_err(|error| places.of_datom(db, error, datom));
        refusals.check(step)?;
    }
    refusals.finish()?;
    let after = db.schema().apply(body).map_err(|error| unreadable(db, body, places, &error))?;
    for datom in &body.datoms {
        let checked = references::check(db.schema(), after.as_ref().unwrap_or(db.schema()), datom);
        checked.map_err(|error| places.of_datom(db, error, datom))?;
    }
    let Some(after) = after else { return Ok(None) };
    let mut installer = Installer { db, before: db.schema(), after: &after, body, facts: Vec::new() };
    let mut refusals = Refusals::default();
    for e in installer.elements() {
        let step = installer.element(e).map_err(|error| places.of_entity(db, error, e));
        refusals.check(step)?;
    }
    refusals.check(installer.check_listed())?;
    refusals.check(names::check(db, body, places))?;
    refusals.check(principal::check_definition(&after))?;
    refusals.finish()?;
    let facts = installer.facts;
    if !facts.is_empty() {
        body.datoms.extend(facts);
        settle::sort(&mut body.datoms);
    }
    Ok(Some(after))
}

/// The error for facts that do not form a valid schema. Reports the first invalid property.
fn unreadable(db: &Db, body: &TxBody, places: &FactPlaces, error: &Error) -> Error {
    let property = |datom: &&Datom| datom.added && datom.a <= bootstrap::LAST_PROPERTY;
    let senseless = body.datoms.iter().filter(property).find(|datom| !makes_sense(db.schema(), datom));
    let Some(datom) = senseless else {
        return Error::new(Code::InvalidInstallAttribute, error.message());
    };
    let (name, value) = (attribute_name(db, datom.a), show_value(&datom.v));
    let shown = match datom.v {
        Value::Ref(e) => db.schema().ident(e).map_or(value, ToString::to_string),
        _ => value,
    };
    let why = match (datom.a, &datom.v) {
        (attr::TUPLE_ATTRS, Value::Tuple(members)) => missing_member(db.schema(), members),
        _ => String::new(),
    };
    let error = Error::new(
        Code::InvalidInstallAttribute,
        format!("{shown} is not a valid value for {name}{why}"),
    )
    .with("attribute", name)
    .with("value", shown)
    .hint(
        "use idents for types, cardinalities and uniqueness; a tuple must list installed attributes or types",
    );
    places.of_datom(db, error, datom)
}

/// Describes the first member of a composite that is not an attribute, if any.
fn missing_member(schema: &Schema, members: &[Option<Value>]) -> String {
    let missing = members.iter().flatten().find(|member| match member {
        Value::Keyword(ident) => schema.attribute_of(ident).is_none(),
        _ => true,
    });
    let told = |member| {
        format!(": {} is not an attribute that was installed in an earlier transaction", show_value(member))
    };
    missing.map_or_else(String::new, told)
}

fn concerns_schema(datom: &Datom) -> bool {
    let system = [attr::INSTALL_ATTRIBUTE, attr::INSTALL_PARTITION, attr::ALTER_ATTRIBUTE];
    datom.a <= bootstrap::LAST_PROPERTY || datom.e.partition() == Partition::DB || system.contains(&datom.a)
}

/// The checks that need only one datom.
fn check_fact(schema: &Schema, datom: &Datom) -> Result<()> {
    match datom.a {
        attr::IDENT => check_ident(schema, datom),
        a if a <= bootstrap::LAST_PROPERTY => check_property(schema, datom),
        attr::INSTALL_ATTRIBUTE | attr::INSTALL_PARTITION | attr::ALTER_ATTRIBUTE => check_listing(datom),
        _ => Ok(()),
    }
}

/// Built-in elements cannot be renamed, and their namespaces are reserved.
fn check_ident(schema: &Schema, datom: &Datom) -> Result<()> {
    if is_built_in(datom.e) {
        return Err(built_in(schema, datom.e));
    }
    let Value::Keyword(ident) = &datom.v else { return Ok(()) };
    let is_new =
        schema.entid(ident).is_none() && datom.e.as_attr().is_some_and(|a| a.0 >= schema.next_element());
    // Earlier values of an attribute that gets the name of a principal could be forged.
    let is_optional = is_new && (principal::is_ident(ident) || reference_property(ident).is_some());
    if bootstrap::is_reserved(ident) && datom.added && !is_optional {
        let message = format!("{ident} is in a reserved namespace");
        return Err(Error::new(Code::ReservedNamespace, message).with("ident", ident));
    }
    Ok(())
}

/// A property is valid only on a user-defined schema element.
fn check_property(schema: &Schema, datom: &Datom) -> Result<()> {
    if is_built_in(datom.e) {
        return Err(built_in(schema, datom.e));
    }
    if datom.e.as_attr().is_some() {
        return Ok(());
    }
    let named = named(schema, datom.e);
    let message = format!("{named} is not a schema element, so it cannot become an attribute");
    Err(Error::new(Code::NotInSystemPartition, message)
        .with("entity", datom.e)
        .hint("install the attribute under a new ident"))
}

fn is_built_in(e: EntityId) -> bool {
    e.as_attr().is_some_and(|a| a.0 < bootstrap::FIRST_ELEMENT)
}

fn built_in(schema: &Schema, e: EntityId) -> Error {
    let named = named(schema, e);
    Error::new(Code::InvalidAlterAttribute, format!("{named} is built in and cannot be changed"))
        .with("attribute", named)
}

fn named(schema: &Schema, e: EntityId) -> String {
    schema.ident(e).map_or_else(|| e.to_string(), ToString::to_string)
}

fn check_listing(datom: &Datom) -> Result<()> {
    if datom.e == bootstrap::PART_DB && datom.added {
        return Ok(());
    }
    let message = "installed schema elements can only be asserted on :db.part/db, and cannot be retracted";
    Err(Error::new(Code::InvalidInstallAttribute, message).with("entity", datom.e))
}

struct Installer<'a> {
    db: &'a Db,
    before: &'a Schema,
    after: &'a Schema,
    body: &'a TxBody,
    /// facts derived from the installation
    facts: Vec<Datom>,
}

impl Installer<'_> {
    /// The schema elements that the transaction has datoms for, ascending.
    fn elements(&self) -> Vec<EntityId> {
        let mut elements: Vec<EntityId> = self
            .body
            .datoms
            .iter()
            .map(|datom| datom.e)
            .filter(|e| e.as_attr().is_some_and(|a| a.0 >= bootstrap::FIRST_ELEMENT))
            .collect();
        elements.dedup();
        elements
    }

    fn element(&mut self, e: EntityId) -> Result<()> {
        let id = e.as_attr().expect("elements are in the schema partition");
        let properties = |datom: &&Datom| datom.a != attr::IDENT && datom.a <= bootstrap::LAST_PROPERTY;
        let changed = self.own(e).any(|datom| properties(&datom));
        match (self.before.attribute(id), self.after.attribute(id)) {
            (Some(before), Some(after)) if changed => {
                alter::check(self.db, self.body, before, after)?;
                self.list(attr::ALTER_ATTRIBUTE, e)
            }
            (None, Some(after)) if after.value_type.is_none() && self.db.options().schema_on_write => {
                Err(self.incomplete(e))
            }
            (None, Some(after)) => {
                check_whole(self.after, after)?;
                self.check_one_tuple_kind(e, after)?;
                self.list(attr::INSTALL_ATTRIBUTE, e)
            }
            (None, None) if changed => Err(self.incomplete(e)),
            (None, None) => self.check_bare(e),
            _ => Ok(()),
        }
    }

    fn own(&self, e: EntityId) -> impl Iterator<Item = &Datom> {
        let start = self.body.datoms.partition_point(|datom| datom.e < e);
        self.body.datoms[start..].iter().take_while(move |datom| datom.e == e)
    }

    fn check_one_tuple_kind(&self, e: EntityId, after: &Attribute) -> Result<()> {
        let kinds = [attr::TUPLE_ATTRS, attr::TUPLE_TYPES, attr::TUPLE_TYPE];
        match self.own(e).filter(|datom| datom.added && kinds.contains(&datom.a)).count() {
            0 | 1 => Ok(()),
            _ => Err(invalid_install(
                &after.ident,
                "only one of :db/tupleAttrs, :db/tupleTypes and :db/tupleType may be specified",
            )),
        }
    }

    fn incomplete(&self, e: EntityId) -> Error {
        let Some(ident) = self.after.ident(e) else {
            return Error::new(Code::AttributeIdentMissing, "an attribute requires a :db/ident");
        };
        let has = |a: AttrId| self.own(e).any(|datom| datom.a == a && datom.added);
        let missing = if has(attr::VALUE_TYPE) { ":db/cardinality" } else { ":db/valueType" };
        Error::new(Code::InvalidInstallAttribute, format!("attribute {ident} is missing {missing}"))
            .with("attribute", ident)
            .hint("specify :db/ident, :db/valueType and :db/cardinality")
    }

    /// A new element that is not an attribute must be a partition, or have only an ident.
    fn check_bare(&self, e: EntityId) -> Result<()> {
        let is_new = e.counter() >= u64::from(self.before.next_element());
        let partition = self.body.datoms.iter().any(|datom| {
            datom.e == bootstrap::PART_DB && datom.a == attr::INSTALL_PARTITION && datom.v == Value::Ref(e)
        });
        if !is_new || partition || self.own(e).all(|datom| datom.a == attr::IDENT) {
            return Ok(());
        }
        let message = "the partition :db.part/db may contain only attributes and partitions";
        Err(Error::new(Code::SchemaWithoutInstall, message).with("entity", e))
    }

    /// Adds `[:db.part/db a e]` unless it already exists.
    fn list(&mut self, a: AttrId, e: EntityId) -> Result<()> {
        let v = Value::Ref(e);
        let given = self.body.datoms.iter().any(|datom| datom.a == a && datom.v == v);
        if !given && self.db.holds(bootstrap::PART_DB, a, &v.as_ref())?.is_none() {
            self.facts.push(Datom { e: bootstrap::PART_DB, a, v, t: self.body.t, added: true });
        }
        Ok(())
    }

    /// Explicit `:db.install/…` and `:db.alter/…` facts must refer to elements of the right kind.
    fn check_listed(&self) -> Result<()> {
        for datom in self.own(bootstrap::PART_DB) {
            let Value::Ref(e) = datom.v else { continue };
            let good = match datom.a {
                attr::INSTALL_ATTRIBUTE | attr::ALTER_ATTRIBUTE => {
                    e.as_attr().is_some_and(|a| self.after.attribute(a).is_some())
                }
                attr::INSTALL_PARTITION => {
                    self.after.ident(e).is_some() && e.as_attr().is_some_and(|a| a.0 < Partition::IMPLICIT.0)
                }
                _ => true,
            };
            if !good {
                let message =
                    format!("cannot install {e}: it is not a complete attribute or partition definition");
                return Err(Error::new(Code::InvalidInstallAttribute, message).with("entity", e));
            }
        }
        Ok(())
    }
}

/// Checks that a new attribute's properties are consistent.
fn check_whole(schema: &Schema, attribute: &Attribute) -> Result<()> {
    check_flags(attribute).map_err(|why| invalid_install(&attribute.ident, why))?;
    match (&attribute.tuple, attribute.value_type == Some(ValueType::Tuple)) {
        (None, false) => Ok(()),
        (Some(kind), true) => {
            check_tuple(schema, attribute, kind).map_err(|why| invalid_install(&attribute.ident, &why))
        }
        (None, true) => Err(invalid_install(
            &attribute.ident,
            "a tuple attribute requires :db/tupleAttrs, :db/tupleTypes or :db/tupleType",
        )),
        (Some(_), false) => Err(invalid_install(
            &attribute.ident,
            ":db/tuple… properties require the value type :db.type/tuple",
        )),
    }
}

/// The checks common to new and altered attributes.
fn check_flags(attribute: &Attribute) -> std::result::Result<(), &'static str> {
    if attribute.component && !attribute.is_ref() {
        return Err("only a ref attribute can be a component");
    }
    match attribute.value_type {
        Some(ValueType::Bytes) if attribute.unique.is_some() => {
            Err("an attribute of type bytes cannot be unique")
        }
        None if attribute.unique.is_some() => Err("a unique attribute requires a declared value type"),
        _ => Ok(()),
    }
}

fn check_tuple(schema: &Schema, attribute: &Attribute, kind: &TupleKind) -> std::result::Result<(), String> {
    let slot = |ty: ValueType| match ty {
        ValueType::Bytes | ValueType::Float | ValueType::Tuple => {
            Err(format!("a tuple element cannot have the type {}", ty.name()))
        }
        _ => Ok(()),
    };
    match kind {
        TupleKind::Homogeneous(ty) => slot(*ty),
        TupleKind::Heterogeneous(types) => types.iter().try_for_each(|ty| slot(*ty)),
        TupleKind::Composite(_) if attribute.cardinality == Cardinality::Many => {
            Err("a composite must have cardinality one".to_owned())
        }
        TupleKind::Composite(members) => members.iter().try_for_each(|member| {
            let member = schema.attribute(*member).ok_or("a member is not an attribute")?;
            if member.cardinality == Cardinality::Many {
                return Err(format!("its member {} has cardinality many", member.ident));
            }
            let ty =
                member.value_type.ok_or_else(|| format!("its member {} has no value type", member.ident))?;
            slot(ty)
        }),
    }
}

fn invalid_install(ident: &Keyword, why: &str) -> Error {
    Error::new(Code::InvalidInstallAttribute, format!("cannot install attribute {ident}: {why}"))
        .with("attribute", ident)
}
