//! Opens and surveys a source, and converts its rows to transactions.

use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

use annals_edn::{Code, Edn, Error};
use tokio::runtime::Handle;

use crate::catalog::{Catalog, Source};
use crate::mapping::{self, Origin, Plan, TablePlan};
use crate::options::Options;
use crate::postgres::Postgres;
use crate::selection::{Selected, select};
use crate::sqlite::Sqlite;
use crate::survey::Survey;
use crate::value::{Cell, canonical};

/// The size and the number of datoms from which a transaction takes no further row.
const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_BATCH_DATOMS: usize = 50_000;

/// Where a SQL database is.
#[derive(Clone)]
#[non_exhaustive]
pub enum Location {
    /// A SQLite file.
    Sqlite(PathBuf),
    /// A `postgres://` URL, which may contain a password, and the runtime for the connection.
    Postgres(String, Handle),
}

/// A surveyed snapshot of a SQL database.
pub struct Import {
    source: Box<dyn Source>,
    name: String,
    selection: Vec<Selected>,
    plan: Plan,
    digest: blake3::Hash,
}

/// One transaction.
#[derive(Default)]
#[non_exhaustive]
pub struct Batch {
    /// A vector of entity maps.
    pub tx_data: String,
    /// The number of rows that it represents.
    pub rows: u64,
    datoms: usize,
}

/// The number of values of an attribute, and a digest of them and their entities that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checksum {
    /// The number of values.
    pub count: u64,
    sum: u64,
}

impl Checksum {
    /// Adds one value. Checksums are comparable only within one process.
    pub fn add(&mut self, entity: i64, value: &Edn) {
        let mut hasher = DefaultHasher::new();
        (entity, canonical(value).as_ref().unwrap_or(value)).hash(&mut hasher);
        self.count += 1;
        self.sum = self.sum.wrapping_add(hasher.finish());
    }
}

impl Import {
    /// Starts a snapshot, and reads all selected rows once. Calls `counted` for each.
    ///
    /// # Errors
    /// The source cannot be read, or an option does not fit it.
    pub fn survey(
        location: &Location,
        options: &Options,
        counted: &mut dyn FnMut(),
    ) -> Result<Import, Error> {
        let (mut source, name): (Box<dyn Source>, _) = match location {
            Location::Sqlite(path) => (Box::new(Sqlite::open(path)?), path.display().to_string()),
            Location::Postgres(url, runtime) => {
                let (source, name) = Postgres::open(url, runtime.clone())?;
                (Box::new(source), name)
            }
        };
        let Catalog { tables, omitted } = source.catalog(options)?;
        let (selection, mut digest) = (select(&mut *source, tables, options)?, blake3::Hasher::new());
        // This checks the permissions before any table is read.
        for Selected { table, query, .. } in &selection {
            source.strings(&format!("{query} LIMIT 0")).map_err(|error| table.failed(error))?;
        }
        let surveys =
            selection.iter().map(|selected| Survey::of(&mut *source, selected, &mut digest, counted));
        let surveys = surveys.collect::<Result<Vec<_>, _>>()?;
        if !options.has_raised_limits {
            selection.iter().zip(&surveys).try_for_each(|(selected, survey)| check_size(selected, survey))?;
        }
        let plan = mapping::plan(&selection, &surveys, &omitted, options);
        for attribute in plan.tables.iter().flat_map(|table| &table.attributes) {
            digest.update(format!("{} {}\0", attribute.ident, attribute.summary_of_values()).as_bytes());
        }
        Ok(Import { source, name, selection, plan, digest: digest.finalize() })
    }

    /// The name of the source, without credentials.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What the import does.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// A digest of the rows and their attributes. Imports with equal digests produce equal transactions.
    #[must_use]
    pub fn digest(&self) -> String {
        self.digest.to_hex().to_string()
    }

    /// The number of rows in all selected tables.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.plan.tables.iter().map(|table| table.rows).sum()
    }

    /// Converts all rows to entities with consecutive ids above `base`, and passes them to `send` in transactions of at
    /// most `batch_rows`. Returns a checksum for each attribute of the plan.
    ///
    /// # Errors
    /// The source cannot be read, or `send` fails.
    pub fn read(
        &mut self,
        base: i64,
        batch_rows: u64,
        send: &mut dyn FnMut(Batch) -> Result<(), Error>,
    ) -> Result<Vec<Checksum>, Error> {
        let bases = self
            .plan
            .tables
            .iter()
            .scan(base, |next, it| Some(std::mem::replace(next, *next + it.rows as i64)));
        let (bases, mut all): (Vec<i64>, _) = (bases.collect(), Vec::new());
        for (at, (selected, plan)) in self.selection.iter().zip(&self.plan.tables).enumerate() {
            let checksums = vec![Checksum::default(); plan.attributes.len()];
            let mut writer =
                Writer { selected, plan, bases: &bases, id: bases[at], batch: Batch::default(), checksums };
            self.source.scan(&selected.query, &mut |cells| {
                writer.row(cells).ok_or_else(|| changed(plan))?;
                let Batch { tx_data, rows, datoms } = &writer.batch;
                let is_full =
                    *rows >= batch_rows || tx_data.len() >= MAX_BATCH_BYTES || *datoms >= MAX_BATCH_DATOMS;
                if is_full { send(writer.take()) } else { Ok(()) }
            })?;
            if writer.id != bases[at] + plan.rows as i64 {
                return Err(changed(plan));
            }
            if writer.batch.rows > 0 {
                send(writer.take())?;
            }
            all.extend(writer.checksums);
        }
        Ok(all)
    }
}

fn check_size(Selected { table, .. }: &Selected, survey: &Survey) -> Result<(), Error> {
    let Some(at) = survey.oversized else { return Ok(()) };
    let name = format!("{}.{}", table.label(), table.columns[at].name);
    let message = format!(
        "{name} has a value above 1 MiB, or a row above 2.5 MiB, which exceeds the default limits of a server"
    );
    Err(Error::new(Code::ValueOutOfRange, message).hint(format!(
        "specify --exclude {name}, or raise the transactor's [limits] and specify --large-values"
    )))
}

fn changed(table: &TablePlan) -> Error {
    Error::new(
        Code::Internal,
        format!("the source returned different rows for {} within one snapshot", table.name),
    )
}

/// Writes the rows of one table as entity maps.
struct Writer<'a> {
    selected: &'a Selected,
    plan: &'a TablePlan,
    /// For each table, the id before that of its first row.
    bases: &'a [i64],
    /// The id of the last row.
    id: i64,
    batch: Batch,
    checksums: Vec<Checksum>,
}

impl Writer<'_> {
    /// Returns `None` for a row that the survey cannot have seen.
    fn row(&mut self, cells: &[Cell<'_>]) -> Option<()> {
        let (own, targets) = cells.split_at(self.selected.table.columns.len());
        let target =
            |link: usize| Some(self.bases[self.selected.links[link].target] + targets[link].integer()?.abs());
        self.id += 1;
        let (entity, text) = (self.plan.owner.map_or(Some(self.id), target)?, &mut self.batch.tx_data);
        let _ = write!(text, "{}{{:db/id {entity}", if text.is_empty() { '[' } else { '\n' });
        for (attribute, checksum) in self.plan.attributes.iter().zip(&mut self.checksums) {
            let value = match attribute.origin {
                Origin::Column(at, form) if own[at] != Cell::Null => form.convert(own[at])?.value,
                Origin::Exact(at, is_literal) if own[at] != Cell::Null => {
                    Edn::string(own[at].text(is_literal))
                }
                Origin::Link(at, _) if targets[at] != Cell::Null => Edn::long(target(at)?),
                _ => continue,
            };
            let values = value.as_vector().unwrap_or(std::slice::from_ref(&value));
            values.iter().for_each(|value| checksum.add(entity, value));
            self.batch.datoms += values.len();
            text.extend([" :", attribute.ident.as_str(), " "]);
            annals_edn::write(text, &value);
        }
        text.push('}');
        self.batch.rows += 1;
        Some(())
    }

    fn take(&mut self) -> Batch {
        self.batch.tx_data.push(']');
        std::mem::take(&mut self.batch)
    }
}
