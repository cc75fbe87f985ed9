//! Query execution: passes batches of rows through the steps of a plan.
//!
//! Reading order: [`budget`] (resource limits), [`meter`] (measurements), [`context`] (shared state), [`nested`]
//! (nested queries), [`paced`] (cancellation checks) and [`pipeline`], followed by the steps: [`lookup`], [`join`],
//! [`condition_join`], [`row_steps`], [`exists`], [`union`], [`left_join`], [`closure`] and [`fixpoint`]. [`resources`] are shared by all queries of a
//! process. [`parallel`] distributes one query across cores, using [`shared_tables`] and [`crew_memory`].

mod adjacency_lists;
pub(crate) mod budget;
pub(crate) mod closure;
mod condition_join;
pub(crate) mod context;
mod crew_memory;
pub(crate) mod exists;
mod failures;
pub(crate) mod fixpoint;
pub(crate) mod intersection;
pub(crate) mod join;
mod left_join;
pub(crate) mod lookup;
pub(crate) mod meter;
pub(crate) mod nested;
pub(crate) mod paced;
pub(crate) mod parallel;
pub(crate) mod pipeline;
pub(crate) mod range_join;
mod regrouping;
mod reorder;
pub(crate) mod resources;
pub(crate) mod row_steps;
pub(crate) mod shared_tables;
pub(crate) mod union;
mod window;
