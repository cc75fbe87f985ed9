//! The implementation of `annals import`: how a file becomes transactions, and how they are sent.
//!
//! The result is the same as one transaction per record, in order. Records are sent in batches whose ids are derived
//! from the file's digest, the column mapping and the range of records, so a second run applies nothing twice. A batch
//! is one transaction, unless that could change the result (see [`plan`] and [`schema_records`]) or the batch is rejected. Its records are
//! then sent individually, after an empty transaction that takes the id of the batch. A resumed run sends the batch
//! again and learns from the response which of the two happened.
//!
//! The modules, from the lowest layer to the highest:
//!
//! | Layer | Modules |
//! |---|---|
//! | Bytes | [`input`] reads them, [`location`] tells files from databases, and [`unpack`] converts gzip and Parquet, in [`parallel`] |
//! | Records | Their [`effect`], their batches ([`plan`], [`schema_records`]), the [`stages`] for local names, their [`replacement`] of values, [`digits`] and [`vectors`] |
//! | The file | [`mod@file`] converts records to transaction data, on a separate thread ([`prepare`]); [`columns`] and [`describe`] show the mapping |
//! | Checks | [`survey`] compares the records with the database, so that they neither refer to missing entities nor change those of another table ([`namespace`]); [`conflicts`] compares them with each other, also through [`reverse`] attributes |
//! | Earlier runs | One counts only as far as its entities are present ([`presence`], [`earlier`], [`loaded`]). [`runs`] repeats a file only without duplicates. After an [`undo`], ids need a [`revival`] |
//! | Writing | [`send`] uses one transaction stream, and [`bulk`] loads a large import that only adds entities; [`path`] chooses. [`declarations`] and [`aliases`] come first. [`rejections`] go to a [`rejects_file`] |
//! | Other sources | A [`sql`] database, and a file of [`dated`] transactions |
//! | The whole | [`job`] runs these steps for each source |

pub(crate) mod aliases;
#[cfg_attr(not(feature = "stores"), path = "import/without_bulk.rs")]
pub(crate) mod bulk;
pub(crate) mod columns;
pub(crate) mod conflicts;
pub(crate) mod dated;
pub(crate) mod declarations;
pub(crate) mod describe;
pub(crate) mod digits;
pub(crate) mod earlier;
pub(crate) mod effect;
pub(crate) mod file;
pub mod input;
pub mod job;
pub(crate) mod leftovers;
pub(crate) mod loaded;
pub(crate) mod location;
pub(crate) mod namespace;
pub(crate) mod parallel;
pub(crate) mod path;
pub(crate) mod plan;
pub(crate) mod prepare;
pub(crate) mod presence;
pub(crate) mod rejections;
pub(crate) mod rejects_file;
pub(crate) mod replacement;
pub(crate) mod reverse;
pub(crate) mod revival;
pub(crate) mod runs;
pub(crate) mod schema_records;
pub(crate) mod send;
#[cfg_attr(not(feature = "sql"), path = "import/without_sql.rs")]
pub(crate) mod sql;
pub(crate) mod stages;
pub(crate) mod survey;
pub(crate) mod undo;
pub(crate) mod unpack;
pub(crate) mod vectors;
