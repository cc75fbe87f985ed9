//! Logs, metrics and traces of a process.
//!
//! [`metrics`] defines and formats Prometheus metrics, `logging` sets up the log, `traces` exports spans, `audit`
//! records requests, and [`writer`] writes output without blocking the caller. [`secrets`] keeps keys out of all
//! messages, and `pem` reads certificates and keys for the trace exporter and the layers above.

#[cfg(feature = "listener")]
pub(crate) mod audit;
#[cfg(feature = "listener")]
pub(crate) mod https;
#[cfg(feature = "listener")]
pub mod logging;
pub mod metrics;
pub(crate) mod pem;
pub mod secrets;
#[cfg(feature = "listener")]
pub mod traces;
pub mod writer;

#[cfg(feature = "listener")]
pub use logging::{LogFormat, init};
