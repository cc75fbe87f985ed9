//! Tests for operators' features: access control, metrics, recovery, and the configuration and diagnostic commands.

#[path = "operations/access_table.rs"]
mod access_table;
#[path = "operations/commands.rs"]
mod commands;
#[path = "operations/follow.rs"]
mod follow;
#[path = "operations/live_streams.rs"]
mod live_streams;
#[path = "operations/metrics.rs"]
mod metrics;
#[path = "operations/plant.rs"]
mod plant;
#[path = "operations/recovery.rs"]
mod recovery;
#[path = "operations/rights.rs"]
mod rights;
#[path = "operations/stores.rs"]
mod stores;
#[path = "operations/tracing.rs"]
mod tracing;
// Of it only the executable is used here.
#[allow(dead_code)]
#[path = "cluster/server.rs"]
mod server;
