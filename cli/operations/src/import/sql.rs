//! Imports a SQL database: shows its plan, declares its schema, sends its rows, and compares the result with the source.
//!
//! Rows get explicit entity ids from a *range* of partition 0. A transaction with an id derived from the number of the
//! range claims it for one digest of the source. A later run with the same digest finds that claim, and skips the batches
//! that are committed. With another digest it gets another range, and stops if its attributes have values already.
//! A claim whose rows are all gone, as after a revert, is passed over.

mod description;
mod suspension;

use std::ops::Range;
use std::time::{Duration, Instant};

use annals_client::{Client, DEFAULT_TIMEOUT, Outcome, Read, StreamOptions, TransactStream, TxId};
use annals_edn::counted;
use annals_edn::{Code, Edn, Error};
use annals_sql::{Attribute, Batch, Checksum, Import, Location, Options, Plan};
use annals_wire::v1;
use tokio::sync::mpsc;

use super::bulk::Target;
use super::file::id_of_parts;
use super::location::Database;
use super::path::{self, Path};
use super::presence::{self, CommittedRange, Presence};
use crate::export::constraints::{ALWAYS, CHECKED};
use crate::export::idents::resolve;
use crate::export::reader::Reader;
use crate::failure::prefixed;
use crate::options::ImportArguments;
use crate::report::Progress;
use crate::report::{confirm, line, note};
use crate::schema::migration::current;
use description::{check_constraints, describe};

/// The ranges are in the upper half of partition 0, far from the ids that applications choose.
const FIRST_ID: i64 = 1 << 41;
const RANGE_IDS: i64 = 1 << 33;
const RANGES: i64 = 256;
/// The maximum number of batches that are converted but not yet sent.
const AHEAD: usize = 4;
/// How long to wait for the next outcome, retries included.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The number of definitions in one transaction.
const DEFINITIONS: usize = 2000;
/// The number of specs that one transaction enforces. Each has a datom per column.
const SPECS: usize = 50;
/// The id of the first batch after a truncated bulk load, whose first transaction has the usual one.
const FIRST_BATCH_AFTER_LOAD: &str = "batch 0 after a load";
/// The id of the transaction that turns off the foreign keys of an earlier import.
const SUSPENSION: &str = "suspension";

/// One import into one database.
struct Run<'a> {
    client: &'a Client,
    database: &'a str,
    digest: String,
    range: i64,
    batch_rows: u32,
    /// The range of the last finished run with this digest whose rows are gone.
    emptied_range: Option<i64>,
}

/// Returns the number of datoms that were committed.
pub async fn run(
    client: &Client,
    options: &[(&str, String)],
    arguments: &ImportArguments,
    source: Database,
) -> Result<u64, Error> {
    let (started, database) = (Instant::now(), arguments.database.as_str());
    let exists = exists(client, database).await?;
    let target = Target::find(client, options, database).await;
    let mut import = survey(arguments, source, target.is_ok() && !arguments.dry_run).await?;
    let report = |text: String| {
        line(text).map_err(|error| Error::new(Code::Storage, format!("standard output: {error}")))
    };
    let description = describe(&import, arguments.zone.unwrap_or_default());
    if arguments.dry_run {
        report(description)?;
    } else {
        note(description);
    }
    if !arguments.foreign_keys && !arguments.no_constraints {
        check_constraints(import.plan())?;
    }
    let mut run = Run {
        client,
        database,
        digest: import.digest(),
        range: 0,
        batch_rows: arguments.batch,
        emptied_range: None,
    };
    let is_resumed = exists && run.select_any_range(&mut import, arguments).await?;
    if is_resumed && run.is_committed(run.id("verified")).await? {
        let (summary, datoms) = run.repeat(import, arguments).await?;
        return report(summary).map(|()| datoms);
    }
    let committed = if is_resumed { run.committed_batches().await? } else { 0 };
    let path = match committed {
        0 => path::check_size(import.rows()).and(target),
        _ => Err("the import is resumed".to_owned()),
    };
    note(path::describe(&path));
    if arguments.dry_run {
        return report("nothing was written".to_owned()).map(|()| 0);
    }
    let (rows, tables) = (counted(import.rows(), "row"), counted(import.plan().tables.len(), "table"));
    if !arguments.yes && !is_resumed {
        let create = if exists { String::new() } else { format!("create the database {database} and ") };
        confirm(&format!("{create}import {rows}"), "specify --yes to confirm, or --dry-run to preview")?;
    }
    if !exists {
        client.create_database(database, v1::DatabaseOptions::default(), true).await?;
    }
    let exceptions = annals_sql::exceptions(import.plan());
    run.claim().await?;
    run.declare(import.plan()).await?;
    if run.range > 0 && committed == 0 {
        let idents = Vec::from_iter(attributes(import.plan()).map(|attribute| attribute.ident.clone()));
        suspension::suspend(&Reader::latest(client, database), &idents, run.id(SUSPENSION)).await?;
    }
    let (import, datoms) = run.copy(import, path, committed).await?;
    let datoms = datoms + run.enforce(import.plan()).await?;
    let seconds = started.elapsed().as_secs_f64();
    report(format!(
        "{rows} of {tables} in {seconds:.1} s; counts and checksums match the source{exceptions}"
    ))?;
    Ok(datoms)
}

/// # Errors
/// The database is schema-on-read. It allocates ids in partition 0, where they could meet those of the import.
async fn exists(client: &Client, database: &str) -> Result<bool, Error> {
    match client.sync(database, None, DEFAULT_TIMEOUT).await {
        // The second is a store that does not exist yet.
        Err(error) if matches!(error.code(), Code::DbNotFound | Code::FileNotFound) => return Ok(false),
        synced => synced?,
    };
    let info = client.databases_of_peers().await?.into_iter().find(|info| info.name == database);
    if info
        .and_then(|info| info.options)
        .is_some_and(|it| it.schema_flexibility() == v1::SchemaFlexibility::Read)
    {
        let message =
            format!("{database} is a schema-on-read database, which a SQL database cannot be imported into");
        return Err(Error::new(Code::InvalidArgument, message).hint("import into a new database"));
    }
    Ok(true)
}

/// With `spools`, the rows are kept for a bulk load.
async fn survey(arguments: &ImportArguments, source: Database, spools: bool) -> Result<Import, Error> {
    let location = match source {
        Database::Sqlite(path) => Location::Sqlite(path),
        Database::Postgres(url) => Location::Postgres(url, tokio::runtime::Handle::current()),
    };
    let mut options = Options::default();
    options.tables.clone_from(&arguments.tables);
    options.excluded.clone_from(&arguments.excluded);
    options.arrays.clone_from(&arguments.arrays);
    options.types.clone_from(&arguments.types);
    options.omits_constraints = arguments.no_constraints;
    options.zone = arguments.zone.unwrap_or_default();
    options.has_raised_limits = arguments.large_values;
    let progress = Progress::start(None, "{msg} {pos} rows{pace}", "examining".to_owned());
    let (bar, mut rows) = (progress.clone(), 0_u64);
    let mut count = move || {
        rows += 1;
        if rows.is_multiple_of(1000) {
            bar.set_position(rows);
        }
    };
    let part_rows = spools.then_some(arguments.batch.into());
    let survey = move || annals_sql::survey(&location, &options, part_rows, &mut count);
    joined(tokio::task::spawn_blocking(survey).await)
}

fn joined<T>(outcome: Result<Result<T, Error>, tokio::task::JoinError>) -> Result<T, Error> {
    outcome.map_err(|error| Error::new(Code::Internal, error.to_string()))?
}

fn attributes(plan: &Plan) -> impl Iterator<Item = &Attribute> {
    plan.tables.iter().flat_map(|table| &table.attributes)
}

fn declaration(attribute: &Attribute) -> Edn {
    Edn::vector(vec![Edn::keyword("db/declare"), attribute.definition()])
}

impl Run<'_> {
    fn id(&self, part: &str) -> TxId {
        id_in(self.range, part)
    }

    fn batch_id(&self, number: u64) -> TxId {
        self.id(&format!("batch {number}"))
    }

    fn ids(&self) -> Range<i64> {
        FIRST_ID + self.range * RANGE_IDS..FIRST_ID + (self.range + 1) * RANGE_IDS
    }

    async fn is_committed(&self, id: TxId) -> Result<bool, Error> {
        Ok(self.client.transaction_status(self.database, id).await?.is_some())
    }

    /// Fails with `TX_ID_REUSED` if the range belongs to another digest or batch size.
    async fn claim(&self) -> Result<(), Error> {
        let doc = format!("SQL import {} in batches of {}", self.digest, self.batch_rows);
        let tx_data = format!("[[:db/add \"annals.tx\" :db/doc \"{doc}\"]]");
        self.client.transact_as(self.database, &tx_data, self.id("claim"), DEFAULT_TIMEOUT).await.map(drop)
    }

    /// As [`Run::select_range`]. With `--foreign-keys`, it also finds a finished import whose attributes are those of release
    /// 0.3.0, or of `--no-constraints`.
    async fn select_any_range(
        &mut self,
        import: &mut Import,
        arguments: &ImportArguments,
    ) -> Result<bool, Error> {
        let error = match self.select_range(import.plan()).await {
            Err(error) if error.code() == Code::InvalidArgument && arguments.foreign_keys => error,
            selected => return selected,
        };
        import.use_earlier_attributes();
        self.digest = import.digest();
        if self.find_range().await? && self.is_committed(self.id("verified")).await? {
            Ok(true)
        } else {
            Err(error)
        }
    }

    /// As [`Run::find_range`], and checks that a new run is possible. If it is not, a finished run is selected although its
    /// rows are gone.
    async fn select_range(&mut self, plan: &Plan) -> Result<bool, Error> {
        if self.find_range().await? {
            return Ok(true);
        }
        match (self.check_unused(plan).await, self.emptied_range) {
            (Err(error), Some(range)) if error.code() == Code::InvalidArgument => {
                self.range = range;
                Ok(true)
            }
            (checked, _) => checked.map(|()| false),
        }
    }

    /// Selects the range of an earlier run and returns true, or else the first free one. Writes nothing. Fails if only a
    /// part of that run has been reverted.
    async fn find_range(&mut self) -> Result<bool, Error> {
        for range in 0..RANGES {
            self.range = range;
            if !self.is_committed(self.id("claim")).await? {
                return Ok(false);
            }
            match self.claim().await {
                Err(error) if error.code() == Code::TransactionIdReused => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    let Some(gone) = self.gone().await? else { return Ok(true) };
                    let is_emptied =
                        gone.last_reverted.is_none() && self.is_committed(self.id("verified")).await?;
                    self.emptied_range = is_emptied.then_some(range);
                }
            }
        }
        let message = format!("{} has had {RANGES} SQL imports, which is the maximum", self.database);
        Err(Error::new(Code::InvalidArgument, message).hint("import into a new database"))
    }

    /// How the rows that were imported into this range went, if all are gone. Fails if only some of its transactions are
    /// reverted.
    async fn gone(&self) -> Result<Option<Presence>, Error> {
        let (client, database) = (self.client, self.database);
        let status = |id| client.transaction_status(database, id);
        let (mut spans, count) = (Vec::new(), self.committed_batches().await?);
        let ids = (0..count).map(|number| self.batch_id(number)).chain([self.id(FIRST_BATCH_AFTER_LOAD)]);
        for id in ids {
            spans.extend(status(id).await?.map(|t| t..=t));
        }
        let Some(first) = spans.first().map(|span| *span.start()) else { return Ok(None) };
        if self.began_with_load().await? {
            spans[0] = first
                ..=presence::end_of_load(client, database, first, status(self.id("verified")).await?).await?;
        }
        let ranges = spans.into_iter().map(|transactions| CommittedRange { transactions, min_entities: 0 });
        let presence = Presence::of(client, database, &Vec::from_iter(ranges)).await?;
        if presence.is_gone || presence.last_reverted.is_none() {
            return Ok(presence.is_gone.then_some(presence));
        }
        let message = format!(
            "{database} has only a part of these rows: transactions of their import were undone by a revert"
        );
        Err(Error::new(Code::InvalidArgument, message).hint(presence.removal_hint(database)))
    }

    async fn began_with_load(&self) -> Result<bool, Error> {
        let id = self.batch_id(0);
        Ok(self.is_committed(id).await? && presence::is_marker(self.client, self.database, id).await?)
    }

    /// Compares a finished import with the source, and adds the constraints that it does not have. Returns the summary, and
    /// the number of datoms that it has committed.
    async fn repeat(&self, import: Import, arguments: &ImportArguments) -> Result<(String, u64), Error> {
        let (import, checksums, _) = self.load(import, None).await?;
        let state = match self.difference(&import, &checksums).await? {
            None => format!("{} has these rows from an earlier import", self.database),
            Some(difference) => {
                let state =
                    format!("{} has changed since these rows were imported: {difference}", self.database);
                if !arguments.foreign_keys {
                    return Err(Error::new(Code::InvalidArgument, state).hint(
                        "nothing was written; import into a new database, or specify --foreign-keys to add only the \
                         constraints",
                    ));
                }
                state
            }
        };
        let datoms = if arguments.dry_run { 0 } else { self.enforce(import.plan()).await? };
        let outcome = if datoms > 0 { "its constraints are now enforced" } else { "nothing was written" };
        Ok((format!("{state}; {outcome}"), datoms))
    }

    /// The rows must neither duplicate existing entities nor overwrite them.
    async fn check_unused(&self, plan: &Plan) -> Result<(), Error> {
        let reader = current(self.client, self.database).await?;
        let idents: Vec<_> = attributes(plan).map(|attribute| attribute.ident.clone()).collect();
        let installed = reader.rows("[:find ?a :where [_ :db.install/attribute ?a]]", &[]).await?;
        let found = resolve(&reader, &idents).await?;
        for found in &found {
            if installed.iter().any(|row| row[0].as_long() == Some(found.entity))
                && !reader
                    .rows(&format!("[:find ?e :where [?e {}] :limit 1]", found.name), &[])
                    .await?
                    .is_empty()
            {
                let cause = if self.range > 0 {
                    ", and the source or the options differ from every earlier import"
                } else {
                    ""
                };
                let message = format!("{} already has values of {}{cause}", self.database, found.name);
                return Err(Error::new(Code::InvalidArgument, message).hint(
                    "import into a new database, or select other tables with --table; an import can be resumed only \
                     while its source does not change",
                ));
            }
        }
        // Attributes without values can still have other types.
        let existing = attributes(plan)
            .filter(|it| !it.is_composite() && found.iter().any(|found| found.name == it.ident));
        for declarations in existing.map(declaration).collect::<Vec<_>>().chunks(DEFINITIONS) {
            let with = reader.read.with.clone().and(Edn::vector(declarations.to_vec()).to_string());
            self.client.with(self.database, &Read { with, ..Read::default() }).await?;
        }
        let mut read = reader.read.clone();
        read.options.limit = Some(1);
        let start = [self.ids().start.to_string()];
        let mut datoms = self
            .client
            .datoms(self.database, v1::IndexKind::Eavt, v1::DatomsMode::Seek, &start, &read)
            .await?;
        match datoms.next().await?.and_then(|datom| datom[0].as_long()).filter(|id| self.ids().contains(id)) {
            Some(id) => Err(Error::new(
                Code::InvalidArgument,
                format!("the import needs the entity id {id}, which is in use"),
            )
            .hint("import into a new database")),
            None => Ok(()),
        }
    }

    /// A resumed run leaves the schema as it is, even if it has been changed since.
    async fn declare(&self, plan: &Plan) -> Result<(), Error> {
        let declarations = |is_composite: bool| {
            let attributes =
                attributes(plan).filter(move |attribute| attribute.is_composite() == is_composite);
            attributes.map(declaration).collect::<Vec<_>>()
        };
        let specs = plan.tables.iter().filter_map(|table| table.spec.clone()).collect();
        let stages = [declarations(false), declarations(true), specs];
        for (number, forms) in stages.iter().flat_map(|forms| forms.chunks(DEFINITIONS)).enumerate() {
            let id = self.id(&format!("schema {number}"));
            if !self.is_committed(id).await? {
                let tx_data = Edn::vector(forms.to_vec()).to_string();
                self.client
                    .transact_as(self.database, &tx_data, id, DEFAULT_TIMEOUT)
                    .await
                    .map_err(Error::without_span)?;
            }
        }
        Ok(())
    }

    /// Enforces `NOT NULL` and the foreign keys of the imported rows, unless an earlier run has. Returns the number of datoms.
    async fn enforce(&self, plan: &Plan) -> Result<u64, Error> {
        let verified = self.client.transaction_status(self.database, self.id("verified")).await?;
        let mut datoms = 0;
        for (number, forms) in annals_sql::required_rules(plan).chunks(SPECS).enumerate() {
            let id = self.id(&format!("required {number}"));
            if !self.is_committed(id).await? {
                // The survey has checked the rows as they were verified, so the writer checks only later changes.
                let forms = String::from_iter(forms.iter().map(Edn::to_string));
                let tx_data = format!("[{forms}[:db/checked {}]]", verified.unwrap_or_default());
                let report = self.client.transact_as(self.database, &tx_data, id, TIMEOUT).await;
                datoms += report.map_err(Error::without_span)?.datom_count;
            }
        }
        Ok(datoms + self.check_references(plan).await?)
    }

    /// Adds the rules of the foreign keys, unless an earlier run has. They come last, because rows arrive in any order.
    /// Then restores the suspended rules that they have not replaced. Returns the number of datoms.
    async fn check_references(&self, plan: &Plan) -> Result<u64, Error> {
        let mut datoms = 0;
        for (number, forms) in annals_sql::reference_rules(plan).chunks(DEFINITIONS).enumerate() {
            let id = self.id(&format!("references {number}"));
            if self.is_committed(id).await? {
                continue;
            }
            // The survey has checked the key columns, and the plan warns of the rows with orphan keys.
            let has_specs = forms.iter().any(|form| form.get(ALWAYS).is_some());
            let forms: String = forms.iter().map(Edn::to_string).collect();
            let tx_data = format!("[{forms}{}]", if has_specs { CHECKED } else { "" });
            let report = self.client.transact_as(self.database, &tx_data, id, TIMEOUT).await;
            datoms += report.map_err(Error::without_span)?.datom_count;
        }
        let reader = Reader::latest(self.client, self.database);
        // An earlier import may have been abandoned after it had suspended them.
        for range in (1..=self.range).rev() {
            datoms +=
                suspension::restore(&reader, id_in(range, SUSPENSION), id_in(range, "restoration")).await?;
        }
        Ok(datoms)
    }

    /// Batches are committed in order, so this is a search for the first one that is not.
    async fn committed_batches(&self) -> Result<u64, Error> {
        let (mut count, mut step) = (0, 1 << 40);
        while step > 0 {
            if self.is_committed(self.batch_id(count + step - 1)).await? {
                count += step;
            }
            step /= 2;
        }
        Ok(count)
    }

    /// Imports and verifies the rows after the first `committed` batches. Returns the number of datoms.
    async fn copy(&self, import: Import, path: Path<'_>, committed: u64) -> Result<(Import, u64), Error> {
        // The id of the first batch keeps another run from sending the rows too.
        let markers = [self.batch_id(0), self.id("verified")];
        if let Ok(target) = path
            && let Some(datoms) = target.load_sql(&import, self.ids().start, markers).await?
        {
            return Ok((import, datoms));
        }
        // Another run may have loaded them.
        if self.is_committed(markers[1]).await? {
            return Ok((import, 0));
        }
        let (import, checksums, datoms) = self.load(import, Some(committed)).await?;
        if let Some(difference) = self.difference(&import, &checksums).await? {
            return Err(Error::new(Code::DataLoss, difference)
                .hint("something has changed the imported entities; import into a database that nothing else writes to"));
        }
        self.client.transact_as(self.database, "[]", markers[1], DEFAULT_TIMEOUT).await?;
        Ok((import, datoms))
    }

    /// Sends all but the first `committed` batches, or none without that number. Returns the checksums of the source and
    /// the number of datoms.
    async fn load(
        &self,
        mut import: Import,
        committed: Option<u64>,
    ) -> Result<(Import, Vec<Checksum>, u64), Error> {
        // Rows have explicit ids, so those that a truncated load has kept can be sent again.
        let follows_load = committed.is_some() && self.began_with_load().await?;
        let (converted, mut batches) = mpsc::channel::<Batch>(AHEAD);
        let bar = Progress::start(
            Some(import.rows()),
            "{msg} {wide_bar} {pos}/{len} rows{pace}",
            if committed.is_some() { "importing" } else { "reading" }.to_owned(),
        );
        let (base, batch_rows) = (self.ids().start, self.batch_rows.into());
        let reader = tokio::task::spawn_blocking(move || {
            let mut send = |batch| {
                converted
                    .blocking_send(batch)
                    .map_err(|_| Error::new(Code::Cancelled, "the import has stopped"))
            };
            import.read(base, batch_rows, &mut send).map(|checksums| (import, checksums))
        });
        let mut stream =
            self.client.transact_stream(self.database, StreamOptions { datoms: false, timeout: TIMEOUT });
        let (mut number, mut datoms) = (0, 0);
        while let Some(batch) = batches.recv().await {
            while stream.is_full() {
                datoms += outcome(&mut stream).await?.unwrap_or_default();
            }
            if number == 0 && follows_load {
                stream.send(self.id(FIRST_BATCH_AFTER_LOAD), batch.tx_data).await?;
            } else if committed.is_some_and(|committed| number >= committed) {
                stream.send(self.batch_id(number), batch.tx_data).await?;
            }
            number += 1;
            bar.inc(batch.rows);
        }
        while let Some(count) = outcome(&mut stream).await? {
            datoms += count;
        }
        stream.close().await;
        joined(reader.await).map(|(import, checksums)| (import, checksums, datoms))
    }

    /// Reads every imported value back, and describes the first attribute that differs from the source.
    async fn difference(&self, import: &Import, checksums: &[Checksum]) -> Result<Option<String>, Error> {
        let total = checksums.iter().map(|checksum| checksum.count).sum();
        let bar =
            Progress::start(Some(total), "{msg} {wide_bar} {pos}/{len} values{pace}", "verifying".to_owned());
        let (reader, ids) = (current(self.client, self.database).await?, self.ids());
        for (attribute, expected) in
            attributes(import.plan()).zip(checksums).filter(|(it, _)| !it.is_composite())
        {
            let (mut facts, mut found) = (reader.scan(Some(&attribute.ident)).await?, Checksum::default());
            while let Some((entity, _, value)) = facts.next().await? {
                if ids.contains(&entity) {
                    found.add(entity, &value);
                }
            }
            if found != *expected {
                let message = format!(
                    "{} differs from the source: it has {} where the source has {}, and a different checksum",
                    attribute.ident,
                    counted(found.count, "value"),
                    expected.count
                );
                return Ok(Some(message));
            }
            bar.inc(found.count);
        }
        Ok(None)
    }
}

/// The number of datoms of the oldest transaction in flight, if there is one.
async fn outcome(stream: &mut TransactStream) -> Result<Option<u64>, Error> {
    match stream.next().await? {
        None => Ok(None),
        Some((_, Outcome::Committed(report))) => Ok(Some(report.datom_count)),
        Some((_, Outcome::Refused(error))) => Err(match error.detail("attribute") {
            Some(attribute) => prefixed(attribute, &error),
            None => error.without_span(),
        }),
        Some((_, Outcome::NotApplied)) => Err(Error::new(Code::Internal, "a transaction was not applied")),
    }
}

/// The id of a transaction of the import that has this range.
fn id_in(range: i64, part: &str) -> TxId {
    id_of_parts(&[b"annals sql import 1", &range.to_le_bytes(), part.as_bytes()])
}
