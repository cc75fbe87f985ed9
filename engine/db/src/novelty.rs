//! Novelty: the datoms newer than the index root, as an append-only arena of events in log order.
//!
//! Each generation has one arena, shared by all values on the timeline, and each index has a few sorted runs of
//! positions into it. Retractions are not applied to the arena, and a snapshot does not copy it: a value sees the
//! events with `t <= basis`. Only the database value uses this module. The memory is freed when the last value of the
//! generation is dropped. No operation can fail.

pub(crate) mod event;
pub(crate) mod fold_cache;
pub(crate) mod fold_changes;
pub(crate) mod key_filter;
pub(crate) mod layer;
pub(crate) mod layer_view;
pub(crate) mod maintainer;
pub(crate) mod newest;
pub(crate) mod prefix;
pub(crate) mod run;
pub(crate) mod run_columns;
pub(crate) mod sorted;
mod words;

pub(crate) use event::{Event, EventFlags, SeekKey};
pub(crate) use key_filter::KeyHash;
pub(crate) use layer::Layer;
pub(crate) use layer_view::LayerView;
pub(crate) use run::SortedRun;
pub(crate) use sorted::Tuning;

/// The arena. Positions are `u32`, assigned in order by the thread that holds the layer's `tip` lock.
pub(crate) type Events = boxcar::Vec<Event>;
