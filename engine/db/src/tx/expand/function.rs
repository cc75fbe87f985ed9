//! Functions: the built-in ones, and calls of stored ones. All see db-before only.

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::Expander;
use super::place::{key_ident, literal_tempid, not_found};
use crate::Result;
use crate::datoms::id::{EntityId, Partition};
use crate::datoms::value::Value;
use crate::identify::show;
use crate::schema::bootstrap::{self, attr};
use crate::schema::{Attribute, Cardinality, TupleKind};
use crate::tx::REMOVE_COMPONENT;
use crate::tx::functions::ident_of;
use crate::tx::op::{Object, Subject};
use crate::tx::refusal::show_value;
use crate::tx::temp::Affinity;

impl Expander<'_> {
    /// Expands any operation other than the keywords `:db/add` and `:db/retract`.
    pub(super) fn call(&mut self, form: &Edn, operation: &Edn, args: &[Edn]) -> Result<()> {
        if let Node::Symbol(name) = &operation.node {
            return self.stored(operation, &ident_of(name), args);
        }
        let ident = self.function_ident(operation)?;
        match (ident.as_str(), args) {
            ("db/add", _) => self.assertion(form, args, true),
            ("db/retract", _) => self.assertion(form, args, false),
            ("db/patch", _) => self.patch(form, args),
            ("db/revert", _) => self.revert(form, args),
            ("db/declare", _) => self.declare(form, args),
            ("db/revive", _) => self.revive(form, args),
            ("db/reuse-name", _) => self.reuse_name(form, args),
            ("db/checked", _) => self.checked(form, args),
            (REMOVE_COMPONENT, [_, _, _]) => self.remove_component(form, args),
            ("db/cas" | "db.fn/cas", [e, a, old, new]) => self.compare_and_swap(e, a, old, new),
            ("db/retractEntity" | "db.fn/retractEntity", [e]) => self.retract_entity(e),
            ("db/cas" | "db.fn/cas" | "db/retractEntity" | "db.fn/retractEntity", _) => {
                let message = format!("wrong number of arguments: {}", show(form));
                Err(Error::new(Code::NotTransactionData, message).at(form.span))
            }
            ("db/force-partition" | "db/match-partition", _) => {
                Err(no_function(operation)
                    .hint("use it as a map key: {:db/force-partition {tempid partition}}"))
            }
            _ => self.stored(operation, &ident, args),
        }
    }

    fn function_ident(&self, operation: &Edn) -> Result<Keyword> {
        match &operation.node {
            Node::Long(n) => EntityId::from_long(*n)
                .and_then(|e| self.schema.ident(e).cloned())
                .ok_or_else(|| no_function(operation)),
            Node::Str(_) => key_ident(operation).ok_or_else(|| {
                Error::new(Code::NotAKeyword, format!("{} is not a valid operation name", show(operation)))
                    .at(operation.span)
            }),
            _ => key_ident(operation).ok_or_else(|| no_function(operation)),
        }
    }

    /// `[:db/retract e a]`: every value that e has for a.
    pub(super) fn retract_all(&mut self, e: &Edn, a: &Edn) -> Result<()> {
        let attribute = self.attribute(a)?;
        let outer = self.about(attribute.id);
        let e = self.existing_subject(e)?;
        self.caller.guard.map_or(Ok(()), |guard| guard.check_known(e))?;
        if !is_composite(attribute) {
            self.note_read(e, attribute.id);
            for (value, _) in self.db.values(e, attribute.id)? {
                self.push(Subject::Id(e), attribute, Object::Value(value), false)?;
            }
        }
        self.back(outer);
        Ok(())
    }

    pub(super) fn existing_subject(&mut self, form: &Edn) -> Result<EntityId> {
        if let Node::Str(text) = &form.node
            && matches!(text.as_ref(), "datomic.tx" | "annals.tx")
        {
            return Ok(self.own_entity());
        }
        let e = self.existing(form)?.ok_or_else(|| not_found(form))?;
        self.check_explicit(e).map_err(|error| error.at(form.span))?;
        Ok(e)
    }

    /// `[:db/cas e a old new]`: sets the value to `new` if it is `old`, or absent if `old` is nil.
    fn compare_and_swap(&mut self, e: &Edn, a: &Edn, old: &Edn, new: &Edn) -> Result<()> {
        let attribute = self.attribute(a)?;
        let outer = self.about(attribute.id);
        self.swap(attribute, e, old, new).map_err(|error| error.at(a.span))?;
        self.back(outer);
        Ok(())
    }

    fn swap(&mut self, attribute: &Attribute, e: &Edn, old: &Edn, new: &Edn) -> Result<()> {
        let subject = self.existing_subject(e)?;
        if attribute.cardinality == Cardinality::Many {
            let message = format!(
                ":db/cas requires an attribute of cardinality one, but {} has cardinality many",
                attribute.ident
            );
            return Err(Error::new(Code::InvalidCasMany, message).with("attribute", &attribute.ident));
        }
        if new.node == Node::Nil {
            return Err(Error::new(Code::InvalidCas, "the new value of :db/cas must not be nil")
                .with("attribute", &attribute.ident)
                .at(new.span)
                .hint("retract the value instead"));
        }
        let new = self.object(attribute, new).and_then(|new| self.asserted_value(attribute, new))?;
        if is_composite(attribute) {
            return Ok(());
        }
        let expected = match &old.node {
            Node::Nil => None,
            _ => Some(self.object(attribute, old).and_then(|old| self.matched_value(attribute, old))?),
        };
        if let Some(guard) = self.caller.guard
            && self.db.values(subject, attribute.id)?.is_empty()
        {
            let compared = match expected.as_ref().unwrap_or(&new) {
                Object::Value(value) => value.clone(),
                // A tempid has no id yet, so use one that no entity has.
                Object::Temp(_) | Object::Tuple(_) => Value::Ref(EntityId::MAX),
            };
            guard.check_swap(self.whole, (subject, attribute.id, compared), expected.is_none())?;
        }
        self.note_read(subject, attribute.id);
        self.compare(subject, attribute, expected.as_ref())
            .map_err(|error| error.with("expected", show(old)))?;
        self.note_named(subject, e);
        self.push(Subject::Id(subject), attribute, new, true)
    }

    fn compare(&self, e: EntityId, attribute: &Attribute, expected: Option<&Object>) -> Result<()> {
        let held = self.db.values(e, attribute.id)?.into_iter().next().map(|(value, _)| value);
        let same = match (&held, expected) {
            (None, None) => true,
            (Some(held), Some(Object::Value(expected))) => held.identical(expected),
            _ => false,
        };
        if same {
            return Ok(());
        }
        let shown = held.as_ref().map_or_else(|| "nil".to_owned(), show_value);
        let message = format!(
            "compare-and-swap failed: entity {e} has {shown} for {}, not the expected value",
            attribute.ident
        );
        Err(Error::new(Code::CasFailed, message)
            .with("entity", e)
            .with("attribute", &attribute.ident)
            .with("value", shown))
    }

    /// Retracts an entity's facts and the references to it, and recursively its components. Does nothing for a missing
    /// entity, nil or a tempid.
    fn retract_entity(&mut self, form: &Edn) -> Result<()> {
        if form.is_nil() || literal_tempid(form).is_some() {
            return Ok(());
        }
        let Some(root) = self.existing(form)? else { return Ok(()) };
        self.caller.guard.map_or(Ok(()), |guard| guard.check_known(root))?;
        let mut deletions = std::mem::take(&mut self.deletions);
        let deleted =
            deletions.delete((self.db, self.schema), (root, self.here.place), |e, attribute, value| {
                self.push(Subject::Id(e), attribute, Object::Value(value), false)
            });
        self.deletions = deletions;
        deleted
    }

    /// One entry of `:db/force-partition` (`force`) or `:db/match-partition`.
    pub(super) fn place(&mut self, tempid: &Edn, place: &Edn, force: bool) -> Result<()> {
        let Subject::Temp(temp) = self.entity(tempid)? else { return Ok(()) };
        let affinity = if force {
            Affinity::Partition(self.partition(place)?)
        } else {
            Affinity::Like(self.entity(place)?)
        };
        self.out.temps.wish(temp, affinity);
        Ok(())
    }

    /// A partition is named by its entity, or an implicit one by its number.
    pub(super) fn partition(&self, form: &Edn) -> Result<Partition> {
        if let Node::Long(n) = form.node
            && (i64::from(Partition::IMPLICIT.0)..1 << 20).contains(&n)
        {
            return Ok(Partition(n as u32));
        }
        let e = self.existing(form)?.ok_or_else(|| not_found(form))?;
        let installed =
            self.whole.holds(bootstrap::PART_DB, attr::INSTALL_PARTITION, &Value::Ref(e).as_ref())?;
        match bootstrap::partition_of_element(e) {
            Some(Partition::TX) | None => Err(no_partition(form)),
            Some(partition) if installed.is_some() => Ok(partition),
            Some(_) => Err(no_partition(form)),
        }
    }
}

pub(super) fn is_composite(attribute: &Attribute) -> bool {
    matches!(attribute.tuple, Some(TupleKind::Composite(_)))
}

fn no_partition(form: &Edn) -> Error {
    Error::new(Code::NotAnEntity, format!("{} is not a valid partition for new entities", show(form)))
        .at(form.span)
        .with("unresolved", "ident")
}

pub(super) fn no_function(operation: &Edn) -> Error {
    let error =
        Error::new(Code::NotADataFunction, format!("{} is not a transaction function", show(operation)));
    let hint = match operation.as_keyword().map(Keyword::as_str) {
        Some("db/insert" | "db/upsert") => Some("write a map of attributes and values, or use :db/add"),
        Some("db/update" | "db/set") => Some("use :db/patch, or :db/add for one attribute"),
        Some("db/delete" | "db/remove") => Some("use :db/retractEntity, or :db/retract for one attribute"),
        _ => None,
    };
    hint.into_iter().fold(error.at(operation.span), Error::hint)
}
