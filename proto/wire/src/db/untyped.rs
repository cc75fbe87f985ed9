//! Type resolution for untyped request values: numbers from languages that have only one number type, and the strings
//! and numbers of formats such as JSON.
//!
//! The value of an attribute is converted to the attribute's type. An untyped string in the position of an attribute or
//! an operation is a keyword, and one in the position of an entity is a tempid or an ident. Any other value gets its
//! natural type. With [`Untyped::converting`], values of another type are converted too, where that is possible. Forms are
//! modified in place, in linear time.
//!
//! Resolution reads only the schema and its idents, which no policy hides. It never reads a datom.

mod scalars;
mod tempids;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use annals_db::identify::{keyword, slot_types};
use annals_db::reference_property;
use annals_db::{Attribute, Cardinality, Db, EntityId, Partition, ValueType};
use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Keyword, Node};

use crate::value::untyped::Literal;
use crate::value::vector::convert_vectors;
use crate::value::without_schema;
use tempids::Tempids;

/// Resolves the types of untyped values, using the schema of a database if there is one.
///
/// Every method fails with `WRONG_TYPE_FOR_ATTRIBUTE` if a string cannot be parsed as the type of its attribute, and
/// with `VALUE_OUT_OF_RANGE` if a number overflows that type.
#[derive(Clone, Copy)]
pub struct Untyped<'a> {
    db: Option<&'a Db>,
    /// `None` where only existing entities can be named.
    tempids: Option<&'a Tempids>,
    converts: bool,
}

impl<'a> Untyped<'a> {
    /// Uses the schema of `db`.
    #[must_use]
    pub fn of(db: impl Into<Option<&'a Db>>) -> Untyped<'a> {
        Untyped { db: db.into(), tempids: None, converts: false }
    }

    /// Sets whether a string or a number that has a type is converted to that of its attribute too. One that cannot be
    /// converted stays as it is, so it matches nothing and cannot be written. In transaction data, a list of numbers
    /// for a bytes attribute also becomes a vector of 32-bit floats.
    #[must_use]
    pub fn converting(self, converts: bool) -> Untyped<'a> {
        Untyped { converts, ..self }
    }

    /// A hint on how to write a value of type `ty` as a string.
    #[must_use]
    pub fn notation(ty: ValueType) -> &'static str {
        scalars::notation(ty)
    }

    /// Whether a form contains an untyped value.
    #[must_use]
    pub fn are_in(form: &Edn) -> bool {
        match &form.node {
            Node::Tagged(_, inner) => Literal::of(&form.node).is_some() || Untyped::are_in(inner),
            Node::Vector(items) | Node::List(items) | Node::Set(items) => items.iter().any(Untyped::are_in),
            Node::Map(entries) => {
                entries.iter().any(|(key, value)| Untyped::are_in(key) || Untyped::are_in(value))
            }
            _ => false,
        }
    }

    /// Resolves transaction data.
    ///
    /// # Errors
    /// See [`Untyped`]. The detail `form` is the index of the form.
    pub fn in_forms(self, forms: &mut [Edn]) -> Result<(), Error> {
        if !self.converts && !forms.iter().any(Untyped::are_in) {
            return Ok(());
        }
        let tempids = Tempids::of(self, forms);
        let untyped = Untyped { tempids: Some(&tempids), ..self };
        let resolve = |form: &mut Edn| match &mut form.node {
            Node::Map(entries) => untyped.in_entity_map(entries),
            Node::Vector(parts) | Node::List(parts) => untyped.in_operation(parts),
            _ => scalars::resolve(None, form),
        };
        forms.iter_mut().enumerate().try_for_each(|(at, form)| resolve(form).map_err(|e| e.with("form", at)))
    }

    /// Resolves index components. The one at `attribute` is an attribute, and those in the range `values` are its
    /// values. The others are entities.
    ///
    /// # Errors
    /// See [`Untyped`]. The detail `component` is the position of the component, from 1.
    pub fn in_components(
        self,
        forms: &mut [Edn],
        attribute: usize,
        values: &Range<usize>,
    ) -> Result<(), Error> {
        if let Some(form) = forms.get_mut(attribute)
            && let Some(ident) = self.spelled_ident(form)
        {
            form.node = Node::Keyword(ident);
        }
        let attribute = forms.get(attribute).and_then(|form| self.attribute(form));
        forms.iter_mut().enumerate().try_for_each(|(at, form)| {
            let resolved = match values.contains(&at) {
                true if self.converts && values.len() == 2 => {
                    self.in_one_value(attribute, form).and_then(|()| scalars::check_bound(attribute, form))
                }
                true => self.in_one_value(attribute, form),
                false => self.in_entity(form, true),
            };
            resolved.map_err(|error| error.with("component", at + 1))
        })
    }

    /// Resolves a lookup ref, `[attribute value]`.
    ///
    /// # Errors
    /// See [`Untyped`].
    pub fn in_lookup_ref(self, parts: &mut [Edn]) -> Result<(), Error> {
        let [attribute, value] = parts else {
            parts.iter_mut().for_each(without_schema);
            return Ok(());
        };
        if let Some(ident) = self.spelled_ident(attribute) {
            attribute.node = Node::Keyword(ident);
        }
        to_keyword(attribute);
        Untyped { tempids: None, ..self }.in_one_value(self.attribute(attribute), value)
    }

    /// Resolves one or more values of `attribute`, or a value without an attribute.
    ///
    /// # Errors
    /// See [`Untyped`].
    pub fn in_value(self, attribute: Option<&Attribute>, form: &mut Edn) -> Result<(), Error> {
        let is_one = |items: &[Edn]| match attribute.and_then(|attribute| attribute.value_type) {
            Some(ValueType::Tuple) => !items.iter().all(|item| item.as_seq().is_some()),
            Some(ValueType::Ref) => self.is_lookup_ref(items) || self.spells_lookup_ref(items),
            _ => false,
        };
        match &mut form.node {
            Node::Vector(items) | Node::List(items) if attribute.is_some() && !is_one(items) => {
                items.iter_mut().try_for_each(|item| self.in_value(attribute, item))
            }
            Node::Set(items) => items.iter_mut().try_for_each(|item| self.in_value(attribute, item)),
            _ => self.in_one_value(attribute, form),
        }
    }

    /// The argument types of stored functions are not known.
    fn in_operation(self, parts: &mut [Edn]) -> Result<(), Error> {
        let Some((operation, arguments)) = parts.split_first_mut() else { return Ok(()) };
        to_keyword(operation);
        let operation = Operation::of(operation);
        if operation == Operation::StoredFunction {
            return arguments.iter_mut().try_for_each(|argument| self.in_one_value(None, argument));
        }
        // The map of a declaration takes the place of an entity.
        let Some((entity, rest)) = arguments.split_first_mut() else { return Ok(()) };
        if self.converts && entity.is_nil() && rest.is_empty() && operation == Operation::OnExistingEntity {
            return Err(Error::new(Code::NotAnEntity, "nil is not a valid entity identifier")
                .with("unresolved", "syntax")
                .hint("check that the entity was found before you delete it"));
        }
        self.in_entity(entity, operation == Operation::OnExistingEntity)?;
        if let [Edn { node: Node::Map(patch), .. }] = rest {
            patch
                .iter_mut()
                .filter(|(key, _)| Key::of(key) == Key::Id)
                .try_for_each(|(_, id)| self.in_entity(id, true))?;
            return self.in_entity_map(patch);
        }
        let Some((attribute, values)) = rest.split_first_mut() else { return Ok(()) };
        Untyped::of(self.db).in_entity(attribute, true)?;
        let attribute = self.attribute(attribute);
        values.iter_mut().try_for_each(|value| {
            self.in_vectors(attribute, value)?;
            self.in_one_value(attribute, value)
        })
    }

    fn in_entity_map(self, entries: &mut [(Edn, Edn)]) -> Result<(), Error> {
        entries.iter_mut().for_each(|(key, _)| to_keyword(key));
        self.in_entries(entries)
    }

    fn in_entries(self, entries: &mut [(Edn, Edn)]) -> Result<(), Error> {
        entries.iter_mut().try_for_each(|(key, value)| {
            without_schema(key);
            match (Key::of(key), &mut value.node) {
                (Key::Id | Key::Reverse, _) => self.in_entity(value, false),
                (Key::Partitions, Node::Map(places)) => places.iter_mut().try_for_each(|(tempid, place)| {
                    without_schema(tempid);
                    self.in_entity(place, false)
                }),
                _ => self.in_entry_value(self.attribute(key), value),
            }
        })
    }

    /// As in the engine, a list is multiple values if the attribute has cardinality many, and a set always is.
    fn in_entry_value(self, attribute: Option<&Attribute>, form: &mut Edn) -> Result<(), Error> {
        self.in_vectors(attribute, form)?;
        let is_many = attribute.is_some_and(|attribute| attribute.cardinality == Cardinality::Many);
        let is_ref = attribute.is_some_and(Attribute::is_ref);
        match &mut form.node {
            Node::Vector(parts) | Node::List(parts) if is_many && is_ref && self.is_lookup_ref(parts) => {
                // JSON marks a lookup ref explicitly, so it needs no list around it.
                let needs_list =
                    matches!(Literal::of(&parts[1].node), Some(Literal::Text(_) | Literal::Decimal(_)));
                self.in_lookup_ref(parts)?;
                if needs_list {
                    form.node = Node::Vector(vec![form.clone()]);
                }
                Ok(())
            }
            Node::Vector(parts) | Node::List(parts) if is_many && is_ref && self.spells_lookup_ref(parts) => {
                self.in_lookup_ref(parts)?;
                form.node = Node::Vector(vec![form.clone()]);
                Ok(())
            }
            Node::Vector(items) | Node::List(items) if is_many => {
                items.iter_mut().try_for_each(|item| self.in_entry_item(attribute, item))
            }
            Node::Set(items) => items.iter_mut().try_for_each(|item| self.in_entry_item(attribute, item)),
            _ => self.in_entry_item(attribute, form),
        }
    }

    /// Converts the lists of numbers that transaction data has for a bytes attribute.
    fn in_vectors(self, attribute: Option<&Attribute>, form: &mut Edn) -> Result<(), Error> {
        let is_bytes = |attribute: &&Attribute| attribute.value_type == Some(ValueType::Bytes);
        match attribute.filter(is_bytes) {
            Some(attribute) if self.converts && self.tempids.is_some() => {
                convert_vectors(&attribute.ident, form).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Under an attribute without a type, a map is a nested entity.
    fn in_entry_item(self, attribute: Option<&Attribute>, form: &mut Edn) -> Result<(), Error> {
        let is_typed = attribute.is_some_and(|attribute| attribute.value_type.is_some());
        match &mut form.node {
            Node::Map(entries) if !is_typed && self.tempids.is_some() => self.in_entity_map(entries),
            _ => self.in_one_value(attribute, form),
        }
    }

    fn in_one_value(self, attribute: Option<&Attribute>, form: &mut Edn) -> Result<(), Error> {
        match attribute.and_then(|attribute| Some((attribute, attribute.value_type?))) {
            Some((attribute, ty)) => self.in_slot(attribute, ty, form),
            None => self.in_data(form),
        }
    }

    /// Resolves a value of `attribute`, or an element of its tuple, whose type is `ty`.
    fn in_slot(self, attribute: &Attribute, ty: ValueType, form: &mut Edn) -> Result<(), Error> {
        if ty == ValueType::Float && self.converts && self.tempids.is_some() {
            scalars::check_float(attribute, &form.node)?;
        }
        match (ty, &mut form.node) {
            (ValueType::Ref, _) => self.in_entity(form, false),
            (ValueType::Tuple, Node::Vector(slots) | Node::List(slots))
                if let Some(types) = self.db.and_then(|db| slot_types(db, attribute, slots.len())) =>
            {
                slots.iter_mut().zip(types).try_for_each(|(slot, ty)| self.in_slot(attribute, ty, slot))
            }
            (_, given)
                if self.converts
                    && let Some(node) = scalars::converted(ty, given, self.tempids.is_none()) =>
            {
                *given = node;
                Ok(())
            }
            _ => scalars::resolve(Some((attribute, ty)), form),
        }
    }

    /// Resolves a form without an attribute. It can contain lookup refs, and maps whose keys are attributes.
    fn in_data(self, form: &mut Edn) -> Result<(), Error> {
        match &mut form.node {
            // A function may expect other types than those of the attributes that it uses as keys.
            Node::Map(entries) => self.converting(false).in_entries(entries),
            Node::Vector(parts) | Node::List(parts) if self.is_lookup_ref(parts) => self.in_lookup_ref(parts),
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                items.iter_mut().try_for_each(|item| self.in_data(item))
            }
            _ => scalars::resolve(None, form),
        }
    }

    /// Resolves an entity identifier or a nested map.
    fn in_entity(self, form: &mut Edn, must_exist: bool) -> Result<(), Error> {
        if self.converts {
            self.convert_entity(form, must_exist)?;
        }
        match Literal::of(&form.node) {
            Some(Literal::Text(text)) => {
                self.check_unambiguous(text)?;
                form.node =
                    self.ident(text, must_exist).map_or_else(|| Node::Str(Arc::clone(text)), Node::Keyword);
                Ok(())
            }
            Some(_) => scalars::resolve_id(form),
            None => match &mut form.node {
                Node::Map(entries) => self.in_entity_map(entries),
                Node::Vector(parts) | Node::List(parts) => self.in_lookup_ref(parts),
                _ => scalars::resolve(None, form),
            },
        }
    }

    /// Accepts an entity as a response shows it, or as a URL has it: `{:db/id n}`, or an id or an ident as a string.
    fn convert_entity(self, form: &mut Edn, must_exist: bool) -> Result<(), Error> {
        if (must_exist || self.tempids.is_none())
            && let Some(id) = form.get("db/id").or_else(|| form.get("db/ident"))
        {
            form.node = id.node.clone();
        }
        let ((Node::Str(text), _) | (_, Some(Literal::Text(text)))) = (&form.node, Literal::of(&form.node))
        else {
            return Ok(());
        };
        let may_be_tempid =
            |tempids: &Tempids| tempids.contains(text) || (!must_exist && tempids.may_be_incomplete());
        let is_allocated = |e: EntityId| self.db.is_some_and(|db| e.counter() < db.next_counter());
        match (self.spelled_id(text), self.tempids.is_some_and(may_be_tempid)) {
            (Some(e), true) if e.partition() == Partition::USER && is_allocated(e) => {
                return Err(Error::new(
                    Code::InvalidEntityId,
                    format!("{text:?} could be a tempid or an entity id"),
                )
                .hint("pass the id of an existing entity as a number, or rename the tempid"));
            }
            // A small number in a reference is more likely a tempid that the transaction has failed to define.
            (Some(e), false)
                if must_exist || self.tempids.is_none() || e.partition() != Partition::EXPLICIT =>
            {
                form.node = Node::Long(e.as_long());
            }
            (None, false) if let Some(ident) = self.spelled_ident(form) => form.node = Node::Keyword(ident),
            (None, false)
                if must_exist
                    && parse_uuid(text).is_some()
                    && !self.is_ident(&Keyword::new(text.clone())) =>
            {
                return Err(Error::new(
                    Code::NotAKeyword,
                    format!("the UUID {text} is not a valid entity identifier"),
                )
                .hint("use a lookup ref, which consists of a unique attribute and the UUID"));
            }
            _ => {}
        }
        Ok(())
    }

    /// The entity id whose digits are `text`.
    pub(super) fn spelled_id(self, text: &str) -> Option<EntityId> {
        let e = EntityId::from_long(text.parse().ok()?)?;
        (e.to_string() == text && !self.is_ident(&Keyword::new(text))).then_some(e)
    }

    /// The existing ident that a typed string names, if such strings are converted.
    fn spelled_ident(self, form: &Edn) -> Option<Keyword> {
        scalars::keyword(form.as_str().filter(|_| self.converts)?).filter(|ident| self.is_ident(ident))
    }

    /// Rejects a tempid that is also an ident. Either reading would silently write to the wrong entity for some
    /// callers.
    fn check_unambiguous(self, text: &str) -> Result<(), Error> {
        let is_tempid = !text.starts_with(':') && self.tempids.is_some_and(|tempids| tempids.contains(text));
        if is_tempid && scalars::keyword(text).is_some_and(|ident| self.is_ident(&ident)) {
            return Err(Error::new(Code::InvalidEntityId, format!("{text:?} could be a tempid or an ident"))
                .hint(format!("write \":{text}\" for the existing entity, or rename the tempid")));
        }
        Ok(())
    }

    /// The ident that an untyped string in the position of an entity refers to. `None` if it is a tempid.
    fn ident(self, text: &str, must_exist: bool) -> Option<Keyword> {
        let Some(tempids) = self.tempids.filter(|_| !text.starts_with(':')) else {
            return scalars::keyword(text);
        };
        if tempids.contains(text) {
            return None;
        }
        // A name that is neither is an error in both cases. For one with a namespace, that of an ident is more useful.
        let is_misspelled = !tempids.may_be_incomplete() && text.contains('/');
        scalars::keyword(text).filter(|ident| must_exist || is_misspelled || self.is_ident(ident))
    }

    fn is_ident(self, ident: &Keyword) -> bool {
        self.db.is_some_and(|db| db.schema().entid(ident).is_some())
    }

    /// Whether `items` are the keyword of a unique attribute and a value.
    fn is_lookup_ref(self, items: &[Edn]) -> bool {
        matches!(items, [first @ Edn { node: Node::Keyword(_), .. }, _] if self.is_unique(first))
    }

    /// The same for an attribute that is given as a string.
    fn spells_lookup_ref(self, items: &[Edn]) -> bool {
        let [name @ Edn { node: Node::Str(text), .. }, _] = items else { return false };
        // In a transaction, a string with a colon is an ident, and any other can be a tempid.
        self.tempids.is_none_or(|tempids| !text.starts_with(':') && !tempids.contains(text))
            && self.spelled_ident(name).is_some_and(|ident| self.is_unique(&Node::Keyword(ident).into()))
    }

    fn is_unique(self, attribute: &Edn) -> bool {
        self.attribute(attribute).is_some_and(|attribute| attribute.unique.is_some())
    }

    /// The attribute that a form names by its ident or its id.
    fn attribute(self, form: &Edn) -> Option<&'a Attribute> {
        let schema = self.db?.schema();
        let id = match Literal::of(&form.node) {
            Some(Literal::Decimal(literal)) => literal.parse().ok(),
            Some(Literal::Number(x)) => Some(x as i64),
            _ => form.as_long(),
        };
        let found = match id {
            Some(id) => schema.attribute(EntityId::from_long(id)?.as_attr()?),
            None => {
                let ident = name(form)?;
                return schema.attribute_of(&ident).map(|it| &**it).or_else(|| reference_property(&ident));
            }
        };
        found.map(|attribute| &**attribute)
    }
}

/// The kind of a list form in transaction data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Add,
    OnExistingEntity,
    StoredFunction,
}

impl Operation {
    fn of(form: &Edn) -> Operation {
        match name(form).as_ref().map(Keyword::as_str) {
            Some("db/add" | "db/declare") => Operation::Add,
            Some(
                "db/retract"
                | "db/patch"
                | "db/revert"
                | "db/revive"
                | "db/checked"
                | "db/cas"
                | "db.fn/cas"
                | "db/retractEntity"
                | "db.fn/retractEntity",
            ) => Operation::OnExistingEntity,
            _ => Operation::StoredFunction,
        }
    }
}

/// The kind of a key in an entity map.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    Id,
    Reverse,
    /// A map from tempids to partitions or entities.
    Partitions,
    Attribute,
}

impl Key {
    fn of(form: &Edn) -> Key {
        match &form.node {
            Node::Keyword(name) => Key::named(name),
            _ => name(form).map_or(Key::Attribute, |name| Key::named(&name)),
        }
    }

    fn named(name: &Keyword) -> Key {
        match name.as_str() {
            "db/id" => Key::Id,
            "db/force-partition" | "db/match-partition" => Key::Partitions,
            _ if name.name().starts_with('_') => Key::Reverse,
            _ => Key::Attribute,
        }
    }
}

/// Reads a form in a position that requires a keyword.
fn name(form: &Edn) -> Option<Keyword> {
    match Literal::of(&form.node) {
        Some(Literal::Text(text)) => scalars::keyword(text),
        _ => keyword(form),
    }
}

/// Resolves a form in a position that requires a keyword or an id.
fn to_keyword(form: &mut Edn) {
    if let Some(Literal::Text(text)) = Literal::of(&form.node)
        && let Some(keyword) = scalars::keyword(text)
    {
        form.node = Node::Keyword(keyword);
    }
    without_schema(form);
}
