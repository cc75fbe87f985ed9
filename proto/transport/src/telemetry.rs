//! Logs, metrics and traces of a process.
//!
//! [`metrics`] defines and formats Prometheus metrics, `logging` sets up the log, `traces` exports spans, and
//! [`writer`] writes to standard error and standard output without blocking the caller.

#[cfg(feature = "server")]
pub mod logging;
pub mod metrics;
#[cfg(feature = "server")]
pub mod traces;
pub mod writer;

#[cfg(feature = "server")]
pub use logging::{LogFormat, init};
