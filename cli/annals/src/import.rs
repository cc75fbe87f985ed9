//! The implementation of `annals import`: how a file becomes transactions, and how they are sent.
//!
//! The result is the same as one transaction per record, in order. Records are sent in batches whose ids are derived
//! from the file's digest, the column mapping and the range of records, so a second run applies nothing twice. A batch
//! is one transaction, unless that could change the result (see [`plan`] and [`schema_records`]) or the batch is rejected. Its records are
//! then sent individually, after an empty transaction that takes the id of the batch. A resumed run sends the batch
//! again and learns from the response which of the two happened.
//!
//! Before anything is written, the records are compared with the database ([`survey`]), so that they neither refer to
//! missing entities nor change those of another table ([`namespace`]). Then the attributes are declared
//! ([`declarations`]), and the former names of an export are restored ([`aliases`]).
//!
//! A file is imported once, or repeatedly if that cannot create duplicates ([`runs`]). An [`earlier`] run counts only as
//! far as the database still has its entities ([`presence`]). After an [`undo`], their ids need a [`revival`].
//!
//! Records are parsed on a separate thread ([`prepare`]) and sent in one transaction stream ([`send`]). A file whose
//! records refer to each other by local names is sent in [`stages`]. Rejected records are counted ([`rejections`]) and
//! written to a file for correction ([`rejects_file`]). Gzip and Parquet files are converted first ([`unpack`]).
//! Lists of numbers for bytes attributes become [`vectors`].
//!
//! A large import that only adds entities is not sent, but loaded in [`bulk`]; [`path`] decides that.
//!
//! A [`sql`] database, which [`location`] tells from files, and a file of [`dated`] transactions are imported in
//! different ways.

pub mod aliases;
#[cfg_attr(not(feature = "dev"), path = "import/without_bulk.rs")]
pub mod bulk;
pub mod columns;
pub mod dated;
pub mod declarations;
pub mod describe;
pub mod earlier;
pub mod file;
pub mod leftovers;
pub mod location;
pub mod namespace;
pub mod parallel;
pub mod path;
pub mod plan;
pub mod prepare;
pub mod presence;
pub mod rejections;
pub mod rejects_file;
pub mod revival;
pub mod runs;
pub mod schema_records;
pub mod send;
#[cfg_attr(not(feature = "sql"), path = "import/without_sql.rs")]
pub mod sql;
pub mod stages;
pub mod survey;
pub mod undo;
pub mod unpack;
pub mod vectors;
