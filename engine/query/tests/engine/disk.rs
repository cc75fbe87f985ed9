//! An in-memory spill disk.

use std::io::{self, Cursor};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_query::{SpillFile, SpillSpace};

/// Counts the files that were made.
#[derive(Clone, Default)]
pub(crate) struct Disk(pub Arc<AtomicUsize>);

impl SpillSpace for Disk {
    fn create(&self) -> io::Result<Box<dyn SpillFile>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(Cursor::new(Vec::new())))
    }
}
