//! Reads the current facts of a database as one table for analysis: a row per entity, and a column per attribute.
//! Unlike in the formats that can be imported, references are entity ids, which join with the first column.

use std::collections::HashMap;

use annals_edn::{Edn, Error};
use annals_files::Attribute;

use super::reader::Reader;
use super::references::is_users;
use crate::formats::parquet::{Column, Table};

/// The columns that precede those of the user-defined attributes, with their value types.
const BUILT_IN: [(&str, &str); 3] = [("db/id", "ref"), ("db/ident", "keyword"), ("db/doc", "string")];

/// The selection of an export.
pub struct Snapshot<'a> {
    /// The attributes to export, each with its definition.
    pub attributes: &'a [(Attribute, Edn)],
    /// Only some namespaces are exported.
    pub is_partial: bool,
    /// The basis that is read.
    pub t: u64,
}

/// The values of one entity by column. The values of an attribute are adjacent in the index.
type Values = Vec<(usize, Vec<Edn>)>;

impl Snapshot<'_> {
    /// Reads the table, and calls `counted` for each of its rows.
    ///
    /// # Errors
    /// The datoms request fails, or the table cannot be spooled.
    pub async fn table(&self, reader: &Reader<'_>, mut counted: impl FnMut()) -> Result<Table, Error> {
        let columns = self.columns();
        let indexes: HashMap<String, usize> =
            columns.iter().map(|column| column.name.clone()).zip(0..).collect();
        let is_many: Vec<bool> = columns.iter().map(|column| column.is_many).collect();
        let mut table = Table::new(columns, self.t)?;
        let mut push = |id: i64, values: Values| -> Result<(), Error> {
            if !self.has_row(id, &values) {
                return Ok(());
            }
            counted();
            let cells = values.into_iter().filter_map(|(at, mut values)| {
                Some((at, if is_many[at] { Edn::vector(values) } else { values.pop()? }))
            });
            table.push([(0, Edn::long(id))].into_iter().chain(cells))
        };
        let mut facts = reader.scan(None).await?;
        let (mut current, mut values) = (0, Values::new());
        while let Some((id, attribute, value)) = facts.next().await? {
            let Some(&at) = indexes.get(attribute.as_str()) else { continue };
            if id != current {
                push(std::mem::replace(&mut current, id), std::mem::take(&mut values))?;
            }
            match values.last_mut().filter(|(last, _)| *last == at) {
                Some((_, several)) => several.push(value),
                None => values.push((at, vec![value])),
            }
        }
        push(current, values)?;
        Ok(table)
    }

    fn columns(&self) -> Vec<Column> {
        let built_in = BUILT_IN.iter().map(|(name, value_type)| Column {
            name: (*name).to_owned(),
            value_type: (*value_type).to_owned(),
            is_many: false,
        });
        let stored =
            self.attributes.iter().map(|(attribute, _)| attribute).filter(|attribute| !attribute.composite);
        let defined = stored.map(|attribute| Column {
            name: attribute.ident.as_str().to_owned(),
            value_type: attribute.value_type.to_string(),
            is_many: attribute.many,
        });
        built_in.chain(defined).collect()
    }

    /// Transactions and attributes have a row only if they have a user-defined attribute.
    fn has_row(&self, id: i64, values: &Values) -> bool {
        let is_defined = values.iter().any(|(at, _)| *at >= BUILT_IN.len());
        is_defined || (!values.is_empty() && is_users(id) && !self.is_partial)
    }
}
