//! Query planning: converts a validated query to its logical form, and the logical form to steps.
//!
//! Reading order: [`logical`] (the logical form), [`statistics`] (cardinality estimates), [`steps`] (the physical
//! plan), [`search`] (join ordering) and [`result_order`] (the required order of the result).

pub(crate) mod logical;
pub(crate) mod result_order;
pub(crate) mod search;
pub(crate) mod statistics;
pub(crate) mod steps;
