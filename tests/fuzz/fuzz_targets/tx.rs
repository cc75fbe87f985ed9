//! The target `tx` of tests/suite/tests/checks/fuzz/targets.rs for libFuzzer.
#![no_main]
#![allow(dead_code)]

#[path = "../../suite/tests/checks/fuzz/targets.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::tx(bytes));
