//! The word indexes of a layer. Searches extend them, so a layer that is never searched has none.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use rustc_hash::FxHashMap;

use super::LayerView;
use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::value::ValueRef;
use crate::text::index::{Document, WordIndex};

/// Other searches of the attribute wait while at most about this many bytes of strings and events are indexed.
const STEP_BYTES: usize = 256 << 10;

/// The index of each attribute that has been searched.
#[derive(Debug, Default)]
pub(crate) struct LayerWords(Mutex<FxHashMap<AttrId, Arc<RwLock<IndexedEvents>>>>);

/// The strings of one attribute in the events below `end`.
#[derive(Debug, Default)]
struct IndexedEvents {
    index: WordIndex,
    end: u32,
}

impl LayerView {
    /// Calls `read` with an index of the texts of `a`. It has all visible events, and possibly later ones. If `check` ends
    /// the search, the work so far is kept.
    pub(crate) fn with_words<R>(
        &self,
        a: AttrId,
        check: &dyn Fn() -> Result<()>,
        read: impl FnOnce(&WordIndex) -> Result<R>,
    ) -> Result<R> {
        let shared =
            self.layer.words.0.lock().unwrap_or_else(PoisonError::into_inner).entry(a).or_default().clone();
        loop {
            let indexed = shared.read().unwrap_or_else(PoisonError::into_inner);
            if indexed.end >= self.end {
                return read(&indexed.index);
            }
            drop(indexed);
            check()?;
            self.extend(a, &mut shared.write().unwrap_or_else(PoisonError::into_inner));
        }
    }

    fn extend(&self, a: AttrId, indexed: &mut IndexedEvents) {
        let mut bytes = 0;
        while indexed.end < self.end && bytes < STEP_BYTES {
            let event = &self.layer.events()[indexed.end as usize];
            if event.a() == a.0
                && let ValueRef::String(text) = event.v()
            {
                let document =
                    Document::new(event.e, text, self.layer.t_offset + u64::from(event.t), event.added());
                indexed.index.add(Document { unkept: event.unkept(), ..document }, text);
                bytes += text.len();
            }
            (indexed.end, bytes) = (indexed.end + 1, bytes + 1);
        }
    }
}
