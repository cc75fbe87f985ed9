//! What a database *is*: values, datoms, schema, indexes, segments, the database value, and transactions.
//!
//! What it is not: it knows no socket, clock or source of randomness; instants and ids come in as parameters, segments
//! come through a synchronous port. Called by the query engine, the peer library and the transactors.
//!
//! The modules are layers. From the ground up:
//!
//! | layer | |
//! |---|---|
//! | `datoms` | what a fact is, in memory and in bytes |
//! | [`transaction`] | one decided transaction |
//! | [`schema`] | what transactions declare, and what every database begins with |
//! | `excision` | what an excision takes |
//! | `attribute_columns` | one attribute laid out to be read fast |
//! | `novelty` | facts since the last index |
//! | [`segment`] | facts at rest |
//! | `sources` | all that one value reads |
//! | `scan` | sources read as one |
//! | [`database`] | the value that users hold |
//! | [`identify`], [`build`](mod@build), [`tx`], [`components`] | what is done with it: naming entities, indexing, writing, taking parts |

mod attribute_columns;
pub mod build;
pub mod components;
pub mod database;
mod datoms;
mod excision;
pub mod identify;
mod novelty;
mod scan;
pub mod schema;
pub mod segment;
mod sources;
pub mod transaction;
pub mod tx;

pub use datoms::{column, datom, form, id, lineage, order, range, split_mix, value};
pub use schema::bootstrap;
pub use transaction as log;

pub use annals_edn::{Code, Error, Keyword, Kind, Symbol};
pub use column::{Column, TextColumn};
pub use database::{Db, Dense, Filter, Scan, VisibleAttribute};
pub use datom::{Datom, DatomRef};
pub use datoms::decimal::{Decimal, DecimalColumn, nearest_double};
pub use datoms::identity::{Incarnation, Options, Point, View};
pub use datoms::packed_column::PackedColumn;
pub use id::{AttrId, EntityId, Partition, T};
pub use lineage::Lineage;
pub use order::Index;
pub use range::{Batch, Columns, Key, PackedBatch, PackedProbe, Probe, Range};
pub use schema::{Attribute, Cardinality, Schema, Unique};
pub use transaction::{TxBody, TxHead};
pub use tx::{Call, Context, Fuel, Function, Functions, Limits, NoFunctions, transact};
pub use value::{Value, ValueRef, ValueType};

/// What every read and write of this crate answers.
pub type Result<T, E = Error> = std::result::Result<T, E>;
