//! Drafts: shared work in progress, stored as ordinary data (`drafts.edn`).
//!
//! A draft has one component per edit, with the entity, the attribute, the base value and the new value in one string.
//! Queries on the database therefore do not see it. Its view is the database with the edits as one speculation, and its
//! commit is one transaction under the committer's rights. An entity that a draft creates is a tempid.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_db::{AttrId, Cardinality, Datom, Db, EntityId, Keyword, TxBody, Value, ValueRef};
use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_query::Datum;
use annals_query::datum::value_to_edn;
use annals_wire::v1 as wire;
use annals_wire::value::from_edn;
use bytes::Bytes;

use crate::components::Replacements;
use crate::forms::{self, keyword, map, string, uuid, vector};
use crate::ids::{DRAFTS, Ids};
use crate::prediction::{Predictor, is_unnamed, unnamed};
use crate::queue::Queue;
use crate::{Result, checks, v1};

/// The transaction that installs the attributes of drafts, as EDN.
pub const DRAFT_SCHEMA: &str = include_str!("../drafts.edn");

/// A draft as a database value has it.
pub(crate) struct Draft<'a> {
    name: &'a str,
    revision: Option<Value>,
    /// By key.
    edits: BTreeMap<String, Edit>,
}

/// The change of one attribute of one entity, or of one value of a cardinality-many attribute. Nil stands for no value.
struct Edit {
    entity: Edn,
    attribute: Keyword,
    base: Edn,
    value: Edn,
    /// If the base is a component, whether it is detached instead of replaced. Edits from 0.3.0 do not have this.
    detaches: Option<bool>,
}

/// The forms that create a draft, whose entity also has the attributes in `more`.
pub(crate) fn create(name: &str, revision: u128, more: wire::Value) -> Result<Vec<wire::Value>> {
    let tempid = || ("db/id", string("draft".to_owned()));
    let mut all = vec![map(vec![
        tempid(),
        ("draft/name", string(name.to_owned())),
        ("draft/revision", uuid(revision)),
    ])];
    match more.kind {
        Some(wire::value::Kind::MapValue(mut more)) => {
            more.keys.push(keyword(tempid().0));
            more.values.push(tempid().1);
            all.push(wire::Value { kind: Some(wire::value::Kind::MapValue(more)) });
        }
        None | Some(wire::value::Kind::NilValue(_)) => {}
        Some(_) => return Err(Error::new(Code::InvalidArgument, "the attributes of a draft must be a map")),
    }
    forms::parse(Some(forms::data(all)))
}

/// The forms that remove a draft, if it exists.
pub(crate) fn discard(name: &str) -> Vec<wire::Value> {
    vec![vector(vec![keyword("db/retractEntity"), by_name(name)])]
}

/// Checks a commit that was queued behind edits of its draft, on `confirmed` data that has their outcomes.
///
/// The writer checks only the revision, and an edit overwrites the revision of those that were committed before it.
///
/// # Errors
/// `CAS_FAILED` if the draft has the expected revision, but other edits.
pub(crate) fn verify(expected: &v1::ExpectedDraft, confirmed: &Db) -> Result<()> {
    let Ok(draft) = Draft::read(confirmed, &expected.name) else { return Ok(()) };
    if draft.revision_id() != Some(forms::tx_id(&expected.revision)?) || draft.digest() == expected.digest {
        return Ok(());
    }
    let message = format!("the draft {:?} has changed since its commit was queued", expected.name);
    Err(Error::new(Code::CasFailed, message).hint("review its edits, and commit it again"))
}

fn by_name(name: &str) -> wire::Value {
    vector(vec![keyword("draft/name"), string(name.to_owned())])
}

impl<'a> Draft<'a> {
    /// # Errors
    /// `NOT_AN_ENTITY` if `db` does not have the draft; `INVALID_ARGUMENT` for a corrupt edit.
    pub(crate) fn read(db: &Db, name: &'a str) -> Result<Draft<'a>> {
        let attribute = |ident: &str| {
            let found = db.schema().attribute_of(&Keyword::new(ident)).map(|attribute| attribute.id);
            found.ok_or_else(|| {
                missing(name).hint("transact the draft schema, and wait until the replica is complete")
            })
        };
        let e = db.lookup(attribute("draft/name")?, &ValueRef::String(name))?.ok_or_else(|| missing(name))?;
        let one = |e: EntityId, a: AttrId| Ok::<_, Error>(db.values(e, a)?.pop().map(|(value, _)| value));
        let (key, change, mut edits) =
            (attribute("draft.edit/key")?, attribute("draft.edit/change")?, BTreeMap::new());
        for (edit, _) in db.values(e, attribute("draft/edits")?)? {
            if let Value::Ref(edit) = edit
                && let (Some(Value::String(key)), Some(Value::String(change))) =
                    (one(edit, key)?, one(edit, change)?)
            {
                edits.insert(key.to_string(), Edit::parse(&change)?);
            }
        }
        Ok(Draft { name, revision: one(e, attribute("draft/revision")?)?, edits })
    }

    /// `db` with the edits, and the datoms that they add and retract.
    pub(crate) fn view(&self, db: &Db, predictor: &mut Predictor) -> Result<(Db, Arc<TxBody>)> {
        let forms = self.effective().flat_map(Edit::forms).collect();
        let body = predictor.evaluate(db, forms, db.last_instant(), |tempid| (DRAFTS, tempid.clone()))?;
        Ok((db.fork().apply(&body)?, body))
    }

    /// The entry that commits the edits and removes the draft. It fails if a base value or the draft has changed.
    pub(crate) fn commit(&self, db: &Db, queue: &Queue) -> v1::QueueEntry {
        let revision = self.revision.as_ref().map_or_else(Edn::nil, |value| value_to_edn(&value.as_ref()));
        let revision = || [keyword("draft/revision"), from_edn(&revision)];
        // This lookup ref names nothing if an edit has been added since.
        let guard = [keyword("db/retract"), vector(revision().into())].into_iter().chain(revision());
        let mut added: Vec<wire::Value> = self.effective().flat_map(|edit| edit.checks(db)).collect();
        added.extend([vector(guard.collect())].into_iter().chain(discard(self.name)));
        let checks = added.len() as u32;
        let values = self.effective().flat_map(Edit::forms).chain(added).collect();
        let draft = self.revision_id().filter(|tx| queue.contains(*tx)).map(|tx| v1::ExpectedDraft {
            name: self.name.to_owned(),
            revision: forms::id_bytes(tx),
            digest: self.digest(),
        });
        v1::QueueEntry { forms: Some(wire::ValueList { values }), checks, draft, ..Default::default() }
    }

    /// The forms that add the effects of `body`, a transaction on the draft's `view`, to the draft.
    pub(crate) fn extend(
        &self,
        view: &Db,
        body: &TxBody,
        replacements: &Replacements,
        revision: u128,
        ids: &Ids,
    ) -> Result<Vec<wire::Value>> {
        let schema = view.schema();
        let is_edit = |datom: &&Datom| datom.e.as_t().is_none() && !schema.composites().contains(&datom.a);
        let mut changed: BTreeMap<String, Edit> = BTreeMap::new();
        for datom in body.datoms.iter().filter(is_edit) {
            let attribute = schema.attribute(datom.a).filter(|_| datom.e.as_attr().is_none());
            let attribute =
                attribute.ok_or_else(|| Error::new(Code::Unsupported, "a draft cannot change the schema"))?;
            let (entity, value) =
                (portable(&Value::Ref(datom.e), view, ids)?, portable(&datom.v, view, ids)?);
            let which = if attribute.cardinality == Cardinality::Many { value.clone() } else { Edn::nil() };
            let key = format!("{:?} {entity} {} {which}", self.name, attribute.ident);
            let key = blake3::hash(key.as_bytes()).to_hex()[..32].to_owned();
            let (earlier, is_caused) = (self.edits.get(&key), replacements.cause(datom));
            // The writer deletes a replaced component, so the draft only drops its own edits of it.
            if is_caused && earlier.is_none() {
                continue;
            }
            // A retraction precedes the assertion that replaces it.
            let replaced = if datom.added { Edn::nil() } else { value.clone() };
            let edit = changed.entry(key).or_insert(Edit {
                entity,
                attribute: attribute.ident.clone(),
                base: earlier.map_or(replaced, |edit| edit.base.clone()),
                value: Edn::nil(),
                detaches: earlier.and_then(|edit| edit.detaches),
            });
            if attribute.component && !datom.added && edit.base.to_string() == value.to_string() {
                edit.detaches = Some(!replacements.contains(datom));
            }
            edit.value = match (datom.added, is_caused) {
                (true, _) => value,
                (false, true) => edit.base.clone(),
                (false, false) => Edn::nil(),
            };
        }
        let form = |(key, edit): (String, Edit)| {
            let mut change =
                vec![edit.entity, Edn::new(Node::Keyword(edit.attribute)), edit.base, edit.value];
            change.extend(
                edit.detaches.map(|detaches| Edn::keyword(if detaches { "detach" } else { "replace" })),
            );
            let change = Edn::vector(change).to_string();
            map(vec![("draft.edit/key", string(key)), ("draft.edit/change", string(change))])
        };
        let edits = vector(changed.into_iter().map(form).collect());
        let draft = map(vec![
            ("db/id", by_name(self.name)),
            ("draft/revision", uuid(revision)),
            ("draft/edits", edits),
        ]);
        forms::parse(Some(forms::data(vec![draft])))
    }

    /// The edits, with provisional ids for the entities that the draft creates.
    pub(crate) fn diff(&self, db: &Db, ids: &mut Ids) -> Vec<v1::Edit> {
        let mut id = |form: &Edn| match &form.node {
            Node::Str(tempid) => Some(ids.provisional(DRAFTS, tempid, annals_db::Partition::USER)),
            Node::Long(id) => EntityId::from_long(*id),
            _ => None,
        };
        let mut edits: Vec<v1::Edit> = Vec::new();
        for edit in self.effective() {
            let is_ref =
                db.schema().attribute_of(&edit.attribute).is_some_and(|attribute| attribute.is_ref());
            let [base, value] =
                [&edit.base, &edit.value].map(|form| match is_ref.then(|| id(form)).flatten() {
                    Some(e) => Some(annals_wire::db::value_to_wire(ValueRef::Ref(e))),
                    None => (!form.is_nil()).then(|| from_edn(form)),
                });
            let (entity, attribute) =
                (id(&edit.entity).map_or(0, |e| e.0), edit.attribute.as_str().to_owned());
            edits.push(v1::Edit { entity, attribute, base, value });
        }
        edits.sort_by(|x, y| (x.entity, &x.attribute).cmp(&(y.entity, &y.attribute)));
        edits
    }

    fn revision_id(&self) -> Option<u128> {
        if let Some(Value::Uuid(tx)) = &self.revision { Some(tx.bits()) } else { None }
    }

    fn digest(&self) -> Bytes {
        let mut hasher = blake3::Hasher::new();
        for Edit { entity, attribute, base, value, detaches } in self.effective() {
            hasher.update(format!("[{entity} {attribute} {base} {value}]").as_bytes());
            if let Some(detaches) = detaches {
                hasher.update(&[u8::from(*detaches)]);
            }
        }
        Bytes::copy_from_slice(&hasher.finalize().as_bytes()[..16])
    }

    /// The edits that have not been changed back.
    fn effective(&self) -> impl Iterator<Item = &Edit> {
        self.edits.values().filter(|edit| edit.base.to_string() != edit.value.to_string())
    }
}

impl Edit {
    /// Another user may have written `text`, so it can only be a change of one value.
    fn parse(text: &str) -> Result<Edit> {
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

    /// Whether it ends the reference to a component without detaching it.
    fn is_replacement(&self) -> bool {
        self.detaches == Some(false)
    }

    fn forms(&self) -> Vec<wire::Value> {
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

    fn checks(&self, db: &Db) -> Vec<wire::Value> {
        let is_one =
            db.schema().attribute_of(&self.attribute).is_none_or(|it| it.cardinality == Cardinality::One);
        if !is_one || !matches!(self.entity.node, Node::Long(_)) {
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

/// A value in the form that means the same to every replica.
fn portable(value: &Value, view: &Db, ids: &Ids) -> Result<Edn> {
    match value {
        Value::Ref(e) => match ids.name(*e) {
            Some(name) if name.tx == DRAFTS => Ok(Edn::string(name.tempid.clone())),
            Some(_) => Err(Error::new(
                Code::NotAnEntity,
                "a draft cannot refer to an entity that is not committed yet",
            )
            .hint("wait for its transaction, or create it in the draft")),
            None if is_unnamed(view, *e) || e.counter() >= view.next_counter() => Err(unnamed()),
            None => Ok(Edn::long(e.as_long())),
        },
        Value::Tuple(slots) => {
            let slot = |slot: &Option<Value>| {
                slot.as_ref().map_or(Ok(Edn::nil()), |value| portable(value, view, ids))
            };
            slots.iter().map(slot).collect::<Result<_>>().map(Edn::vector)
        }
        other => Ok(value_to_edn(&other.as_ref())),
    }
}

fn missing(name: &str) -> Error {
    Error::new(Code::NotAnEntity, format!("this replica has no draft named {name:?}"))
        .hint("create it, or hold a scope that finds it with the pattern [:draft/edits]")
}
