//! Tests of the query engine through its public API: prepare, run, resume and cancel.

#[path = "engine/beyond.rs"]
mod beyond;
#[path = "engine/business.rs"]
mod business;
#[path = "engine/cancel.rs"]
mod cancel;
#[path = "differential/disk.rs"]
mod disk;
#[path = "engine/equal.rs"]
mod equal;
#[path = "engine/errors.rs"]
mod errors;
#[path = "engine/exists.rs"]
mod exists;
#[path = "engine/explain.rs"]
mod explain;
#[path = "engine/few.rs"]
mod few;
#[path = "engine/governed.rs"]
mod governed;
#[path = "engine/graphs.rs"]
mod graphs;
#[path = "engine/higher_order.rs"]
mod higher_order;
#[path = "engine/large.rs"]
mod large;
#[path = "engine/lookups.rs"]
mod lookups;
#[path = "engine/money.rs"]
mod money;
#[path = "engine/names.rs"]
mod names;
#[path = "engine/nested.rs"]
mod nested;
#[path = "engine/orders.rs"]
mod orders;
#[path = "engine/pages.rs"]
mod pages;
#[path = "engine/plans.rs"]
mod plans;
#[path = "engine/policies.rs"]
mod policies;
#[path = "engine/policy_feed.rs"]
mod policy_feed;
#[path = "engine/policy_model.rs"]
mod policy_model;
#[path = "engine/policy_safety.rs"]
mod policy_safety;
#[path = "differential/random.rs"]
mod random;
#[path = "engine/refusals.rs"]
mod refusals;
#[path = "engine/reports.rs"]
mod reports;
#[path = "engine/rewrites.rs"]
mod rewrites;
#[path = "engine/rules.rs"]
mod rules;
#[path = "engine/samples.rs"]
mod samples;
#[path = "engine/shapes.rs"]
mod shapes;
#[path = "engine/spread.rs"]
mod spread;
#[path = "engine/stream.rs"]
mod stream;
#[path = "engine/support.rs"]
mod support;
#[path = "engine/views.rs"]
mod views;
