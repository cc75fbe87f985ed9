//! Generated from `proto/annals/v1/*.proto`. Do not edit the generated code. `tests/generated.rs` checks that it is
//! current, and regenerates it if `ANNALS_REGENERATE=1` is set.

#![allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, clippy::unwrap_used, rustdoc::all)]

include!("generated/annals.v1.rs");

/// The encoded `FileDescriptorSet` of all files, for reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/annals.v1.bin");
