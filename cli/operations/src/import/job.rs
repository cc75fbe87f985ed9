//! One import: reads each file, shows and confirms its plan, sends it, and reports what was not imported.

use std::collections::HashSet;
use std::mem::take;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_client::{Client, DEFAULT_TIMEOUT, Edn};
use annals_edn::counted;
use annals_edn::render::render;
use annals_edn::{Code, Error, Kind};
use annals_files::{Choices, Format, Plan, Schema, precision};
use indicatif::ProgressBar;

use crate::export::reader::Reader;
use crate::export::schema;
use crate::failure::Failure;
use crate::failure::prefixed;
use crate::import::columns::Unmatched;
use crate::import::dated::file::Opened;
use crate::import::declarations::Declarer;
use crate::import::describe::{describe, effects, notes, question};
use crate::import::digits::Digits;
use crate::import::effect::Effect;
use crate::import::file::ImportFile;
use crate::import::leftovers::send_left;
use crate::import::path::{self, Path};
use crate::import::prepare::{self, Part};
use crate::import::presence::{Presence, UNVERIFIED};
use crate::import::rejections::Rejections;
use crate::import::rejects_file::command;
use crate::import::replacement::Replacement;
use crate::import::runs::Selection;
use crate::import::send::{Sender, Tally};
use crate::import::stages::{Names, Stage, UNKNOWN_ID};
use crate::import::survey::Survey;
use crate::import::vectors::Vectors;
use crate::import::{aliases, conflicts, dated, location, namespace, revival, runs, sql};
use crate::options::ImportArguments;
use crate::policy::has_policy;
use crate::report::Progress;
use crate::report::{confirm, line, note};
use crate::target::{INDEX_WAIT, is_standalone};

/// The number of entities that a dry run shows.
const SHOWN: usize = 3;
/// After this many datoms, an import into a standalone store ends with an index job. Every process that opens the database
/// would otherwise have to replay them.
const INDEXED_DATOMS: u64 = 10_000;
/// The hint for an import that did not finish.
pub const RESUME_HINT: &str = "run the same command to resume";

/// The totals over all files.
#[derive(Default)]
struct Total {
    tally: Tally,
    bad: usize,
    /// The entities of earlier runs that the database no longer has.
    missing: usize,
    /// Others may be missing too.
    is_unverified: bool,
    /// The errors of the files that are not completely imported, which do not keep the others from being imported.
    incomplete: Vec<Error>,
    /// The datoms from files of dated transactions, each of which has a summary of its own.
    dated_datoms: u64,
    /// There was any other file.
    has_records: bool,
}

/// Imports the sources in `arguments`, and returns the number of rejected records. `target` selects the cluster or the store.
pub async fn run(
    client: &Client,
    target: &[(&str, String)],
    arguments: &ImportArguments,
) -> Result<usize, Failure> {
    let (started, mut total) = (Instant::now(), Total::default());
    let (mut unmatched, mut undeclared) = (Unmatched::new(arguments), Vec::new());
    if let Some(source) = location::database(arguments)? {
        let datoms = sql::run(client, target, arguments, source).await.map_err(resumable)?;
        index(client, target, &arguments.database, datoms).await;
        return Ok(0);
    }
    for (at, path) in arguments.files.iter().enumerate() {
        let bytes = match dated::file::open(path, arguments)? {
            Opened::Records(bytes) => bytes,
            Opened::Dated(file) => {
                let outcome = dated::run(client, arguments, &file).await;
                let (datoms, incomplete) = outcome.map_err(|failure| failure.map(resumable))?;
                total.dated_datoms += datoms;
                total.incomplete.extend(incomplete);
                continue;
            }
        };
        let (mut file, later) = (ImportFile::open(path, bytes, arguments)?, &arguments.files[at + 1..]);
        total.has_records = true;
        notes(&file).for_each(note);
        unmatched.check(&file, later)?;
        let survey = examine(client, arguments, &mut file, later, &undeclared).await?;
        let selection = match arguments.dry_run {
            true => Selection::default(),
            false => runs::select(client, arguments, &mut file).await.map_err(resumable)?,
        };
        if !arguments.dry_run {
            runs::check_mapping(client, arguments, &file, &selection).await.map_err(resumable)?;
            revival::select(client, arguments, &mut file).await.map_err(resumable)?;
        }
        total.missing += selection.earlier.missing;
        total.is_unverified |= selection.earlier.is_unverified;
        total.incomplete.extend(runs::partly_undone(arguments, &file, &selection.earlier));
        let path = path::of_file(client, target, arguments, &file, (&survey, &selection)).await?;
        if file.plan().is_some() || arguments.dry_run || path::check_size(file.len() as u64).is_ok() {
            note(path::describe(&path));
        }
        total.tally.datoms += prepare(client, arguments, &mut file, survey, &mut undeclared).await?;
        total.bad += match arguments.dry_run {
            true => dry_run(&file)?,
            false => import(client, target, arguments, (file, path, selection), &mut total.tally)
                .await
                .map_err(resumable)?,
        };
    }
    index(client, target, &arguments.database, total.tally.datoms + total.dated_datoms).await;
    if !arguments.dry_run && total.has_records {
        note_undo(client, target, &arguments.database, &mut total.tally).await?;
        line(summary(&total, started.elapsed()))?;
    }
    if let Some(last) = total.incomplete.pop() {
        total.incomplete.iter().for_each(|error| note(render(error, "")));
        return Err(last.into());
    }
    Ok(total.bad)
}

/// Prints the command that reverts the records, if any were written.
async fn note_undo(
    client: &Client,
    target: &[(&str, String)],
    database: &str,
    tally: &mut Tally,
) -> Result<(), Error> {
    if tally.created + tally.updated + tally.merged == 0 || tally.datoms == 0 {
        return Ok(());
    }
    tally.transactions.sort_unstable();
    tally.transactions.dedup();
    let ranges =
        crate::import::presence::undo_ranges(&Reader::latest(client, database), &tally.transactions).await?;
    note(format_args!("to undo this import: {}", ranges.command(target, database)));
    Ok(())
}

/// Indexes a database of a standalone store that has received many datoms.
async fn index(client: &Client, target: &[(&str, String)], database: &str, datoms: u64) {
    if is_standalone(target)
        && datoms >= INDEXED_DATOMS
        && let Err(error) = client.checkpoint(database, INDEX_WAIT).await
    {
        note(format_args!("the records are committed, but not indexed yet: {}", error.message()));
    }
}

/// Plans the import of a file, checks it against the database, and shows it. The `later` files follow it. In a dry run,
/// the earlier ones would have declared the `undeclared` attributes.
async fn examine(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
    later: &[PathBuf],
    undeclared: &[Edn],
) -> Result<Survey, Error> {
    let (database, reading) = (&arguments.database, arguments.reading());
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let known = schema::known(client, database).await?;
    let mut schema = known.clone();
    schema.declare(undeclared);
    if file.source.format != Format::Edn {
        let choices = runs::choices(client, arguments, file).await?;
        let plan = plan(arguments, file, &schema, &choices)
            .map_err(|error| prefixed(file.path.display(), &error))?;
        let description = describe(file, &plan);
        match arguments.dry_run {
            true => line(description)
                .map_err(|error| Error::new(Code::Storage, format!("standard output: {error}")))?,
            false => note(description),
        }
        file.follow(plan, &reading);
    }
    let mut survey = Survey::of(client, database, file, &known).await?;
    schema.declare(&survey.undeclared);
    schema.declare(file.plan().map_or(&[], |plan| &plan.declared));
    file.vectors = Vectors::of(&schema);
    file.digits = Digits::of(&schema, arguments.zone.unwrap_or_default());
    file.replacement = Replacement::of(&schema, !arguments.merge, file.is_retry());
    file.conflicts = conflicts::find(file, &mut survey)?;
    if arguments.namespace.is_none()
        && let Err(error) = namespace::check(client, arguments, file, &known, &survey).await
        && !runs::is_unfinished(client, database, file).await?
    {
        return Err(error);
    }
    if file.source.has_missing_results()
        && !arguments.merge
        && survey.count(Effect::Updates).is_some()
        && !runs::is_unfinished(client, database, file).await?
    {
        return Err(prefixed(file.path.display(), &missing_results()));
    }
    match survey.check_references(file, later, &reading) {
        Err(error) if error.code() == Code::NotAnEntity && has_policy(client, database).await => {
            note(format_args!("warning: {} or is hidden by your policy", error.message()));
        }
        checked => checked?,
    }
    effects(file, &survey).for_each(note);
    (file.effects, file.schema) = (survey.effects.clone(), take(&mut survey.schema));
    file.linked_keys = take(&mut survey.linked_keys);
    Ok(survey)
}

fn missing_results() -> Error {
    Error::new(Code::InvalidArgument, "its formulas without a stored result would remove existing values")
        .hint("save the workbook in a spreadsheet application to calculate them; --merge keeps those values")
}

/// Asks for confirmation and prepares the schema. A dry run instead collects in `undeclared` the attributes that it would
/// have declared. Returns the number of datoms that it has committed for the records of an EDN file.
async fn prepare(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
    survey: Survey,
    undeclared: &mut Vec<Edn>,
) -> Result<u64, Error> {
    let (database, aliases) = (&arguments.database, aliases::read(file)?);
    (file.firsts, file.is_entity) = (survey.firsts, survey.is_entity);
    if arguments.dry_run {
        undeclared.extend(file.plan().map_or(survey.undeclared, |plan| plan.declared.clone()));
        return Ok(0);
    }
    if let Some(what) = file.plan().and_then(question).filter(|_| !arguments.yes) {
        let hint = "specify --yes to confirm, --namespace for another namespace, or --dry-run to preview";
        confirm(&what, hint).map_err(|error| prefixed(file.path.display(), &error))?;
    }
    // An EDN file declares its attributes itself, but too late for their aliases.
    let early = if aliases.is_empty() { Vec::new() } else { survey.undeclared };
    let declared = file.plan().map_or(early, |plan| plan.declared.clone());
    let (known, mut declarer) = (schema::known(client, database).await?, Declarer::new(client, database));
    declarer.prepare(file, &declared).await?;
    // A policy may need the members to admit an entity.
    if file.has_names() && !has_policy(client, database).await {
        file.key_members = declarer.key_members(file).await?;
    }
    for alias in &aliases {
        aliases::restore(client, database, alias).await?;
    }
    namespace::record(client, arguments, file, &known).await?;
    Ok(if file.plan().is_some() { 0 } else { declarer.datoms })
}

/// Maps the columns of a file to attributes.
fn plan(
    arguments: &ImportArguments,
    file: &ImportFile,
    known: &Schema,
    choices: &Choices,
) -> Result<Plan, Error> {
    let plan = Plan::with_links(&file.source, &file.name(), known, choices, &arguments.links)?;
    precision::check(&file.source, &plan, choices)?;
    Ok(plan)
}

/// Parses the whole file without sending anything, and returns the number of invalid records.
fn dry_run(file: &ImportFile) -> std::io::Result<usize> {
    let (unique, stage, mut rejections) = (HashSet::new(), Stage::Whole, Rejections::default());
    let (mut lines, mut count) = (file.lines(&unique, &stage), 0);
    for at in 0..file.len() {
        match lines.read(at) {
            Ok(Some(read)) => {
                if count < SHOWN {
                    line(read.text.trim())?;
                }
                count += 1;
            }
            Ok(None) => {}
            Err(error) => {
                rejections.add(file, at, error, false);
            }
        }
    }
    rejections.skip(lines.into_empty());
    rejections.report_counts(file);
    let lines = counted(count, "line");
    line(format_args!("{lines} can be read, {} cannot; nothing was written", rejections.count()))?;
    Ok(rejections.count())
}

/// Imports a file, and returns the number of rejected records.
async fn import(
    client: &Client,
    target: &[(&str, String)],
    arguments: &ImportArguments,
    (mut file, path, selection): (ImportFile, Path<'_>, Selection),
    tally: &mut Tally,
) -> Result<usize, Error> {
    // A failed export leaves an empty file, whose run would move the database past the times of the real one.
    if file.source.is_empty() {
        return Ok(0);
    }
    runs::open(client, arguments, &file, &selection).await?;
    let mut loaded = None;
    if let Ok(target) = path {
        loaded = target.load_file(&file, arguments.batch).await?;
    }
    if loaded.is_none() {
        loaded = runs::begin(client, arguments, &file).await?;
    }
    file.start_t = client.sync(&arguments.database, None, DEFAULT_TIMEOUT).await?;
    let file = Arc::new(file);
    let (rejections, names) = match loaded {
        Some(loaded) => {
            (send_left(client, &arguments.database, &file, &loaded, tally).await?, Names::default())
        }
        None => send_all(client, arguments, &file, tally).await?,
    };
    rejections.finish(&file, &names, |rejects_file| command(target, arguments, &file, rejects_file));
    runs::end(client, &arguments.database, &file).await?;
    Ok(rejections.count())
}

/// Adds a hint to a transient error that the import can be resumed.
fn resumable(error: Error) -> Error {
    if !matches!(error.kind(), Kind::Unavailable | Kind::Interrupted | Kind::Busy) {
        return error;
    }
    let hint = error.hint_text().map_or(RESUME_HINT.to_owned(), |hint| format!("{hint}; {RESUME_HINT}"));
    error.hint(hint)
}

/// Sends a file. Returns the rejected records, and the entity ids of the file's local names.
async fn send_all(
    client: &Client,
    arguments: &ImportArguments,
    file: &Arc<ImportFile>,
    tally: &mut Tally,
) -> Result<(Rejections, Names), Error> {
    let template = "{msg} {wide_bar} {pos}/{len} lines{pace}";
    let bar = Progress::start(Some(file.len() as u64), template, file.path.display().to_string());
    let mut stages = Stages {
        client,
        arguments,
        file,
        tally,
        bar: &bar,
        rejections: Rejections::default(),
        names: Names::default(),
    };
    if file.has_names() {
        stages.send(Stage::Entities).await?;
        if !stages.send(Stage::Bare(stages.names.clone())).await? {
            stages.send(Stage::Reserved).await?;
            stages.send(Stage::Linked(stages.names.clone())).await?;
        }
        stages.send(Stage::References(stages.names.clone())).await?;
    } else {
        stages.send(Stage::Whole).await?;
    }
    Arc::make_mut(&mut stages.names).retain(|_, id| *id != UNKNOWN_ID);
    Ok((stages.rejections, stages.names))
}

/// The stages of one file.
struct Stages<'a> {
    client: &'a Client,
    arguments: &'a ImportArguments,
    file: &'a Arc<ImportFile>,
    tally: &'a mut Tally,
    bar: &'a ProgressBar,
    rejections: Rejections,
    /// The entity ids of the local names that have been resolved.
    names: Names,
}

impl Stages<'_> {
    /// Sends one stage. Returns false, having sent nothing, if it needs one transaction and is too large for that.
    async fn send(&mut self, stage: Stage) -> Result<bool, Error> {
        let Stages { client, arguments, file, bar, .. } = *self;
        // Which lines may be sent together depends on the unique attributes.
        let known = schema::known(client, &arguments.database).await?;
        let unique = known.idents(|attribute| attribute.unique.is_some());
        // Entities that consist only of references to each other must be created in one transaction.
        let is_atomic = matches!(stage, Stage::Bare(_));
        let size = if is_atomic { usize::MAX } else { arguments.batch as usize };
        let mut parts = prepare::start(file, unique, size, &stage);
        let mut sender = Sender::new(client, &arguments.database, file, &stage, &mut self.rejections, bar);
        while let Some(part) = parts.recv().await {
            match part {
                // A policy does not admit an entity without facts.
                Part::Batch(batch)
                    if is_atomic
                        && sender.is_oversized(&batch).await?
                        && !has_policy(client, &arguments.database).await =>
                {
                    return Ok(false);
                }
                Part::Batch(batch) => sender.batch(batch).await?,
                Part::Bad { at, error } => sender.rejected(at, error, false),
                Part::Empty(records) => sender.skipped(records),
            }
        }
        sender.finish().await?;
        sender.close().await;
        self.tally.add(sender.tally());
        let names = sender.into_names();
        // A tempid of the last stage is a name that no record defines.
        if !names.is_empty() && !matches!(stage, Stage::References(_)) {
            Arc::make_mut(&mut self.names).extend(names);
        }
        Ok(true)
    }
}

fn summary(total: &Total, elapsed: Duration) -> String {
    let Total { tally, bad, missing, is_unverified, .. } = total;
    let Tally { created, updated, merged, declared, datoms, .. } = tally;
    let (lines, seconds) = (counted(created + updated + merged + declared, "line"), elapsed.as_secs_f64());
    let (datoms, created) = (counted(datoms, "datom"), counted(created, "entity"));
    let mut text = format!("{lines}, {datoms} in {seconds:.1} s; {created} created, {updated} updated");
    if *declared > 0 {
        text.push_str(&format!("; {} declared attributes", counted(declared, "line")));
    }
    if *merged > 0 {
        text.push_str(&format!("; {} merged into an earlier one with the same key", counted(merged, "line")));
    }
    let skipped = counted(tally.skipped, "line");
    if *missing > 0 {
        text.push_str(&format!("; {skipped} {}", Presence::describe_missing(*missing, *is_unverified)));
    } else if tally.skipped > 0 {
        let state = if *is_unverified { UNVERIFIED } else { "already imported" };
        text.push_str(&format!("; {skipped} {state} (use --again to reimport)"));
    }
    if *bad > 0 {
        text.push_str(&format!("; {}", counted(bad, "bad line")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_connection_explains_how_to_resume() {
        let hint = |code| resumable(Error::new(code, "x").hint("look")).hint_text().map(str::to_owned);
        assert_eq!(hint(Code::Unreachable), Some(format!("look; {RESUME_HINT}")));
        assert_eq!(hint(Code::DbNotFound).as_deref(), Some("look"));
    }
}
