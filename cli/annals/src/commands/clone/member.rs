//! `annals clone DATA_DIR LOCATION`: copies a stopped member, and reports what the copy may be missing.

use std::path::{Component, Path, PathBuf};
use std::process::ExitCode;

use annals_client::{Code, Error};
use annals_operations::access;
use annals_operations::backup::blocking;
use annals_operations::backup::copy::is_empty_or_deleted;
use annals_operations::backup::member::{self, MemberStores, Recovered};
use annals_operations::failure::{Failure, prefixed};
use annals_store::Location;
use annals_transactor::{LoggedDatabase, StoppedMember};

use crate::args::CloneArguments;
use crate::commands::Outcome;
use crate::commands::backup::{print_copied, reporter};
use crate::output::note;

/// The maximum number of databases that a note names.
const MAX_NOTED_NAMES: usize = 10;

pub async fn clone(dir: &Path, to: Location, arguments: CloneArguments) -> Outcome {
    let (dir, CloneArguments { save_access, shared_store, .. }) = (resolved(dir), arguments);
    check_outputs(&dir, &to, save_access.as_deref())?;
    let shared = shared_store.as_deref().map(Location::from_argument).transpose()?;
    let destination = to.clone();
    let (member, results) = blocking(move || {
        let member = StoppedMember::read(&dir)?;
        let stores = MemberStores::open(&dir, &member, shared.as_ref())?;
        note_stores(&stores, &member);
        if let Some(file) = save_access {
            access::save(member.rules.clone(), &file)?;
            note(format_args!("saved the access rules to {}", file.display()));
        }
        let results = member::copy_all(&member, &stores, &destination, &reporter())?;
        Ok((member, results))
    })
    .await?;
    let mut failures = Vec::from_iter(member.log_damage.clone());
    for (database, result) in member.databases.iter().zip(results) {
        failures.extend(print_result(database, result, &to)?);
    }
    for name in member.uncommitted_deletions.values() {
        note(format_args!("{name} is not copied: it was deleted, but that may not have been acknowledged"));
    }
    note(format_args!(
        "member {} of cluster {} ends at term {}, entry {}, and may be behind: what only other members received is \
         not in this copy",
        member.number, member.cluster_id, member.log_end.term, member.log_end.index
    ));
    let Some((first, others)) = failures.split_first() else { return Ok(ExitCode::SUCCESS) };
    others.iter().for_each(|error| note(error.message()));
    Err(first.clone().into())
}

/// Prints what was copied of one database, and returns its error.
fn print_result(
    database: &LoggedDatabase,
    result: Result<Recovered, Error>,
    to: &Location,
) -> Result<Option<Error>, Failure> {
    let name = &database.name;
    let Recovered { copied, t, is_from_newer_root, omitted_root, loss } = match result {
        Ok(recovered) => recovered,
        Err(error) if is_empty_or_deleted(&error) => {
            note(format_args!("skipping {name}: it has no transactions, so create it again"));
            return Ok(None);
        }
        Err(error) => return Ok(Some(prefixed(format_args!("cannot copy {name}"), &error))),
    };
    print_copied(&copied, to)?;
    let (first, last) = (database.committed_t + 1, t.0);
    if copied.t > t {
        note(format_args!("{name}: this member ends at t {last}, and the destination already had more"));
    } else if is_from_newer_root {
        note(format_args!("{name}: the transactions after t {} are from a newer index", database.t));
    } else if first == last {
        note(format_args!("{name}: t {last} may not have been acknowledged"));
    } else if first < last {
        note(format_args!("{name}: t {first} to {last} may not have been acknowledged"));
    }
    if let Some(t) = omitted_root.map(|t| t.0) {
        note(format_args!(
            "warning: {name}: the store has an index up to t {t} that this member's log does not confirm, so it is not \
             copied; it is from a later leader or from a copy of the cluster, and cloning the store recovers it"
        ));
    }
    Ok(loss)
}

fn note_stores(stores: &MemberStores, member: &StoppedMember) {
    if stores.has_conflict {
        note(
            "warning: the store has a conflict with a copy of a cluster; using only indexes that this member confirms",
        );
    }
    for error in &stores.failures {
        note(format_args!("warning: cannot read a store of the member: {}", error.message()));
    }
    let mut names = Vec::from_iter(stores.unknown_to(member).into_iter().map(str::to_owned));
    if names.len() > MAX_NOTED_NAMES {
        let more = names.split_off(MAX_NOTED_NAMES).len();
        names.push(format!("and {more} more"));
    }
    if !names.is_empty() {
        note(format_args!(
            "not copying databases that only the store has, which were deleted or are newer than this member: {}",
            names.join(", ")
        ));
    }
}

/// Rejects outputs in the data directory `dir`, and an access file in a backup, which may be a published copy.
fn check_outputs(dir: &Path, to: &Location, access_file: Option<&Path>) -> Result<(), Error> {
    let (to, file) = (annals_store::directory(&to.url()).map(|to| resolved(&to)), access_file.map(resolved));
    if let Some(path) = to.iter().chain(&file).find(|path| path.starts_with(dir)) {
        let message = format!("{} is in the data directory, which must not change", path.display());
        return Err(Error::new(Code::Config, message).hint("specify a path outside of it"));
    }
    let is_backup = |dir: &Path| {
        to.as_deref() == Some(dir) || ["format", "listing"].iter().all(|it| dir.join(it).is_file())
    };
    match file.iter().flat_map(|file| file.ancestors()).find(|dir| is_backup(dir)) {
        Some(backup) => {
            let message = format!("the access rules cannot be saved in the backup {}", backup.display());
            Err(Error::new(Code::Config, message).hint("specify a file outside of it, and keep that private"))
        }
        None => Ok(()),
    }
}

/// The absolute form of a path that need not exist, without symbolic links and `..`.
fn resolved(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path).as_deref().unwrap_or(path).components() {
        match component {
            Component::ParentDir => _ = resolved.pop(),
            _ => resolved.push(component),
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    resolved
}
