//! Tests of the state machine against a model of the server, the store and the driver.

mod compatibility;
mod drafts;
mod history;
mod model;
mod records;
mod simulation;
mod transactions;
