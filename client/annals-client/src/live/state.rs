//! The state that a session's task shares with its consumers: the current results, and what remains to be sent.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::{Code, Error};
use annals_wire::v1;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tonic::codegen::Bytes;

use super::update::{Change, Update, error_of};
use super::{ConnectionState, LiveOptions, MAX_BYTES_IN_FLIGHT, Rows, Scope, Subject};
use crate::Result;
use crate::client::Client;
use crate::session_basis::{Floor, SessionBasis, position};
use crate::transact::{Report, TxId, outcome};

/// One session.
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) database: String,
    pub(super) options: LiveOptions,
    pub(super) connection: watch::Sender<ConnectionState>,
    /// Notified when there is something to send.
    pub(super) unsent: Notify,
    /// Limits the transactions in flight.
    pub(super) room: Arc<Semaphore>,
    state: Mutex<State>,
}

/// Everything that an update changes atomically.
#[derive(Default)]
pub(super) struct State {
    /// The end of the last update. Its incarnation is empty before the first one.
    pub(super) basis: v1::LiveAdvance,
    /// The error that ended the session.
    pub(super) closed: Option<Error>,
    pub(super) slots: HashMap<u64, Slot>,
    last_id: u64,
    /// The subscriptions that the current call has not been told to add, and to remove.
    to_subscribe: BTreeSet<u64>,
    to_unsubscribe: Vec<u64>,
    /// The transactions without an outcome, oldest first.
    transactions: VecDeque<Unanswered>,
    /// How many of them have been sent on the current call.
    sent: usize,
}

/// The current state of one subscription.
pub(super) struct Slot {
    subject: Subject,
    resume_token: Bytes,
    /// `None` until the first change.
    pub(super) current: Option<Current>,
    /// The error with which the server has ended the subscription.
    pub(super) ended: Option<Error>,
    changed: Arc<Notify>,
}

/// The result of a subscription, of which either `rows` or `scope` is used. Both are empty if there is an error.
#[derive(Clone, Default)]
pub struct Current {
    pub(super) rows: Rows,
    pub(super) scope: Scope,
    pub(super) error: Option<Error>,
}

/// A transaction without an outcome.
pub(super) struct Unanswered {
    id: TxId,
    tx_data: String,
    /// Whether an earlier call may have delivered it.
    is_resent: bool,
    outcome: oneshot::Sender<Result<Report>>,
    _room: OwnedSemaphorePermit,
}

impl Shared {
    pub(super) fn new(client: Client, database: &str, options: LiveOptions) -> Shared {
        Shared {
            client,
            database: database.to_owned(),
            options,
            connection: watch::Sender::new(ConnectionState::Connecting),
            unsent: Notify::new(),
            room: Arc::new(Semaphore::new(MAX_BYTES_IN_FLIGHT)),
            state: Mutex::default(),
        }
    }

    /// Locks the state. A panic in a caller's closure, which can only read it, leaves it valid.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a complete update. Consumers need the lock to see any of it, so it is atomic for them. `floor` is
    /// what the update must include; see [`Client::floor`].
    pub(super) fn apply(&self, update: Update, advance: v1::LiveAdvance, floor: Option<Floor>) -> Result<()> {
        let record =
            if update.outcomes.is_empty() { SessionBasis::record } else { SessionBasis::record_write };
        let basis = position(&advance.incarnation, advance.basis_t, advance.mark);
        record(&self.client.shared.basis, &self.database, basis, floor);
        let mut state = self.state();
        for change in update.changes {
            // A subscription that was just removed can still be mentioned.
            let slot = state.slots.get_mut(&change.message.id).filter(|slot| slot.ended.is_none());
            let Some(slot) = slot else { continue };
            if let Err(error) = slot.apply(change) {
                // No consumer may see the part of the update that has been applied.
                state.close(&error);
                return Err(error);
            }
        }
        if std::mem::replace(&mut state.basis, advance).incarnation.is_empty() {
            self.unsent.notify_one();
        }
        for (id, outcome) in update.outcomes {
            state.complete(&id, outcome);
        }
        self.set_connection(ConnectionState::Connected);
        Ok(())
    }

    pub(super) fn set_connection(&self, new: ConnectionState) {
        self.connection.send_if_modified(|state| match (&*state, &new) {
            (ConnectionState::Closed(_), _) | (ConnectionState::Connected, ConnectionState::Connected) => {
                false
            }
            _ => {
                *state = new;
                true
            }
        });
    }

    /// Ends the session, unless it has already ended.
    pub(super) fn close(&self, error: Error) {
        self.state().close(&error);
        self.set_connection(ConnectionState::Closed(error));
    }
}

impl State {
    /// Adds a subscription. Returns its id, and the notification of its changes.
    pub(super) fn subscribe(&mut self, subject: Subject) -> (u64, Arc<Notify>) {
        self.last_id += 1;
        let changed = Arc::new(Notify::new());
        let slot = Slot {
            subject,
            resume_token: Bytes::new(),
            current: None,
            ended: None,
            changed: changed.clone(),
        };
        self.slots.insert(self.last_id, slot);
        self.to_subscribe.insert(self.last_id);
        (self.last_id, changed)
    }

    pub(super) fn unsubscribe(&mut self, id: u64) {
        self.slots.remove(&id);
        if !self.to_subscribe.remove(&id) {
            self.to_unsubscribe.push(id);
        }
    }

    pub(super) fn enqueue(&mut self, transaction: Unanswered) -> Result<()> {
        if let Some(error) = &self.closed {
            return Err(error.clone());
        }
        self.transactions.push_back(transaction);
        Ok(())
    }

    pub(super) fn has_transactions(&self) -> bool {
        !self.transactions.is_empty()
    }

    /// The commands that have not been sent on the current call. They count as sent from now on.
    pub(super) fn take_request(&mut self) -> v1::LiveRequest {
        let subscription = |id| {
            let slot = self.slots.get(&id)?;
            Some(v1::Subscription { resume_token: slot.resume_token.clone(), ..slot.subject.message(id) })
        };
        let subscribe = std::mem::take(&mut self.to_subscribe).into_iter().filter_map(subscription).collect();
        let transactions = self.transactions.range(self.sent..).map(Unanswered::message).collect();
        self.sent = self.transactions.len();
        let unsubscribe = std::mem::take(&mut self.to_unsubscribe);
        v1::LiveRequest { unsubscribe, subscribe, transactions, ..v1::LiveRequest::default() }
    }

    /// Marks everything as unsent after a call has ended. `may_have_acted` is false if it was certainly not processed.
    pub(super) fn call_ended(&mut self, may_have_acted: bool) {
        for transaction in self.transactions.range_mut(..std::mem::take(&mut self.sent)) {
            transaction.is_resent |= may_have_acted;
        }
        self.to_unsubscribe.clear();
        self.to_subscribe =
            self.slots.iter().filter(|(_, slot)| slot.ended.is_none()).map(|(id, _)| *id).collect();
    }

    fn complete(&mut self, id: &[u8], outcome: Result<Report>) {
        let at = self.transactions.range(..self.sent).position(|transaction| transaction.id.0 == id);
        if let Some(transaction) = at.and_then(|at| self.transactions.remove(at)) {
            self.sent -= 1;
            // The caller may have stopped waiting.
            let _ = transaction.outcome.send(outcome);
        }
    }

    fn close(&mut self, error: &Error) {
        self.closed.get_or_insert_with(|| error.clone());
        let sent = std::mem::take(&mut self.sent);
        for (at, transaction) in self.transactions.drain(..).enumerate() {
            let error = match at < sent || transaction.is_resent {
                true => outcome(Error::new(Code::UnknownOutcome, error.message()), transaction.id, true),
                false => error.clone(),
            };
            let _ = transaction.outcome.send(Err(error));
        }
        self.slots.values().for_each(|slot| slot.changed.notify_one());
    }
}

impl Slot {
    fn apply(&mut self, change: Change) -> Result<()> {
        let Change { message, rows, retracted, asserted } = change;
        self.changed.notify_one();
        // The copy does not keep the buffer of the response alive.
        self.resume_token = Bytes::copy_from_slice(&message.resume_token);
        let current = self.current.get_or_insert_default();
        if !message.error.is_empty() {
            *current = Current { error: Some(error_of(message.error)), ..Current::default() };
            self.ended = current.error.clone().filter(|_| message.ended);
            return Ok(());
        }
        if message.reset {
            let header = message.header.map(|header| v1::ResultHeader {
                incarnation: Bytes::copy_from_slice(&header.incarnation),
                cursor_id: Bytes::new(),
                ..header
            });
            *current = Current { rows: Rows::new(header.unwrap_or_default()), ..Current::default() };
        }
        current.rows.apply(&message.splices, rows)?;
        current.scope.apply(&message.left, retracted, asserted)
    }
}

impl Unanswered {
    pub(super) fn new(
        id: TxId,
        tx_data: String,
        is_resent: bool,
        outcome: oneshot::Sender<Result<Report>>,
        room: OwnedSemaphorePermit,
    ) -> Unanswered {
        Unanswered { id, tx_data, is_resent, outcome, _room: room }
    }

    fn message(&self) -> v1::LiveTransaction {
        let data = v1::TransactionData { data: Some(v1::transaction_data::Data::Edn(self.tx_data.clone())) };
        v1::LiveTransaction {
            tx_id: self.id.0.to_vec().into(),
            data: Some(data),
            resent: self.is_resent,
            ..Default::default()
        }
    }
}
