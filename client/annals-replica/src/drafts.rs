//! Drafts: shared work in progress, stored as ordinary data (`drafts.edn`).
//!
//! A draft has one component per edit, with the entity, the attribute, the base value and the new value in one string.
//! Queries on the database therefore do not see it. Its view is the database with the edits as one speculation, and its
//! commit is one transaction under the committer's rights. An entity that a draft creates is a tempid.
//!
//! The commit checks each base value and the draft's revision. Edits do not check the revision, or those of different
//! values would conflict. Every edit overwrites it, so the committer's own pending edit can hide a collaborator's. Such
//! a commit waits for the outcome of that edit, and is rejected if the confirmed draft has other edits than it has
//! seen.

mod edit;
mod revision;

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_db::{AttrId, Cardinality, Datom, Db, EntityId, Keyword, TxBody, Value, ValueRef};
use annals_edn::{Code, Edn, Error};
use annals_query::datum::value_to_edn;
use annals_wire::v1 as wire;
use annals_wire::value::from_edn;
use bytes::Bytes;

use self::edit::Edit;
pub(crate) use self::revision::Revision;
use crate::components::Replacements;
use crate::forms::{self, keyword, map, string, uuid, vector};
use crate::ids::{DRAFTS, Ids};
use crate::prediction::{Predictor, is_unnamed, unnamed};
use crate::queue::Queue;
use crate::{Result, v1};

/// The transaction that installs the attributes of drafts, as EDN.
pub const DRAFT_SCHEMA: &str = include_str!("../drafts.edn");

/// A draft as a database value has it.
pub(crate) struct Draft<'a> {
    name: &'a str,
    revision: Option<Value>,
    /// By key.
    edits: BTreeMap<String, Edit>,
    /// The strings of `edits`.
    texts: BTreeMap<String, String>,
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

/// The name of the draft that a transaction with these `checks` commits.
pub(crate) fn committed_by(checks: &[wire::Value]) -> Option<&str> {
    looked_up(forms::items(checks.last()?).get(1)?, "draft/name")
}

/// The start of the tempids that the transaction `tx` adds to a draft, which must not meet those of others.
pub(crate) fn tempid_prefix(tx: u128) -> String {
    format!("{tx:032x}/")
}

fn by_name(name: &str) -> wire::Value {
    vector(vec![keyword("draft/name"), string(name.to_owned())])
}

/// The string of `form`, if that is a lookup ref with `attribute`.
fn looked_up<'a>(form: &'a wire::Value, attribute: &str) -> Option<&'a str> {
    let [key, value] = forms::items(form) else { return None };
    forms::text(value).filter(|_| forms::name(key) == attribute)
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
        let (key, change) = (attribute("draft.edit/key")?, attribute("draft.edit/change")?);
        let (mut edits, mut texts) = (BTreeMap::new(), BTreeMap::new());
        for (edit, _) in db.values(e, attribute("draft/edits")?)? {
            if let Value::Ref(edit) = edit
                && let (Some(Value::String(key)), Some(Value::String(change))) =
                    (one(edit, key)?, one(edit, change)?)
            {
                edits.insert(key.to_string(), Edit::parse(&change)?);
                texts.insert(key.to_string(), change.to_string());
            }
        }
        Ok(Draft { name, revision: one(e, attribute("draft/revision")?)?, edits, texts })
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

    /// The revision that adds the effects of `body`, a transaction on the draft's `view`, to the draft.
    pub(crate) fn extend(
        &self,
        view: &Db,
        body: &TxBody,
        replacements: &Replacements,
        ids: &Ids,
    ) -> Result<Revision> {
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
            let key = edit_key(self.name, &entity, &attribute.ident, &which);
            // The base of an edit that was changed back may be outdated.
            let earlier = self.edits.get(&key).filter(|edit| edit.is_effective());
            let is_caused = replacements.cause(datom);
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
        Ok(Revision::of(self, view, changed))
    }

    /// The draft with the entities that `rejected` was to create in it. Later edits may already refer to them.
    pub(crate) fn with_entities_of(&self, rejected: &Revision) -> Draft<'a> {
        let mut edits = rejected.edits_of_new_entities();
        edits.extend(self.edits.clone());
        Draft { name: self.name, revision: self.revision.clone(), edits, texts: self.texts.clone() }
    }

    /// The revision that removes the edits `removed`, which are from [`Draft::diff`].
    ///
    /// # Errors
    /// `CAS_FAILED` if the draft no longer has one of them. The error of its view if the other edits need one.
    pub(crate) fn remove(
        mut self,
        db: &Db,
        removed: &[v1::Edit],
        predictor: &mut Predictor,
    ) -> Result<Revision> {
        let is_removed = |(_, edit): &(&String, &Edit)| removed.contains(&edit.shown(db, &mut predictor.ids));
        let undone = self.edits.iter().filter(is_removed).map(|(key, edit)| (key.clone(), edit.undone()));
        let undone: BTreeMap<String, Edit> = undone.collect();
        if undone.len() < removed.len() {
            let message = format!("the draft {:?} does not have this edit", self.name);
            return Err(Error::new(Code::CasFailed, message).hint("pass edits from its current diff"));
        }
        let (revision, was_valid) =
            (Revision::of(&self, db, undone.clone()), self.view(db, predictor).is_ok());
        self.edits.extend(undone);
        match self.view(db, predictor) {
            Err(error) if was_valid => Err(error.hint("also remove the edits that depend on this one")),
            _ => Ok(revision),
        }
    }

    /// The edits, with provisional ids for the entities that the draft creates.
    pub(crate) fn diff(&self, db: &Db, ids: &mut Ids) -> Vec<v1::Edit> {
        let mut edits: Vec<v1::Edit> = self.effective().map(|edit| edit.shown(db, ids)).collect();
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
        self.edits.values().filter(|edit| edit.is_effective())
    }
}

/// The key of an edit in `draft`. `which` is its value if the attribute has cardinality many, and otherwise nil.
fn edit_key(draft: &str, entity: &Edn, attribute: &Keyword, which: &Edn) -> String {
    let text = format!("{draft:?} {entity} {attribute} {which}");
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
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
