//! Process support: configuration, runtimes, supervised tasks, signals and exit codes.
//!
//! [`settings`] combines the configuration file, the environment and flags. [`runtime`] starts tokio runtimes,
//! [`tasks`] supervises the tasks that a process depends on, `memory` measures its size, and `run` is the body of a
//! server's `main`.

#[cfg(feature = "server")]
mod lifecycle;
#[cfg(feature = "server")]
pub mod memory;
pub mod runtime;
pub mod settings;
pub mod tasks;

#[cfg(feature = "server")]
pub use lifecycle::{Signals, Stop, ended, run};
