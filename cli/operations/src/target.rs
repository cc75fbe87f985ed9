//! The options that select a cluster or stores, as pairs of a name and a value.

use std::time::Duration;

/// How long a command waits before it exits for an index job that its transactions have started.
pub const INDEX_WAIT: Duration = Duration::from_secs(600);

/// Whether `target` selects only stores.
pub fn is_standalone(target: &[(&str, String)]) -> bool {
    !target.is_empty() && target.iter().all(|(option, _)| *option == "--store")
}
