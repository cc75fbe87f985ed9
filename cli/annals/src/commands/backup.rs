//! `annals backup`, `restore` and `fork`, and the output that all backup commands share.

mod restoring;

use std::path::Path;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use annals_client::{Code, Error};
use annals_edn::counted;
use annals_operations::backup::cluster::Cluster;
use annals_operations::backup::copy::{Copied, is_empty_or_deleted};
use annals_operations::backup::manifest::{DatabaseState, Manifest};
use annals_operations::backup::progress::{Event, Reporter};
use annals_operations::backup::source::Source;
use annals_operations::backup::{blocking, history, location, prune, restore, served, standalone};
use annals_operations::failure::Failure;
use annals_operations::report::Progress;
use annals_store::{Collected, Location, Store};
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::HumanBytes;

use super::connect;
use crate::args::{BackupArguments, BackupCommand, ForkArguments};
use crate::commands::Outcome;
use crate::output::progress::around;
use crate::output::{line, note};

pub use restoring::restore;

/// The source argument that means the cluster of the profile.
pub const CLUSTER: &str = "cluster";

pub async fn run(profile: Option<&Path>, stores: &[String], arguments: BackupArguments) -> Outcome {
    match arguments.command {
        Some(BackupCommand::List { location }) => return list(&open_backup(&location)?),
        Some(BackupCommand::Prune { location, keep, dry_run }) => {
            return prune(&location, keep, dry_run).await;
        }
        Some(BackupCommand::MarkPrivate { location }) => return mark_private(&location).await,
        None => {}
    }
    // clap requires either --all, or a database and a location.
    let to = location::destination(&arguments.all.or(arguments.location).unwrap_or_default())?;
    let source = open_selected_source(profile, stores)?;
    let Some(database) = arguments.database else { return back_up_all(&source, &to).await };
    print_copied(&source.back_up(&database, &to, &reporter()).await?, &to)?;
    Ok(ExitCode::SUCCESS)
}

/// Backs up all databases that have transactions. If some fail, ends with the error of the first.
async fn back_up_all(source: &Source, to: &Location) -> Outcome {
    let mut failure = None;
    let print = |name: &str, result: Result<Copied, Error>| {
        match (result, source) {
            (Ok(copied), _) => print_copied(&copied, to)?,
            (Err(error), _) if !is_empty_or_deleted(&error) => failure = failure.take().or(Some(error)),
            (Err(error), Source::Cluster(_)) => note(format_args!("skipping {name}: {}", error.message())),
            (Err(error), Source::Store(_)) => note(format_args!("skipping: {}", error.message())),
        }
        Ok::<(), Failure>(())
    };
    source.back_up_all(to, &reporter(), print).await?;
    failure.map_or(Ok(ExitCode::SUCCESS), |error| Err(error.into()))
}

async fn mark_private(backup: &str) -> Outcome {
    let location = location::destination(backup)?;
    let marked = location.clone();
    blocking(move || served::mark_private(&marked)).await?;
    line(format_args!("{location} may now get the access rules"))?;
    Ok(ExitCode::SUCCESS)
}

async fn prune(backup: &str, keep: usize, dry_run: bool) -> Outcome {
    let (Collected { kept_bytes, removed, removed_bytes, .. }, retention) =
        prune::run(&location::destination(backup)?, keep, dry_run).await?;
    for (database, kept) in retention.earlier {
        let (name, id) = (database.name, database.incarnation.to_hex());
        match kept {
            0 if dry_run => note(format_args!("the replaced database '{name}' ({id}) would be removed")),
            0 => note(format_args!("the replaced database '{name}' ({id}) was removed")),
            _ => note(format_args!(
                "an earlier database named '{name}' ({id}) keeps {kept} of its restore points, which may contain data that has since been excised"
            )),
        }
    }
    let (kept, freed) = (HumanBytes(kept_bytes), HumanBytes(removed_bytes));
    let (remove, keep) = if dry_run { ("would remove", "keep") } else { ("removed", "kept") };
    line(format_args!("{remove} {} ({freed}) and {keep} {kept}", counted(removed, "segment")))?;
    Ok(ExitCode::SUCCESS)
}

fn list(store: &Store) -> Outcome {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["database", "t", "committed"]);
    let (all, manifest) =
        (store.list()?, Manifest::read(store).inspect_err(|error| note(error.message())).unwrap_or_default());
    let points = store.read_each(&all, history::restore_points)?;
    for (at, (database, points)) in all.iter().zip(points).enumerate() {
        let is_earlier = all.get(at + 1).is_some_and(|next| next.name == database.name);
        let id = match manifest.state(database.incarnation) {
            _ if is_earlier => Some(format!("an earlier one: {}", database.incarnation.to_hex())),
            DatabaseState::Deleted => Some("deleted".to_owned()),
            DatabaseState::Former => Some("deleted, or of another cluster".to_owned()),
            DatabaseState::Current => None,
        };
        for point in &database.unreadable {
            note(format_args!(
                "{} of '{}' cannot be read: {}",
                point.file,
                database.name,
                point.error.message()
            ));
        }
        for (t, committed) in points? {
            let mut instant = String::new();
            annals_edn::instant::write(&mut instant, committed)
                .map_err(|error| Error::new(Code::Internal, error.to_string()))?;
            table.add_row([database.name.clone(), t.0.to_string(), instant].into_iter().chain(id.clone()));
        }
    }
    line(table)?;
    Ok(ExitCode::SUCCESS)
}

pub async fn fork(profile: Option<&Path>, stores: &[String], arguments: ForkArguments) -> Outcome {
    let ForkArguments { database, name } = arguments;
    let t = match selected_store(profile, stores)? {
        Some(argument) => {
            let (to, store) = (location::destination(argument)?, location::open_store(argument)?);
            let found = restore::find(&store, &database)?;
            standalone::restore(&to, store, found, &name, None, &reporter()).await?.t
        }
        None => restore::fork(&connect(profile)?, &database, &name).await?,
    };
    line(format_args!("forked {database} at t {t} as {name}"))?;
    Ok(ExitCode::SUCCESS)
}

/// Warns that a copy of `from`, which is the store of a cluster, may be missing recent transactions.
pub(super) fn warn_of_cluster_store(from: &Location) {
    note(format_args!(
        "warning: {from} is the store of a cluster, so transactions and databases that are not indexed yet are \
         missing; to include them, clone '{CLUSTER}' or the data directory of a stopped member"
    ));
}

/// Opens a source argument: [`CLUSTER`], or the location of a store or backup.
pub fn open_source(profile: Option<&Path>, from: &str) -> Result<Source, Error> {
    match from {
        CLUSTER => open_cluster(profile).map(Source::Cluster),
        backup => open_backup(backup).map(Source::Store),
    }
}

/// Opens the store of `--store`, or else the cluster.
pub fn open_selected_source(profile: Option<&Path>, stores: &[String]) -> Result<Source, Error> {
    match selected_store(profile, stores)? {
        Some(store) => location::open_store(store).map(Source::Store),
        None => open_cluster(profile).map(Source::Cluster),
    }
}

/// The argument of `--store`, for a command that works on either one store or the cluster.
fn selected_store<'a>(profile: Option<&Path>, stores: &'a [String]) -> Result<Option<&'a str>, Error> {
    match (profile, stores) {
        (_, []) => Ok(None),
        (None, [store]) => Ok(Some(store)),
        _ => Err(Error::new(Code::Config, "this command takes a single source")
            .hint("specify either --profile or one --store")),
    }
}

fn open_cluster(profile: Option<&Path>) -> Result<Cluster, Error> {
    Ok(Cluster { profile: profile.map(Path::to_path_buf), client: connect(profile)? })
}

fn open_backup(argument: &str) -> Result<Store, Error> {
    location::open(&Location::from_argument(argument)?)
}

/// Prints the result of copying one database. Scripts parse the name, the t and the location.
pub fn print_copied(Copied { name, t, bytes }: &Copied, to: &Location) -> Result<(), Failure> {
    line_around_progress(format!("{name} up to t {} is in {to}; {} copied", t.0, HumanBytes(*bytes)))
}

fn line_around_progress(text: String) -> Result<(), Failure> {
    let mut printed = Ok(());
    around(|| printed = line(text));
    Ok(printed?)
}

/// Shows transfers as a progress bar, and prints all other events to standard error.
pub fn reporter() -> Reporter {
    let bar = Mutex::new(None);
    Reporter::new(move |event| show(event, &mut bar.lock().unwrap_or_else(PoisonError::into_inner)))
}

fn show(event: Event<'_>, bar: &mut Option<Progress>) {
    match event {
        Event::TransferStarted => {
            *bar = Some(Progress::start(None, "{spinner} {msg}{bytes}, {bytes_per_sec}", String::new()))
        }
        Event::Transferred(bytes) => bar.iter().for_each(|bar| bar.inc(bytes)),
        Event::Finished { done, total } => {
            bar.iter().for_each(|bar| bar.set_message(format!("{done} of {total} databases, ")))
        }
        Event::Failed { database, error } => {
            note(format_args!("cannot copy {database}: {}", error.message()))
        }
        Event::TransferEnded => *bar = None,
        Event::CreatingBackup(to) => note(format_args!("there is no backup in {to} yet; creating one")),
        Event::WaitingForPrune => note("waiting for a prune of the destination to finish"),
        Event::DestinationAhead { database, t } => {
            note(format_args!("the destination already has {database} beyond t {}", t.0))
        }
        Event::Recopying { database, cause } => {
            note(format_args!("copying {database} again: {}", cause.message()))
        }
        Event::RecopyFailed(error) => note(error.message()),
        Event::PruneDeferred(error) => note(format_args!("cannot prune yet: {}", error.message())),
    }
}
