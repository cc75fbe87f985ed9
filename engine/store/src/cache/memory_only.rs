//! Reads on a thread that must not block.

use std::cell::Cell;
use std::marker::PhantomData;

use annals_edn::{Code, Error};

use crate::Result;

thread_local! {
    /// Set while a [`MemoryOnly`] exists, to whether a segment was missed.
    static MISSED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// While this exists, the reads of this thread fail instead of fetching a segment that is not in memory.
pub struct MemoryOnly(PhantomData<*const ()>);

impl MemoryOnly {
    /// Begins such a period. Periods must not be nested.
    #[must_use]
    pub fn begin() -> MemoryOnly {
        MISSED.set(Some(false));
        MemoryOnly(PhantomData)
    }

    /// Whether a read has failed in the current period of this thread. Its caller may have ignored the error.
    #[must_use]
    pub fn has_missed() -> bool {
        MISSED.get() == Some(true)
    }

    pub(super) fn is_active() -> bool {
        MISSED.get().is_some()
    }

    pub(super) fn check_fetch() -> Result<()> {
        if !MemoryOnly::is_active() {
            return Ok(());
        }
        MISSED.set(Some(true));
        Err(Error::new(Code::SegmentUnavailable, "the segment is not in memory"))
    }
}

impl Drop for MemoryOnly {
    fn drop(&mut self) {
        MISSED.set(None);
    }
}
