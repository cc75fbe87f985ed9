//! Merges a new rejection with the earlier ones about the same thing, so that the user decides about it once.
//!
//! The later edit of a value replaces the earlier. A transaction with a conflict handler is not merged, because the
//! handler may repeat only its own edit, and neither is one whose forms cannot be divided by value.

use std::collections::{BTreeMap, BTreeSet};

use annals_db::Db;
use bytes::Bytes;

use crate::checks::{self, Field};
use crate::drafts::{Draft, Revision};
use crate::prediction::Predictor;
use crate::rejections::{has_checks, id};
use crate::v1::{Conflict, Record, Settled};
use crate::{forms, resolution};

/// A rejection with this many edits of a draft takes no others, because each merge copies them.
const MAX_DRAFT_EDITS: usize = 256;

/// The data on which rejections are merged.
pub(crate) struct Merger<'a> {
    pub(crate) db: &'a Db,
    pub(crate) predictor: &'a Predictor,
    /// Only the entity ids of this era can be compared.
    pub(crate) era: u32,
}

/// What at most one rejection is about.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Conflict(Field),
    /// The edit of a draft with this key.
    DraftEdit(String),
    /// The edits of a draft that no longer exists.
    MissingDraft(String),
    Commit(String),
}

impl Merger<'_> {
    /// Merges the rejections of `record` with each other and with those that are `listed`.
    pub(crate) fn merge<'a>(&self, listed: impl Iterator<Item = &'a Settled>, record: &mut Record) {
        let resolved: BTreeSet<Bytes> = record.dismissed.iter().cloned().collect();
        let added: Vec<Bytes> = record.rejections.iter().map(id).collect();
        let is_earlier =
            |it: &&Settled| has_checks(it) && !resolved.contains(&id(it)) && !added.contains(&id(it));
        let listed: BTreeMap<Bytes, &Settled> = listed.filter(is_earlier).map(|it| (id(it), it)).collect();
        let subjects = |(id, it): (&Bytes, &&Settled)| {
            self.subjects(it).into_iter().map(|subject| (subject, id.clone())).collect::<Vec<_>>()
        };
        let mut latest: BTreeMap<Subject, Bytes> = listed.iter().flat_map(subjects).collect();
        for mut later in std::mem::take(&mut record.rejections) {
            let subjects = if resolved.contains(&id(&later)) { Vec::new() } else { self.subjects(&later) };
            let related: BTreeSet<Bytes> = subjects.iter().filter_map(|it| latest.get(it)).cloned().collect();
            for other in related {
                let changed = record.rejections.iter().position(|it| id(it) == other);
                let earlier =
                    changed.map(|at| &record.rejections[at]).or_else(|| listed.get(&other).copied());
                let earlier = earlier.filter(|_| !record.dismissed.contains(&other)).cloned();
                let Some(earlier) = earlier else { continue };
                match (self.absorb(&mut later, earlier), changed) {
                    (Some(rest), Some(at)) => record.rejections[at] = rest,
                    (Some(rest), None) => record.rejections.push(rest),
                    (None, _) => {
                        record.rejections.retain(|it| id(it) != other);
                        record.dismissed.push(other);
                    }
                }
            }
            latest.extend(self.subjects(&later).into_iter().map(|subject| (subject, id(&later))));
            record.rejections.push(later);
        }
    }

    fn subjects(&self, rejection: &Settled) -> Vec<Subject> {
        let has_handler = rejection.intent.as_ref().is_some_and(|intent| intent.has_handler);
        if has_handler || rejection.era != self.era || !has_checks(rejection) {
            return Vec::new();
        }
        if !rejection.committed_draft.is_empty() {
            return vec![Subject::Commit(rejection.committed_draft.clone())];
        }
        let Some(revision) = Revision::rejected(rejection) else {
            return self.fields(rejection).into_iter().map(Subject::Conflict).collect();
        };
        let takes_all =
            revision.keys().len() < MAX_DRAFT_EDITS && Draft::read(self.db, &revision.draft).is_err();
        let missing = takes_all.then(|| Subject::MissingDraft(revision.draft.clone()));
        revision.keys().cloned().map(Subject::DraftEdit).chain(missing).collect()
    }

    /// Moves what they share from `earlier` into `later`. Returns the rest of `earlier`, if there is any.
    fn absorb(&self, later: &mut Settled, earlier: Settled) -> Option<Settled> {
        let mut predecessors = earlier.intent.clone().unwrap_or_default().predecessors;
        predecessors.push(id(&earlier));
        let rest = match Revision::rejected(&earlier) {
            Some(revision) => absorb_revision(later, revision, &earlier).is_none().then_some(earlier),
            // The draft still has the edits of a commit.
            None if !earlier.committed_draft.is_empty() => None,
            None => self.absorb_values(later, earlier),
        };
        if rest.is_none() {
            later.intent.get_or_insert_default().predecessors.extend(predecessors);
        }
        rest
    }

    fn absorb_values(&self, later: &mut Settled, mut earlier: Settled) -> Option<Settled> {
        let shared: BTreeSet<Field> = &self.fields(later) & &self.fields(&earlier);
        let divide =
            |it: &Settled| resolution::without(self.db, self.predictor, it.data.as_ref()?, shared.clone());
        let Some(rest) = divide(later).and_then(|_| divide(&earlier)) else { return Some(earlier) };
        let field = |conflict: &Conflict| checks::field_of(self.db, conflict);
        let is_shared = |it: &mut Conflict| field(it).is_some_and(|field| shared.contains(&field));
        for replaced in earlier.conflicts.extract_if(.., is_shared) {
            let own = later.conflicts.iter_mut().find(|it| field(it) == field(&replaced));
            if let (Some(own), Some(replaced)) = (own.and_then(|it| it.mine.as_mut()), replaced.mine)
                && forms::is_same(own.base.as_ref(), replaced.value.as_ref())
            {
                own.base = replaced.base;
            }
        }
        let is_empty = rest.is_empty() && earlier.conflicts.is_empty();
        (!is_empty).then(|| Settled { data: Some(forms::data(rest)), ..earlier })
    }

    fn fields(&self, rejection: &Settled) -> BTreeSet<Field> {
        rejection.conflicts.iter().filter_map(|conflict| checks::field_of(self.db, conflict)).collect()
    }
}

/// Adds `revision`, the edits of `earlier`, to those of `later`. Returns `None` if that is not possible.
fn absorb_revision(later: &mut Settled, mut revision: Revision, earlier: &Settled) -> Option<()> {
    revision.extend(Revision::rejected(later)?);
    revision.store_in(later).ok()?;
    let points: Vec<_> = earlier.made_on.iter().filter(|it| !later.made_on.contains(it)).cloned().collect();
    later.made_on.extend(points);
    Some(())
}
