//! Reads data files and spreadsheets as entities.
//!
//! This crate decodes bytes to text, splits text into records, infers the meaning of each column from all records, and
//! converts each record to an entity map. It opens only temporary files and contacts no server; its callers
//! (`annals import`, `annals export`) do. Time is linear in the size of a file, and a large text is kept on disk. Errors
//! name the line, the value and the flag that resolves the problem.
//!
//! The layers, from lowest to highest. A module imports only from those before it, which the `tidy` test enforces.
//!
//! | Modules | Role |
//! |---|---|
//! | [`spool`] | Bytes and text that are kept in a temporary file if they are large |
//! | [`messages`], [`record`] | Errors; the records that every source produces |
//! | [`spelling`], [`reading`] | Numbers, dates and booleans as people write them; the options for reading a file |
//! | [`text`], [`json`], [`cell`] | Decoding of bytes, of JSON values, and of strings that a cell would misread |
//! | [`schema`], [`names`] | Attributes and their types; column names |
//! | [`sheet`], [`workbook`] | A sheet as text; the reader of workbooks. The reader of another format belongs here. |
//! | [`source`] | Detects the format and finds the records |
//! | [`evidence`], [`plan`], [`precision`] | Summaries of columns; their attributes and entities; checks of a plan |
//!
//! This crate is internal to Annals: its items can change in any release.

pub mod cell;
pub mod evidence;
mod json;
mod messages;
mod names;
pub mod plan;
pub mod precision;
mod reading;
mod record;
pub mod schema;
mod sheet;
pub mod source;
pub mod spelling;
mod spool;
pub mod text;
mod workbook;

pub use names::slug;
pub use plan::converter::Converter;
pub use plan::{Choices, Plan};
pub use reading::{Format, Quotes, Reading};
pub use record::{Datum, Record};
pub use schema::{Attribute, Schema, Type, Unique};
pub use source::Source;
pub use spool::{Content, Spool, Text};
