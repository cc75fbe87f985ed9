//! Leases on superseded roots that values in this process still use. The cluster does not collect their segments.

use std::sync::{Arc, Mutex, Weak};

use annals_db::segment::{Base, Root};
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;

/// A lease ends when the last value that shares its root record is dropped.
#[derive(Default)]
pub(crate) struct Leases(Mutex<Vec<(v1::RootLease, Weak<Root>)>>);

impl Leases {
    /// Leases a root that a newer one is about to replace.
    pub(crate) fn replaced(&self, base: &Base) {
        let (mut leases, root) = (self.0.lock().expect("no holder panics"), Arc::downgrade(&base.root));
        if !leases.iter().any(|(_, known)| known.ptr_eq(&root)) {
            let incarnation = incarnation_to_wire(base.build.incarnation);
            leases.push((v1::RootLease { incarnation, root_hash: base.hash.0.to_vec().into() }, root));
        }
    }

    /// The leases that are still active.
    pub(crate) fn held(&self) -> Vec<v1::RootLease> {
        let mut leases = self.0.lock().expect("no holder panics");
        leases.retain(|(_, root)| root.strong_count() > 0);
        leases.iter().map(|(lease, _)| lease.clone()).collect()
    }
}
