//! Finds likely mistakes in an accepted transaction (docs/design/warnings.md), and holds them until it is reported.
//!
//! Only the top-level forms of the request are inspected, so a revert gets no warning, and a stored function only for its
//! pulls. Each check makes a bounded number of lookups, and one that fails finds nothing.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_db::identify::{entid, ident_text};
use annals_db::internal::overlapped;
use annals_db::{AttrId, Batch, Columns, Datom, Db, EntityId, Partition, Range, TxBody, Value};
use annals_edn::internal::WarningCode;
use annals_edn::{Edn, Error, Keyword, Node};
use annals_query::internal::{MAX_WARNINGS, with_truncated_pulls};
use annals_wire::v1;

use crate::author::Author;
use crate::evaluate::Evaluated;
use crate::report::Receipt;

/// The number of entities that each check looks up.
const MAX_LOOKUPS: usize = 64;
/// The number of transactions whose warnings are held.
const MAX_HELD: usize = 1024;

/// A top-level form of a request.
#[derive(Clone, Copy)]
struct Form<'a> {
    /// The index of its write, in a serializable transaction.
    write: usize,
    index: usize,
    edn: &'a Edn,
}

/// The warnings about `body`, which `writes` have made of `before` and which leads to `after`. Each has the index of its
/// write. The values must not be restricted, so a caller with a read policy must not get these.
#[must_use]
pub fn transaction_warnings(
    (before, after): (&Db, &Db),
    body: &TxBody,
    writes: &[Edn],
) -> Vec<(usize, Error)> {
    let forms = writes.iter().enumerate().flat_map(|(write, forms)| {
        forms.as_seq().unwrap_or_default().iter().enumerate().map(move |(index, edn)| Form {
            write,
            index,
            edn,
        })
    });
    let found = revived(before, body, forms.clone()).into_iter().chain(orphaned(after, body, forms));
    found.map(|(form, warning)| (form.write, warning.at(form.edn.span).with("form", form.index))).collect()
}

/// Evaluates a transaction. Also returns the warnings about the pulls of its stored functions.
pub fn with_function_warnings<T>(evaluate: impl FnOnce() -> T) -> (T, Vec<Error>) {
    let (result, truncated) = with_truncated_pulls(evaluate);
    let warnings = truncated.iter().take(MAX_WARNINGS).map(|warning| {
        let message = format!("in a stored function, {}", warning.message());
        WarningCode::PullTruncated.warning(message, warning.hint_text().unwrap_or_default())
    });
    (result, warnings.collect())
}

/// The first form that adds a fact to the id of a deleted entity.
fn revived<'a>(
    before: &Db,
    body: &TxBody,
    forms: impl Iterator<Item = Form<'a>>,
) -> Option<(Form<'a>, Error)> {
    let named = forms.filter_map(|form| Some((form, asserted_id(before, form.edn)?)));
    let (form, e) = first(named.take(MAX_LOOKUPS), |(_, e)| {
        let datoms = &body.datoms[body.datoms.partition_point(|datom| datom.e < *e)..];
        let mut datoms = datoms.iter().take_while(|datom| datom.e == *e).peekable();
        let is_only_added = datoms.peek().is_some() && datoms.all(|datom| datom.added);
        // An id that the database has allocated once had facts, even if its history has not kept them.
        is_only_added
            && !matches!(e.partition(), Partition::TX | Partition::DB)
            && (e.partition() == Partition::EXPLICIT || e.counter() < before.next_counter())
            && has_facts(before, *e) == Some(false)
            && (e.partition() != Partition::EXPLICIT || has_facts(&before.history(), *e) == Some(true))
    })?;
    let message = format!("entity {e} was deleted, and now exists again with only the new facts");
    let hint =
        "to update only an entity that exists, write [:db/patch e {…}]; to restore one, revert its deletion";
    Some((form, WarningCode::RevivedEntity.warning(message, hint)))
}

/// The entity of a form that can add facts, if it is given as a number.
fn asserted_id(db: &Db, form: &Edn) -> Option<EntityId> {
    let id = match (&form.node, form.as_seq()) {
        (Node::Map(entries), _) => &entries.iter().find(|(key, _)| is_named(db, key, &["db/id"]))?.1,
        (_, Some([operation, e, ..])) if is_named(db, operation, &["db/add", "db/cas", "db.fn/cas"]) => e,
        _ => return None,
    };
    EntityId::from_long(id.as_long()?)
}

/// The first form that replaces a component, which then has facts but no owner.
fn orphaned<'a>(
    after: &Db,
    body: &TxBody,
    mut forms: impl Iterator<Item = Form<'a>>,
) -> Option<(Form<'a>, Error)> {
    let component = |datom: &Datom| match datom.v {
        Value::Ref(part) if after.schema().attribute(datom.a)?.component => Some((datom.a, part)),
        _ => None,
    };
    let of = |added: bool| body.datoms.iter().filter(move |datom| datom.added == added).filter_map(component);
    let mut detached = Vec::from_iter(of(false).take(MAX_LOOKUPS));
    if detached.is_empty() {
        return None;
    }
    of(true).for_each(|(_, moved)| detached.retain(|(_, part)| *part != moved));
    let (a, part) = first(detached, |(_, part)| has_facts(after, *part) == Some(true))?;
    let form = forms.find(|form| replaced_attributes(after, form.edn).any(|replaced| replaced == a))?;
    let ident = &after.schema().attribute(a)?.ident;
    let message = format!("entity {part} is no longer a value of the component {ident}, but is not deleted");
    let hint = format!("add [:db/retractEntity {part}] to the transaction, or detach it with :db/retract");
    Some((form, WarningCode::OrphanedComponent.warning(message, hint)))
}

/// The attributes whose values a form can replace without naming the old ones.
fn replaced_attributes<'a>(db: &'a Db, form: &'a Edn) -> impl Iterator<Item = AttrId> + 'a {
    let added = match form.as_seq() {
        Some([operation, _, attribute, _]) if is_named(db, operation, &["db/add"]) => Some(attribute),
        _ => None,
    };
    let keys = form.as_map().unwrap_or_default().iter().map(|(key, _)| key).chain(added);
    keys.filter_map(|key| attribute_id(db, key)).chain(patches(db, form).map(|(_, a)| a))
}

/// The attributes of a `:db/patch`, each with the identifier of its entity. Other forms have none.
pub(crate) fn patches<'a>(db: &'a Db, form: &'a Edn) -> impl Iterator<Item = (&'a Edn, AttrId)> + 'a {
    let (e, entries) = match form.as_seq() {
        Some([operation, e, values]) if is_named(db, operation, &["db/patch"]) => (e, values.as_map()),
        _ => (form, None),
    };
    entries.unwrap_or_default().iter().filter_map(move |(key, _)| Some((e, attribute_id(db, key)?)))
}

fn attribute_id(db: &Db, key: &Edn) -> Option<AttrId> {
    match &key.node {
        Node::Str(text) => db.schema().entid(&Keyword::new(text.trim_start_matches(':'))),
        _ => entid(db, key).ok()?,
    }?
    .as_attr()
}

/// Whether `form` is one of `names`, in any spelling that a transaction accepts.
fn is_named(db: &Db, form: &Edn, names: &[&str]) -> bool {
    let is_listed = |name: &Keyword| names.contains(&name.as_str());
    match &form.node {
        Node::Keyword(name) => is_listed(name),
        Node::Str(text) => ident_text(text).as_ref().is_some_and(is_listed),
        Node::Long(n) => EntityId::from_long(*n).and_then(|e| db.schema().ident(e)).is_some_and(is_listed),
        _ => false,
    }
}

/// The first of `items` that passes `test`, whose reads overlap.
fn first<X: Copy>(items: impl IntoIterator<Item = X>, test: impl Fn(&X) -> bool) -> Option<X> {
    overlapped(items, |item| Ok(test(item).then_some(*item))).map_while(Result::ok).flatten().next()
}

fn has_facts(db: &Db, e: EntityId) -> Option<bool> {
    let (mut scan, mut batch) = (db.scan(&Range::entity(e), Columns::A), Batch::new(None));
    while scan.next(&mut batch).ok()? {
        if batch.rows > 0 {
            return Some(true);
        }
    }
    Some(false)
}

/// The warnings of the transactions that a writer has evaluated recently. They are not stored in the log.
#[derive(Default)]
pub struct HeldWarnings {
    /// Spares a writer without warnings the lock.
    is_used: AtomicBool,
    /// Oldest first, with the t and the hash of each transaction.
    held: Mutex<VecDeque<(u64, blake3::Hash, Vec<v1::WarningDetail>)>>,
}

impl HeldWarnings {
    pub(crate) fn add(&self, transaction: &Evaluated, warnings: Vec<v1::WarningDetail>) {
        if !warnings.is_empty() {
            let (hash, mut held) = (blake3::hash(&transaction.encoded), self.lock());
            if held.len() == MAX_HELD {
                held.pop_front();
            }
            held.push_back((transaction.body.t.0, hash, warnings));
            self.is_used.store(true, Release);
        }
    }

    /// The warnings about a committed transaction. Its author may have been given a policy before it was resent.
    #[must_use]
    pub fn of(&self, receipt: &Receipt, author: &Author) -> Vec<v1::WarningDetail> {
        if !self.is_used.load(Acquire)
            || author.has_read_policy()
            || self.lock().iter().all(|(t, ..)| *t != receipt.t)
        {
            return Vec::new();
        }
        let (hash, held) = (blake3::hash(&receipt.body), self.lock());
        held.iter().find(|(_, known, _)| *known == hash).map(|(.., found)| found.clone()).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, blake3::Hash, Vec<v1::WarningDetail>)>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
