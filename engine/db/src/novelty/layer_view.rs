//! The part of a layer that is visible to one database value and its view.

use std::sync::Arc;

use super::{Event, Layer, SortedRun};
use crate::attribute_columns::{LayerWindow, Window};

/// The part of a layer that is visible to one database value.
#[derive(Clone)]
pub(crate) struct LayerView {
    pub(crate) layer: Arc<Layer>,
    /// one past the last visible event
    pub(crate) end: u32,
    /// the last visible t
    pub(crate) upto: u64,
}

impl LayerWindow {
    /// `None` when no event of the layer is read.
    pub(crate) fn of(window: &Window, held: &LayerView) -> Option<LayerWindow> {
        let relative = |t: u64| u32::try_from(t.min(held.upto) - held.layer.t_offset).unwrap_or(u32::MAX);
        if window.read < held.layer.t_offset || window.lo > held.upto {
            return None;
        }
        let lo = u32::try_from(window.lo.saturating_sub(held.layer.t_offset)).unwrap_or(u32::MAX);
        let hi = if window.hi < held.layer.t_offset { 0 } else { relative(window.hi) };
        Some(LayerWindow { lo, hi, read: relative(window.read) })
    }

    pub(crate) fn shows(&self, event: &Event) -> bool {
        self.lo <= event.t && event.t <= self.hi
    }

    /// True if every event of `run` is visible.
    pub(crate) fn covers(&self, run: &SortedRun) -> bool {
        self.lo <= run.t_min && run.t_max <= self.hi
    }
}
