//! What one established connection holds. Its calls update this without a lock.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{Account, Registry};
use crate::server::cutoffs::Reason;

/// The activity and buffers of one connection.
pub(crate) struct Usage {
    registry: Arc<Registry>,
    pub(super) account: Arc<Account>,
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
    /// Notified when the client should be asked to reconnect.
    pub(crate) reconnect: Notify,
}

impl Usage {
    pub(super) fn new(
        registry: Arc<Registry>,
        account: Arc<Account>,
        is_node: bool,
        closed: CancellationToken,
    ) -> Self {
        let usage = Self {
            registry,
            account,
            is_node,
            closed,
            buffered: AtomicUsize::new(0),
            last_used_us: AtomicU64::new(0),
            working: AtomicUsize::new(0),
            has_sent: AtomicBool::new(false),
            resets: AtomicUsize::new(0),
            reconnect: Notify::new(),
        };
        usage.touch(Instant::now());
        usage
    }

    /// Records that the connection was used at `now`.
    pub(crate) fn touch(&self, now: Instant) {
        let since = now.saturating_duration_since(self.registry.started);
        self.last_used_us.store(u64::try_from(since.as_micros()).unwrap_or(u64::MAX), Relaxed);
    }

    /// The amount to charge for one message. It is capped so that a single message always fits.
    pub(crate) fn cost(&self, bytes: usize) -> usize {
        bytes.min(self.registry.capacity.buffer_bytes / 4)
    }

    /// Whether the principal would still hold no more than remains free. A principal that is alone can therefore take
    /// half of the limit, and there is always room for one that holds little.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let free = self.registry.capacity.buffer_bytes.saturating_sub(self.registry.buffered());
        self.is_node || self.account.buffered.load(Relaxed) + bytes <= free
    }

    /// Accounts for a buffer until [`Usage::release`]. If that exceeds the limit, some connection is closed.
    pub(crate) fn charge(&self, bytes: usize) {
        self.buffered.fetch_add(bytes, Relaxed);
        if !self.is_node {
            self.account.buffered.fetch_add(bytes, Relaxed);
            if self.registry.buffered.fetch_add(bytes, Relaxed) + bytes > self.registry.capacity.buffer_bytes
            {
                self.registry.shed_buffers();
            }
        }
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.buffered.fetch_sub(bytes, Relaxed);
        if !self.is_node {
            self.account.buffered.fetch_sub(bytes, Relaxed);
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
        let principal = self.account.name.as_deref();
        tracing::debug!(principal, reason = reason.label(), "closing a connection");
        self.registry.close(&self.closed, reason);
    }

    /// Counts a call that was ended while the connection stays open.
    pub(crate) fn count(&self, reason: Reason) {
        self.registry.cutoffs.count(reason);
    }
}
