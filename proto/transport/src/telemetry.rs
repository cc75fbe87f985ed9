//! Logs, metrics and traces of a process.
//!
//! [`metrics`] defines and formats Prometheus metrics, `logging` sets up the log, `traces` exports spans, `audit`
//! records requests, and [`writer`] writes output without blocking the caller.

#[cfg(feature = "server")]
pub(crate) mod audit;
#[cfg(feature = "server")]
pub(crate) mod https;
#[cfg(feature = "server")]
pub mod logging;
pub mod metrics;
#[cfg(feature = "server")]
pub mod traces;
pub mod writer;

#[cfg(feature = "server")]
pub use logging::{LogFormat, init};
