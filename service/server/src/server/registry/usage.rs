//! What one established connection holds. Its calls update this without a lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::failures::Failures;
use super::{Account, Registry};
use crate::auth::Principal;
use crate::server::cutoffs::Reason;

/// The activity and buffers of one connection.
pub(crate) struct Usage {
    registry: Arc<Registry>,
    id: u64,
    /// The account of its certificate, or the anonymous one.
    initial: Arc<Account>,
    /// The account of its principal, once that is known.
    named: OnceLock<Arc<Account>>,
    /// The part of `buffered` that is charged to the anonymous account.
    buffered_anonymously: AtomicUsize,
    pub(crate) failures: Failures,
    /// Nodes are exempt from the limits on buffers, requests and resets, so that replication is never cut off by them.
    pub(crate) is_node: bool,
    closed: CancellationToken,
    buffered: AtomicUsize,
    /// When the last call began, or else the handshake ended, since the start of the registry.
    pub(super) last_used_us: AtomicU64,
    /// The calls that are not waiting for the client to read.
    pub(crate) working: AtomicUsize,
    /// Whether response data was sent since the last check.
    pub(crate) has_sent: AtomicBool,
    /// By how many the calls that were reset immediately outnumber the others.
    pub(crate) resets: AtomicUsize,
    /// How long its calls have taken, until that makes it busy.
    pub(crate) work_ms: AtomicU64,
    /// Whether its client has said, since the last check, that it finds new servers itself.
    pub(crate) is_balanced: AtomicBool,
    /// Whether its client is being asked to reconnect. In HTTP/1, the next response does that.
    pub(crate) is_closing: AtomicBool,
    /// Notified when the client should be asked to reconnect.
    pub(crate) reconnect: Notify,
    /// Notifies its waiters whenever the socket has been flushed.
    pub(crate) flushed: Notify,
}

impl Usage {
    pub(super) fn new(
        registry: Arc<Registry>,
        id: u64,
        account: Arc<Account>,
        is_node: bool,
        closed: CancellationToken,
    ) -> Self {
        let usage = Self {
            registry,
            id,
            named: if account.name.is_some() { account.clone().into() } else { OnceLock::new() },
            initial: account,
            buffered_anonymously: AtomicUsize::new(0),
            failures: Failures::default(),
            is_node,
            closed,
            buffered: AtomicUsize::new(0),
            last_used_us: AtomicU64::new(0),
            working: AtomicUsize::new(0),
            has_sent: AtomicBool::new(false),
            resets: AtomicUsize::new(0),
            work_ms: AtomicU64::new(0),
            is_balanced: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            reconnect: Notify::new(),
            flushed: Notify::new(),
        };
        usage.touch(Instant::now());
        usage
    }

    /// Records that the connection was used at `now`.
    pub(crate) fn touch(&self, now: Instant) {
        self.last_used_us.store(self.microseconds(now), Relaxed);
    }

    /// Whether the connection belongs to a principal.
    pub(crate) fn is_named(&self) -> bool {
        self.named.get().is_some()
    }

    /// Assigns an anonymous connection to `principal`. Anyone may be able to get a JWT, so a role is required.
    pub(crate) fn authenticated(&self, principal: &Principal) {
        if self.is_named() || principal.role().is_none() {
            return;
        }
        let mut table = self.registry.table();
        if !self.is_named() && table.established.contains_key(&self.id) {
            self.named.get_or_init(|| table.join(Some(principal.name.clone())));
            table.leave(&self.initial);
        }
    }

    fn microseconds(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.registry.started).as_micros()).unwrap_or(u64::MAX)
    }

    pub(super) fn account(&self) -> &Account {
        self.named.get().unwrap_or(&self.initial)
    }

    /// The amount to charge for one message. It is capped so that a single message always fits.
    pub(crate) fn cost(&self, bytes: usize) -> usize {
        bytes.min(self.registry.capacity.buffer_bytes / 4)
    }

    /// Whether the principal would still hold no more than remains free. A principal that is alone can therefore take
    /// half of the limit, and there is always room for one that holds little.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let free = self.registry.capacity.buffer_bytes.saturating_sub(self.registry.buffered());
        self.is_node || self.account().buffered.load(Relaxed) + bytes <= free
    }

    /// Accounts for a buffer until [`Usage::release`]. If that exceeds the limit, some connection is closed.
    pub(crate) fn charge(&self, bytes: usize) {
        self.buffered.fetch_add(bytes, Relaxed);
        if !self.is_node {
            let account = self.account();
            account.buffered.fetch_add(bytes, Relaxed);
            if account.name.is_none() {
                self.buffered_anonymously.fetch_add(bytes, Relaxed);
            }
            if self.registry.buffered.fetch_add(bytes, Relaxed) + bytes > self.registry.capacity.buffer_bytes
            {
                self.registry.shed_buffers();
            }
        }
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.buffered.fetch_sub(bytes, Relaxed);
        if !self.is_node {
            // What was charged before the connection had a principal is released first.
            let less = |held: usize| (held > 0).then(|| held.saturating_sub(bytes));
            let anonymous =
                self.buffered_anonymously.try_update(Relaxed, Relaxed, less).unwrap_or(0).min(bytes);
            if anonymous > 0 {
                self.initial.buffered.fetch_sub(anonymous, Relaxed);
            }
            self.account().buffered.fetch_sub(bytes - anonymous, Relaxed);
            self.registry.buffered.fetch_sub(bytes, Relaxed);
        }
    }

    pub(super) fn buffered(&self) -> usize {
        self.buffered.load(Relaxed)
    }

    /// Whether the connection has no call and no unsent response. Every call is charged something.
    pub(super) fn is_idle(&self) -> bool {
        self.buffered() == 0
    }

    /// Waits until the connection has done nothing but hold unread responses for between two and three `interval`s.
    pub(crate) async fn not_reading(&self, interval: Duration) {
        let mut checks_failed = 0;
        while checks_failed < 2 {
            tokio::time::sleep(interval).await;
            let has_sent = self.has_sent.swap(false, Relaxed);
            let is_stuck = !has_sent && !self.is_idle() && self.working.load(Relaxed) == 0;
            checks_failed = if is_stuck { checks_failed + 1 } else { 0 };
        }
    }

    /// Ends the connection and counts it.
    pub(crate) fn close(&self, reason: Reason) {
        let principal = self.account().name.as_deref();
        tracing::debug!(principal, reason = reason.label(), "closing a connection");
        self.registry.close(&self.closed, reason);
    }

    /// Counts a call that was ended while the connection stays open.
    pub(crate) fn count(&self, reason: Reason) {
        self.registry.cutoffs.count(reason);
    }
}
