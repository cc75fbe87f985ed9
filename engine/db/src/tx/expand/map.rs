//! Entity maps: `{:db/id e, :attribute value, :attribute [value …], :attribute {…}, :_reverse e}`.

use std::hash::BuildHasher;

use annals_edn::{Code, Edn, Error, Keyword, Node};
use rustc_hash::FxBuildHasher;

use super::Expander;
use super::function::is_composite;
use super::place::{key_ident, reversed};
use crate::Result;
use crate::datoms::id::EntityId;
use crate::datoms::value::Value;
use crate::identify::{attribute_named, keyword, show};
use crate::schema::{Attribute, Cardinality, Unique, bootstrap};
use crate::tx::guard;
use crate::tx::op::{Object, Stated, Subject};
use crate::tx::paths::Step;
use crate::tx::refusal::{cycle, lookup_ref_in_list};
use crate::tx::temp::{Affinity, Temp};

impl<'a> Expander<'a> {
    /// Expands one map and returns its entity.
    pub(super) fn map(&mut self, entries: &[(Edn, Edn)]) -> Result<Subject> {
        self.deeper()?;
        let subject = match identifier(entries) {
            // A map with only `:db/id` asserts nothing, so its id need not be writable.
            Some(Edn { node: Node::Long(id @ 0..), .. }) if entries.len() == 1 && self.nesting == 1 => {
                Subject::Id(EntityId(id.unsigned_abs()))
            }
            Some(form) => {
                self.check_not_rename(form, entries)?;
                self.entity(form)?
            }
            None => Subject::Temp(self.out.temps.anonymous()),
        };
        self.each(
            entries.iter().filter(|(key, _)| !is_key(key, "db/id")),
            |copy, (key, value)| copy.entry(Subject::Id(copy.own_entity()), key, value),
            |this, (key, value)| this.entry(subject, key, value),
        )?;
        self.nesting -= 1;
        Ok(subject)
    }

    /// Rejects a rename that identifies the attribute by a string. That is a tempid, so a new entity would get the name.
    fn check_not_rename(&self, id: &Edn, entries: &[(Edn, Edn)]) -> Result<()> {
        let (Node::Str(text), [(one, first), (other, second)]) = (&id.node, entries) else { return Ok(()) };
        let Some(name) =
            (if is_key(one, "db/ident") { Some(first) } else { is_key(other, "db/ident").then_some(second) })
                .and_then(Edn::as_keyword)
        else {
            return Ok(());
        };
        let spelled = Keyword::new(text.clone());
        if spelled == *name || self.schema.attribute_of(&spelled).is_none() {
            return Ok(());
        }
        let message = format!("{text:?} is a tempid, so this would not rename {spelled}");
        Err(Error::new(Code::InvalidEntityId, message)
            .at(id.span)
            .hint(format!("identify the attribute by the keyword {spelled}, or rename the tempid")))
    }

    fn entry(&mut self, subject: Subject, key: &Edn, value: &Edn) -> Result<()> {
        if let Some(done) = self.directive(key, value) {
            return done;
        }
        let turned = match &key.node {
            Node::Keyword(ident) if !ident.as_str().contains('_') => None,
            _ => key_ident(key).and_then(|ident| reversed(&ident)),
        };
        match turned {
            Some(ident) => {
                let attribute = self.attribute(&Edn { node: Node::Keyword(ident), span: key.span })?;
                self.reverse(subject, attribute, value)
            }
            None => {
                let attribute = self.attribute(key)?;
                let outer = self.about(attribute.id);
                match self.replaces && !self.in_function {
                    true => self.state(subject, attribute, value)?,
                    false => self.forward(subject, attribute, value)?,
                }
                self.back(outer);
                Ok(())
            }
        }
    }

    /// [`Expander::forward`] in a replacing map. The lists of built-in attributes are only added to.
    fn state(&mut self, e: Subject, attribute: &'a Attribute, value: &Edn) -> Result<()> {
        let has_parts = attribute.cardinality == Cardinality::Many || attribute.component;
        if !value.is_nil() && (!has_parts || attribute.id.0 < bootstrap::FIRST_ELEMENT) {
            return self.forward(e, attribute, value);
        }
        if self.caller.guard.is_some() {
            guard::check_attribute(attribute)?;
        }
        if attribute.id == bootstrap::attr::TX_ID || is_composite(attribute) {
            return Ok(());
        }
        let (at, first_op, place) = (self.out.stated.len(), self.out.ops.len(), self.here.place);
        if attribute.component {
            self.deletions.note_patch(place);
        }
        let (first_temp, digest) = (Temp(self.out.temps.len() as u32), FxBuildHasher.hash_one(value));
        self.out.stated.push(Stated {
            e,
            a: attribute.id,
            place,
            ops: first_op..first_op,
            first_temp,
            digest,
        });
        if !value.is_nil() {
            self.forward(e, attribute, value)?;
        }
        self.out.stated[at].ops.end = self.out.ops.len();
        Ok(())
    }

    /// A list is multiple values if the attribute has cardinality many; a set always is.
    pub(super) fn forward(&mut self, subject: Subject, attribute: &'a Attribute, value: &Edn) -> Result<()> {
        match &value.node {
            Node::Set(values) => self.several(subject, attribute, values),
            Node::Vector(values) | Node::List(values) if attribute.cardinality == Cardinality::Many => {
                self.check_wrapped(attribute, values).map_err(|error| error.at(value.span))?;
                self.several(subject, attribute, values)
            }
            _ => self.one(subject, attribute, value),
        }
    }

    fn several(&mut self, subject: Subject, attribute: &'a Attribute, values: &[Edn]) -> Result<()> {
        self.each(
            (0u32..).zip(values),
            |copy, (_, value)| match &value.node {
                Node::Map(entries) => copy.map(entries).map(drop),
                _ => copy.object(attribute, value).map(drop),
            },
            |this, (at, value)| {
                let outer = this.enter(Step::Index(at));
                this.one(subject, attribute, value).map_err(|error| {
                    match this.unwrapped(attribute, values) {
                        Some(hint) => error.hint(hint),
                        None => error,
                    }
                })?;
                this.back(outer);
                Ok(())
            },
        )
    }

    /// Rejects a bare lookup ref whose value is also an id or an ident, because both parts would be valid references.
    fn check_wrapped(&self, attribute: &Attribute, values: &[Edn]) -> Result<()> {
        let [key, value] = values else { return Ok(()) };
        let is_reference = || matches!(value.node, Node::Long(0..)) || keyword(value).is_some();
        match self.unwrapped(attribute, values) {
            Some(hint) if is_reference() && attribute_named(self.db, value).is_err() => {
                let message = format!(
                    "{} takes a list of references, but [{key} {value}] is a lookup ref",
                    attribute.ident
                );
                Err(Error::new(Code::NotAnEntity, message).with("attribute", &attribute.ident).hint(hint))
            }
            _ => Ok(()),
        }
    }

    /// A hint for a lookup ref that was given directly instead of inside a list of references.
    fn unwrapped(&self, attribute: &Attribute, values: &[Edn]) -> Option<String> {
        let [key, value] = values else { return None };
        let named = self.schema.attribute_of(&keyword(key)?)?;
        let meant = attribute.is_ref() && named.unique.is_some();
        meant.then(|| lookup_ref_in_list(named, &show(value)))
    }

    fn one(&mut self, subject: Subject, attribute: &'a Attribute, value: &Edn) -> Result<()> {
        let object = match &value.node {
            Node::Map(entries) if attribute.is_ref() || attribute.value_type.is_none() => {
                self.nested(subject, attribute, value, entries)?
            }
            _ => self.object(attribute, value).and_then(|object| self.asserted_value(attribute, object))?,
        };
        self.push(subject, attribute, object, true)
    }

    /// A nested map must be a component or identify its entity. For an untyped attribute any map is accepted, and the
    /// value is the id of its entity.
    fn nested(
        &mut self,
        parent: Subject,
        attribute: &Attribute,
        form: &Edn,
        entries: &[(Edn, Edn)],
    ) -> Result<Object> {
        let named = identifier(entries).is_some();
        let free = attribute.value_type.is_none();
        if !attribute.component && !named && !free && !self.has_identity(entries) {
            let message = format!("the nested map under {} does not identify an entity", attribute.ident);
            return Err(Error::new(Code::InvalidNestedEntity, message)
                .at(form.span)
                .with("attribute", &attribute.ident)
                .hint("add a :db/id or a unique identity attribute to the map, or make the attribute a component"));
        }
        let outer = self.enter(Step::Map);
        let child = self.map(entries)?;
        self.back(outer);
        if let Subject::Temp(temp) = child
            && (attribute.component || !named)
        {
            self.out.temps.wish(temp, Affinity::Like(parent));
            if child == parent {
                return Err(cycle());
            }
        }
        Ok(child.into())
    }

    fn has_identity(&self, entries: &[(Edn, Edn)]) -> bool {
        entries.iter().any(|(key, _)| {
            key_ident(key)
                .and_then(|ident| self.schema.attribute_of(&ident))
                .is_some_and(|attribute| attribute.unique == Some(Unique::Identity))
        })
    }

    /// `:a/_b x` in the map of e is `[:db/add x :a/b e]`. One entity only; a list is read as a lookup ref.
    fn reverse(&mut self, subject: Subject, attribute: &'a Attribute, value: &Edn) -> Result<()> {
        if !attribute.is_ref() {
            let message =
                format!("{} is not a ref attribute, so it cannot be used in reverse", attribute.ident);
            return Err(Error::new(Code::WrongTypeForAttribute, message)
                .with("attribute", &attribute.ident)
                .at(value.span));
        }
        let outer = self.about(attribute.id);
        let owner = self.entity(value)?;
        let object = match subject {
            Subject::Id(e) => Object::Value(Value::Ref(e)),
            Subject::Temp(temp) => Object::Temp(temp),
        };
        self.push(owner, attribute, object, true)?;
        self.back(outer);
        Ok(())
    }

    /// `:db/force-partition` and `:db/match-partition`, which select the partitions of new entities.
    fn directive(&mut self, key: &Edn, value: &Edn) -> Option<Result<()>> {
        let force = is_key(key, "db/force-partition");
        if !force && !is_key(key, "db/match-partition") {
            return None;
        }
        let Node::Map(entries) = &value.node else {
            let message = format!("{} requires a map of tempids, got {}", show(key), show(value));
            return Some(Err(Error::new(Code::NotTransactionData, message).at(value.span)));
        };
        Some(entries.iter().try_for_each(|(tempid, place)| self.place(tempid, place, force)))
    }
}

/// The value of `:db/id`, unless it is absent or nil.
fn identifier(entries: &[(Edn, Edn)]) -> Option<&Edn> {
    let (_, id) = entries.iter().find(|(key, _)| is_key(key, "db/id"))?;
    (id.node != Node::Nil).then_some(id)
}

pub(super) fn is_key(form: &Edn, name: &str) -> bool {
    match &form.node {
        Node::Keyword(ident) => ident.as_str() == name,
        Node::Str(text) => text.strip_prefix(':') == Some(name),
        _ => false,
    }
}
