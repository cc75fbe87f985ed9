//! `annals restore`, of one database or of all.

use std::collections::HashSet;
use std::path::Path;
use std::process::ExitCode;

use annals_client::{Client, Code, Error};
use annals_db::T;
use annals_edn::counted;
use annals_operations::access;
use annals_operations::backup::copy::is_empty_or_deleted;
use annals_operations::backup::manifest::{DatabaseState, Manifest, expect_begun, expect_finished};
use annals_operations::backup::restore::{self, Restored};
use annals_operations::backup::restore_all::{Restoration, Target};
use annals_operations::backup::restore_rules::{self, RulesAction};
use annals_operations::backup::{blocking, location, standalone, succession};
use annals_operations::failure::{Failure, prefixed};
use annals_store::{Location, Store};
use indicatif::HumanBytes;

use super::{line_around_progress, open_cluster, reporter, selected_store, warn_of_cluster_store};
use crate::args::RestoreArguments;
use crate::commands::{Outcome, connect};
use crate::output::{line, note};

/// The argument of `--access` that applies no rules.
const NO_RULES: &str = "none";
/// The argument of `--access` that applies the rules of the backup, even if they may be outdated.
const RULES_OF_BACKUP: &str = "backup";

pub async fn restore(profile: Option<&Path>, stores: &[String], arguments: RestoreArguments) -> Outcome {
    let (to, from) = (selected_store(profile, stores)?, Location::from_argument(&arguments.location)?);
    let store = location::open(&from)?;
    if arguments.t.is_none() && location::is_of_cluster(&store, &from) {
        warn_of_cluster_store(&from);
    }
    // clap requires either --all or a database.
    let Some(database) = arguments.database else {
        return restore_all(profile, to, &store, arguments.access.as_deref()).await;
    };
    if arguments.access.as_deref().is_some_and(|rules| rules != Path::new(NO_RULES)) {
        let error = Error::new(Code::Config, "a restore of one database changes no access rules");
        return Err(error.hint("use --access none, or restore with --all").into());
    }
    let database = match (restore::find(&store, &database), check_finished(&store, &database)) {
        (Err(error), Err(unfinished)) if error.code() == Code::DbNotFound => return Err(unfinished.into()),
        (Ok(found), Err(unfinished)) if arguments.t.is_none() => {
            note(format_args!("warning: {}", unfinished.message()));
            found
        }
        (found, _) => found?,
    };
    let (name, t) = (arguments.name.unwrap_or_else(|| database.name.clone()), arguments.t.map(T));
    let restored = match to.map(location::destination).transpose()? {
        Some(to) => standalone::restore(&to, store, database, &name, t, &reporter()).await?,
        None => {
            let client = connect(profile)?;
            if arguments.access.is_none() {
                check_restrictions(&client, &store, &database.name).await?;
            }
            restore::run(&client, store, database, &name, t, &reporter()).await?
        }
    };
    line(restored_line(&name, &restored))?;
    Ok(ExitCode::SUCCESS)
}

/// Fails if the backup has access rules, and the cluster would give more access to its database `name`.
async fn check_restrictions(client: &Client, store: &Store, name: &str) -> Result<(), Error> {
    let store = store.clone();
    let manifest = blocking(move || Manifest::read(&store)).await?;
    match manifest.rules() {
        Some(_) => restore_rules::check_single(&manifest, name, client.list_access().await?),
        None => Ok(()),
    }
}

/// Fails unless the latest copy of the database `name` is known to be finished.
fn check_finished(store: &Store, name: &str) -> Result<(), Error> {
    expect_finished(&Manifest::read(store)?.only(name).unfinished(store)?)
}

/// Settles the access rules, and then restores all databases. If some fail, ends with the error of the first.
async fn restore_all(
    profile: Option<&Path>,
    to: Option<&str>,
    store: &Store,
    rules: Option<&Path>,
) -> Outcome {
    let checked = store.clone();
    let (manifest, unfinished) = blocking(move || {
        expect_begun(&checked)?;
        let manifest = Manifest::read(&checked)?;
        manifest.unfinished(&checked).map(|unfinished| (manifest, unfinished))
    })
    .await?;
    let target = open_target(profile, to, store, &manifest, rules).await?;
    let (mut failure, mut names) = (None, HashSet::new());
    let print = |name: &str, result: Result<Restoration, Error>| {
        names.insert(name.to_owned());
        match result {
            Ok(restoration) => print_restoration(name, restoration)?,
            Err(error) if is_empty_or_deleted(&error) => note(format_args!("skipping: {}", error.message())),
            Err(error) => {
                note(format_args!("cannot restore {name}: {}", error.message()));
                failure = failure.take().or(Some(error));
            }
        }
        Ok::<(), Failure>(())
    };
    target.restore_all(store, &manifest, &reporter(), print).await?;
    for name in manifest.empty_databases().filter(|name| !names.contains(*name)) {
        note(format_args!("skipping {name}: it had no transactions, so create it again"));
    }
    if names.is_empty() {
        note("the backup has no databases");
    }
    match (failure, expect_finished(&unfinished)) {
        (None, Ok(())) => {
            let has_ignored_rules = rules == Some(Path::new(NO_RULES)) && manifest.rules().is_some();
            if let Some(client) = target.client()
                && !has_ignored_rules
            {
                succession::record_restore(client, &manifest).await?;
            }
            Ok(ExitCode::SUCCESS)
        }
        (None, Err(error)) | (Some(error), Ok(())) => Err(error.into()),
        (Some(error), Err(unfinished)) => {
            note(unfinished.message());
            Err(error.into())
        }
    }
}

/// Opens the standalone store `to`, or else the cluster, which gets its access rules before any database is readable.
async fn open_target(
    profile: Option<&Path>,
    to: Option<&str>,
    store: &Store,
    manifest: &Manifest,
    rules: Option<&Path>,
) -> Result<Target, Failure> {
    let is_without_rules = rules == Some(Path::new(NO_RULES));
    if let Some(to) = to {
        if rules.is_some() && !is_without_rules {
            let error = Error::new(Code::Config, "a standalone store has no access rules");
            return Err(error.hint("omit --access, or restore into a cluster").into());
        }
        return Ok(Target::Standalone(location::destination(to)?));
    }
    let cluster = open_cluster(profile)?;
    let (client, target) = (cluster.client.clone(), Target::cluster(cluster).await?);
    let is_from_standalone = rules.is_none() && store.standalone_url().is_some();
    if !is_without_rules && !is_from_standalone {
        settle_rules(&client, manifest, rules, target.has_databases()).await?;
    }
    Ok(target)
}

/// Applies the rules that `argument` selects if the cluster has none, and otherwise checks its own against them.
async fn settle_rules(
    client: &Client,
    manifest: &Manifest,
    argument: Option<&Path>,
    has_databases: bool,
) -> Result<(), Failure> {
    let current = client.list_access().await?;
    let (name, bytes) = match argument {
        Some(file) if file != Path::new(RULES_OF_BACKUP) => (file.display().to_string(), read(file)?),
        None if restore_rules::is_source(manifest, &current) => {
            note("the backup is of this cluster or its predecessor, so the access rules stay as they are");
            return Ok(());
        }
        _ => {
            let rules = restore_rules::of_backup(manifest, argument.is_some())?;
            ("the backup".to_owned(), rules.export.to_string().into_bytes())
        }
    };
    let wanted = parse(bytes.clone()).map_err(|error| prefixed(&name, &error))?;
    match restore_rules::decide(&wanted, current, has_databases)? {
        RulesAction::Apply => access::import_text(client, &name, bytes).await?,
        RulesAction::Keep { missing: 0 } => {}
        RulesAction::Keep { missing } => note(format_args!(
            "warning: the cluster has access rules of its own, so it does not get {} of {name}",
            counted(missing, "entry")
        )),
    }
    Ok(())
}

fn read(file: &Path) -> Result<Vec<u8>, Error> {
    let path = if file == Path::new("-") { Path::new("/dev/stdin") } else { file };
    std::fs::read(path)
        .map_err(|error| Error::new(Code::FileNotFound, format!("{}: {error}", file.display())))
}

fn parse(bytes: Vec<u8>) -> Result<serde_json::Value, Error> {
    let parsed =
        serde_json::from_str::<serde_json::Value>(&annals_files::text::decode(bytes.into(), None)?.text);
    parsed.ok().filter(|export| export["format"].is_u64()).ok_or_else(|| {
        Error::new(Code::InvalidArgument, "this is not an export of access rules")
            .hint("specify a file that 'annals access export' wrote")
    })
}

fn print_restoration(name: &str, restoration: Restoration) -> Result<(), Failure> {
    match restoration {
        Restoration::Restored(restored) => line_around_progress(restored_line(name, &restored))?,
        Restoration::Present(t) => {
            line_around_progress(format!("{name} is already restored as of t {}", t.0))?
        }
        Restoration::Skipped(state) => {
            let why = match state {
                DatabaseState::Deleted => "it was deleted",
                _ => "it was deleted, or belongs to another cluster",
            };
            note(format_args!("skipping {name}: {why}; it can be restored by name"));
        }
    }
    Ok(())
}

fn restored_line(name: &str, Restored { t, bytes }: &Restored) -> String {
    format!("restored {name} as of t {t}; {} copied", HumanBytes(*bytes))
}
