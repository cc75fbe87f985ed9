//! Tests that start no server: the conformance cases on the engine, fuzzing, the manual and the structure of the code.

mod configuration;
mod conformance;
mod docs;
mod fuzz;
mod programs;
mod relevance;
mod tidy;
