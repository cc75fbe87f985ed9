//! Process support: configuration, runtimes, supervised tasks, signals and exit codes.
//!
//! [`settings`] combines the configuration file, the environment and flags. [`runtime`] starts tokio runtimes,
//! [`tasks`] supervises the tasks that a process depends on, `memory` measures its size, `progress` detects stalled
//! resources, `repoll` saves wakeups of threads, and `run` is the body of a server's `main`.

#[cfg(any(feature = "ca", feature = "listener"))]
pub(crate) mod host;
#[cfg(feature = "listener")]
mod lifecycle;
#[cfg(feature = "listener")]
pub mod memory;
#[cfg(feature = "listener")]
pub(crate) mod progress;
pub(crate) mod repoll;
pub mod runtime;
pub mod settings;
pub mod tasks;

#[cfg(feature = "listener")]
pub use lifecycle::{Signals, Stop, ended, run};
