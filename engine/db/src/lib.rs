//! The database engine: values, datoms, schema, indexes, segments, database values and transactions.
//!
//! This crate does not use sockets, clocks or randomness. Instants and ids are passed as parameters, and segments are
//! read through a synchronous port. It is used by the query engine, the peer library and the transactors.
//!
//! The modules are layers, from lowest to highest:
//!
//! | Layer | Contents |
//! |---|---|
//! | `datoms` | In-memory and binary representation of facts |
//! | [`text`] | Words, searches, inverted indexes and scores |
//! | [`reads`] | Read sets |
//! | [`transaction`] | An evaluated transaction |
//! | [`schema`] | The declared schema and the bootstrap schema |
//! | `excision` | The data that an excision removes |
//! | `attribute_columns` | A read-optimized layout of one attribute |
//! | `novelty` | Facts since the last index job |
//! | [`segment`] | Stored facts |
//! | `sources` | All data sources of one database value |
//! | `scan` | Merged scans over the sources |
//! | [`database`] | The public database value |
//! | [`layout`] | The other files of a store, and the rules for reading them |
//! | [`identify`], `notation`, [`build`](mod@build), [`tx`], [`components`] | Operations on a database value |
//!
//! This crate is internal to Annals: its items can change in any release.

mod attribute_columns;
pub mod build;
pub mod components;
pub mod database;
mod datoms;
mod excision;
pub mod identify;
pub mod layout;
mod notation;
mod novelty;
pub mod reads;
mod scan;
pub mod schema;
pub mod segment;
mod sources;
#[cfg(test)]
mod tests;
pub mod text;
mod thread_safe;
pub mod transaction;
pub mod tx;
pub mod varint;

pub use datoms::{column, datom, form, id, lineage, order, range, split_mix, value};
pub use schema::bootstrap;
pub use transaction as log;

pub use annals_edn::{Code, Error, Keyword, Kind, Symbol};
pub use build::build_replayed;
pub use build::bulk::{Loader, Scratch};
pub use column::{Column, TextColumn};
pub use database::entity_scans::{ranges_ahead, scan_entities};
pub use database::filtered_scan::{never_retracts, scan_in_any_order, scan_log, to_the_end};
pub use database::log_ahead::LogAhead;
pub use database::log_scan::{LogSelection, Transactions, log_size};
pub use database::recording::{shorten_to_page, unrecorded};
pub use database::search::SearchScope;
pub use database::{Actor, Db, Dense, Filter, Scan, VisibleAttribute};
pub use datom::{Datom, DatomRef};
pub use datoms::compact_sort::{CompactSort, IndirectSort};
pub use datoms::decimal::{Decimal, DecimalColumn, nearest_double};
pub use datoms::id_index::IdIndex;
pub use datoms::identity::{Incarnation, Options, Point, View};
pub use datoms::mark::Mark;
pub use datoms::packed_column::PackedColumn;
pub use datoms::upgrade::Upgrade;
pub use id::{AttrId, EntityId, Partition, T};
pub use lineage::Lineage;
pub use notation::intended_literal;
pub use novelty::fold_cache::limit_column_caches;
pub use order::Index;
pub use range::{Batch, Columns, Direction, Key, PackedBatch, PackedProbe, Probe, Range};
pub use scan::ranges_ahead::RangesAhead;
pub use schema::references::reference_property;
pub use schema::{Attribute, Cardinality, Schema, Unique};
pub use segment::attempt::{
    Attempts, attempt_has_missed, fetches_started, in_series, outside_attempt, overlapped,
};
pub use segment::attempt::{attempted, unless_missed};
pub use segment::simulated::SimulatedRemote;
pub use segment::succession::{Succession, leaves_of};
pub use text::words::without_case_and_accents;
pub use transaction::{TxBody, TxHead};
pub use tx::REMOVE_COMPONENT;
pub use tx::{
    Call, Computation, Context, Expansion, Fuel, Function, Functions, Guard, Limits, LogScans, NoFunctions,
    RuleChange, Supervisor, Update, transact,
};
pub use value::{Value, ValueRef, ValueType};

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;
