//! What those who run a cluster rely on: who may do what, what processes tell of themselves, and the commands that look
//! after configurations and machines.

#[path = "operations/commands.rs"]
mod commands;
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
// Of it only the executable is used here.
#[allow(dead_code)]
#[path = "cluster/server.rs"]
mod server;
