//! `[:db/patch e {attribute value …}]`: replaces the values of some attributes of an existing entity.

use annals_edn::{Code, Edn, Error, Node};

use super::Expander;
use super::function::is_composite;
use super::map::is_key;
use crate::Result;
use crate::datoms::id::EntityId;
use crate::datoms::value::ValueRef;
use crate::identify::show;
use crate::schema::Cardinality;
use crate::tx::guard::any_fact;
use crate::tx::op::{Object, Subject};

impl Expander<'_> {
    pub(super) fn patch(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let [entity, Edn { node: Node::Map(entries), .. }] = args else {
            let message = format!("a patch takes an entity and a map of attributes, got {}", show(form));
            return Err(Error::new(Code::NotTransactionData, message).at(form.span));
        };
        let e = self.patched(entity)?;
        self.deeper()?;
        for (key, value) in entries {
            if !is_key(key, "db/id") {
                self.replace(e, key, value)?;
            } else if !value.is_nil() && self.existing(value)? != Some(e) {
                let message = format!("the :db/id {} is not the entity that is patched", show(value));
                return Err(Error::new(Code::InvalidEntityId, message).at(value.span));
            }
        }
        self.nesting -= 1;
        Ok(())
    }

    /// [`crate::tx::REMOVE_COMPONENT`], with the arguments of a retraction.
    pub(super) fn remove_component(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        self.assertion(form, args, false)?;
        let a = self.attribute(&args[1])?.id;
        let (owner, part) = (self.existing_subject(&args[0])?, self.existing_subject(&args[2])?);
        if self.db.holds(owner, a, &ValueRef::Ref(part))?.is_some() {
            self.deletions.note_removal(owner, a, part);
        }
        Ok(())
    }

    /// An entity exists if the caller can read a fact about it.
    fn patched(&self, entity: &Edn) -> Result<EntityId> {
        match self.existing(entity)? {
            Some(e) if any_fact(self.db, e, |_, _| true)? => Ok(e),
            _ => {
                let message = format!("the entity {} does not exist", show(entity));
                Err(Error::new(Code::EntityNotFound, message)
                    .at(entity.span)
                    .with("entity", show(entity))
                    .with("unresolved", "entity"))
            }
        }
    }

    fn replace(&mut self, e: EntityId, key: &Edn, value: &Edn) -> Result<()> {
        let attribute = self.attribute(key)?;
        if is_composite(attribute) {
            return Ok(());
        }
        match self.out.replaced.get(&(e, attribute.id)) {
            Some((_, values)) if values == value => return Ok(()),
            Some(_) => {
                let message =
                    format!("two patches replace {} of entity {e} with different values", attribute.ident);
                return Err(Error::new(Code::DatomsConflict, message).at(value.span));
            }
            None if attribute.cardinality == Cardinality::Many => {
                self.out.replaced.insert((e, attribute.id), (self.here.place, value.clone()));
            }
            None => {}
        }
        let outer = self.about(attribute.id);
        if attribute.component {
            self.deletions.note_patch(self.here.place);
        }
        if value.is_nil() || attribute.cardinality == Cardinality::Many {
            self.note_read(e, attribute.id);
            for (old, _) in self.db.values(e, attribute.id)? {
                self.push(Subject::Id(e), attribute, Object::Value(old), false)?;
            }
        }
        if !value.is_nil() {
            self.forward(Subject::Id(e), attribute, value)?;
        }
        self.back(outer);
        Ok(())
    }
}
