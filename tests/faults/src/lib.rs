//! Fault injection into real processes: a cluster of network namespaces, clients that record their responses, and a
//! checker for the recorded history.
//!
//! The environment is [`namespace`] (isolation), [`network`] (hosts and partitions), [`names`] (name servers), [`wire`]
//! (unreliable links), [`shim`] (disk and clock faults), [`cluster`] (certificates, configuration and processes) and
//! [`fault`]. The clients are [`script`], [`load`] and [`tenants`], and they record a [`history`]. [`mod@check`] validates
//! it, [`plant`] tests the checker, and [`porcupine`] is an independent checker. [`scenario`] has the named tests, and
//! [`partial`] the table of partial faults, which also measures their effect.

// What a run does and finds is told to whoever started it.
#![allow(clippy::print_stdout, clippy::print_stderr)]

pub mod check;
pub mod cluster;
pub mod fault;
pub mod history;
pub mod load;
pub mod names;
pub mod namespace;
pub mod network;
pub mod partial;
pub mod plant;
pub mod porcupine;
pub mod scenario;
pub mod script;
pub mod shim;
pub mod tenants;
pub mod wire;
