//! The edits that one transaction writes into a draft, and their conflicts with those of collaborators.
//!
//! Each edit of cardinality one is checked against the one that it replaces, by a `:db/cas` of its string. If the draft
//! had none, the check deletes the entity with its key: that does nothing unless a collaborator has added the edit, and
//! the writer rejects a transaction that deletes an entity and writes to it.

use std::collections::{BTreeMap, BTreeSet};

use annals_db::{Db, EntityId};
use annals_edn::{Code, Edn, Error};
use annals_wire::v1 as wire;
use annals_wire::value::to_edn;

use super::edit::Edit;
use super::{Draft, by_name, edit_key, looked_up, portable, tempid_prefix};
use crate::forms::{self, keyword, map, string, uuid, vector};
use crate::ids::{DRAFTS, Ids};
use crate::resolution::Rest;
use crate::v1::{self, Conflict, QueueEntry, Settled};
use crate::{Result, checks, rejections};

const KEY: &str = "draft.edit/key";
const CHANGE: &str = "draft.edit/change";

/// The edits of one transaction.
pub(crate) struct Revision {
    /// The name of the draft.
    pub(crate) draft: String,
    /// By key.
    writes: BTreeMap<String, Write>,
}

struct Write {
    edit: Edit,
    expected: Expected,
}

/// What the draft must have under the key of an edit.
#[derive(PartialEq)]
enum Expected {
    Anything,
    Nothing,
    Text(String),
}

impl Revision {
    /// `edits` in place of those that `draft` has under their keys.
    pub(super) fn of(draft: &Draft<'_>, db: &Db, edits: BTreeMap<String, Edit>) -> Revision {
        let write = |(key, edit): (String, Edit)| {
            let expected = Expected::before(&edit, draft, &key, db);
            (key, Write { edit, expected })
        };
        Revision { draft: draft.name.to_owned(), writes: edits.into_iter().map(write).collect() }
    }

    /// The edits of `rejection`, if it was to edit a draft.
    pub(crate) fn rejected(rejection: &Settled) -> Option<Revision> {
        let checks = rejection.checks.as_ref().map_or(&[][..], |checks| &checks.values);
        Revision::parse(forms::of_data(rejection.data.as_ref()), checks)
    }

    /// The inverse of [`Revision::entry`].
    pub(crate) fn parse(data: &[wire::Value], checks: &[wire::Value]) -> Option<Revision> {
        let [form] = data else { return None };
        let draft = looked_up(forms::get(form, "db/id")?, "draft/name")?.to_owned();
        let mut expected: BTreeMap<&str, Expected> = checks.iter().filter_map(Expected::parse).collect();
        let mut writes = BTreeMap::new();
        for edit in forms::items(forms::get(form, "draft/edits")?) {
            let (key, change) =
                (forms::text(forms::get(edit, KEY)?)?, forms::text(forms::get(edit, CHANGE)?)?);
            let expected = expected.remove(key).unwrap_or(Expected::Anything);
            writes.insert(key.to_owned(), Write { edit: Edit::parse(change).ok()?, expected });
        }
        Some(Revision { draft, writes })
    }

    /// The entry of the transaction `id`, which becomes the revision of the draft.
    pub(crate) fn entry(&self, id: u128) -> Result<QueueEntry> {
        let (mut values, checks) = (self.forms(id)?, self.checks());
        let count = checks.len() as u32;
        values.extend(checks);
        Ok(QueueEntry { forms: Some(wire::ValueList { values }), checks: count, ..QueueEntry::default() })
    }

    pub(crate) fn forms(&self, id: u128) -> Result<Vec<wire::Value>> {
        let form = |(key, write): (&String, &Write)| {
            map(vec![(KEY, string(key.clone())), (CHANGE, string(write.edit.text()))])
        };
        let edits = vector(self.writes.iter().map(form).collect());
        let draft =
            vec![("db/id", by_name(&self.draft)), ("draft/revision", uuid(id)), ("draft/edits", edits)];
        forms::parse(Some(forms::data(vec![map(draft)])))
    }

    pub(crate) fn checks(&self) -> Vec<wire::Value> {
        let check = |(key, write): (&String, &Write)| {
            let entity = vector(vec![keyword(KEY), string(key.clone())]);
            match &write.expected {
                Expected::Anything => None,
                Expected::Nothing => Some(vector(vec![keyword("db/retractEntity"), entity])),
                Expected::Text(old) => {
                    let (old, new) = (string(old.clone()), string(write.edit.text()));
                    Some(vector(vec![keyword("db/cas"), entity, keyword(CHANGE), old, new]))
                }
            }
        };
        self.writes.iter().filter_map(check).collect()
    }

    /// The error for a failure of its checks, in place of the writer's, which quotes their strings.
    pub(crate) fn conflict_error(&self) -> Error {
        Error::new(
            Code::CasFailed,
            format!("someone else has edited the same value in the draft {:?}", self.draft),
        )
    }

    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &String> {
        self.writes.keys()
    }

    /// Adds the edits of a `later` transaction. They keep the checks of those that they replace.
    pub(crate) fn extend(&mut self, later: Revision) {
        for (key, Write { edit, expected }) in later.writes {
            let expected = self.writes.remove(&key).map_or(expected, |earlier| earlier.expected);
            self.writes.insert(key, Write { edit, expected });
        }
    }

    /// The edits as the user has made them: their bases are the values in the view of the draft.
    pub(crate) fn shown(&self, db: &Db, ids: &mut Ids) -> Vec<v1::Edit> {
        self.in_view(db, ids).iter().map(|edit| edit.shown(db, ids)).collect()
    }

    /// The edits of entities that exist only in the draft, by key.
    pub(super) fn edits_of_new_entities(&self) -> BTreeMap<String, Edit> {
        let writes = self.writes.iter().filter(|(_, write)| write.edit.entity.as_str().is_some());
        writes.map(|(key, write)| (key.clone(), write.edit.clone())).collect()
    }

    /// The conflicts with the edits that `draft` has now.
    pub(crate) fn conflicts(&self, draft: &Draft<'_>, db: &Db, ids: &mut Ids) -> Vec<Conflict> {
        let is_failed = |(key, write): &(&String, &Write)| {
            write.expected != Expected::Anything && write.expected != Expected::of(draft, key)
        };
        self.writes.iter().filter(is_failed).map(|(key, write)| write.conflict(key, draft, db, ids)).collect()
    }

    /// What remains of these rejected edits when the application has seen the conflicts `shown`, and has `chosen` edits.
    /// If there never was a conflict, `shown` is `None`, and only those remain.
    pub(crate) fn resolve(
        self,
        draft: &Draft<'_>,
        shown: Option<&[Conflict]>,
        chosen: Revision,
        db: &Db,
        ids: &mut Ids,
    ) -> Revision {
        let is_asserted = |write: &&Write| !write.edit.value.is_nil();
        let updated: BTreeSet<String> = self.writes.values().filter(is_asserted).map(Write::entity).collect();
        let field = |it: &Conflict| it.mine.as_ref().map(|mine| (mine.entity, mine.attribute.clone()));
        let (mut writes, mut spared) = (BTreeMap::new(), BTreeSet::new());
        for (key, mut write) in self.writes {
            let current = write.conflict(&key, draft, db, ids);
            if let Some(conflict) = shown.into_iter().flatten().find(|it| field(it) == field(&current)) {
                let is_current = forms::is_same(conflict.theirs.as_ref(), current.theirs.as_ref());
                write = if is_current { write.yielding(draft, &key) } else { write.outdated(conflict, ids) };
                let outcome = chosen.writes.get(&key).unwrap_or(&write);
                spared.extend(Some(outcome).filter(is_asserted).map(Write::entity));
            } else if shown.is_none() && !chosen.writes.contains_key(&key) {
                continue;
            } else if write.expected == Expected::Anything {
                write.expected = Expected::before(&write.edit, draft, &key, db);
            }
            writes.insert(key, write);
        }
        // A deletion is a retraction of each value, so all are dropped if the entity keeps a conflicting one.
        let spared = &spared - &updated;
        writes.retain(|_, write| !(write.edit.value.is_nil() && spared.contains(&write.entity())));
        let mut resolved = Revision { draft: self.draft, writes };
        resolved.extend(chosen);
        resolved
    }

    /// Removes and returns the edits that name an entity which an earlier transaction has created in the draft. Its id in
    /// the database is not known, and only the transactions of `rejection` can still create theirs.
    pub(crate) fn take_inapplicable(&mut self, rejection: &Settled, db: &Db, ids: &Ids) -> Option<Revision> {
        let earlier = rejection.intent.iter().flat_map(|intent| intent.predecessors.iter().cloned());
        let own = earlier.chain([rejections::id(rejection)]).filter_map(|id| forms::tx_id(&id).ok());
        let own: Vec<String> = own.map(tempid_prefix).collect();
        let is_own = |tempid: &str| own.iter().any(|prefix| tempid.starts_with(prefix));
        let writes: BTreeMap<String, Write> =
            self.writes.extract_if(.., |_, write| !write.in_view().tempids(db).all(is_own)).collect();
        Some(Revision { draft: self.draft.clone(), writes }).filter(|it| !it.in_view(db, ids).is_empty())
    }

    /// The edits as a checked transaction on the database.
    pub(crate) fn for_database(&self, db: &Db, ids: &Ids) -> Rest {
        let edits = self.in_view(db, ids);
        let checks = edits.iter().flat_map(|edit| edit.checks(db)).collect();
        Rest { forms: edits.iter().flat_map(Edit::forms).collect(), checks, shown: Vec::new() }
    }

    /// `rejection` with these edits in place of its own.
    pub(crate) fn store_in(&self, rejection: &mut Settled) -> Result<()> {
        rejection.data = Some(forms::data(self.forms(forms::tx_id(&rejections::id(rejection))?)?));
        rejection.checks = Some(wire::ValueList { values: self.checks() });
        Ok(())
    }

    /// The changes that the edits have made to the view of the draft.
    fn in_view(&self, db: &Db, ids: &Ids) -> Vec<Edit> {
        let change = |(key, write): (&String, &Write)| match write.in_view() {
            edit if edit.is_effective() => Some(edit),
            // One of several edits that have canceled each other out, or the acceptance of another user's value.
            edit if edit.has_cardinality_one(db) => None,
            edit if edit.value.is_nil() => Some(Edit { base: self.set_value(key, &edit, db, ids)?, ..edit }),
            edit => Some(Edit { base: Edn::nil(), ..edit }),
        };
        self.writes.iter().filter_map(change).collect()
    }

    /// The value of a set that `edit` takes out of the draft again, if `db` has it. Only the key records it, as a hash.
    fn set_value(&self, key: &str, edit: &Edit, db: &Db, ids: &Ids) -> Option<Edn> {
        let e = EntityId::from_long(edit.entity.as_long()?)?;
        let values = db.values(e, db.schema().attribute_of(&edit.attribute)?.id).ok()?;
        let mut values = values.iter().filter_map(|(value, _)| portable(value, db, ids).ok());
        values.find(|value| edit_key(&self.draft, &edit.entity, &edit.attribute, value) == key)
    }
}

impl Write {
    fn entity(&self) -> String {
        self.edit.entity.to_string()
    }

    /// The write that keeps what `draft` has under `key`, and fails if that changes.
    fn yielding(self, draft: &Draft<'_>, key: &str) -> Write {
        let edit = draft.edits.get(key).cloned().unwrap_or_else(|| self.edit.undone());
        Write { edit, expected: Expected::of(draft, key) }
    }

    /// The write that expects the other value of `shown`. The draft no longer has that, so it fails with a new conflict.
    fn outdated(self, shown: &Conflict, ids: &Ids) -> Write {
        let edit = Edit { value: stored_form(shown.theirs.as_ref(), ids), ..self.edit };
        Write { expected: Expected::Text(edit.text()), edit }
    }

    /// The edit, with the value that it replaces in the view of the draft as its base.
    fn in_view(&self) -> Edit {
        let replaced = if let Expected::Text(text) = &self.expected { Edit::parse(text).ok() } else { None };
        match replaced.filter(Edit::is_effective) {
            Some(replaced) => Edit { base: replaced.value, ..self.edit.clone() },
            None => self.edit.clone(),
        }
    }

    /// The edit next to the value in the current view of `draft`.
    fn conflict(&self, key: &str, draft: &Draft<'_>, db: &Db, ids: &mut Ids) -> Conflict {
        let mine = self.in_view().shown(db, ids);
        let theirs = match draft.edits.get(key).filter(|edit| edit.is_effective()) {
            Some(edit) => edit.shown(db, ids).value,
            None => {
                let attribute = db.schema().attribute_of(&self.edit.attribute);
                attribute.and_then(|attribute| checks::current(db, (EntityId(mine.entity), attribute.id)))
            }
        };
        Conflict { mine: Some(mine), theirs }
    }
}

impl Expected {
    /// What `edit` expects if it is made on `draft`. The values of a set merge, and are not checked.
    fn before(edit: &Edit, draft: &Draft<'_>, key: &str, db: &Db) -> Expected {
        if edit.has_cardinality_one(db) { Expected::of(draft, key) } else { Expected::Anything }
    }

    fn of(draft: &Draft<'_>, key: &str) -> Expected {
        draft.texts.get(key).cloned().map_or(Expected::Nothing, Expected::Text)
    }

    /// The key and the expectation of a form from [`Revision::checks`].
    fn parse(check: &wire::Value) -> Option<(&str, Expected)> {
        match forms::items(check) {
            [_, entity] => Some((looked_up(entity, KEY)?, Expected::Nothing)),
            [_, entity, _, old, _] => {
                Some((looked_up(entity, KEY)?, Expected::Text(forms::text(old)?.to_owned())))
            }
            _ => None,
        }
    }
}

/// A value from a conflict, in the form that an edit has.
fn stored_form(value: Option<&wire::Value>, ids: &Ids) -> Edn {
    match value.and_then(forms::entity_of).and_then(|e| ids.name(e)).filter(|name| name.tx == DRAFTS) {
        Some(name) => Edn::string(name.tempid.clone()),
        None => value.and_then(|value| to_edn(value).ok()).unwrap_or_else(Edn::nil),
    }
}
