//! Interprets a form according to its position: attribute, entity or value.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::Expander;
use crate::Result;
use crate::datoms::id::EntityId;
use crate::datoms::value::{Value, ValueType};
use crate::identify::{self, free_literal, ident_text, literal, show};
use crate::notation::intended_literal;
use crate::schema::Attribute;
use crate::schema::bootstrap::{attr, elements_beside};
use crate::tx::guard;
use crate::tx::op::{Object, Subject, TupleSlot};
use crate::tx::paths::Step;
use crate::tx::temp::Affinity;

impl<'a> Expander<'a> {
    /// The attribute position.
    pub(super) fn attribute(&mut self, form: &Edn) -> Result<&'a Attribute> {
        if let Node::Keyword(ident) = &form.node
            && let Some(attribute) = self.schema.attribute_of(ident)
        {
            return Ok(attribute);
        }
        if let Some(ident) = key_ident(form)
            && let Some(attribute) = self.mint.attribute(&ident).map_err(|error| error.at(form.span))?
        {
            return match self.caller.guard {
                Some(_) => Err(guard::new_attribute(&ident).at(form.span)),
                None => Ok(attribute),
            };
        }
        let id = identify::attribute_named(self.db, form)?.id;
        Ok(self.schema.attribute(id).expect("just found in this schema"))
    }

    /// The entity position: explicit ids must have been allocated, and lookup refs must resolve.
    pub(super) fn entity(&mut self, form: &Edn) -> Result<Subject> {
        let subject = self.allocated(form)?;
        if let Subject::Id(e) = subject {
            self.note_named(e, form);
        }
        Ok(subject)
    }

    fn allocated(&mut self, form: &Edn) -> Result<Subject> {
        match &form.node {
            Node::Long(n) if *n >= 0 => {
                let e = explicit(*n, form)?;
                self.check_explicit(e).map_err(|error| error.at(form.span))?;
                Ok(Subject::Id(e))
            }
            Node::Nil => Err(Error::new(Code::NotAnEntity, "nil is not a valid entity identifier")
                .at(form.span)
                .with("unresolved", "syntax")),
            _ => self.named(form),
        }
    }

    /// The value position of a reference: any id is accepted. Under a policy it must have been allocated, so that it
    /// cannot come to refer to somebody else's entity.
    pub(super) fn reference(&mut self, form: &Edn) -> Result<Subject> {
        match &form.node {
            Node::Long(0..) if self.caller.guard.is_some() => self.allocated(form),
            Node::Long(n) if *n >= 0 => {
                let e = explicit(*n, form)?;
                self.db.check_not_expired(e).map(|()| Subject::Id(e))
            }
            _ => self.named(form),
        }
    }

    /// A tempid, an ident or a lookup ref.
    fn named(&mut self, form: &Edn) -> Result<Subject> {
        if let Some(parts) = literal_tempid(form) {
            return self.placed_tempid(form, parts);
        }
        match &form.node {
            Node::Str(text) if !text.starts_with(':') => Ok(self.tempid(text)),
            Node::Long(n) => Ok(Subject::Temp(self.out.temps.numbered(*n))),
            _ => self.existing(form)?.map(Subject::Id).ok_or_else(|| not_found(form)),
        }
    }

    fn tempid(&mut self, name: &Arc<str>) -> Subject {
        if matches!(name.as_ref(), "datomic.tx" | "annals.tx") {
            self.out.temps.own(name);
            return Subject::Id(self.own_entity());
        }
        Subject::Temp(self.out.temps.named(name))
    }

    /// `#db/id[:db.part/user -1]`: a tempid and its partition. Without a number, each occurrence is a new tempid.
    fn placed_tempid(&mut self, form: &Edn, parts: &[Edn]) -> Result<Subject> {
        let (place, number) = match parts {
            [place] => (place, None),
            [place, Edn { node: Node::Long(number @ ..=-1), .. }] => (place, Some(*number)),
            _ => return Err(no_literal_tempid(form)),
        };
        let place = match identify::keyword(place) {
            Some(ident) => Edn { node: Node::Keyword(ident), span: place.span },
            None => place.clone(),
        };
        let name = number.map(|number| Arc::from(format!("#db/id[{place} {number}]")));
        if place.as_keyword().is_some_and(|ident| ident.as_str() == "db.part/tx") {
            name.iter().for_each(|name| self.out.temps.own(name));
            return Ok(Subject::Id(self.own_entity()));
        }
        let partition = self.partition(&place)?;
        let temp = match &name {
            Some(name) => self.out.temps.named(name),
            None => self.out.temps.anonymous(),
        };
        self.out.temps.wish(temp, Affinity::Partition(partition));
        Ok(Subject::Temp(temp))
    }

    /// An entity of db-before; `None` if the ident or lookup ref does not resolve. Tempids are rejected.
    pub(super) fn existing(&self, form: &Edn) -> Result<Option<EntityId>> {
        match &form.node {
            Node::Tagged(..) if literal_tempid(form).is_some() => Err(no_tempid(form)),
            Node::Long(n) if *n < 0 => Err(no_tempid(form)),
            Node::Str(text) if !text.starts_with(':') => Err(no_tempid(form)),
            _ => self.lookahead.entid(self.db, form),
        }
    }

    /// The value position of `attribute`.
    pub(super) fn object(&mut self, attribute: &Attribute, form: &Edn) -> Result<Object> {
        let object = match (attribute.value_type, &form.node) {
            (Some(ValueType::String), Node::Map(_) | Node::Tagged(..)) if attribute.id == attr::FN => {
                Ok(Object::Value(Value::String(form.to_string().into())))
            }
            (Some(ValueType::String), Node::Str(text)) => Ok(Object::Value(Value::String(text.clone()))),
            (_, Node::Nil) => Err(nil_value(attribute)),
            (Some(ValueType::Ref), _) => self.reference(form).map(Object::from).map_err(|error| {
                let ident = form.as_keyword().cloned().unwrap_or_else(|| Keyword::new(show(form)));
                match elements_beside(&ident, Some(attribute.id)) {
                    Some(elements) if error.code() == Code::NotAnEntity => error.hint(elements),
                    _ => error,
                }
            }),
            (Some(ValueType::Tuple), _) => self.tuple(attribute, form),
            (None, _) => free_literal(form).map(Object::Value).ok_or_else(|| wrong_type(attribute, form)),
            (Some(ty), _) => literal(ty, form).map(Object::Value).ok_or_else(|| wrong_type(attribute, form)),
        };
        let object = object.map_err(|error| error.at(form.span).with("attribute", &attribute.ident))?;
        if let Object::Value(value) = &object {
            let checked = self.context.limits.check_value(value);
            checked.map_err(|error| error.at(form.span).with("attribute", &attribute.ident))?;
        }
        Ok(object)
    }

    fn tuple(&mut self, attribute: &Attribute, form: &Edn) -> Result<Object> {
        let (Node::Vector(forms) | Node::List(forms)) = &form.node else {
            return Err(bad_tuple(attribute, form));
        };
        let types = identify::slot_types(self.db, attribute, forms.len())
            .ok_or_else(|| bad_tuple(attribute, form))?;
        let mut slots: Vec<TupleSlot> = Vec::with_capacity(forms.len());
        for ((at, slot), ty) in (0u32..).zip(forms).zip(types) {
            let read = self.slot(attribute, ty, slot);
            if read.is_err() {
                // Report the error at this slot.
                self.enter(Step::Index(at));
            }
            slots.push(read?);
        }
        if slots.iter().any(|slot| matches!(slot, TupleSlot::Temp(_))) {
            return Ok(Object::Tuple(slots.into()));
        }
        let values =
            slots.into_iter().map(|slot| if let TupleSlot::Value(value) = slot { value } else { None });
        Ok(Object::Value(Value::Tuple(values.collect())))
    }

    /// A ref slot accepts the same forms as a ref attribute: tempids, idents and lookup refs.
    fn slot(&mut self, attribute: &Attribute, ty: ValueType, form: &Edn) -> Result<TupleSlot> {
        match (ty, &form.node) {
            (_, Node::Nil) => Ok(TupleSlot::Value(None)),
            (ValueType::Ref, _) => Ok(match self.reference(form)? {
                Subject::Id(e) => TupleSlot::Value(Some(Value::Ref(e))),
                Subject::Temp(temp) => TupleSlot::Temp(temp),
            }),
            _ => {
                let value = literal(ty, form).ok_or_else(|| bad_tuple(attribute, form))?;
                self.context.limits.check_value(&value)?;
                Ok(TupleSlot::Value(Some(value)))
            }
        }
    }
}

impl From<Subject> for Object {
    fn from(subject: Subject) -> Object {
        match subject {
            Subject::Id(e) => Object::Value(Value::Ref(e)),
            Subject::Temp(temp) => Object::Temp(temp),
        }
    }
}

fn explicit(n: i64, form: &Edn) -> Result<EntityId> {
    EntityId::from_long(n).ok_or_else(|| {
        Error::new(Code::InvalidEntityId, format!("{n} is out of range for an entity id")).at(form.span)
    })
}

/// The parts of `#db/id[partition number]`, if the form is one.
pub(super) fn literal_tempid(form: &Edn) -> Option<&[Edn]> {
    let ("db/id", parts) = form.as_tagged()? else { return None };
    match &parts.node {
        Node::Vector(parts) | Node::List(parts) => Some(parts),
        _ => Some(&[]),
    }
}

fn no_literal_tempid(form: &Edn) -> Error {
    Error::new(Code::NotAnEntity, format!("{} is not a valid tempid", show(form)))
        .at(form.span)
        .with("unresolved", "syntax")
        .hint("write #db/id[:db.part/user] or #db/id[:db.part/user -1], or use a string as the tempid")
}

pub(super) fn not_found(form: &Edn) -> Error {
    let elements = form.as_keyword().and_then(|ident| elements_beside(ident, None));
    let hint = match &form.node {
        Node::Keyword(_) => elements.as_deref().unwrap_or(
            "an ident must exist before the transaction; use a tempid to refer to an entity that the transaction creates",
        ),
        Node::Vector(_) | Node::List(_) => "a lookup ref finds only entities that existed before the transaction",
        _ => "identify an entity by its id, its ident, a lookup ref or a tempid",
    };
    Error::new(Code::NotAnEntity, format!("{} does not identify an entity", show(form)))
        .at(form.span)
        .with("unresolved", if key_ident(form).is_some() { "ident" } else { "entity" })
        .hint(hint)
}

fn no_tempid(form: &Edn) -> Error {
    let message = format!("{} is a tempid, but this operation requires an existing entity", show(form));
    Error::new(Code::NotAKeyword, message).at(form.span)
}

fn nil_value(attribute: &Attribute) -> Error {
    Error::new(Code::NilValue, format!("nil is not a valid value for {}", attribute.ident))
        .hint("to remove a value, use [:db/retract e a] or [:db/retract e a v]")
}

fn wrong_type(attribute: &Attribute, form: &Edn) -> Error {
    if let Node::Tagged(tag, _) = &form.node
        && !matches!(tag.as_str(), "float" | "uri" | "bytes")
    {
        return Error::new(Code::EdnUnknownTag, format!("the tag #{tag} is not supported in a value"))
            .with("value", show(form))
            .hint("the supported tags are #inst, #uuid, #uri, #bytes and #float");
    }
    if let (None, Node::Vector(_) | Node::List(_)) = (attribute.value_type, &form.node) {
        let message = format!(
            "{} cannot store {}: a list is stored as a tuple, which must have 2 to 8 elements",
            attribute.ident,
            show(form)
        );
        return Error::new(Code::WrongTypeForAttribute, message)
            .with("value", show(form))
            .with("expected", "value of any type")
            .hint("to store any number of values, declare the attribute with :db.cardinality/many");
    }
    let expected = attribute.value_type.map_or("value of any type", ValueType::name);
    let message = format!("wrong type for {}: expected {expected}, got {}", attribute.ident, show(form));
    let code = match (attribute.value_type, &form.node) {
        (Some(ValueType::Keyword), Node::Str(_)) => Code::NotAKeyword,
        _ => Code::WrongTypeForAttribute,
    };
    let error = Error::new(code, message).with("value", show(form)).with("expected", expected);
    match attribute.value_type.and_then(|ty| intended_literal(ty, form)) {
        Some(intended) => error.hint(format!("in EDN, write {intended}")),
        None => error,
    }
}

fn bad_tuple(attribute: &Attribute, form: &Edn) -> Error {
    let message = format!("{} is not a valid tuple for {}", show(form), attribute.ident);
    Error::new(Code::InvalidTupleValue, message)
        .at(form.span)
        .with("attribute", &attribute.ident)
        .with("value", show(form))
        .hint("a tuple must have 2 to 8 elements of the attribute's types; use nil for an empty element")
}

/// The forward attribute of a reverse key such as `:a/_b`; `None` for other keys.
pub(super) fn reversed(ident: &Keyword) -> Option<Keyword> {
    let name = ident.name().strip_prefix('_')?;
    Some(match ident.namespace() {
        Some(namespace) => Keyword::new(format!("{namespace}/{name}")),
        None => Keyword::new(name),
    })
}

/// The ident of a key given as a keyword or as a string with a leading colon.
pub(super) fn key_ident(form: &Edn) -> Option<Keyword> {
    match &form.node {
        Node::Keyword(ident) => Some(ident.clone()),
        Node::Str(text) => ident_text(text),
        _ => None,
    }
}
