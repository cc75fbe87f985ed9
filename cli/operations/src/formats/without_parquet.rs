//! Replaces `parquet.rs` in a build without the feature `parquet`, and rejects that format.

#![expect(missing_docs, reason = "`parquet.rs` documents the same items")]

use std::io::{self, IsTerminal, Write};

use annals_edn::{Edn, Error};

pub struct Column {
    pub name: String,
    pub value_type: String,
    pub is_many: bool,
}

pub enum Table {}

pub fn check_output(_: &impl IsTerminal) -> Result<(), Error> {
    Err(unsupported())
}

impl Table {
    pub fn new(_: Vec<Column>, _: u64) -> Result<Table, Error> {
        Err(unsupported())
    }

    pub fn push(&mut self, _: impl IntoIterator<Item = (usize, Edn)>) -> Result<(), Error> {
        match *self {}
    }

    pub fn write(self, _: impl Write + Send, _: bool) -> io::Result<Vec<String>> {
        match self {}
    }
}

fn unsupported() -> Error {
    Error::missing_feature("parquet", "Parquet")
}
