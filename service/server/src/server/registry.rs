//! The open connections of one port, and the choice of which to close when a limit is reached.
//!
//! A connection is *unfinished* from accept to the end of its handshake, and *established* afterwards. The two have
//! separate allowances, so a client that has not authenticated never displaces one that has. Whoever holds the most
//! pays: the address with the most unfinished connections, or the principal with the most connections or buffers.
//!
//! A connection without a certificate is anonymous until its first call with a valid credential, and then belongs to
//! that call's principal.
//!
//! The table is locked when a connection opens, gets its principal or closes, and when a limit is exceeded. Other calls
//! only update a [`Usage`].
//! Choosing a connection to close is linear in the number of connections.

mod capacity;
mod failures;
mod usage;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_transport::auth::identity::Role;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::cutoffs::{Cutoffs, Reason};
use crate::auth::Principal;

pub(super) use capacity::Capacity;
pub(crate) use usage::Usage;

/// How long a handshake may take while more than [`Capacity::handshakes`] are unfinished.
const CROWDED_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// The connections of one port.
pub(super) struct Registry {
    capacity: Capacity,
    /// One permit per socket, including those that are being closed.
    pub(super) descriptors: Arc<Semaphore>,
    pub(super) cutoffs: Arc<Cutoffs>,
    /// The bytes that the calls of all clients hold. Nodes are not included.
    buffered: AtomicUsize,
    started: Instant,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    /// By address, and then by id, which is the order of arrival.
    unfinished: HashMap<IpAddr, BTreeMap<u64, Unfinished>>,
    unfinished_count: usize,
    established: HashMap<u64, Arc<Usage>>,
    /// By principal name. Clients that have not authenticated share the account `None`.
    accounts: HashMap<Option<String>, Arc<Account>>,
}

struct Unfinished {
    accepted: Instant,
    closed: CancellationToken,
}

/// What one principal holds across its connections.
#[derive(Default)]
struct Account {
    name: Option<String>,
    connections: AtomicUsize,
    buffered: AtomicUsize,
}

/// The registration of one connection. Drop it after the socket.
pub(super) struct Slot {
    registry: Arc<Registry>,
    id: u64,
    address: IpAddr,
    closed: CancellationToken,
    _descriptor: OwnedSemaphorePermit,
}

impl Registry {
    pub(super) fn new(capacity: Capacity, cutoffs: Arc<Cutoffs>) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            descriptors: Arc::new(Semaphore::new(capacity.descriptors())),
            cutoffs,
            buffered: AtomicUsize::new(0),
            started: Instant::now(),
            table: Mutex::default(),
        })
    }

    /// Registers an accepted connection, and closes an unfinished one if there are too many.
    pub(super) fn admit(self: &Arc<Self>, address: IpAddr, descriptor: OwnedSemaphorePermit) -> Slot {
        let (mut table, closed) = (self.table(), CancellationToken::new());
        let id = table.next_id;
        table.next_id += 1;
        let unfinished = Unfinished { accepted: Instant::now(), closed: closed.clone() };
        table.unfinished.entry(address).or_default().insert(id, unfinished);
        table.unfinished_count += 1;
        if table.unfinished_count > self.capacity.handshakes {
            let is_full = table.len() > self.capacity.connections + self.capacity.handshakes;
            let min_age = if is_full { Duration::ZERO } else { CROWDED_HANDSHAKE_TIMEOUT };
            self.close_unfinished(&mut table, min_age, Reason::HandshakeLimit);
        }
        Slot { registry: self.clone(), id, address, closed, _descriptor: descriptor }
    }

    /// Closes a slow handshake or else an idle connection, because the process has no file descriptors left.
    pub(super) fn free_descriptor(&self) {
        let mut table = self.table();
        if !self.close_unfinished(&mut table, CROWDED_HANDSHAKE_TIMEOUT, Reason::DescriptorLimit) {
            let is_spare = |usage: &Usage| usage.is_idle() && !usage.is_node;
            self.close_established(&mut table, is_spare, Reason::DescriptorLimit);
        }
    }

    /// The number of open connections.
    pub(super) fn connections(&self) -> usize {
        self.table().len()
    }

    /// The bytes that the calls of clients hold.
    pub(super) fn buffered(&self) -> usize {
        self.buffered.load(Relaxed)
    }

    /// Closes the oldest unfinished connection of the address with the most, if it is at least `min_age` old.
    fn close_unfinished(&self, table: &mut Table, min_age: Duration, reason: Reason) -> bool {
        let oldest = table.unfinished.iter().filter_map(|(address, all)| {
            all.first_key_value().map(|(id, oldest)| (all.len(), *id, *address, oldest))
        });
        let chosen = oldest.max_by_key(|(held, id, ..)| (*held, Reverse(*id)));
        let Some((_, id, address, oldest)) =
            chosen.filter(|(.., oldest)| oldest.accepted.elapsed() >= min_age)
        else {
            return false;
        };
        self.close(&oldest.closed, reason);
        table.remove_unfinished(address, id);
        true
    }

    /// Closes one `eligible` connection of the principal with the most: an idle one if possible, and the least recently
    /// used. A new connection is idle, so it closes itself rather than interrupt its own principal's calls.
    fn close_established(&self, table: &mut Table, eligible: impl Fn(&Usage) -> bool, reason: Reason) {
        let rank = |usage: &Usage| {
            let held = usage.account().connections.load(Relaxed);
            let last_used = Reverse(usage.last_used_us.load(Relaxed));
            match usage.account().name {
                Some(_) => (held, usage.is_idle(), last_used),
                // A few anonymous connections are protected, and the newest always is: it may be a health check.
                None if held <= self.capacity.anonymous() => (0, false, last_used),
                None => (usize::MAX, false, last_used),
            }
        };
        let candidates = table.established.iter().filter(|(_, usage)| eligible(usage));
        let chosen = candidates.max_by_key(|(_, usage)| rank(usage)).map(|(id, _)| *id);
        if let Some(usage) = chosen.and_then(|id| table.remove_established(id)) {
            usage.close(reason);
        }
    }

    /// Closes the largest connections of the principal with the most buffers, until the rest is within the limit.
    fn shed_buffers(&self) {
        let mut table = self.table();
        loop {
            // Connections that were closed but have not released their buffers yet are no longer in the table.
            let clients = table.established.iter().filter(|(_, usage)| !usage.is_node);
            let mut held: HashMap<&Option<String>, usize> = HashMap::new();
            for (_, usage) in clients.clone() {
                *held.entry(&usage.account().name).or_default() += usage.buffered();
            }
            if held.values().sum::<usize>() <= self.capacity.buffer_bytes {
                return;
            }
            let chosen = clients.max_by_key(|(_, usage)| (held[&usage.account().name], usage.buffered()));
            let chosen = chosen.map(|(id, _)| *id);
            let Some(usage) = chosen.and_then(|id| table.remove_established(id)) else { return };
            usage.close(Reason::BufferLimit);
        }
    }

    /// Ends a connection, and counts it unless it has already ended.
    fn close(&self, closed: &CancellationToken, reason: Reason) {
        if !closed.is_cancelled() {
            self.cutoffs.count(reason);
            closed.cancel();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn len(&self) -> usize {
        self.unfinished_count + self.established.len()
    }

    fn remove_unfinished(&mut self, address: IpAddr, id: u64) -> Option<Unfinished> {
        let all = self.unfinished.get_mut(&address)?;
        let removed = all.remove(&id)?;
        if all.is_empty() {
            self.unfinished.remove(&address);
        }
        self.unfinished_count -= 1;
        Some(removed)
    }

    fn remove_established(&mut self, id: u64) -> Option<Arc<Usage>> {
        let usage = self.established.remove(&id)?;
        self.leave(usage.account());
        Some(usage)
    }

    /// Counts a connection in the account `name`.
    fn join(&mut self, name: Option<String>) -> Arc<Account> {
        let account = self.accounts.entry(name.clone());
        let account = account.or_insert_with(|| Arc::new(Account { name, ..Account::default() }));
        account.connections.fetch_add(1, Relaxed);
        account.clone()
    }

    fn leave(&mut self, account: &Account) {
        if account.connections.fetch_sub(1, Relaxed) == 1 {
            self.accounts.remove(&account.name);
        }
    }
}

impl Slot {
    /// Records the end of the handshake, and closes a connection, possibly this one, if there are too many. Returns
    /// `None` if this connection is closed.
    pub(super) fn establish(&self, principal: Option<&Principal>) -> Option<Arc<Usage>> {
        let registry = &self.registry;
        let mut table = registry.table();
        table.remove_unfinished(self.address, self.id)?;
        let account = table.join(principal.map(|principal| principal.name.clone()));
        let is_node = principal.is_some_and(|principal| principal.has(Role::Node));
        let usage = Arc::new(Usage::new(registry.clone(), self.id, account, is_node, self.closed.clone()));
        table.established.insert(self.id, usage.clone());
        if table.established.len() > registry.capacity.connections {
            registry.close_established(&mut table, |_| true, Reason::ConnectionLimit);
        }
        (!self.closed.is_cancelled()).then_some(usage)
    }

    /// Ends the connection and counts it.
    pub(super) fn close(&self, reason: Reason) {
        self.registry.close(&self.closed, reason);
    }

    /// Waits until the connection must end.
    pub(super) async fn closed(&self) {
        self.closed.cancelled().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.closed.cancel();
        let mut table = self.registry.table();
        table.remove_unfinished(self.address, self.id);
        table.remove_established(self.id);
    }
}

#[cfg(test)]
mod tests;
