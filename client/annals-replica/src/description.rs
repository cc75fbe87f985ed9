//! A rejection in the terms of the application: its edits, a reason for its user, and the current state of its conflicts.
//!
//! None of this is stored. It is derived from the data that the application sees, whenever that changes.

use annals_db::identify::{entid, keyword};
use annals_db::{Db, EntityId, Keyword, REMOVE_COMPONENT, Unique};
use annals_edn::{Code, Edn, Error, Node};
use annals_wire::db::tx_data;
use annals_wire::decode_error;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::value::from_edn;

use crate::drafts::{Draft, Revision};
use crate::ids::Ids;
use crate::v1::{Description, Edit, RejectedEdit, Settled};
use crate::{checks, forms};

const CONFLICT: &str = "Someone else has changed the same value.";
const MISSING_DRAFT: &str = "The draft has been committed or discarded in the meantime.";
const CHANGED_DRAFT: &str = "The draft has been changed, committed or discarded in the meantime.";
const OUTDATED: &str = "It was made on data that has changed in the meantime.";

/// `rejection` with its description. Its entity ids mean nothing in `db` unless it is from `era`.
pub(crate) fn describe(mut rejection: Settled, db: &Db, era: u32, ids: &mut Ids) -> Settled {
    let is_here = rejection.era == era;
    let (mut description, mut is_draft_missing) = (Description::default(), false);
    if let Some(revision) = Revision::rejected(&rejection) {
        match Draft::read(db, &revision.draft) {
            Ok(draft) if is_here => rejection.conflicts = revision.conflicts(&draft, db, ids),
            found => is_draft_missing = found.is_err(),
        }
        description.edits = revision.shown(db, ids).into_iter().map(of_draft).collect();
        description.edits.sort_by_key(|edit| edit.entity.as_ref().and_then(forms::entity_of));
        description.edited_draft = revision.draft;
    } else {
        for conflict in rejection.conflicts.iter_mut().filter(|_| is_here) {
            if let Some(field) = checks::field_of(db, conflict) {
                conflict.theirs = checks::current(db, field);
            }
        }
        let data = rejection.data.as_ref().and_then(|data| tx_data(db, data).ok());
        let forms = data.iter().flat_map(|data| data.as_seq().unwrap_or_default());
        description.edits = forms.flat_map(|form| of_form(db, form)).collect();
    }
    if let Some(Outcome::Rejected(status)) = rejection.outcome.as_ref().and_then(|it| it.outcome.as_ref()) {
        description.reason = reason(&rejection, &decode_error(status.clone()), is_draft_missing).to_owned();
    }
    Settled { description: Some(description), ..rejection }
}

fn reason<'a>(rejection: &Settled, error: &'a Error, is_draft_missing: bool) -> &'a str {
    let is_commit = !rejection.committed_draft.is_empty();
    match error.code() {
        Code::Config => "It may have been made for another organization.",
        Code::Diverged | Code::DbNotFound => "The database was restored to an earlier state, or replaced.",
        Code::DiskFull | Code::Storage => "It could not be saved, because the storage is full or has failed.",
        Code::NotAnEntity if is_draft_missing => MISSING_DRAFT,
        _ if !rejection.conflicts.is_empty() => CONFLICT,
        Code::NotAnEntity | Code::CasFailed | Code::TransactionIdReused if is_commit || is_draft_missing => {
            CHANGED_DRAFT
        }
        Code::CasFailed | Code::TransactionConflict | Code::RevertConflict => OUTDATED,
        Code::EntityNotFound | Code::NotAnEntity | Code::ReferenceNotFound => {
            "It refers to something that has been deleted, or was never created."
        }
        Code::PolicyDenied => "You are not allowed to make this change, or what it changes has been deleted.",
        Code::RoleMissing => "You are not allowed to make this change.",
        Code::UniqueConflict | Code::UniqueViolation => "A value that must be unique is already in use.",
        Code::EntityReferenced => "It deletes something that is still in use.",
        Code::AttrPred | Code::EntityPred | Code::EntityAttr => "A value is missing or not allowed.",
        Code::TransactionTooLarge => "It is too large.",
        // The author of the function has written the message for this purpose.
        Code::FunctionRefused => error.message(),
        _ => "The server could not apply it.",
    }
}

fn of_draft(Edit { entity, attribute, base, value }: Edit) -> RejectedEdit {
    let entity = Some(forms::entity(EntityId(entity)));
    RejectedEdit { entity, attribute, added: value.is_some(), value: value.or(base) }
}

/// The edits that `form` states. Those of a function are known only to the writer.
fn of_form(db: &Db, form: &Edn) -> Vec<RejectedEdit> {
    if let Node::Map(entries) = &form.node {
        return of_map(db, &entity_of_map(db, entries), entries);
    }
    let parts = form.as_seq().unwrap_or_default();
    let operation = parts.first().and_then(keyword);
    match (operation.as_ref().map_or("", Keyword::as_str), parts) {
        ("db/add" | "db/cas" | "db.fn/cas", [_, e, a, .., value]) => {
            vec![edit(db, e, Some(a), Some(value), true)]
        }
        ("db/retract" | REMOVE_COMPONENT, [_, e, a, value @ ..]) => {
            vec![edit(db, e, Some(a), value.first(), false)]
        }
        ("db/retractEntity" | "db.fn/retractEntity", [_, e]) => vec![edit(db, e, None, None, false)],
        ("db/patch", [_, e, Edn { node: Node::Map(entries), .. }]) => of_map(db, e, entries),
        _ => Vec::new(),
    }
}

fn of_map(db: &Db, e: &Edn, entries: &[(Edn, Edn)]) -> Vec<RejectedEdit> {
    let of = |(a, value): &(Edn, Edn)| {
        edit(db, e, Some(a), Some(value).filter(|it| !it.is_nil()), !value.is_nil())
    };
    entries.iter().filter(|(key, _)| !is_id(key)).map(of).collect()
}

/// The `:db/id` of a map or, if that is a tempid that upserts, the lookup ref of its entity.
fn entity_of_map(db: &Db, entries: &[(Edn, Edn)]) -> Edn {
    let id = entries.iter().find(|(key, _)| is_id(key)).map_or_else(Edn::nil, |(_, id)| id.clone());
    let upsert = |(key, value): &(Edn, Edn)| {
        let attribute = db.schema().attribute_of(&keyword(key)?)?;
        let lookup_ref = Edn::vector(vec![Edn::keyword(attribute.ident.as_str()), value.clone()]);
        let is_found =
            attribute.unique == Some(Unique::Identity) && matches!(entid(db, &lookup_ref), Ok(Some(_)));
        is_found.then_some(lookup_ref)
    };
    entries.iter().filter(|_| id.as_str().is_some()).find_map(upsert).unwrap_or(id)
}

fn edit(db: &Db, e: &Edn, a: Option<&Edn>, value: Option<&Edn>, added: bool) -> RejectedEdit {
    let entity = entid(db, e).ok().flatten().map_or_else(|| from_edn(e), forms::entity);
    let attribute = a.map(|a| keyword(a).map_or_else(|| a.to_string(), |name| name.as_str().to_owned()));
    RejectedEdit {
        entity: Some(entity),
        attribute: attribute.unwrap_or_default(),
        value: value.map(from_edn),
        added,
    }
}

fn is_id(key: &Edn) -> bool {
    keyword(key).is_some_and(|key| key.as_str() == "db/id")
}
