//! End-to-end tests with real processes: `annals dev` and its components under crashes, partitions and invalid use.
//!
//! Every test starts its own servers on free ports in a temporary directory, and kills them when it ends.

#[path = "cluster/access_commands.rs"]
mod access_commands;
#[path = "cluster/activity.rs"]
mod activity;
#[path = "cluster/backups.rs"]
mod backups;
#[path = "cluster/bad_input.rs"]
mod bad_input;
#[path = "cluster/callers.rs"]
mod callers;
#[path = "cluster/causes.rs"]
mod causes;
#[path = "cluster/compatibility.rs"]
mod compatibility;
#[path = "cluster/conformance.rs"]
mod conformance;
#[path = "cluster/contract.rs"]
mod contract;
#[path = "cluster/copies.rs"]
mod copies;
#[path = "cluster/dev_settings.rs"]
mod dev_settings;
#[path = "cluster/durability.rs"]
mod durability;
#[path = "cluster/excisions.rs"]
mod excisions;
#[path = "cluster/explaining.rs"]
mod explaining;
#[path = "cluster/failover.rs"]
mod failover;
#[path = "cluster/files.rs"]
mod files;
#[path = "cluster/finalizing.rs"]
mod finalizing;
#[path = "cluster/following.rs"]
mod following;
#[path = "cluster/guides.rs"]
mod guides;
#[path = "cluster/imports.rs"]
mod imports;
#[path = "cluster/key_pairs.rs"]
mod key_pairs;
#[path = "cluster/library.rs"]
mod library;
#[path = "cluster/lifecycle.rs"]
mod lifecycle;
#[path = "cluster/limits.rs"]
mod limits;
#[path = "cluster/live.rs"]
mod live;
#[path = "cluster/load.rs"]
mod load;
#[path = "cluster/old_programs.rs"]
mod old_programs;
#[path = "cluster/outages.rs"]
mod outages;
#[path = "cluster/outputs.rs"]
mod outputs;
#[path = "cluster/overload.rs"]
mod overload;
#[path = "cluster/partitions.rs"]
mod partitions;
#[path = "cluster/policies.rs"]
mod policies;
#[path = "cluster/publishing.rs"]
mod publishing;
#[path = "cluster/reindexing.rs"]
mod reindexing;
#[path = "cluster/repl.rs"]
mod repl;
#[path = "cluster/replicas.rs"]
mod replicas;
#[path = "cluster/round_trips.rs"]
mod round_trips;
#[path = "cluster/sealed_tokens.rs"]
mod sealed_tokens;
#[path = "cluster/server.rs"]
mod server;
#[path = "cluster/speculation.rs"]
mod speculation;
#[path = "cluster/storage.rs"]
mod storage;
#[path = "cluster/streams.rs"]
mod streams;
#[path = "cluster/upgrade.rs"]
mod upgrade;
#[path = "cluster/values.rs"]
mod values;
#[path = "cluster/walks.rs"]
mod walks;
#[path = "cluster/wire.rs"]
mod wire;
#[path = "cluster/writing.rs"]
mod writing;
