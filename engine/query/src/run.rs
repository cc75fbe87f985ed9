//! Running: batches of rows through the steps of a plan.
//!
//! Reading order: [`budget`] what a run may use, [`meter`] what it takes, [`context`] what it reads, [`nested`] queries
//! within it, [`paced`] many rows in pieces, [`pipeline`] pipelines; then the steps: [`lookup`], [`join`], [`row_steps`],
//! [`exists`], [`union`], [`closure`], [`fixpoint`]. [`resources`] are what a process lends to all runs; [`parallel`]
//! spreads one over its cores, with [`shared_tables`].

pub(crate) mod budget;
pub(crate) mod closure;
pub(crate) mod context;
pub(crate) mod exists;
pub(crate) mod fixpoint;
pub(crate) mod join;
pub(crate) mod lookup;
pub(crate) mod meter;
pub(crate) mod nested;
pub(crate) mod paced;
pub(crate) mod parallel;
pub(crate) mod pipeline;
pub(crate) mod resources;
pub(crate) mod row_steps;
pub(crate) mod shared_tables;
pub(crate) mod union;
