//! When the allocator returns free pages to the kernel.

use std::ffi::c_long;

use libmimalloc_sys::{
    mi_option_arena_purge_immediate_size, mi_option_arena_purge_min_size, mi_option_set_default, mi_option_t,
};

use super::HUGE_PAGES_FROM_BYTES;

/// The size of mimalloc's pages for blocks of up to 10 KiB.
const SMALL_PAGE_KIB: c_long = 64;
/// The size of mimalloc's pages for blocks of 10 to 80 KiB.
const MEDIUM_PAGE_KIB: c_long = 512;

/// Allows free pages to be returned one by one.
///
/// If the system has huge pages, mimalloc returns only aligned ranges of 2 MiB that are entirely free. It does not notice
/// that the process has stopped using huge pages, so the free pages between those in use would stay resident forever.
pub(super) fn purge_single_pages() {
    set_default(mi_option_arena_purge_min_size, SMALL_PAGE_KIB);
}

/// Returns medium pages and larger blocks as soon as they are free, unless the limit is high enough for huge pages.
///
/// Each thread has a medium page for each of a dozen size classes. By default, it gets one that another thread has filled and
/// freed, which is resident even if it then holds a single block. With the threads of a transactor, the resident size would
/// grow for half an hour under a constant load. This does not suit a peer server, whose queries reuse large buffers.
pub fn purge_immediately(limit_bytes: u64) {
    if limit_bytes < HUGE_PAGES_FROM_BYTES {
        set_default(mi_option_arena_purge_immediate_size, MEDIUM_PAGE_KIB);
    }
}

/// Makes this thread's free pages available to all threads. Unlike [`release_free`](super::release_free), it returns to the
/// kernel only the pages whose delay has expired.
pub fn release_thread_pages() {
    collect(false);
}

/// Releases this thread's free pages. With `force`, all free pages return to the kernel without the usual delay.
#[allow(unsafe_code)]
pub(super) fn collect(force: bool) {
    super::allocator::clear_cache();
    // SAFETY: the function takes no pointers and can be called from any thread at any time.
    unsafe { libmimalloc_sys::mi_collect(force) }
}

#[allow(unsafe_code)]
fn set_default(option: mi_option_t, value: c_long) {
    // SAFETY: the function takes no pointers, and stores the value atomically.
    unsafe { mi_option_set_default(option, value) }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::ffi::c_void;
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    use super::super::{avoid_huge_pages, release_free};

    /// Each such block has a page of its own, far smaller than a huge page.
    const BLOCK_BYTES: usize = 128 << 10;

    fn is_resident(pagemap: &File, block: *mut c_void) -> bool {
        let (mut entry, page) = ([0; 8], (block.addr() + BLOCK_BYTES / 2) / rustix::param::page_size());
        pagemap.read_exact_at(&mut entry, page as u64 * 8).unwrap();
        u64::from_ne_bytes(entry) >> 63 == 1
    }

    #[test]
    #[allow(unsafe_code)]
    fn without_huge_pages_free_pages_between_used_ones_are_returned() {
        avoid_huge_pages();
        let allocate = |_| unsafe {
            let block = libmimalloc_sys::mi_malloc(BLOCK_BYTES);
            block.cast::<u8>().write_bytes(1, BLOCK_BYTES);
            block
        };
        let blocks = Vec::from_iter((0..200).map(allocate));
        let freed = Vec::from_iter(blocks.into_iter().step_by(2));
        let pagemap = File::open("/proc/self/pagemap").unwrap();
        let resident = || freed.iter().filter(|block| is_resident(&pagemap, **block)).count();
        assert!(resident() > 50);
        freed.iter().for_each(|block| unsafe { libmimalloc_sys::mi_free(*block) });
        // Other tests may reuse a few of the pages, and a purge is skipped while one of theirs is running.
        let is_returned = (0..1_000).any(|_| {
            release_free();
            resident() < 50
        });
        assert!(is_returned, "{} of 100 free blocks are resident", resident());
    }
}
