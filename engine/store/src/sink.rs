//! Writes the segments of an index job to a backend, and protects them from garbage collection until the job ends.

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;

use crate::Result;
use crate::collect::Writing;
use crate::traffic::{Event, happened};

/// Writes segments to a store.
pub struct Sink<'a> {
    into: Box<dyn SegmentSink + 'a>,
    /// protects the written segments from garbage collection
    _writing: Writing<'a>,
}

impl<'a> Sink<'a> {
    pub(crate) fn new(into: Box<dyn SegmentSink + 'a>, writing: Writing<'a>) -> Sink<'a> {
        Sink { into, _writing: writing }
    }
}

impl SegmentSink for Sink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.into.put(hash, stored).inspect(|()| happened(Event::Written, 1))
    }

    fn is_local(&self) -> bool {
        self.into.is_local()
    }

    fn flush(&mut self) -> Result<()> {
        self.into.flush()
    }
}
