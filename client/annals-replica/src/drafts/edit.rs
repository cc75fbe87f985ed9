//! One edit of a draft, and the string in which it is stored.

use annals_db::{Cardinality, Db, EntityId, Keyword, Partition, ValueRef};
use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_query::Datum;
use annals_wire::db::value_to_wire;
use annals_wire::v1 as wire;
use annals_wire::value::from_edn;

use crate::forms::{keyword, vector};
use crate::ids::{DRAFTS, Ids};
use crate::{Result, checks, v1};

/// The change of one attribute of one entity, or of one value of a cardinality-many attribute. Nil stands for no value.
#[derive(Clone)]
pub(crate) struct Edit {
    pub(super) entity: Edn,
    pub(super) attribute: Keyword,
    pub(super) base: Edn,
    pub(super) value: Edn,
    /// If the base is a component, whether it is detached instead of replaced. Edits from 0.3.0 do not have this.
    pub(super) detaches: Option<bool>,
}

impl Edit {
    /// Another user may have written `text`, so it can only be a change of one value.
    pub(super) fn parse(text: &str) -> Result<Edit> {
        let corrupt =
            || Error::new(Code::InvalidArgument, "an edit of the draft is corrupt").hint("discard the draft");
        let form = read_one(text).map_err(|_| corrupt())?.without_spans();
        let Some([entity, attribute, base, value, rest @ ..]) = form.as_seq() else { return Err(corrupt()) };
        let is = |form: &Edn, name: &str| form.as_keyword().is_some_and(|it| it.as_str() == name);
        let detaches = match rest {
            [] => None,
            [how] if is(how, "detach") => Some(true),
            [how] if is(how, "replace") => Some(false),
            _ => return Err(corrupt()),
        };
        let is_value = |form: &Edn| matches!(Datum::from_edn(form), Ok(Datum::Nil | Datum::Value(_)));
        let is_valid =
            matches!(entity.node, Node::Long(_) | Node::Str(_)) && is_value(base) && is_value(value);
        let attribute = attribute.as_keyword().filter(|_| is_valid).ok_or_else(corrupt)?.clone();
        Ok(Edit { entity: entity.clone(), attribute, base: base.clone(), value: value.clone(), detaches })
    }

    /// The value of `:draft.edit/change`.
    pub(super) fn text(&self) -> String {
        let attribute = Edn::new(Node::Keyword(self.attribute.clone()));
        let mut change = vec![self.entity.clone(), attribute, self.base.clone(), self.value.clone()];
        change
            .extend(self.detaches.map(|detaches| Edn::keyword(if detaches { "detach" } else { "replace" })));
        Edn::vector(change).to_string()
    }

    /// Whether it has not been changed back.
    pub(super) fn is_effective(&self) -> bool {
        self.base.to_string() != self.value.to_string()
    }

    /// The edit that takes its place to remove it from the draft.
    pub(super) fn undone(&self) -> Edit {
        Edit { value: self.base.clone(), ..self.clone() }
    }

    /// The edit with provisional ids for the entities that the draft creates.
    pub(super) fn shown(&self, db: &Db, ids: &mut Ids) -> v1::Edit {
        let mut id = |form: &Edn| match &form.node {
            Node::Str(tempid) => Some(ids.provisional(DRAFTS, tempid, Partition::USER)),
            Node::Long(id) => EntityId::from_long(*id),
            _ => None,
        };
        let is_ref = self.is_ref(db);
        let [base, value] = [&self.base, &self.value].map(|form| match is_ref.then(|| id(form)).flatten() {
            Some(e) => Some(value_to_wire(ValueRef::Ref(e))),
            None => (!form.is_nil()).then(|| from_edn(form)),
        });
        let (entity, attribute) = (id(&self.entity).map_or(0, |e| e.0), self.attribute.as_str().to_owned());
        v1::Edit { entity, attribute, base, value }
    }

    /// The tempids of the entities of the draft that it names.
    pub(super) fn tempids(&self, db: &Db) -> impl Iterator<Item = &str> {
        let values = self.is_ref(db).then_some([&self.base, &self.value]).into_iter().flatten();
        values.chain([&self.entity]).filter_map(Edn::as_str)
    }

    pub(super) fn has_cardinality_one(&self, db: &Db) -> bool {
        db.schema().attribute_of(&self.attribute).is_none_or(|it| it.cardinality == Cardinality::One)
    }

    fn is_ref(&self, db: &Db) -> bool {
        db.schema().attribute_of(&self.attribute).is_some_and(|attribute| attribute.is_ref())
    }

    /// Whether it ends the reference to a component without detaching it.
    fn is_replacement(&self) -> bool {
        self.detaches == Some(false)
    }

    pub(super) fn forms(&self) -> Vec<wire::Value> {
        let form = |operation: &str, value: &Edn| {
            let attribute = keyword(self.attribute.as_str());
            vector(vec![keyword(operation), from_edn(&self.entity), attribute, from_edn(value)])
        };
        if self.value.is_nil() {
            vec![form(checks::retraction(self.is_replacement()), &self.base)]
        } else if self.detaches == Some(true) {
            vec![form("db/retract", &self.base), form("db/add", &self.value)]
        } else {
            vec![form("db/add", &self.value)]
        }
    }

    pub(super) fn checks(&self, db: &Db) -> Vec<wire::Value> {
        if !self.has_cardinality_one(db) || !matches!(self.entity.node, Node::Long(_)) {
            return Vec::new();
        }
        let value = (!self.value.is_nil()).then(|| from_edn(&self.value));
        checks::of_change(
            from_edn(&self.entity),
            &self.attribute,
            from_edn(&self.base),
            value,
            self.is_replacement(),
        )
    }
}
