//! `annals backup`, `restore` and `fork`.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Client, Code, Error};
use annals_db::T;
use annals_store::{Collected, Location, Store};
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::HumanBytes;

use super::connect;
use super::copying::{Copied, copy_from_cluster, has_nothing};
use crate::args::{BackupArguments, BackupCommand, ForkArguments, RestoreArguments};
use crate::backup;
use crate::commands::Outcome;
use crate::output::progress::Progress;
use crate::output::{line, note};

/// For an index job over all that is new.
pub const PATIENCE: Duration = Duration::from_secs(3_600);

pub async fn run(profile: Option<&Path>, arguments: BackupArguments) -> Outcome {
    match arguments.command {
        Some(BackupCommand::List { folder }) => {
            return list(&backup::open(&Location::from_argument(&folder)?)?);
        }
        Some(BackupCommand::Prune { folder, keep, dry_run }) => return prune(&folder, keep, dry_run).await,
        None => {}
    }
    // clap requires either --all, or a database and a location.
    let folder = backup::destination(&arguments.all.or(arguments.folder).unwrap_or_default())?;
    let client = connect(profile)?;
    let Some(database) = arguments.database else { return copy_all(profile, &client, &folder).await };
    // A mistyped name leaves no empty backup behind.
    if client.list_databases().await?.iter().all(|info| info.name != database) {
        client.checkpoint(&database, PATIENCE).await?;
    }
    backup::begin(&folder)?;
    tell(&database, &folder, copy_from_cluster(profile, &client, &database, &folder).await?)
}

async fn copy_all(profile: Option<&Path>, client: &Client, folder: &Location) -> Outcome {
    let databases = client.list_databases().await?;
    backup::begin(folder)?;
    for name in databases.iter().map(|database| &database.name) {
        match copy_from_cluster(profile, client, name, folder).await {
            Err(error) if has_nothing(&error) => note(format_args!("skipping {name}: {}", error.message())),
            copied => drop(tell(name, folder, copied?)?),
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn tell(database: &str, folder: &Location, Copied { t, bytes }: Copied) -> Outcome {
    // A cluster makes its store with its first index, which this copy may have asked for.
    backup::open(folder)?.refuse_cluster()?;
    line(format_args!("{database} up to t {} is in {folder}; {} were new", t.0, HumanBytes(bytes)))?;
    Ok(ExitCode::SUCCESS)
}

/// Removes older restore points, and the segments that only they need.
async fn prune(folder: &str, keep: usize, dry_run: bool) -> Outcome {
    let store = backup::open(&backup::destination(folder)?)?;
    let pruned = blocking(move || backup::prune(&store, keep, Duration::ZERO, dry_run));
    let (Collected { kept_bytes, removed, removed_bytes, .. }, retention) = pruned.await?;
    for (database, kept) in retention.earlier {
        let (name, id) = (database.name, database.incarnation.to_hex());
        match kept {
            0 if dry_run => note(format_args!("the replaced database '{name}' ({id}) would be removed")),
            0 => note(format_args!("the replaced database '{name}' ({id}) was removed")),
            _ => note(format_args!(
                "an earlier database named '{name}' ({id}) keeps {kept} of its restore points, with any data excised since"
            )),
        }
    }
    let (left, gone) = (HumanBytes(kept_bytes), HumanBytes(removed_bytes));
    let would = if dry_run { "would go" } else { "are gone" };
    line(format_args!("{removed} segments, {gone}, {would}; {left} stay"))?;
    Ok(ExitCode::SUCCESS)
}

fn list(store: &Store) -> Outcome {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["database", "t", "committed"]);
    let all = store.list()?;
    for (at, kept) in all.iter().enumerate() {
        let is_earlier = all.get(at + 1).is_some_and(|next| next.name == kept.name);
        let id = is_earlier.then(|| format!("an earlier one: {}", kept.incarnation.to_hex()));
        for state in &kept.unreadable {
            note(format_args!("{} of '{}' cannot be read: {}", state.file, kept.name, state.error.message()));
        }
        let mut states: Vec<(T, i64)> = kept.roots.iter().map(|point| (point.t, point.instant)).collect();
        if let Some(newest) = kept.last() {
            let last = store.last_in_tail(kept.incarnation, newest.t, backup::last_t(store, kept)?)?;
            states.extend(last.map(|last| (last.t, last.instant)));
        }
        for (t, committed) in states {
            let mut instant = String::new();
            annals_edn::instant::write(&mut instant, committed).map_err(|_| malformed())?;
            table.add_row([kept.name.clone(), t.0.to_string(), instant].into_iter().chain(id.clone()));
        }
    }
    line(table)?;
    Ok(ExitCode::SUCCESS)
}

pub async fn restore(profile: Option<&Path>, arguments: RestoreArguments) -> Outcome {
    let (client, store) = (connect(profile)?, backup::open(&Location::from_argument(&arguments.folder)?)?);
    let kept = backup::find(&store, &arguments.database)?;
    let name = arguments.name.unwrap_or_else(|| kept.name.clone());
    let scratch = tempfile::tempdir().map_err(|error| Error::new(Code::Storage, error.to_string()))?;
    // What is made anew lies in the scratch folder, and names what the backup has.
    let both = Store::own(scratch.path(), backup::of_store(&store))?;
    let made = both.clone();
    let root = blocking(move || {
        let t = match arguments.t {
            Some(t) => T(t),
            // What is lost at the end is not passed over in silence.
            None => {
                store.cut_short()?.remove(&kept.incarnation).map_or(Ok(()), Err)?;
                backup::newest(&kept).and_then(|_| store.verify_tail(kept.incarnation))?
            }
        };
        backup::root_at(&store, &made, &kept, t)
    });
    let root = root.await?;
    let bar = progress();
    backup::give(&client, &both, root, |bytes| bar.inc(bytes)).await?;
    bar.finish_and_clear();
    let info = client.restore_database(&name, root.0.to_vec().into(), PATIENCE).await?;
    line(format_args!("{name} is there, as at t {}; {} were sent", info.t, HumanBytes(bar.position())))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn fork(profile: Option<&Path>, arguments: ForkArguments) -> Outcome {
    let client = connect(profile)?;
    let info = client.checkpoint(&arguments.database, PATIENCE).await?;
    let made = client.restore_database(&arguments.name, info.root_hash, PATIENCE).await?;
    line(format_args!("{} begins as {} at t {}", arguments.name, arguments.database, made.t))?;
    Ok(ExitCode::SUCCESS)
}

pub fn malformed() -> Error {
    Error::new(Code::Internal, "the response contains no valid root")
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string())))
}

/// Counts bytes.
pub fn progress() -> Progress {
    Progress::start(None, "{spinner} {bytes}, {bytes_per_sec}", String::new())
}
