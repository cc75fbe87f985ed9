//! Determines which events of a fact are visible in a view.

use std::cmp::Ordering;

use smallvec::SmallVec;

/// The transactions a view looks at, both ends inclusive, and whether it nets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// the first t shown
    pub(crate) lo: u64,
    /// the last t shown
    pub(crate) hi: u64,
    /// assertions and retractions as they are
    pub(crate) history: bool,
    /// the t up to which events are read: `hi`, or the basis where later events may hide earlier ones
    pub(crate) read: u64,
    /// some interval may have ended without history: facts must be judged one by one
    pub(crate) careful: bool,
}

/// The t that a view shows of a layer, relative to its base, both inclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LayerWindow {
    pub(crate) lo: u32,
    pub(crate) hi: u32,
    /// up to where events are read
    pub(crate) read: u32,
}

/// One event of a fact: everything about it but the fact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FactEvent {
    pub(crate) t: u64,
    pub(crate) added: bool,
    /// ends an interval that may not be shown
    pub(crate) unkept: bool,
}

/// The events of one fact.
pub(crate) type FactHistory = SmallVec<[FactEvent; 4]>;

impl Window {
    pub(crate) fn shows(&self, t: u64) -> bool {
        self.lo <= t && t <= self.hi
    }

    /// The events of one fact that this view shows, in index order: newest first, at one t the retraction first. A
    /// netting view shows at most one, an assertion.
    pub(crate) fn net(&self, marks: &mut FactHistory) {
        marks.sort_unstable_by(in_index);
        marks.dedup();
        hide_unkept(marks);
        marks.retain(|mark| self.shows(mark.t));
        if !self.history {
            // At one t the assertion is the later of the two.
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

/// Drops the intervals whose end was not kept. From the newest to the oldest an interval is a retraction and the
/// assertion after it; what is retracted and asserted at one t is retracted first.
fn hide_unkept(marks: &mut FactHistory) {
    if !marks.iter().any(|mark| mark.unkept) {
        return;
    }
    marks.sort_unstable_by(|x, y| y.t.cmp(&x.t).then(y.added.cmp(&x.added)));
    let mut hiding = false;
    marks.retain(|mark| {
        if !mark.added {
            hiding = mark.unkept;
            return !hiding;
        }
        !std::mem::take(&mut hiding)
    });
    marks.sort_unstable_by(in_index);
}
