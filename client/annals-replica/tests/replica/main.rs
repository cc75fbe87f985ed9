//! Tests of the state machine against a model of the server, the store and the driver.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "the helpers are tests too")]

mod compatibility;
mod components;
mod conflicts;
mod drafts;
mod generated;
mod history;
mod lineage;
mod model;
mod network;
mod organizations;
mod records;
mod rejections;
mod results;
mod simulation;
mod transactions;
