//! Process support: memory, supervised tasks, signals and exit codes.
//!
//! [`tasks`] supervises the tasks that a process depends on, [`memory`] measures its size, `progress` detects stalled
//! resources, and [`run`] is the body of a server's `main`.

mod lifecycle;
pub mod memory;
pub(crate) mod progress;
pub mod tasks;

pub use lifecycle::{Signals, Stop, ended, run};
