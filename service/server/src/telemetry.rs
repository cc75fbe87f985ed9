//! Logs, metrics and traces of a process.
//!
//! [`metrics`] defines and formats Prometheus metrics, `logging` sets up the log, `traces` exports spans, `audit`
//! records requests, and [`writer`] writes output without blocking the caller.

pub(crate) mod audit;
pub(crate) mod https;
pub mod logging;
pub mod metrics;
pub mod traces;
pub mod writer;

pub use logging::{LogFormat, init};
