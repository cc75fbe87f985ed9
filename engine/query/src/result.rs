//! Builds the result from rows: sorting, grouping, offset and limit, and the shape that `:find` specifies.
//!
//! Reading order: [`shape`] (properties derived from the query and plan), [`rows`] (the result stream), [`builder`]
//! (sorting), [`group`] (aggregates), [`early_distinct`] (an optimization) and [`shaper`] (rows as
//! EDN). Rows that cannot be streamed are buffered in a [`collector`] or [`on_disk`].

pub(crate) mod builder;
pub(crate) mod collector;
pub(crate) mod early_distinct;
pub(crate) mod group;
pub(crate) mod on_disk;
pub(crate) mod rows;
pub(crate) mod shape;
pub(crate) mod shaper;
