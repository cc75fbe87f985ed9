//! The trace contexts of recently sampled transactions, which travel beside the log.
//!
//! The leader notes a context when it evaluates a sampled transaction, and sends it to each follower with the next
//! entries. Every member can then attach it to the transaction's feed frame, so that a peer continues the trace
//! whichever member it subscribes to. Contexts are never stored, and losing one only shortens a trace. Like the rest of
//! tracing, they belong to the process; a lineage identifies a transaction without naming its database.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

use annals_transport::TraceParent;
use annals_wire::v1;
use bytes::Bytes;

use crate::machine::Lineage;

/// The number of contexts that are kept.
const CAPACITY: usize = 1024;

static RECENT: Mutex<Recent> = Mutex::new(Recent { order: VecDeque::new(), contexts: BTreeMap::new() });
/// The number of contexts ever noted. It changes under the lock, and saves taking the lock while tracing is off.
static NOTED: AtomicUsize = AtomicUsize::new(0);

struct Recent {
    /// Oldest first.
    order: VecDeque<[u8; 16]>,
    contexts: BTreeMap<[u8; 16], TraceParent>,
}

/// Remembers the context of the transaction that leads to `lineage`.
pub(crate) fn note(lineage: Lineage, context: TraceParent) {
    let mut recent = recent();
    if recent.contexts.insert(lineage.0, context).is_some() {
        return;
    }
    recent.order.push_back(lineage.0);
    NOTED.fetch_add(1, Ordering::Relaxed);
    if recent.order.len() > CAPACITY
        && let Some(oldest) = recent.order.pop_front()
    {
        recent.contexts.remove(&oldest);
    }
}

/// The context of the transaction that leads to `lineage`, if it was sampled recently.
pub(crate) fn find(lineage: Lineage) -> Option<TraceParent> {
    (NOTED.load(Ordering::Relaxed) > 0).then(recent)?.contexts.get(&lineage.0).copied()
}

/// The contexts that a follower has not been sent yet. `sent` is its position, which starts at 0.
pub(super) fn unsent(sent: &AtomicUsize) -> Vec<v1::TracedTransaction> {
    if sent.load(Ordering::Relaxed) == NOTED.load(Ordering::Relaxed) {
        return Vec::new();
    }
    let recent = recent();
    let noted = NOTED.load(Ordering::Relaxed);
    let first = recent.order.len().saturating_sub(noted - sent.swap(noted, Ordering::Relaxed));
    let message = |lineage: &[u8; 16]| v1::TracedTransaction {
        lineage: Bytes::copy_from_slice(lineage),
        traceparent: recent.contexts[lineage].encode(),
    };
    recent.order.range(first..).map(message).collect()
}

/// Remembers the contexts that the leader sent.
pub(super) fn receive(traced: &[v1::TracedTransaction]) {
    for v1::TracedTransaction { lineage, traceparent } in traced {
        if let (Ok(lineage), Some(context)) = (lineage[..].try_into(), TraceParent::parse(traceparent)) {
            note(Lineage(lineage), context);
        }
    }
}

fn recent() -> MutexGuard<'static, Recent> {
    RECENT.lock().expect("the trace contexts lock is not poisoned")
}
