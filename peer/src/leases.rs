//! Leases on roots that values in this process still use, after a newer root or an eviction has replaced them. The
//! cluster does not collect their segments.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use annals_db::segment::{Base, Root};
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;

/// A lease ends when the last value that shares its root record is dropped. The key is the address of that record,
/// which the weak reference keeps from being reused.
#[derive(Default)]
pub(crate) struct Leases(Mutex<HashMap<usize, (v1::RootLease, Weak<Root>)>>);

impl Leases {
    /// Leases a root that is about to be replaced.
    pub(crate) fn replaced(&self, base: &Base) {
        let mut leases = self.0.lock().expect("no holder panics");
        leases.entry(Arc::as_ptr(&base.root).addr()).or_insert_with(|| {
            let incarnation = incarnation_to_wire(base.build.incarnation);
            let lease = v1::RootLease { incarnation, root_hash: base.hash.0.to_vec().into() };
            (lease, Arc::downgrade(&base.root))
        });
    }

    /// The leases that are still active. O(leases).
    pub(crate) fn held(&self) -> Vec<v1::RootLease> {
        let mut leases = self.0.lock().expect("no holder panics");
        leases.retain(|_, (_, root)| root.strong_count() > 0);
        leases.values().map(|(lease, _)| lease.clone()).collect()
    }
}
