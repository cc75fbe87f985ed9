//! The transactions without an outcome, in the order in which they commit, and the latest outcomes.

use std::collections::{BTreeSet, VecDeque};

use annals_db::EntityId;
use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::{LiveOutcome, Value};
use annals_wire::{Message, decode_error, encode_error, v1 as wire};
use bytes::Bytes;
use rustc_hash::FxHashMap;

use crate::confirmed::Confirmed;
use crate::v1::{FORMAT, QueueEntry};
use crate::{Result, forms};

/// The number of outcomes that are kept for tabs that lag, in addition to those that are needed.
const RECENT_OUTCOMES: usize = 256;

/// Stored entries in the order of the store, followed by those that this replica has yet to store.
#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) entries: VecDeque<Entry>,
    outcomes: FxHashMap<u128, LiveOutcome>,
    /// The ids of `outcomes`, oldest first.
    settled: VecDeque<u128>,
}

/// A pending transaction.
pub(crate) struct Entry {
    pub(crate) id: u128,
    pub(crate) stored: QueueEntry,
    /// The transactions whose entities it refers to, and the pending edit of the draft that it commits.
    pub(crate) dependencies: BTreeSet<u128>,
    /// The size of `stored`, which is at least that of the transaction that is sent.
    pub(crate) bytes: usize,
    pub(crate) is_stored: bool,
}

impl Entry {
    pub(crate) fn new(mut stored: QueueEntry) -> Result<Entry> {
        let mut dependencies = BTreeSet::new();
        for form in stored.forms.iter_mut().flat_map(|forms| &mut forms.values) {
            forms::rewrite(form, &mut |value| {
                dependencies.extend(forms::tempid_of(value).map(|(tx, _)| tx));
                Ok(None)
            })?;
        }
        dependencies.extend(stored.draft.as_ref().map(|draft| forms::tx_id(&draft.revision)).transpose()?);
        let (id, bytes) = (forms::tx_id(&stored.tx_id)?, stored.encoded_len());
        Ok(Entry { id, stored, dependencies, bytes, is_stored: false })
    }

    /// An entry from the store. One that cannot be read keeps its place, so that no later one overtakes it.
    pub(crate) fn decode(bytes: Bytes) -> Entry {
        let known = QueueEntry::decode(bytes.clone()).ok().filter(|entry| entry.format == FORMAT);
        let entry = known.and_then(|entry| Entry::new(entry).ok()).unwrap_or_else(|| Entry {
            id: u128::from_le_bytes(
                *blake3::hash(&bytes).as_bytes().first_chunk().expect("a hash has 32 bytes"),
            ),
            stored: QueueEntry::default(),
            dependencies: BTreeSet::new(),
            bytes: bytes.len(),
            is_stored: true,
        });
        Entry { is_stored: true, ..entry }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.stored.format == FORMAT
    }

    /// Whether it was made for the database with this incarnation, as far as that is known.
    pub(crate) fn belongs_to(&self, incarnation: &[u8]) -> bool {
        self.stored.incarnation.is_empty() || incarnation.is_empty() || self.stored.incarnation == incarnation
    }

    /// Whether an earlier release has made it, on data that was at most as new as the stored data.
    pub(crate) fn is_unmarked(&self) -> bool {
        self.stored.made_on.is_empty() && !self.stored.incarnation.is_empty()
    }

    /// Whether its entity ids are known to mean the same in `confirmed`. If not, only the server can tell.
    pub(crate) fn fits(&self, confirmed: &Confirmed) -> bool {
        let (stored, is_here) = (&self.stored, self.belongs_to(&confirmed.incarnation()));
        let organizations = self.organization().zip(confirmed.lineage.organization.as_deref());
        if organizations.is_some_and(|(own, current)| own != current) {
            return false;
        }
        stored.incarnation.is_empty()
            || (is_here && stored.is_independent && self.dependencies.is_empty())
            || (stored.era == confirmed.lineage.era && (is_here || !stored.made_on.is_empty()))
    }

    /// Whether it may be sent with a JWT of `organization`. If it was made on data whose organization was not known, that
    /// could be any.
    pub(crate) fn is_for(&self, organization: &str) -> bool {
        let is_unbound = organization.is_empty() || self.stored.incarnation.is_empty();
        self.organization().map_or(is_unbound, |own| own == organization)
    }

    fn organization(&self) -> Option<&str> {
        self.stored.intent.as_ref()?.organization.as_deref()
    }

    /// Whether its checks may have values that the excision at `excised_t` has removed.
    pub(crate) fn predates_excision(&self, excised_t: u64) -> bool {
        self.stored.checks > 0 && excised_t > 0 && self.stored.excised_t != excised_t
    }

    pub(crate) fn forms(&self) -> &[Value] {
        self.stored.forms.as_ref().map_or(&[], |forms| &forms.values)
    }

    /// Its forms, with the ids that `id_of` gives to the entities of earlier transactions.
    ///
    /// # Errors
    /// `NOT_AN_ENTITY` if one has none.
    pub(crate) fn resolved(&self, id_of: impl Fn(u128, &str) -> Option<EntityId>) -> Result<Vec<Value>> {
        let mut resolved = self.forms().to_vec();
        let mut replace = |value: &Value| {
            let found = forms::tempid_of(value).map(|(tx, name)| id_of(tx, name).ok_or_else(never_created));
            Ok(found.transpose()?.map(forms::entity))
        };
        if !self.dependencies.is_empty() {
            resolved.iter_mut().try_for_each(|form| forms::rewrite(form, &mut replace))?;
        }
        Ok(resolved)
    }
}

impl Queue {
    pub(crate) fn contains(&self, id: u128) -> bool {
        self.entries.iter().rev().any(|entry| entry.id == id)
    }

    pub(crate) fn get(&self, id: u128) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == id)
    }

    /// The commits that `entry` depends on, each with its fingerprint.
    pub(crate) fn commits_for(
        &self,
        entry: &Entry,
    ) -> impl Iterator<Item = (&wire::TransactionReport, &Bytes)> {
        entry.dependencies.iter().filter_map(|tx| match self.outcome(*tx)? {
            LiveOutcome { outcome: Some(Outcome::Committed(report)), fingerprint, .. } => {
                Some((report, fingerprint))
            }
            _ => None,
        })
    }

    /// The points that a history must have for the ids in `entry` to keep their meaning.
    pub(crate) fn points_for(&self, entry: &Entry, incarnation: &[u8]) -> Vec<wire::HistoryPoint> {
        let is_needed = !(entry.stored.is_independent && entry.belongs_to(incarnation));
        // A report without tempids may have no instant.
        let commits = self.commits_for(entry).filter(|(report, _)| !report.tempids.is_empty());
        let commits = commits.map(|(report, fingerprint)| wire::HistoryPoint {
            t: report.t,
            instant_ms: report.instant_ms,
            fingerprint: fingerprint.clone(),
        });
        entry.stored.made_on.iter().filter(|_| is_needed).cloned().chain(commits).collect()
    }

    pub(crate) fn outcome(&self, id: u128) -> Option<&LiveOutcome> {
        self.outcomes.get(&id)
    }

    /// The id of the tempid `name` of a committed transaction.
    pub(crate) fn committed_id(&self, tx: u128, name: &str) -> Option<EntityId> {
        tempids(self.outcome(tx)?)
            .iter()
            .find(|tempid| tempid.name == name)
            .map(|tempid| EntityId(tempid.entity))
    }

    /// The number of entries that are in the store.
    pub(crate) fn stored(&self) -> usize {
        self.entries.partition_point(|entry| entry.is_stored)
    }

    /// Adds the next entry of the store. Returns false if that changes neither the transactions nor their order.
    pub(crate) fn add_stored(&mut self, entry: Entry) -> bool {
        let stored = self.stored();
        let known = self.entries.iter().rposition(|known| known.id == entry.id);
        if self.outcomes.contains_key(&entry.id) || known.is_some_and(|at| at < stored) {
            return false;
        }
        known.and_then(|at| self.entries.remove(at));
        self.entries.insert(stored, entry);
        known != Some(stored)
    }

    /// Records an outcome, and removes and returns its entry.
    pub(crate) fn settle(&mut self, outcome: &LiveOutcome) -> Result<Option<Entry>> {
        let id = forms::tx_id(&outcome.tx_id)?;
        if self.outcomes.insert(id, outcome.clone()).is_none() {
            self.settled.push_back(id);
        }
        Ok(self.remove(id))
    }

    pub(crate) fn remove(&mut self, id: u128) -> Option<Entry> {
        self.entries.remove(self.entries.iter().position(|entry| entry.id == id)?)
    }

    /// Forgets the outcomes of the transactions that the store's queue still has, because they never became durable.
    pub(crate) fn reopen(&mut self, stored: &BTreeSet<u128>) {
        self.settled.retain(|id| !stored.contains(id) || self.outcomes.remove(id).is_none());
    }

    /// Forgets the old outcomes that no entry depends on, unless they are `needed`.
    pub(crate) fn prune(&mut self, needed: impl Fn(u128) -> bool) {
        let mut excess = self.settled.len().saturating_sub(RECENT_OUTCOMES);
        if excess < RECENT_OUTCOMES {
            return;
        }
        let dependencies: BTreeSet<u128> =
            self.entries.iter().flat_map(|entry| &entry.dependencies).copied().collect();
        self.settled.retain(|id| {
            let is_kept = excess == 0 || dependencies.contains(id) || needed(*id);
            excess = excess.saturating_sub(1);
            is_kept || self.outcomes.remove(id).is_none()
        });
    }

    /// Keeps only the codes of the rejections, whose messages can quote values that must disappear.
    pub(crate) fn forget_reasons(&mut self) {
        self.outcomes.values_mut().for_each(forget_reason);
    }

    /// The outcomes that are kept, oldest first.
    pub(crate) fn outcomes(&self) -> Vec<LiveOutcome> {
        self.settled.iter().map(|id| self.outcomes[id].clone()).collect()
    }
}

/// Keeps only the code of a rejection.
pub(crate) fn forget_reason(outcome: &mut LiveOutcome) {
    if let Some(Outcome::Rejected(status)) = &mut outcome.outcome {
        let code = decode_error(status.clone()).code();
        *status =
            encode_error(&Error::new(code, "the transaction was rejected; the details have been erased"));
    }
}

pub(crate) fn deleted() -> Error {
    Error::new(Code::DbNotFound, "the transaction was made for a database that has been deleted")
        .hint("the database was recreated, or restored to an earlier state; apply the change again if it is still wanted")
}

pub(crate) fn other_organization() -> Error {
    Error::new(Code::Config, "the transaction was not made for the organization of the token, and is not sent")
        .hint("an earlier attempt may have been committed; pass the option organization, which gives each one its own queue")
}

/// The tempids of a committed transaction; none for a rejected one.
pub(crate) fn tempids(outcome: &LiveOutcome) -> &[wire::Tempid] {
    if let Some(Outcome::Committed(report)) = &outcome.outcome { &report.tempids } else { &[] }
}

pub(crate) fn never_created() -> Error {
    Error::new(
        Code::NotAnEntity,
        "the transaction refers to an entity that an earlier transaction did not create",
    )
    .hint("that transaction was rejected, withdrawn or lost in a restore; create the entity again")
}
