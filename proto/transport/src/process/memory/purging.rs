//! When the allocator returns free pages to the kernel on its own.

use std::ffi::c_long;

use libmimalloc_sys::{mi_option_arena_purge_immediate_size, mi_option_set_default};

use super::HUGE_PAGES_FROM_BYTES;

/// The size of mimalloc's pages for blocks of 10 to 80 KiB.
const MEDIUM_PAGE_KIB: c_long = 512;

/// Returns medium pages and larger blocks as soon as they are free, unless the limit is high enough for huge pages.
///
/// Each thread has a medium page for each of a dozen size classes. By default, it gets one that another thread has filled and
/// freed, which is resident even if it then holds a single block. With the threads of a transactor, the resident size would
/// grow for half an hour under a constant load. This does not suit a peer server, whose queries reuse large buffers.
#[allow(unsafe_code)]
pub fn purge_immediately(limit_bytes: u64) {
    if limit_bytes < HUGE_PAGES_FROM_BYTES {
        // SAFETY: the function takes no pointers, and stores the value atomically.
        unsafe { mi_option_set_default(mi_option_arena_purge_immediate_size, MEDIUM_PAGE_KIB) }
    }
}
