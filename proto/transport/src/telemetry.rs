//! Logs and metrics of a process.
//!
//! [`metrics`] defines and formats Prometheus metrics, `init` sets up logging, and [`writer`] writes to standard error
//! and standard output without blocking the caller.

#[cfg(feature = "server")]
mod logging;
pub mod metrics;
pub mod writer;

#[cfg(feature = "server")]
pub use logging::{LogFormat, init};
