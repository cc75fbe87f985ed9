//! Opens and surveys a source, and converts its rows to transactions.

use std::hash::{Hash, Hasher};
use std::path::PathBuf;

use annals_edn::{Code, Edn, Error, Node};
use rustc_hash::FxHasher;
use tokio::runtime::Handle;

use crate::catalog::{Catalog, Omitted, Source};
use crate::mapping::{self, Origin, Plan, TablePlan};
use crate::options::Options;
use crate::postgres::Postgres;
use crate::selection::{Selected, select};
use crate::spool::{Recorder, Spool};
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
    surveys: Vec<Survey>,
    omitted: Vec<Omitted>,
    options: Options,
    plan: Plan,
    /// The digest of the rows alone.
    rows: blake3::Hasher,
    spool: Option<Spool>,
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
        let mut hasher = FxHasher::default();
        match small_decimal(value) {
            Some(decimal) => (entity, decimal).hash(&mut hasher),
            None => (entity, canonical(value).as_ref().unwrap_or(value)).hash(&mut hasher),
        }
        self.count += 1;
        // That hash is nearly linear, so the sum would not notice swapped values.
        let square = u128::from(hasher.finish()).pow(2);
        self.sum = self.sum.wrapping_add(square as u64 ^ (square >> 64) as u64);
    }
}

/// The digits without trailing zeros and the scale of a decimal, if they fit in a word. That is much faster to compute than
/// its canonical form.
fn small_decimal(value: &Edn) -> Option<(i64, i64)> {
    let Node::BigDec(decimal) = &value.node else { return None };
    let (digits, scale) = decimal.as_bigint_and_scale();
    let (mut digits, mut scale) = match i64::try_from(&*digits) {
        Ok(digits) => (digits, scale),
        Err(_) => {
            let (digits, scale) = decimal.normalized().into_bigint_and_scale();
            (i64::try_from(digits).ok()?, scale)
        }
    };
    while digits % 10 == 0 && digits != 0 {
        (digits, scale) = (digits / 10, scale - 1);
    }
    Some((digits, if digits == 0 { 0 } else { scale }))
}

/// Adds the checksums of further values to those of the same attributes.
pub fn add_checksums(checksums: &mut [Checksum], further: &[Checksum]) {
    for (checksum, further) in checksums.iter_mut().zip(further) {
        *checksum =
            Checksum { count: checksum.count + further.count, sum: checksum.sum.wrapping_add(further.sum) };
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
        survey(location, options, None, counted)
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
        let mut digest = self.rows.clone();
        for attribute in self.plan.tables.iter().flat_map(|table| &table.attributes) {
            digest.update(format!("{} {}\0", attribute.ident, attribute.summary_of_values()).as_bytes());
        }
        if !self.options.zone.is_utc() && !self.plan.local_times.is_empty() {
            digest.update(self.options.zone.to_string().as_bytes());
        }
        digest.finalize().to_hex().to_string()
    }

    /// Changes to the attributes that release 0.3.0 has given these rows, so that such an import can get its constraints.
    pub fn use_earlier_attributes(&mut self) {
        let columns = self.surveys.iter_mut().flat_map(|survey| &mut survey.columns);
        columns.for_each(|values| values.keeps_arrays_as_text = false);
        self.plan = mapping::plan(&self.selection, &self.surveys, &self.omitted, &self.options, false);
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
        self.spool = None;
        let (bases, mut all) = (bases(&self.plan, base), Vec::new());
        for (at, (selected, plan)) in self.selection.iter().zip(&self.plan.tables).enumerate() {
            let (mut converter, mut batch) =
                (Converter::new(selected, plan, &bases, bases[at]), Batch::default());
            self.source.scan(&selected.query, &mut |cells| {
                batch.push(&converter.entity(cells).ok_or_else(|| changed(plan))?);
                let Batch { tx_data, rows, datoms } = &batch;
                let is_full =
                    *rows >= batch_rows || tx_data.len() >= MAX_BATCH_BYTES || *datoms >= MAX_BATCH_DATOMS;
                if is_full { send(batch.take()) } else { Ok(()) }
            })?;
            if converter.id != bases[at] + plan.rows as i64 {
                return Err(changed(plan));
            }
            if batch.rows > 0 {
                send(batch.take())?;
            }
            all.extend(converter.checksums);
        }
        Ok(all)
    }
}

/// [`Import::survey`]. With `part_rows`, it also keeps the rows for [`SpooledRows`], in parts of at most that many.
///
/// # Errors
/// As [`Import::survey`].
pub fn survey(
    location: &Location,
    options: &Options,
    part_rows: Option<u64>,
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
    let (selection, mut recorder) = (select(&mut *source, tables, options)?, Recorder::new(part_rows));
    // This checks the permissions before any table is read.
    for Selected { table, query, .. } in &selection {
        source.strings(&format!("{query} LIMIT 0")).map_err(|error| table.failed(error))?;
    }
    let surveys = selection.iter().map(|selected| Survey::of(&mut *source, selected, &mut recorder, counted));
    let surveys = surveys.collect::<Result<Vec<_>, _>>()?;
    if !options.has_raised_limits {
        selection.iter().zip(&surveys).try_for_each(|(selected, survey)| check_size(selected, survey))?;
    }
    let Recorder { digest: rows, spool, .. } = recorder;
    let plan = mapping::plan(&selection, &surveys, &omitted, options, true);
    Ok(Import { source, name, selection, surveys, omitted, options: options.clone(), plan, rows, spool })
}

/// The rows that a survey has kept, which any thread can convert.
pub struct SpooledRows<'a> {
    spool: &'a Spool,
    selection: &'a [Selected],
    plan: &'a Plan,
    bases: Vec<i64>,
}

impl<'a> SpooledRows<'a> {
    /// Their entities have the ids that [`Import::read`] gives them. Returns `None` if the rows were not kept.
    #[must_use]
    pub fn of(import: &'a Import, base: i64) -> Option<SpooledRows<'a>> {
        let Import { selection, plan, spool, .. } = import;
        Some(SpooledRows { spool: spool.as_ref()?, selection, plan, bases: bases(plan, base) })
    }

    /// The number of parts.
    #[must_use]
    pub fn parts(&self) -> usize {
        self.spool.parts.len()
    }

    /// Returns the position of the table of a part, its entity maps, and a checksum for each attribute of that table.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn part(&self, number: usize) -> Result<(usize, Vec<Edn>, Vec<Checksum>), Error> {
        let part = &self.spool.parts[number];
        let (selected, plan) = (&self.selection[part.table], &self.plan.tables[part.table]);
        let mut converter =
            Converter::new(selected, plan, &self.bases, self.bases[part.table] + part.first as i64);
        let mut entities = Vec::with_capacity(part.rows as usize);
        self.spool.read(part, selected.table.columns.len() + selected.links.len(), |cells| {
            converter.entity(cells).map(|entity| entities.push(entity)).ok_or_else(|| changed(plan))
        })?;
        Ok((part.table, entities, converter.checksums))
    }
}

/// For each table, the id before that of its first row.
fn bases(plan: &Plan, base: i64) -> Vec<i64> {
    plan.tables.iter().scan(base, |next, it| Some(std::mem::replace(next, *next + it.rows as i64))).collect()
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

/// Converts the rows of one table to entity maps.
struct Converter<'a> {
    selected: &'a Selected,
    plan: &'a TablePlan,
    /// For each table, the id before that of its first row.
    bases: &'a [i64],
    /// The id of the last row.
    id: i64,
    /// `:db/id`, and the ident of each attribute. No other thread contends for the reference counts of these copies.
    keys: (Edn, Vec<Edn>),
    checksums: Vec<Checksum>,
}

impl<'a> Converter<'a> {
    fn new(selected: &'a Selected, plan: &'a TablePlan, bases: &'a [i64], id: i64) -> Converter<'a> {
        let keys = (
            Edn::keyword("db/id"),
            plan.attributes.iter().map(|it| Edn::keyword(it.ident.as_str())).collect(),
        );
        Converter {
            selected,
            plan,
            bases,
            id,
            keys,
            checksums: vec![Checksum::default(); plan.attributes.len()],
        }
    }

    /// Returns `None` for a row that the survey cannot have seen.
    fn entity(&mut self, cells: &[Cell<'_>]) -> Option<Edn> {
        let (own, targets) = cells.split_at(self.selected.table.columns.len());
        let target =
            |link: usize| Some(self.bases[self.selected.links[link].target] + targets[link].integer()?.abs());
        self.id += 1;
        let entity = self.plan.owner.map_or(Some(self.id), target)?;
        let mut entries = Vec::with_capacity(1 + self.keys.1.len());
        entries.push((self.keys.0.clone(), Edn::long(entity)));
        for ((attribute, key), checksum) in
            self.plan.attributes.iter().zip(&self.keys.1).zip(&mut self.checksums)
        {
            let value = match attribute.origin {
                Origin::Column(at, form) if own[at] != Cell::Null => form.convert(own[at])?.value,
                Origin::Exact(at, is_literal) if own[at] != Cell::Null => {
                    Edn::string(own[at].text(is_literal))
                }
                Origin::Link(at, _) if targets[at] != Cell::Null => Edn::long(target(at)?),
                _ => continue,
            };
            values(&value).iter().for_each(|value| checksum.add(entity, value));
            entries.push((key.clone(), value));
        }
        Some(Edn::map(entries))
    }
}

impl Batch {
    fn push(&mut self, entity: &Edn) {
        self.tx_data.push(if self.tx_data.is_empty() { '[' } else { '\n' });
        annals_edn::write(&mut self.tx_data, entity);
        self.datoms +=
            entity.as_map().unwrap_or_default().iter().skip(1).map(|(_, it)| values(it).len()).sum::<usize>();
        self.rows += 1;
    }

    fn take(&mut self) -> Batch {
        self.tx_data.push(']');
        std::mem::take(self)
    }
}

/// The elements of an array, or else the value itself.
fn values(value: &Edn) -> &[Edn] {
    value.as_vector().unwrap_or(std::slice::from_ref(value))
}
