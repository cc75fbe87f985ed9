//! Tracks the runs of an import, so that an interrupted run is resumed and a finished one is not repeated by accident.
//!
//! A run begins and ends with an empty transaction under an id of its own. The first one records the batch size,
//! because the ids of the batches depend on it, and whether its records replace or merge.
//!
//! In a bulk load, the first transaction is part of the load, and says so. The last one lists the records that it has left,
//! so a load that lacks it and some of its batches was truncated by a restore.
//!
//! A run whose entities are missing is abandoned if a new one creates no duplicates.
//!
//! The ids also depend on the column mapping, which depends on the schema at the time. One more transaction, the
//! origin, records the mapping that a command chose first, so that the same command chooses it again.

use annals_client::{Client, DEFAULT_TIMEOUT, Edn, Read, TxId};
use annals_edn::{Code, Error};
use annals_files::{Choices, Unique};

use super::earlier::{self, Written};
use super::file::ImportFile;
use super::loaded::{Loaded, batches_of_load};
use super::presence::{self, Presence};
use crate::export::reader::Reader;
use crate::export::schema;
use crate::options::ImportArguments;
use crate::report::note;
use crate::shell::word;

/// The mark of the first transaction of a run.
const BEGUN: &str = "begun";
/// The mark of the last one.
const ENDED: &str = "ended";
/// The mark of a run that must not be replayed, because entities of it are missing.
const ABANDONED: &str = "abandoned";
/// The mark of the transaction that lists the records which a bulk load has left, and the text before their indexes.
const LEFT: [&str; 2] = ["left", "the bulk load has left these records for transactions:"];
/// The text of the origin before and after the namespace. The id of the first run's first transaction follows.
const ORIGIN: [&str; 2] = ["import into the namespace ", ", begun by "];
/// The maximum number of earlier runs that are examined for one that has written anything.
const MAX_EXAMINED_RUNS: usize = 16;

/// The outcome of [`select`].
#[derive(Default)]
pub struct Selection {
    /// The run that the selected one replaces.
    abandoned: Option<u64>,
    /// What the database has of the selected run, if that has begun.
    pub earlier: Presence,
}

/// The state of a run that has begun.
struct BegunRun {
    earlier: Presence,
    /// It is a bulk load, of which a restore has kept only the start.
    is_truncated: bool,
    /// It was begun without `--merge`, by a release that has that option.
    replaces: bool,
}

impl Selection {
    /// True if a new run replaces one whose entities are missing.
    pub fn starts_over(&self) -> bool {
        self.abandoned.is_some()
    }
}

impl BegunRun {
    fn is_gone(&self) -> bool {
        let Presence { is_gone, span: (first, last), .. } = self.earlier;
        is_gone || (self.is_truncated && first == last)
    }
}

/// The user's choices. The namespace defaults to the one that the same command used before: the current schema might
/// suggest another, in which every row would be imported again.
///
/// # Errors
/// The pull request fails.
pub async fn choices(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
) -> Result<Choices, Error> {
    let mut choices = arguments.choices();
    if choices.namespace.is_none() {
        choices.namespace = first_namespace(client, arguments, file).await?;
    }
    Ok(choices)
}

/// True if a run of this import has begun and not finished.
///
/// # Errors
/// A request fails.
pub async fn is_unfinished(client: &Client, database: &str, file: &ImportFile) -> Result<bool, Error> {
    let begun = file.mark_id(database, ended(client, database, file).await?, BEGUN);
    Ok(client.transaction_status(database, begun).await?.is_some())
}

/// True if any run of this import has begun.
///
/// # Errors
/// The request fails.
pub async fn has_begun(client: &Client, database: &str, file: &ImportFile) -> Result<bool, Error> {
    Ok(client.transaction_status(database, file.mark_id(database, 0, BEGUN)).await?.is_some())
}

/// True if the selected run has begun.
///
/// # Errors
/// The request fails.
pub async fn has_run_begun(client: &Client, database: &str, file: &ImportFile) -> Result<bool, Error> {
    Ok(mark_t(client, database, file, file.run, BEGUN).await?.is_some())
}

/// Selects the run to begin or resume, and writes nothing. After a finished run, a new one begins only with `--again` or if
/// it cannot create duplicates. Otherwise the finished run is replayed, which retries its rejected records.
///
/// # Errors
/// `INVALID_ARGUMENT` if the batch size differs from that of the first attempt, or if a truncated load cannot be
/// completed; any error of a request.
pub async fn select(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
) -> Result<Selection, Error> {
    let database = &arguments.database;
    let ended = ended(client, database, file).await?;
    file.run = ended;
    if !has_run_begun(client, database, file).await? {
        if ended == 0 || arguments.again || is_repeatable(client, database, file).await? {
            return Ok(Selection::default());
        }
        file.run = ended - 1;
    }
    let latest = file.run;
    // Reverting a run that --again has added leaves the one before it.
    while mark_t(client, database, file, file.run, ABANDONED).await?.is_none() {
        let run = examine(client, arguments, file).await?;
        if run.replaces != file.replacement.is_on && !run.is_gone() {
            let is_finished = file.run < ended;
            if !is_finished && is_repeatable(client, database, file).await? {
                file.run = latest + 1;
                return Ok(Selection { abandoned: Some(latest), earlier: Presence::default() });
            }
            follow_mode(file, run.replaces, is_finished)?;
        }
        if !run.is_gone() {
            let is_complete =
                run.earlier.missing == 0 && run.earlier.last_reverted.is_none() && !run.is_truncated;
            // The references of a truncated load may lead to ids that a new run would not use.
            let has_links = run.is_truncated && (file.has_names() || !file.linked_keys.is_empty());
            if !is_complete
                && ((arguments.again && run.is_truncated)
                    || (!has_links && is_repeatable(client, database, file).await?))
            {
                break;
            }
            return match run.is_truncated {
                true => Err(incomplete(
                    arguments,
                    file,
                    &run.earlier,
                    "a restore has kept only a part of its bulk load",
                )),
                false => Ok(Selection { abandoned: None, earlier: run.earlier }),
            };
        }
        let Some(previous) = file.run.checked_sub(1).filter(|_| !arguments.again) else { break };
        file.run = previous;
    }
    note(format_args!(
        "{}: records of its earlier import are missing; importing it again",
        file.path.display()
    ));
    file.run = latest + 1;
    Ok(Selection { abandoned: Some(latest), earlier: Presence::default() })
}

/// Continues a run that `replaces` although the command does not, or the reverse. A finished one is replayed as it was.
fn follow_mode(file: &mut ImportFile, replaces: bool, is_finished: bool) -> Result<(), Error> {
    let (path, start_over) = (file.path.display().to_string(), "to start over, undo it with 'annals revert'");
    if !is_finished && replaces {
        let message = format!("{path}: its unfinished import was started without --merge");
        return Err(Error::new(Code::InvalidArgument, message)
            .hint(format!("omit --merge to resume it; {start_over}")));
    }
    if !is_finished && file.depends_on_replacing()? {
        let message =
            format!("{path}: its unfinished import merges records, as --merge and release 0.3.0 do");
        return Err(
            Error::new(Code::InvalidArgument, message).hint(format!("--merge resumes it; {start_over}"))
        );
    }
    file.replacement.is_on = replaces;
    file.conflicts.clear();
    Ok(())
}

/// The transactions with entities of the last run before the selected one that has any.
///
/// # Errors
/// A request fails.
pub async fn previous_transactions(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
) -> Result<Vec<u64>, Error> {
    let (selected, mut found) = (file.run, Ok(Vec::new()));
    for run in (0..selected).rev().take(MAX_EXAMINED_RUNS) {
        file.run = run;
        found = match examine(client, arguments, file).await {
            // Its batches are unknown, because it had another --batch.
            Err(error) if error.code() == Code::InvalidArgument => break,
            examined => examined.map(|run| run.earlier.transactions),
        };
        if !found.as_ref().is_ok_and(Vec::is_empty) {
            break;
        }
    }
    file.run = selected;
    found
}

/// The transactions of the bulk load of the selected run.
///
/// # Errors
/// A request fails.
pub async fn loaded_transactions(
    client: &Client,
    database: &str,
    file: &ImportFile,
) -> Result<Vec<u64>, Error> {
    let first = mark_t(client, database, file, file.run, BEGUN).await?;
    let last = mark_t(client, database, file, file.run, LEFT[0]).await?;
    Ok(first.zip(last).into_iter().flat_map(|(first, last)| first..=last).collect())
}

/// Compares the selected run, which has begun, with the database.
async fn examine(client: &Client, arguments: &ImportArguments, file: &ImportFile) -> Result<BegunRun, Error> {
    let (database, run) = (&arguments.database, file.run);
    let (loaded, replaces) = start(client, arguments, file).await?;
    let (written, is_truncated) = match loaded {
        None => (Written::Batches(arguments.batch as usize), false),
        Some(loaded) => {
            let first = mark_t(client, database, file, run, BEGUN).await?.unwrap_or_default();
            // Earlier releases wrote no list if nothing was left.
            let end = match mark_t(client, database, file, run, LEFT[0]).await? {
                None => mark_t(client, database, file, run, ENDED).await?,
                listed => listed,
            };
            let last = presence::end_of_load(client, database, first, end).await?;
            let is_whole = end.is_some() || has_every_batch(client, arguments, file, first, last).await?;
            (Written::Load(first, last, loaded), !is_whole)
        }
    };
    Ok(BegunRun {
        earlier: earlier::presence(client, database, file, &written).await?,
        is_truncated,
        replaces,
    })
}

/// Whether the bulk load from t `first` to `last` has a transaction for each batch, with all records of that batch.
async fn has_every_batch(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    first: u64,
    last: u64,
) -> Result<bool, Error> {
    let (mut entities, mut sizes) = (file.entities(false), Vec::new());
    for batch in batches_of_load(file, arguments.batch as usize) {
        let records = batch.map(|at| entities.read(at).map(|form| usize::from(form.is_some())));
        let Ok(size) = records.sum::<Result<usize, Error>>() else { return Ok(false) };
        sizes.extend((size > 0).then_some(size));
    }
    let transactions = Vec::from_iter(first + 1..=last);
    if transactions.len() != sizes.len() || !file.schema.trailing.is_empty() {
        return Ok(false);
    }
    let counts = presence::entity_counts(&Reader::latest(client, &arguments.database), &transactions).await?;
    Ok(transactions.iter().zip(sizes).all(|(t, size)| counts.get(t).is_some_and(|count| *count >= size)))
}

/// The error for a replayed run of which some transactions are reverted, if it is one.
pub fn partly_undone(arguments: &ImportArguments, file: &ImportFile, earlier: &Presence) -> Option<Error> {
    let cause = "transactions of its import were undone by a revert";
    earlier.last_reverted.map(|_| incomplete(arguments, file, earlier, cause))
}

fn incomplete(arguments: &ImportArguments, file: &ImportFile, earlier: &Presence, cause: &str) -> Error {
    let message = format!("{} is not completely imported: {cause}", file.path.display());
    let removal = earlier.removal_hint(&arguments.database);
    Error::new(Code::InvalidArgument, message)
        .hint(format!("--again would duplicate the remaining records that have no key; {removal}"))
}

/// Ends the run that the selected one replaces, and records the column mapping.
///
/// # Errors
/// `INVALID_ARGUMENT` if the column mapping differs from that of the first attempt, and any error of a request.
pub async fn open(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    selection: &Selection,
) -> Result<(), Error> {
    let database = &arguments.database;
    if let Some(run) = selection.abandoned {
        for mark in [ABANDONED, ENDED] {
            client.transact_as(database, "[]", file.mark_id(database, run, mark), DEFAULT_TIMEOUT).await?;
        }
    }
    let Some((id, text)) = origin_of(arguments, file) else { return Ok(()) };
    match client.transact_as(database, &text, id, DEFAULT_TIMEOUT).await {
        // Another process may have just begun the import.
        Err(error) if error.code() == Code::TransactionIdReused => {
            check_mapping(client, arguments, file, selection).await
        }
        kept => kept.map(drop),
    }
}

/// Begins or resumes the selected run. If it was a bulk load, returns the records that are left.
///
/// # Errors
/// `INVALID_ARGUMENT` if the batch size differs from that of the first attempt, and any error of a request.
pub async fn begin(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
) -> Result<Option<Loaded>, Error> {
    Ok(start(client, arguments, file).await?.0)
}

/// [`begin`], which also returns whether the run replaces.
async fn start(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
) -> Result<(Option<Loaded>, bool), Error> {
    let (database, batch, own) = (&arguments.database, arguments.batch, file.replacement.is_on);
    let id = file.mark_id(database, file.run, BEGUN);
    for (replaces, is_load) in [(own, false), (own, true), (!own, false), (!own, true)] {
        match client.transact_as(database, &first_text(batch, replaces, is_load), id, DEFAULT_TIMEOUT).await {
            Err(error) if error.code() == Code::TransactionIdReused => {}
            Ok(_) if is_load => {
                let list = documentation(client, database, file.mark_id(database, file.run, LEFT[0])).await?;
                let left = list.iter().flat_map(|list| list.split(' ')).filter_map(|at| at.parse().ok());
                let loaded = Loaded { left: left.filter(|at| *at < file.len()).collect(), datoms: None };
                return Ok((Some(loaded), replaces));
            }
            begun => return begun.map(|_| (None, replaces)),
        }
    }
    let message =
        format!("{}: its import was started with a --batch other than {batch}", file.path.display());
    Err(Error::new(Code::InvalidArgument, message)
        .hint("specify the original --batch, which is needed to find the earlier records, even if they are gone; after a \
               finished import, --again imports all records with any --batch"))
}

/// The data of the first transaction of a run.
fn first_text(batch: u32, replaces: bool, is_load: bool) -> String {
    let (mode, path) = (if replaces { " replacing" } else { "" }, if is_load { " in bulk" } else { "" });
    format!("[] ; --batch {batch}{mode}{path}")
}

/// The id and the data of the first transaction of a bulk load.
#[cfg(feature = "stores")]
pub fn start_of_load(database: &str, file: &ImportFile, batch: u32) -> (TxId, String) {
    (file.mark_id(database, file.run, BEGUN), first_text(batch, file.replacement.is_on, true))
}

/// The same for its last transaction, which lists the records that it has `left`.
#[cfg(feature = "stores")]
pub fn end_of_load(database: &str, file: &ImportFile, left: &[usize]) -> (TxId, String) {
    let list: String = left.iter().map(|at| format!(" {at}")).collect();
    let text = match left {
        [] => "[]".to_owned(),
        _ => format!("[[:db/add \"annals.tx\" :db/doc \"{}{list}\"]]", LEFT[1]),
    };
    (file.mark_id(database, file.run, LEFT[0]), text)
}

/// The id and the data of the transaction that records the column mapping. EDN has none.
fn origin_of(arguments: &ImportArguments, file: &ImportFile) -> Option<(TxId, String)> {
    let text = origin(&file.plan()?.namespace, file.mark_id(&arguments.database, 0, BEGUN));
    Some((origin_id(arguments, file), format!("[[:db/add \"annals.tx\" :db/doc {}]]", Edn::string(text))))
}

/// Compares the column mapping with the recorded one, and writes nothing. A different mapping is accepted only with
/// `--again`, if this run was begun with it, or if it cannot create duplicates.
///
/// # Errors
/// `INVALID_ARGUMENT` if it is not accepted, and any error of a request.
pub async fn check_mapping(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
    selection: &Selection,
) -> Result<(), Error> {
    let (Some(plan), Some((id, text))) = (file.plan(), origin_of(arguments, file)) else { return Ok(()) };
    let database = &arguments.database;
    if client.transaction_status(database, id).await?.is_none() {
        return Ok(());
    }
    match client.transact_as(database, &text, id, DEFAULT_TIMEOUT).await {
        Err(error) if error.code() == Code::TransactionIdReused => {}
        replayed => return replayed.map(drop),
    }
    if arguments.again
        || selection.starts_over()
        || has_run_begun(client, database, file).await?
        || is_repeatable(client, database, file).await?
    {
        return Ok(());
    }
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let first = first_namespace(client, arguments, file).await?;
    let hint = match first.filter(|first| *first != plan.namespace) {
        Some(first) => format!("--namespace {} resumes it, --again starts over", word(&first)),
        None => "--again imports all records, including those that were already imported; if release 0.3.0 started it, \
                 finish it with that release"
            .to_owned(),
    };
    let path = file.path.display();
    let message = format!("{path}: its import was started with a different column mapping");
    Err(Error::new(Code::InvalidArgument, message).hint(hint))
}

/// The id of the origin. It is derived from everything that determines the column mapping, except the schema.
fn origin_id(arguments: &ImportArguments, file: &ImportFile) -> TxId {
    file.origin_id(&arguments.database, &arguments.taking())
}

fn origin(namespace: &str, begun: TxId) -> String {
    let [before, behind] = ORIGIN;
    format!("{before}{namespace}{behind}{begun}")
}

fn namespace_in(origin: &str) -> Option<&str> {
    let [before, behind] = ORIGIN;
    origin.strip_prefix(before)?.rsplit_once(behind).map(|(namespace, _)| namespace)
}

/// The namespace that the origin records, if there is one.
async fn first_namespace(
    client: &Client,
    arguments: &ImportArguments,
    file: &ImportFile,
) -> Result<Option<String>, Error> {
    let origin = documentation(client, &arguments.database, origin_id(arguments, file)).await?;
    Ok(origin.as_deref().and_then(namespace_in).map(str::to_owned))
}

/// The `:db/doc` of the transaction with that id.
///
/// # Errors
/// The request fails.
pub async fn documentation(client: &Client, database: &str, id: TxId) -> Result<Option<String>, Error> {
    let transaction = format!("[:annals.tx/id #uuid \"{id}\"]");
    let found = client.pull(database, "[:db/doc]", &[transaction], &Read::default()).await?;
    Ok(found.first().and_then(|found| found.get("db/doc")).and_then(Edn::as_str).map(str::to_owned))
}

/// True if importing the file repeatedly creates no duplicates.
async fn is_repeatable(client: &Client, database: &str, file: &ImportFile) -> Result<bool, Error> {
    let mut known = schema::known(client, database).await?;
    known.declare(file.plan().map_or(&[], |plan| &plan.declared));
    Ok(file.is_repeatable(&known.idents(|attribute| attribute.unique == Some(Unique::Identity))))
}

/// Records that the run has finished.
///
/// # Errors
/// The transaction fails.
pub async fn end(client: &Client, database: &str, file: &ImportFile) -> Result<(), Error> {
    let id = file.mark_id(database, file.run, ENDED);
    client.transact_as(database, "[]", id, DEFAULT_TIMEOUT).await.map(drop)
}

/// The number of finished runs. Runs finish in order, so an exponential search finds it.
async fn ended(client: &Client, database: &str, file: &ImportFile) -> Result<u64, Error> {
    let (mut ended, mut step) = (0, 1);
    while has_ended(client, database, file, ended + step - 1).await? {
        ended += step;
        step *= 2;
    }
    let mut open = ended + step - 1;
    while ended < open {
        let middle = ended.midpoint(open);
        if has_ended(client, database, file, middle).await? {
            ended = middle + 1;
        } else {
            open = middle;
        }
    }
    Ok(ended)
}

async fn has_ended(client: &Client, database: &str, file: &ImportFile, run: u64) -> Result<bool, Error> {
    Ok(mark_t(client, database, file, run, ENDED).await?.is_some())
}

/// The t of a marker transaction, if it is committed.
async fn mark_t(
    client: &Client,
    database: &str,
    file: &ImportFile,
    run: u64,
    mark: &str,
) -> Result<Option<u64>, Error> {
    client.transaction_status(database, file.mark_id(database, run, mark)).await
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use annals_edn::read_one;
    use annals_files::{Attribute, Plan, Reading, Schema, Source};

    use super::*;

    #[test]
    fn an_import_keeps_its_namespace_when_another_fits_as_well() {
        let schema = |idents: &[&str]| -> Schema {
            let text = |ident: &&str| format!("{{:db/ident :{ident} :db/valueType :db.type/string}}");
            idents.iter().map(text).filter_map(|text| Attribute::of(&read_one(&text).unwrap())).collect()
        };
        let text = "name,age,city\nAnn,old,Rome\n";
        let source =
            Source::read(Path::new("staff.csv"), Vec::<u8>::from(text).into(), &Reading::default()).unwrap();
        let plan =
            |schema: &Schema, choices: Choices| Plan::make(&source, "staff", schema, &choices).unwrap();
        let first = plan(&schema(&["person/name", "person/age"]), Choices::default());
        let later = schema(&["person/name", "person/age", "person/city", "pet/name", "pet/age", "pet/city"]);
        assert_eq!(plan(&later, Choices::default()).namespace, "staff");
        let origin = origin(&first.namespace, TxId([0; 16]));
        let namespace = namespace_in(&origin).map(str::to_owned);
        let again = plan(&later, Choices { namespace, ..Choices::default() });
        assert_eq!(again.fingerprint(), first.fingerprint());
    }

    #[test]
    fn later_versions_find_the_origin_too() {
        let typed = "annals import zoo a.csv --null - --type price=bigdec --columns id,price --format csv \
                     --encoding utf-8 --sheet May --separator ; --dates day-first --decimal comma --namespace pet \
                     --key id --yes";
        let arguments = ImportArguments::of_command(typed.split_whitespace());
        let taking = r#"--namespace "pet" --decimal "comma" --dates "day-first" --separator ";" --sheet "May"
            --encoding "utf-8" --format "csv" --type "price=bigdec" --null "-" --columns "id" --columns "price""#;
        assert!(
            arguments.taking().split_whitespace().eq(taking.split_whitespace()),
            "{}",
            arguments.taking()
        );
    }

    #[test]
    fn only_the_same_command_finds_its_origin() {
        let directory = tempfile::tempdir().unwrap();
        let id = |name: &str, options: &[&str]| {
            let path = directory.path().join(name);
            std::fs::write(&path, "name\nAnn\n").unwrap();
            let words = ["annals", "import", "zoo", path.to_str().unwrap()];
            let arguments = ImportArguments::of_command(words.iter().chain(options).copied());
            origin_id(&arguments, &ImportFile::read(&path, &arguments.reading()).unwrap())
        };
        let first = id("staff.csv", &[]);
        assert_eq!(id("staff.csv", &["--yes", "--again", "--key", "name", "--batch", "7"]), first);
        assert_ne!(id("staff.csv", &["--namespace", "pet"]), first);
        assert_ne!(id("pets.csv", &[]), first);
    }
}
