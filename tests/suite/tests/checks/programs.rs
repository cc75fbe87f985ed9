//! Compiles the Rust programs that the manual of 0.3.0 shows. The tests of the current manual run their successors.

#![allow(dead_code, unused_variables, clippy::all, reason = "they are only compiled, as they were printed")]

#[path = "../../../compatibility/programs/contract.rs"]
mod contract;
#[path = "../../../compatibility/programs/functions.rs"]
mod functions;
#[path = "../../../compatibility/programs/live.rs"]
mod live;
#[path = "../../../compatibility/programs/notes.rs"]
mod notes;
#[path = "../../../compatibility/programs/replica.rs"]
mod replica;
#[path = "../../../compatibility/programs/serializable.rs"]
mod serializable;
#[path = "../../../compatibility/programs/signup.rs"]
mod signup;
#[path = "../../../compatibility/programs/structs.rs"]
mod structs;
#[path = "../../../compatibility/programs/traces.rs"]
mod traces;
