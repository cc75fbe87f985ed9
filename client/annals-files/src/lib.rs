//! Reads data files and spreadsheets as entities.
//!
//! This crate decodes bytes to text, splits text into records, infers the meaning of each column from all records, and
//! converts each record to an entity map. It opens no files and contacts no server; its callers (`annals import`,
//! `annals export`) do. It holds the text of one file, and time and memory are linear in its size. Errors name the
//! line, the value and the flag that resolves the problem.
//!
//! Layout, in processing order: [`workbook`] reads sheets, [`text`] decodes text, and [`source`] finds records.
//! [`spelling`] parses numbers, dates and booleans, [`evidence`] summarizes columns, [`schema`] defines attributes and
//! types, and [`plan`] maps columns to attributes and records to entities. [`cell`] protects strings that would be
//! misread in a cell.

pub mod cell;
pub mod evidence;
mod names;
pub mod plan;
pub mod precision;
pub mod schema;
pub mod source;
pub mod spelling;
pub mod text;
mod workbook;

pub use plan::{Choices, Plan};
pub use schema::{Attribute, Schema, Type, Unique};
pub use source::{Datum, Format, Quotes, Reading, Record, Source};
