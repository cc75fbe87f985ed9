//! The memory that this process occupies, as the kernel counts it against a limit.

use std::fs;

/// The resident bytes that the kernel cannot reclaim, which excludes mapped files. 0 if `/proc` is unavailable.
#[must_use]
pub fn resident() -> u64 {
    let statm = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let mut pages = statm.split(' ').skip(1).map(|field| field.parse::<u64>().unwrap_or_default());
    let (resident, mapped) = (pages.next().unwrap_or_default(), pages.next().unwrap_or_default());
    resident.saturating_sub(mapped) * rustix::param::page_size() as u64
}

/// Stops the kernel from giving this process further huge pages. They are faster, but with them the resident size can
/// be twice the memory in use, because touching one freed page makes 2 MiB resident again.
pub fn avoid_huge_pages() {
    // If the kernel refuses, nothing changes.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Returns the allocator's free pages to the kernel. Otherwise an idle process keeps them indefinitely. Call it on the
/// thread that freed the memory.
#[allow(unsafe_code)]
pub fn release_free() {
    // SAFETY: the function takes no pointers and can be called from any thread at any time.
    unsafe { libmimalloc_sys::mi_collect(true) }
}
