//! The memory that this process occupies, as the kernel counts it against a limit, and the admission of requests
//! by the memory that they will take.

#[cfg(feature = "allocator")]
pub(crate) mod allocator;
mod held;
mod messages;
#[cfg(feature = "allocator")]
pub(crate) mod purging;
mod requests;

/// The program has its own allocator, which this crate cannot tune.
#[cfg(not(feature = "allocator"))]
pub(crate) mod purging {
    pub(super) fn purge_single_pages() {}

    pub(super) fn collect(_: bool) {}

    /// Does nothing.
    pub fn purge_immediately(_: u64) {}

    /// Does nothing.
    pub fn release_thread_pages() {}
}

use std::fs;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::auth::control::cache::limit_principal_cache;
pub use held::Held;
pub(crate) use held::holding;
pub use messages::reserving;
pub(crate) use messages::with_room_for;
pub use requests::{RequestMemory, Reservation, RunningRead};

/// The lowest memory limit at which a server uses huge pages.
const HUGE_PAGES_FROM_BYTES: u64 = 4 << 30;

/// 0 until a server sets it.
static LIMIT_BYTES: AtomicU64 = AtomicU64::new(0);

/// Sets the limit of the process to a server's `memory.limit`. With several servers, as in `annals dev`, the largest
/// applies, because the resident size cannot be divided between them.
pub fn set_limit(bytes: u64) {
    LIMIT_BYTES.fetch_max(bytes, Relaxed);
    limit_principal_cache(limit());
}

/// The limit of the process in bytes, or `u64::MAX` if it has none.
#[must_use]
pub fn limit() -> u64 {
    Some(LIMIT_BYTES.load(Relaxed)).filter(|bytes| *bytes > 0).unwrap_or(u64::MAX)
}

/// The resident bytes that the kernel cannot reclaim, which excludes mapped files on Linux. 0 if the system does not
/// report them.
#[must_use]
pub fn resident() -> u64 {
    #[cfg(feature = "allocator")]
    if cfg!(target_os = "macos") {
        return resident_by_allocator();
    }
    let statm = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let mut pages = statm.split(' ').skip(1).map(|field| field.parse::<u64>().unwrap_or_default());
    let (resident, mapped) = (pages.next().unwrap_or_default(), pages.next().unwrap_or_default());
    resident.saturating_sub(mapped) * rustix::param::page_size() as u64
}

/// On macOS, mimalloc reports the resident size of the task.
#[cfg(feature = "allocator")]
#[allow(unsafe_code)]
fn resident_by_allocator() -> u64 {
    let (mut bytes, none) = (0, std::ptr::null_mut());
    // SAFETY: each argument is optional, and the one that is not null points to a local variable.
    unsafe { libmimalloc_sys::mi_process_info(none, none, none, &raw mut bytes, none, none, none, none) };
    bytes as u64
}

/// Stops the kernel from giving this process further huge pages. They are faster, but with them the resident size can
/// be twice the memory in use, because touching one freed page makes 2 MiB resident again.
pub fn avoid_huge_pages() {
    // If the kernel refuses, nothing changes.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    purging::purge_single_pages();
}

/// Avoids huge pages if a server's memory limit is too low to spare the hundreds of MiB that they add. They do so even
/// under a constant load, because the kernel gradually merges pages, and fills the freed ones between them with zeros.
pub fn choose_page_size(limit_bytes: u64) {
    if limit_bytes < HUGE_PAGES_FROM_BYTES {
        avoid_huge_pages();
    }
}

/// Returns the allocator's free pages to the kernel. Otherwise an idle process keeps them indefinitely. Call it on the
/// thread that freed the memory.
pub fn release_free() {
    purging::collect(true);
}
