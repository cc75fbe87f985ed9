//! One live stream: which scopes and transactions it has been sent, and the update that it is receiving.
//!
//! Whatever an earlier stream may have sent must be in the first request of the next, or an update could show its effect
//! without its outcome. A transaction is therefore sent only if it could also be sent after a restart: it is among the
//! first 256 entries and 4 MiB of the store's queue, and the outcomes that it depends on are durable, as are those of the
//! earlier transactions that were rejected without being sent.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use annals_db::Db;
use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Message, encode_error, v1 as wire};
use bytes::Bytes;

use crate::confirmed::Confirmed;
use crate::journal::Journal;
use crate::queue::{Entry, Queue};
use crate::v1::{FORMAT, ROW_FORMAT, Record, ScopeChange};
use crate::{Result, drafts, forms};

/// The maximum number of transactions in flight, and their size. A single one may be larger.
const WINDOW: usize = 256;
const WINDOW_BYTES: usize = 4 << 20;

/// The state of one stream.
#[derive(Default)]
pub(crate) struct Connection {
    /// The incarnation that it is for; empty until that is known.
    incarnation: Bytes,
    /// Whether an update has confirmed the incarnation.
    has_advanced: bool,
    /// It only finds out which incarnation the name has now.
    pub(crate) is_probe: bool,
    subscriptions: BTreeMap<Bytes, u64>,
    scopes: HashMap<u64, Bytes>,
    last_id: u64,
    /// The transactions in flight.
    sent: HashSet<u128>,
    update: Record,
}

impl Connection {
    /// A new stream, and its settings.
    pub(crate) fn open(
        name: &str,
        confirmed: &Confirmed,
        queue: &Queue,
        is_probe: bool,
    ) -> (Connection, wire::LiveOpen) {
        let known = [confirmed.incarnation()]
            .into_iter()
            .chain(queue.entries.iter().map(|entry| entry.stored.incarnation.clone()));
        let incarnation = known.filter(|_| !is_probe).find(|known| !known.is_empty()).unwrap_or_default();
        let level = match is_probe {
            true => wire::read_level::Level::Linearizable(wire::LinearizableRead {}),
            false => wire::read_level::Level::AtLeastT(confirmed.basis()),
        };
        let read_level = Some(wire::ReadLevel { level: Some(level) });
        let database = wire::DatabaseValue {
            name: name.to_owned(),
            incarnation: incarnation.clone(),
            read_level,
            ..Default::default()
        };
        let open = wire::LiveOpen { database: Some(database), min_interval_ms: 0, row_format: ROW_FORMAT };
        (Connection { incarnation, is_probe, ..Connection::default() }, open)
    }

    /// Subscribes to the scopes in `held` that it does not have, and unsubscribes from all others.
    pub(crate) fn hold(
        &mut self,
        held: &BTreeSet<Bytes>,
        confirmed: &Confirmed,
        request: &mut wire::LiveRequest,
    ) {
        let dropped: Vec<Bytes> =
            self.subscriptions.keys().filter(|key| !held.contains(*key)).cloned().collect();
        dropped.iter().for_each(|key| self.unsubscribe(key, request));
        for key in held.iter().filter(|_| !self.is_probe) {
            let (false, Ok(scope)) =
                (self.subscriptions.contains_key(key), wire::LiveScope::decode(key.clone()))
            else {
                continue;
            };
            self.last_id += 1;
            self.subscriptions.insert(key.clone(), self.last_id);
            self.scopes.insert(self.last_id, key.clone());
            let resume_token = confirmed.scopes.get(key).map(|scope| scope.token.clone()).unwrap_or_default();
            let subject = Some(wire::subscription::Subject::Scope(scope));
            request.subscribe.push(wire::Subscription { id: self.last_id, subject, resume_token });
        }
    }

    fn unsubscribe(&mut self, key: &Bytes, request: &mut wire::LiveRequest) {
        let Some(id) = self.subscriptions.remove(key) else { return };
        self.scopes.remove(&id);
        self.update.changes.retain(|change| change.scope != key);
        request.unsubscribe.push(id);
    }

    /// Adds the transactions that can be sent now. Returns the outcome of the first one if it can never be.
    pub(crate) fn send(
        &mut self,
        queue: &Queue,
        journal: &Journal,
        confirmed: &Db,
        request: &mut wire::LiveRequest,
    ) -> Option<wire::LiveOutcome> {
        let undurable: BTreeSet<u128> = journal.undurable().collect();
        let room = WINDOW.saturating_sub(undurable.len());
        let mut bytes = journal.undurable_bytes();
        for (at, entry) in queue.entries.iter().take(room).enumerate().filter(|_| !self.is_probe) {
            bytes += entry.bytes;
            if self.sent.contains(&entry.id) {
                continue;
            }
            let must_wait =
                |tx: &u128| undurable.contains(tx) || (queue.outcome(*tx).is_none() && queue.contains(*tx));
            let is_undecided = !self.has_advanced
                && !entry.stored.incarnation.is_empty()
                && entry.stored.incarnation != self.incarnation;
            if !entry.is_stored
                || !entry.is_readable()
                || is_undecided
                || entry.dependencies.iter().any(must_wait)
            {
                break;
            }
            let transaction = match self.transaction(entry, queue, confirmed) {
                Ok(transaction) => transaction,
                Err(error) => {
                    let outcome = Some(Outcome::Rejected(encode_error(&error)));
                    return (at == 0)
                        .then(|| wire::LiveOutcome { tx_id: entry.stored.tx_id.clone(), outcome });
                }
            };
            let is_first = at == 0 && undurable.is_empty();
            if (!is_first && bytes > WINDOW_BYTES) || journal.unsent.is_some_and(|tx| undurable.contains(&tx))
            {
                break;
            }
            self.sent.insert(entry.id);
            request.transactions.push(transaction);
        }
        None
    }

    fn transaction(&self, entry: &Entry, queue: &Queue, confirmed: &Db) -> Result<wire::LiveTransaction> {
        let is_elsewhere = |tx: &u128| match queue.outcome(*tx).and_then(|it| it.outcome.as_ref()) {
            Some(Outcome::Committed(report)) => {
                !self.incarnation.is_empty() && report.incarnation != self.incarnation
            }
            _ => false,
        };
        if !entry.belongs_to(&self.incarnation) || entry.dependencies.iter().any(is_elsewhere) {
            return Err(Error::new(
                Code::DbNotFound,
                "the transaction was made for a database that has been deleted",
            )
            .hint("the database was recreated; apply the change again if it is still wanted"));
        }
        entry.stored.draft.iter().try_for_each(|expected| drafts::verify(expected, confirmed))?;
        let data = Some(forms::data(entry.resolved(|tx, name| queue.committed_id(tx, name))?));
        // Another tab or an earlier run may have sent it, and a rejection must stand even if it is never stored.
        Ok(wire::LiveTransaction { tx_id: entry.stored.tx_id.clone(), data, resent: true })
    }

    /// Adds a response, and returns the update that it completes.
    pub(crate) fn receive(&mut self, response: wire::LiveResponse) -> Option<Record> {
        let wire::LiveResponse { changes, outcomes, advance, .. } = response;
        let of_scope = |change: wire::LiveChange| {
            let scope = self.scopes.get(&change.id)?.clone();
            Some(ScopeChange { scope, change: Some(wire::LiveChange { id: 0, ..change }) })
        };
        self.update.changes.extend(changes.into_iter().filter_map(of_scope));
        self.update.outcomes.extend(outcomes);
        (self.incarnation, self.has_advanced) = (advance.as_ref()?.incarnation.clone(), true);
        for id in self.update.outcomes.iter().filter_map(|outcome| forms::tx_id(&outcome.tx_id).ok()) {
            self.sent.remove(&id);
        }
        Some(Record { format: FORMAT, advance, ..std::mem::take(&mut self.update) })
    }
}
