//! `annals backup`, `restore`, `fork` and `verify`.

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use annals_client::{Client, Code, Error, Profile};
use annals_db::T;
use annals_store::{Collected, Kept, Store};
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::{HumanBytes, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::connect;
use super::copying::{Copied, copy_from_cluster};
use crate::args::{BackupArguments, BackupCommand, ForkArguments, RestoreArguments, VerifyArguments};
use crate::backup;
use crate::commands::Outcome;
use crate::output::{line, note};

/// For an index job over all that is new.
pub const PATIENCE: Duration = Duration::from_secs(3_600);

pub async fn run(profile: Option<&Path>, arguments: BackupArguments) -> Outcome {
    match arguments.command {
        Some(BackupCommand::List { folder }) => return list(&backup::open(&folder)?),
        Some(BackupCommand::Prune { folder, keep, dry_run }) => return prune(&folder, keep, dry_run).await,
        None => {}
    }
    let client = connect(profile)?;
    if let Some(folder) = arguments.all {
        for database in client.list_databases().await? {
            copy(profile, &client, &database.name, &folder).await?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    // clap asks for both.
    let (database, folder) = (arguments.database.unwrap_or_default(), arguments.folder.unwrap_or_default());
    copy(profile, &client, &database, &folder).await
}

async fn copy(profile: Option<&Path>, client: &Client, database: &str, folder: &str) -> Outcome {
    let Copied { t, bytes } = copy_from_cluster(profile, client, database, folder).await?;
    let new = HumanBytes(bytes);
    line(format_args!("{database} up to t {} is in {folder}; {new} were new", t.0))?;
    Ok(ExitCode::SUCCESS)
}

/// Lets the older states of each database go, and what only they needed.
async fn prune(folder: &str, keep: usize, dry_run: bool) -> Outcome {
    let store = backup::open(folder)?;
    let pruned = blocking(move || backup::prune(&store, keep, Duration::ZERO, dry_run));
    let Collected { kept_bytes, removed, removed_bytes, .. } = pruned.await?;
    let (left, gone) = (HumanBytes(kept_bytes), HumanBytes(removed_bytes));
    let would = if dry_run { "would go" } else { "are gone" };
    line(format_args!("{removed} segments, {gone}, {would}; {left} stay"))?;
    Ok(ExitCode::SUCCESS)
}

fn list(store: &Store) -> Outcome {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["database", "t", "committed"]);
    for kept in store.list()? {
        for state in &kept.unreadable {
            note(format_args!("{} of '{}' cannot be read: {}", state.file, kept.name, state.error.message()));
        }
        let mut states: Vec<(T, i64)> = kept.roots.iter().map(|point| (point.t, point.instant)).collect();
        if let Some(newest) = kept.last() {
            let last = store.last_in_tail(kept.incarnation, newest.t, backup::last_t(store, &kept)?)?;
            states.extend(last.map(|last| (last.t, last.instant)));
        }
        for (t, committed) in states {
            let mut instant = String::new();
            annals_edn::instant::write(&mut instant, committed).map_err(|_| malformed())?;
            table.add_row([kept.name.clone(), t.0.to_string(), instant]);
        }
    }
    line(table)?;
    Ok(ExitCode::SUCCESS)
}

pub async fn restore(profile: Option<&Path>, arguments: RestoreArguments) -> Outcome {
    let (client, store) = (connect(profile)?, backup::open(&arguments.folder)?);
    let kept = backup::find(&store, &arguments.database)?;
    let name = arguments.name.unwrap_or(arguments.database);
    let scratch = tempfile::tempdir().map_err(|error| Error::new(Code::Storage, error.to_string()))?;
    let behind = store.clone();
    // What is made anew lies in the scratch folder, and names what the backup has.
    let both = Store::own(scratch.path(), Arc::new(move |names: &[_]| behind.lend(names)))?;
    let made = both.clone();
    let root = blocking(move || {
        let t = match arguments.t {
            Some(t) => T(t),
            // What is lost at the end is not passed over in silence.
            None => backup::newest(&kept).and_then(|_| store.verify_tail(kept.incarnation))?,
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

pub async fn verify(profile: Option<&Path>, arguments: VerifyArguments) -> Outcome {
    let folder = arguments.folder;
    let store = match arguments.mend {
        true => backup::open(&folder)
            .and_then(|_| backup::open_beside(&Profile::find(profile)?, &folder, |_| ()))?,
        false => backup::open(&folder)?,
    };
    let mend = arguments.mend;
    let checked = store.clone();
    let (whole, mut flaws) = blocking(move || check(&checked, mend)).await?;
    for (name, error) in flawed_tails(&store).await? {
        note(error.message());
        // A root takes the place of the tail. What is not mended is counted below.
        if mend && let Err(error) = copy_from_cluster(profile, &connect(profile)?, &name, &folder).await {
            note(error.message());
        }
    }
    flaws += flawed_tails(&store).await?.len();
    line(whole)?;
    Ok(if flaws == 0 { ExitCode::SUCCESS } else { ExitCode::from(annals_client::Kind::Fault.exit_code()) })
}

/// The databases whose transactions behind the newest root are not whole, and why.
async fn flawed_tails(store: &Store) -> Result<Vec<(String, Error)>, Error> {
    let store = store.clone();
    blocking(move || {
        let flawed = |kept: Kept| Some((kept.name, store.verify_tail(kept.incarnation).err()?));
        Ok(store.list()?.into_iter().filter_map(flawed).collect())
    })
    .await
}

/// Reads every segment; answers with what it found and how much of it is still wrong.
fn check(store: &Store, mend: bool) -> Result<(String, usize), Error> {
    let (mut roots, mut nameless) = (Vec::new(), 0);
    for listed in store.databases()? {
        for number in listed.numbers {
            match store.root(listed.incarnation, number) {
                // Which root it was nobody knows any more.
                Err(error) if error.code() == Code::DataLoss => {
                    note(error.message());
                    nameless += 1;
                }
                root => roots.extend(root?),
            }
        }
    }
    let (mut damaged, mut found) = (Vec::new(), nameless);
    store.verify(&roots, |hash, error| {
        note(format_args!("{hash}: {}", error.message()));
        found += 1;
        damaged.extend((error.code() == Code::DataLoss).then_some(*hash));
    })?;
    if mend && found > 0 {
        damaged.iter().try_for_each(|hash| store.set_aside(hash))?;
        for root in &roots {
            // What nobody has any more is told below.
            match store.fill(*root, true) {
                Err(error) if error.code() != Code::SegmentUnavailable => return Err(error),
                _ => {}
            }
        }
    }
    let mut left = nameless;
    let (segments, bytes) = store.verify(&roots, |_, _| left += 1)?;
    let mended = if found > left { format!(", {} of them mended", found - left) } else { String::new() };
    let right = format!("{segments} segments, {} are right", HumanBytes(bytes));
    Ok((if found == 0 { right } else { format!("{right}; {found} were missing or damaged{mended}") }, left))
}

pub fn malformed() -> Error {
    Error::new(Code::Internal, "the answer names no root")
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string())))
}

pub fn progress() -> ProgressBar {
    let target = match std::io::stderr().is_terminal() {
        true => ProgressDrawTarget::stderr(),
        false => ProgressDrawTarget::hidden(),
    };
    let style = ProgressStyle::with_template("{spinner} {bytes}, {bytes_per_sec}")
        .expect("the template is well formed");
    let bar = ProgressBar::with_draw_target(None, target).with_style(style);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
