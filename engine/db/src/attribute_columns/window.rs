//! Determines which events of a fact are visible in a view.

use std::cmp::Ordering;

use smallvec::SmallVec;

use crate::datoms::compact_sort::CompactSort;

/// The inclusive range of transactions that a view covers, and whether retractions are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// the first visible t
    pub(crate) lo: u64,
    /// the last visible t
    pub(crate) hi: u64,
    /// return raw assertions and retractions
    pub(crate) history: bool,
    /// the last t to read: `hi`, or the basis if later events may hide earlier ones
    pub(crate) read: u64,
    /// an interval may have been closed without keeping history, so facts must be checked individually
    pub(crate) careful: bool,
    /// the last t whose events in the trees count; if the trees have later ones, the window is careful
    pub(crate) stored: u64,
}

/// The inclusive range of t that is visible in a layer, relative to the layer's base t.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LayerWindow {
    pub(crate) lo: u32,
    pub(crate) hi: u32,
    /// the last t to read
    pub(crate) read: u32,
}

/// An assertion or retraction of a fact, without the `[e a v]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FactEvent {
    pub(crate) t: u64,
    pub(crate) added: bool,
    /// closes an interval whose history is not kept
    pub(crate) unkept: bool,
}

/// The events of one fact.
pub(crate) type FactHistory = SmallVec<FactEvent, 4>;

impl Window {
    pub(crate) fn shows(&self, t: u64) -> bool {
        self.lo <= t && t <= self.hi
    }

    /// Reduces the events of one fact to the visible ones, in index order: newest first, and within one t the
    /// retraction first. Outside history views, at most one assertion remains.
    pub(crate) fn net(&self, marks: &mut FactHistory) {
        marks.compact().sort_unstable_by(in_index);
        marks.dedup();
        hide_unkept(marks);
        marks.retain(|mark| self.shows(mark.t));
        if !self.history {
            // Within one t, the assertion takes effect after the retraction.
            let newest = marks.first().map(|mark| mark.t);
            let holds = marks.iter().find(|mark| Some(mark.t) == newest && mark.added).copied();
            marks.clear();
            marks.extend(holds);
        }
    }
}

fn in_index(x: &FactEvent, y: &FactEvent) -> Ordering {
    y.t.cmp(&x.t).then(x.added.cmp(&y.added))
}

/// Drops the intervals whose history is not kept. In newest-first order, an interval is a retraction followed by its
/// assertion. A fact that is retracted and asserted at the same t is retracted first.
///
/// Two assertions in a row are both dropped. The earlier one was excised, and the writer had adopted a root without it.
fn hide_unkept(marks: &mut FactHistory) {
    if !marks.iter().any(|mark| mark.unkept) {
        return;
    }
    marks.compact().sort_unstable_by(|x, y| y.t.cmp(&x.t).then(y.added.cmp(&x.added)));
    let mut hiding = false;
    marks.retain(|mark| {
        if !mark.added {
            hiding = mark.unkept;
        }
        !hiding
    });
    marks.compact().sort_unstable_by(in_index);
}
