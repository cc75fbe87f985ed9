//! Process support: configuration, runtimes, supervised tasks, signals and exit codes.
//!
//! [`settings`] combines the configuration file, the environment and flags. [`runtime`] starts tokio runtimes,
//! [`tasks`] supervises the tasks that a process depends on, and `run` is the body of a server's `main`.

#[cfg(feature = "server")]
mod lifecycle;
pub mod runtime;
pub mod settings;
pub mod tasks;

#[cfg(feature = "server")]
pub use lifecycle::{Signals, Stop, ended, run};
