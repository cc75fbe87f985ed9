//! The gRPC API in Rust: the types generated from `proto/annals/v1`, and conversions between them and the domain types,
//! one per file. This is the only crate that uses prost. It does not use sockets or TLS.
//!
//! Modules: [`error`] (errors as gRPC statuses), [`error_location`] (the position of an error in a request),
//! [`maybe_applied`] and `outcome` (retried requests), [`sizes`] (response size limits), [`footprint`] (the memory of parsed
//! requests), [`lag`] (replication lag), [`confirmation`] (quorums for reads), [`value`] (EDN as protobuf values),
//! `encode` (faster encoding of nested values), [`rows`] (reading chunks), [`services`] (service and method names) and [`v1`] (generated code,
//! checked in so that the build needs no protobuf compiler). The feature `db` adds [`db`] (database values, columns and
//! datoms). The thin client builds without it. The default feature `grpc` adds the services and everything else that
//! needs tonic. The WebAssembly module builds without it.
//!
//! This crate is internal to Annals: its items can change in any release.

pub mod confirmation;
#[cfg(feature = "db")]
pub mod db;
mod encode;
pub mod error;
pub mod error_location;
#[cfg(feature = "grpc")]
pub mod feed;
pub mod footprint;
pub mod lag;
#[cfg(feature = "grpc")]
pub mod maybe_applied;
mod outcome;
pub mod rows;
pub mod services;
pub mod sizes;
pub mod v1;
pub mod value;

#[cfg(feature = "db")]
pub use db::{datoms::datoms_with_idents, encoded_forms::decode_tx_data};
pub use encode::{Encode, encode_values};
pub use error::{decode_error, encode_error};
#[cfg(feature = "grpc")]
pub use error::{from_status, is_broken, may_have_acted, to_status};
pub use lag::fill_lag;
#[cfg(feature = "grpc")]
pub use maybe_applied::MaybeApplied;
pub use outcome::{as_final, in_doubt, is_final, is_undecided, unless_final};
pub use prost::Message;
pub use rows::{Cell, Rows};
pub use services::{method_names, service_names};
pub use value::vector::{convert_vectors, vector};
