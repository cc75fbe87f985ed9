//! Claims that end sooner than after a day, because what they protect may have data that is excised later.
//!
//! The segments of an [`Upload`] are claimed for as long as its client shows signs of life. Losing that claim can only make
//! a restore or a load fail: both check every segment before they claim their root. A claim on a root is relied on until
//! the root is published, so it ends early only if that can no longer happen.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment, SegmentPort};

use super::Claimed;
use crate::Result;
use crate::store::Store;

/// The build number of a bulk load in a cluster is this plus the t of its base. Those of index jobs are positions in the
/// Raft log.
pub const LOAD_BUILDS: u64 = 1 << 63;

/// One transfer of segments by a client. Its claims are its own, even if another upload has the same segments.
#[derive(Clone, Copy, Debug)]
pub struct Upload {
    /// Chosen by the client.
    pub id: u128,
    /// How long its claims last after its latest request.
    pub lease: Duration,
}

/// The segments that one upload relies on.
pub(super) struct UploadClaims {
    renewed: Instant,
    lease: Duration,
    segments: HashSet<Hash>,
}

impl Upload {
    /// Extends the claims of this upload.
    pub fn renew(self, store: &Store) {
        store.claims.lock().renew(self);
    }

    /// Releases them.
    pub fn end(self, store: &Store) {
        // The entry stays, so that its expiry reports when the segments are old enough to be collected.
        store.claims.lock().renew(self).segments = HashSet::new();
    }

    pub(crate) fn claim(self, store: &Store, hashes: &[Hash]) {
        store.claims.lock().renew(self).segments.extend(hashes);
    }

    /// Like [`Store::keep`], with claims of this upload.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn keep(self, store: &Store, segments: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<()> {
        store.keep_claiming(segments, |hash| _ = store.claims.lock().renew(self).segments.insert(hash))
    }
}

impl UploadClaims {
    fn is_live(&self) -> bool {
        self.renewed.elapsed() < self.lease
    }
}

impl Claimed {
    /// Whether any caller relies on a segment.
    pub(super) fn has_segment(&self, hash: &Hash) -> bool {
        self.segments.contains_key(hash)
            || self.uploads.values().any(|upload| upload.segments.contains(hash) && upload.is_live())
    }

    fn renew(&mut self, Upload { id, lease }: Upload) -> &mut UploadClaims {
        let renewed = Instant::now();
        let claims = self.uploads.entry(id).or_insert_with(|| UploadClaims {
            renewed,
            lease,
            segments: HashSet::new(),
        });
        (claims.renewed, claims.lease) = (renewed, lease);
        claims
    }
}

/// Forgets the uploads whose lease has ended. Returns whether there were any, which may have left garbage.
#[must_use]
pub fn expire_uploads(store: &Store) -> bool {
    store.claims.lock().uploads.extract_if(|_, upload| !upload.is_live()).count() > 0
}

/// Thoroughly fills `root` without claiming it, and calls `then` before any of it can be collected.
///
/// # Errors
/// As [`Store::fill`], and those of `then`.
pub fn with_complete_root<R>(store: &Store, root: Hash, then: impl FnOnce() -> Result<R>) -> Result<R> {
    let _bringing = store.claims.bring();
    store.complete(&[root], true).and_then(|()| then())
}

/// The roots that are claimed.
#[must_use]
pub fn claimed_roots(store: &Store) -> Vec<Hash> {
    store.claims.lock().roots.keys().copied().collect()
}

/// The database of the claimed `root`, and the greatest t that its latest root can cover for `root` to be published still.
/// `None` if it cannot be read.
#[must_use]
pub fn last_possible_base(store: &Store, root: Hash) -> Option<(Incarnation, u64)> {
    let segment = store.port.get(&[root]).ok()?.pop()?;
    let Segment::Root(build, root) = &*segment else { return None };
    let of_job = root.t.0.saturating_sub(1);
    Some((build.incarnation, build.raft_index.checked_sub(LOAD_BUILDS).unwrap_or(of_job)))
}
