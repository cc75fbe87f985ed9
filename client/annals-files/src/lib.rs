//! Files as people, programs and spreadsheets save them, read as entities.
//!
//! What it is: bytes to text, text to records, what the columns of all records mean, and each record as an entity map.
//! What it is not: it opens no file and asks no server; whoever calls it (`annals import`, `annals export`) does. It
//! owns the text of one file; time and memory are linear in that. It fails with errors that name the line, the value
//! and the flag that decides.
//!
//! Layout, in the order of the work: [`workbook`] sheets, [`text`] encodings, [`source`] records, [`spelling`] numbers,
//! dates and truth as people write them, [`evidence`] what a column holds, [`schema`] attributes and their types,
//! [`plan`] which column is which attribute, and records as entities; [`cell`] texts in cells that would be read as
//! something else.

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
