//! One live stream: which scopes and transactions it has been sent, and the update that it is receiving.
//!
//! Whatever an earlier stream may have sent must be in the request that subscribes on the next, or an update could show its
//! effect without its outcome. A transaction is therefore sent only if it could also be sent after a restart: it is among
//! the first 256 entries and 128 KiB of the store's queue, and the outcomes that it depends on are durable, as are those
//! of the earlier transactions that were rejected without being sent. If the store keeps failing, all outcomes
//! count as durable, so that the queue can drain.

mod scopes;

use std::collections::{BTreeSet, HashSet};

use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Message, encode_error, v1 as wire};
use bytes::Bytes;

use self::scopes::Scopes;
pub(crate) use self::scopes::is_retried;
use crate::confirmed::Confirmed;
use crate::journal::Journal;
use crate::queue::{Entry, Queue, deleted, other_organization};
use crate::v1::{FORMAT, ROW_FORMAT, Record};
use crate::{Result, drafts, forms};

/// The maximum number of transactions in flight, and their size. A single one may be larger. On a new stream, no scope
/// is updated until that much has been uploaded.
const WINDOW: usize = 256;
const WINDOW_BYTES: usize = 128 << 10;
/// The server's limit on `LiveTransaction.made_on`, which is more than the queue can hold.
const MAX_POINTS: usize = 16_384;
/// The interval of requests during a long update, behind which the server's pings wait.
const KEEPALIVE_MS: u64 = 10_000;

/// What is not known about the database of the name. Later variants include the earlier ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    #[default]
    None,
    /// The database was not found, so its name may have another incarnation now.
    Incarnation,
    /// The database does not have the history of the confirmed data.
    History,
}

/// The state of one stream.
#[derive(Default)]
pub(crate) struct Connection {
    /// The incarnation that it is for; empty until that is known.
    incarnation: Bytes,
    /// Whether an update has confirmed the incarnation.
    has_advanced: bool,
    /// With a doubt, the stream is a *probe*, which only finds out the current state of the database.
    pub(crate) doubt: Doubt,
    /// That of its JWT, if the store could have the transactions of another.
    pub(crate) organization: Option<String>,
    scopes: Scopes,
    /// The transactions in flight.
    sent: HashSet<u128>,
    fragments: Vec<u8>,
    update: Record,
    /// The time of the latest complete update or keepalive request.
    alive_ms: i64,
}

impl Connection {
    /// A new stream, and its settings.
    pub(crate) fn open(
        name: &str,
        confirmed: &Confirmed,
        queue: &Queue,
        doubt: Doubt,
        now_ms: i64,
    ) -> (Connection, wire::LiveOpen) {
        let known = [confirmed.incarnation()]
            .into_iter()
            .chain(queue.entries.iter().map(|entry| entry.stored.incarnation.clone()));
        let is_probe = doubt != Doubt::None;
        let incarnation = known.filter(|_| !is_probe).find(|known| !known.is_empty()).unwrap_or_default();
        let level = match is_probe {
            true => wire::read_level::Level::Linearizable(wire::LinearizableRead {}),
            false => wire::read_level::Level::AtLeastT(confirmed.basis()),
        };
        let database = wire::DatabaseValue {
            name: name.to_owned(),
            incarnation: incarnation.clone(),
            read_level: Some(wire::ReadLevel { level: Some(level) }),
            ..Default::default()
        };
        let open = wire::LiveOpen {
            database: Some(database),
            min_interval_ms: 0,
            row_format: ROW_FORMAT,
            for_replica: true,
            seen: confirmed.point().filter(|_| doubt != Doubt::History),
            fragments: true,
        };
        (Connection { incarnation, doubt, alive_ms: now_ms, ..Connection::default() }, open)
    }

    /// Subscribes to the scopes in `held` that it does not have, and unsubscribes from all others.
    pub(crate) fn hold(
        &mut self,
        held: &BTreeSet<Bytes>,
        confirmed: &Confirmed,
        now_ms: i64,
        request: &mut wire::LiveRequest,
    ) {
        if self.doubt == Doubt::None {
            self.update.changes.retain(|change| held.contains(&change.scope));
            self.scopes.hold(held, confirmed, now_ms, request);
        }
    }

    /// Adds the transactions that can be sent now. Returns the outcome of the first one if it can never be.
    pub(crate) fn send(
        &mut self,
        queue: &Queue,
        journal: &Journal,
        confirmed: &Confirmed,
        request: &mut wire::LiveRequest,
    ) -> Option<wire::LiveOutcome> {
        let (undurable, mut bytes): (BTreeSet<u128>, _) = match journal.is_failing() {
            true => Default::default(),
            false => (journal.undurable().collect(), journal.undurable_bytes()),
        };
        let room = if self.doubt == Doubt::None { WINDOW.saturating_sub(undurable.len()) } else { 0 };
        for (at, entry) in queue.entries.iter().take(room).enumerate() {
            bytes += entry.bytes;
            if self.sent.contains(&entry.id) {
                continue;
            }
            let must_wait =
                |tx: &u128| undurable.contains(tx) || (queue.outcome(*tx).is_none() && queue.contains(*tx));
            let is_undecided = !self.has_advanced
                && !confirmed.is_compared()
                && !entry.stored.incarnation.is_empty()
                && entry.stored.incarnation != self.incarnation;
            let is_first = at == 0 && undurable.is_empty();
            if !entry.is_stored
                || !entry.is_readable()
                || is_undecided
                || entry.dependencies.iter().any(must_wait)
                || (at > 0 && bytes > WINDOW_BYTES)
            {
                break;
            }
            let transaction = match self.transaction(entry, queue, confirmed) {
                Ok(transaction) => transaction,
                Err(error) => {
                    let outcome = Some(Outcome::Rejected(encode_error(&error)));
                    return (at == 0).then(|| wire::LiveOutcome {
                        tx_id: entry.stored.tx_id.clone(),
                        outcome,
                        ..Default::default()
                    });
                }
            };
            if (!is_first && bytes > WINDOW_BYTES) || journal.unsent.is_some_and(|tx| undurable.contains(&tx))
            {
                break;
            }
            self.sent.insert(entry.id);
            request.transactions.push(transaction);
        }
        None
    }

    fn transaction(
        &self,
        entry: &Entry,
        queue: &Queue,
        confirmed: &Confirmed,
    ) -> Result<wire::LiveTransaction> {
        if self.organization.as_ref().is_some_and(|organization| !entry.is_for(organization)) {
            return Err(other_organization());
        }
        let is_other = |incarnation: &Bytes| !self.incarnation.is_empty() && *incarnation != self.incarnation;
        let is_elsewhere = !entry.belongs_to(&self.incarnation)
            || queue.commits_for(entry).any(|(report, _)| is_other(&report.incarnation));
        let made_on = queue.points_for(entry, &self.incarnation);
        let is_comparable = confirmed.is_compared() && made_on.iter().any(|point| point.t > 0);
        if is_elsewhere && (entry.is_unmarked() || !is_comparable) {
            return Err(deleted());
        }
        if entry.is_unmarked() && entry.stored.era != confirmed.lineage.era {
            return Err(Error::new(
                Code::Diverged,
                "the transaction was made on data that the server has lost",
            )
            .hint(
                "the database was restored to an earlier state; apply the change again if it is still wanted",
            ));
        }
        entry.stored.draft.iter().try_for_each(|expected| drafts::verify(expected, confirmed.db()))?;
        let data = Some(forms::data(entry.resolved(|tx, name| queue.committed_id(tx, name))?));
        if made_on.len() > MAX_POINTS {
            return Err(Error::new(
                Code::TransactionTooLarge,
                "the transaction depends on too many earlier ones",
            )
            .hint("split it into several transactions"));
        }
        // Another tab or an earlier run may have sent it, and a rejection must stand even if it is never stored.
        Ok(wire::LiveTransaction { tx_id: entry.stored.tx_id.clone(), data, resent: true, made_on })
    }

    /// Adds a response, and returns the update that it completes.
    ///
    /// # Errors
    /// If its fragments are corrupt.
    pub(crate) fn receive(
        &mut self,
        mut response: wire::LiveResponse,
        now_ms: i64,
    ) -> Result<Option<Record>> {
        if !response.fragment.is_empty() {
            self.fragments.extend_from_slice(&response.fragment);
            return Ok(None);
        }
        let corrupt = |error| Error::new(Code::DataLoss, format!("a response is corrupt: {error}"));
        response.merge(Bytes::from(std::mem::take(&mut self.fragments))).map_err(corrupt)?;
        let wire::LiveResponse { changes, outcomes, advance, former_idents, .. } = response;
        self.update
            .changes
            .extend(changes.into_iter().filter_map(|change| self.scopes.receive(change, now_ms)));
        self.update.outcomes.extend(outcomes);
        self.update.former_idents = former_idents.or(self.update.former_idents.take());
        let Some(advance) = advance else { return Ok(None) };
        self.alive_ms = now_ms;
        // The server has yet to read the subscriptions, so the stored scopes are not at this basis.
        if self.scopes.are_awaited() {
            return Ok(None);
        }
        (self.incarnation, self.has_advanced) = (advance.incarnation.clone(), true);
        for id in self.update.outcomes.iter().filter_map(|outcome| forms::tx_id(&outcome.tx_id).ok()) {
            self.sent.remove(&id);
        }
        Ok(Some(Record { format: FORMAT, advance: Some(advance), ..std::mem::take(&mut self.update) }))
    }

    /// Whether a request is due, to show the server that an incomplete update is still being read.
    pub(crate) fn needs_keepalive(&mut self, now_ms: i64) -> bool {
        let is_due = now_ms.abs_diff(self.alive_ms) > KEEPALIVE_MS;
        self.alive_ms = if is_due { now_ms } else { self.alive_ms };
        is_due
    }
}
