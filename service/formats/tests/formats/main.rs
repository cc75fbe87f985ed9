//! Tests of the formats: seeded round trips, limits, error messages, and vectors from other implementations.

mod cells;
mod edn_limit;
mod json_errors;
mod json_round_trips;
mod json_values;
mod random;
mod transit;

use annals_edn::{Edn, read_one};

fn edn(text: &str) -> Edn {
    read_one(text).expect(text)
}

fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).expect("the output is UTF-8")
}
