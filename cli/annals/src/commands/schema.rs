//! `annals schema`: dumps a schema, compares databases with a schema file, applies it, and generates types.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use annals_client::Client;
use annals_edn::counted;
use annals_edn::{Code, Error, Kind};
use annals_operations::failure::Failure;
use annals_operations::import::input::bytes_of;
use annals_operations::policy::has_policy;
use annals_operations::report::Progress;
use annals_operations::schema::changes::Wanted;
use annals_operations::schema::definition::Definitions;
use annals_operations::schema::installed::Installed;
use annals_operations::schema::migration::{Migration, Plan, current};
use annals_operations::schema::{file, types};
use futures_util::{StreamExt, stream};

use crate::args::{SchemaArguments, SchemaCommand};
use crate::commands::Outcome;
use crate::output::{confirm, line, note, print};

/// The number of databases that are worked on at a time.
const CONCURRENCY: usize = 8;
/// The number of databases that are named above a plan that they share.
const NAMED: usize = 3;

/// The plan of each database, or why it has none.
type Plans = Vec<(String, Result<Plan, Error>)>;

pub async fn run(connect: impl FnOnce() -> Result<Client, Error>, command: SchemaCommand) -> Outcome {
    match command {
        SchemaCommand::Dump { database } => print(file::write(&installed(&connect()?, &database).await?))?,
        SchemaCommand::Diff(arguments) => return diff(&wanted(&arguments)?, &connect()?, &arguments).await,
        SchemaCommand::Apply { schema, yes } => {
            return apply(&wanted(&schema)?, &connect()?, &schema, yes).await;
        }
        SchemaCommand::Types { database, file, language, package } => {
            let definitions = match file {
                Some(path) => read(&path)?,
                None => installed(&connect()?, &database.unwrap_or_default()).await?,
            };
            print(types::module(&definitions, language, package.as_deref())?)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn installed(client: &Client, database: &str) -> Result<Definitions, Error> {
    check_unrestricted(client, database).await?;
    Ok(Installed::read(&current(client, database).await?, &Definitions::new()).await?.definitions)
}

/// A policy hides the bodies of functions, and a file without them would remove them.
async fn check_unrestricted(client: &Client, database: &str) -> Result<(), Error> {
    if !has_policy(client, database).await {
        return Ok(());
    }
    Err(Error::new(Code::PolicyDenied, format!("your policy hides parts of the schema of {database}"))
        .hint("use a credential without a row-level policy"))
}

async fn plan(wanted: &Wanted, client: &Client, database: &str) -> Result<Plan, Error> {
    check_unrestricted(client, database).await?;
    Migration { client, database, wanted }.plan().await
}

fn read(path: &Path) -> Result<Definitions, Failure> {
    let text = annals_files::text::decode(bytes_of(path)?, None)?;
    if text.guessed {
        let message = format!("{} is not valid UTF-8", path.display());
        return Err(Error::new(Code::InvalidArgument, message).hint("save it as UTF-8").into());
    }
    // A documentation string must not depend on the line endings of a checkout.
    let text = text.text.replace("\r\n", "\n");
    file::read(&text).map_err(|error| Failure::in_source(error, &text))
}

fn wanted(arguments: &SchemaArguments) -> Result<Wanted, Failure> {
    let definitions = read(&arguments.file)?;
    Ok(Wanted { definitions, reusable: arguments.reusable.clone(), may_drop_history: arguments.drop_history })
}

async fn diff(wanted: &Wanted, client: &Client, arguments: &SchemaArguments) -> Outcome {
    let plans = plans(wanted, client, arguments).await?;
    // A closed pipe must not turn drift into success.
    let _ = show(&plans, arguments.prefix);
    let drifted = plans.iter().filter(|(_, plan)| plan.as_ref().is_ok_and(Plan::has_differences)).count();
    let failures: Vec<_> =
        plans.iter().filter_map(|(name, plan)| Some((name, plan.clone().err()?))).collect();
    if arguments.prefix {
        note(format_args!("the file differs from {drifted} of {}", counted(plans.len(), "database")));
    }
    Ok(report(&failures).unwrap_or(ExitCode::from(u8::from(drifted > 0))))
}

async fn apply(wanted: &Wanted, client: &Client, arguments: &SchemaArguments, yes: bool) -> Outcome {
    let plans = plans(wanted, client, arguments).await?;
    let _ = show(&plans, arguments.prefix);
    let (mut pending, mut failures) = (Vec::new(), Vec::new());
    for (name, plan) in &plans {
        match plan {
            Err(error) => failures.push((name, error.clone())),
            Ok(plan) if !plan.problems.is_empty() => {
                let message = "nothing was changed, because of the problems that are marked with '!'";
                failures.push((name, Error::new(Code::InvalidAlterAttribute, message)));
            }
            Ok(plan) => pending.extend((!plan.changes.is_empty()).then_some(name)),
        }
    }
    let (unchanged, earlier) = (plans.len() - pending.len() - failures.len(), failures.len());
    if !pending.is_empty() && !yes {
        let target = if arguments.prefix { counted(pending.len(), "database") } else { pending[0].clone() };
        confirm(&format!("change the schema of {target}"), "specify --yes to confirm")?;
    }
    failures.extend(apply_all(wanted, client, &pending).await);
    if !arguments.prefix {
        failures.pop().map_or(Ok(()), |(_, error)| Err(error))?;
        line(if pending.is_empty() { "nothing to apply" } else { "applied" })?;
        return Ok(ExitCode::SUCCESS);
    }
    let applied = counted(pending.len() + earlier - failures.len(), "database");
    let _ = line(format_args!("{applied} changed, {unchanged} needed no change, {} failed", failures.len()));
    Ok(report(&failures).unwrap_or(ExitCode::SUCCESS))
}

/// Returns the failures.
async fn apply_all<'a>(
    wanted: &Wanted,
    client: &Client,
    databases: &[&'a String],
) -> Vec<(&'a String, Error)> {
    let bar =
        Progress::start(Some(databases.len() as u64), "applying {wide_bar} {pos}/{len}{msg}", String::new());
    let (bar, backfilled) = (&bar, &std::cell::Cell::new(0));
    let outcomes = stream::iter(databases).map(|&database| async move {
        let count = |entities| {
            backfilled.set(backfilled.get() + entities);
            bar.set_message(format!(", {} backfilled", counted(backfilled.get(), "entity")));
        };
        let outcome = Migration { client, database, wanted }.apply(count).await;
        bar.inc(1);
        Some((database, outcome.err()?))
    });
    outcomes.buffer_unordered(CONCURRENCY).filter_map(std::future::ready).collect().await
}

/// Plans each selected database. Without a prefix, the error of the only one is that of the command.
async fn plans(wanted: &Wanted, client: &Client, arguments: &SchemaArguments) -> Result<Plans, Error> {
    let SchemaArguments { database, prefix, .. } = arguments;
    if !prefix {
        return Ok(vec![(database.clone(), Ok(plan(wanted, client, database).await?))]);
    }
    let names = client.list_databases().await?.into_iter().map(|info| info.name);
    let names: Vec<String> = names.filter(|name| name.starts_with(database)).collect();
    if names.is_empty() {
        return Err(Error::new(Code::DbNotFound, format!("no database name starts with {database:?}"))
            .hint("'annals db list' shows the databases; a prefix has no wildcard"));
    }
    let bar =
        &Progress::start(Some(names.len() as u64), "comparing {wide_bar} {pos}/{len}{pace}", String::new());
    let plans = stream::iter(names).map(|name| async move {
        let plan = plan(wanted, client, &name).await;
        bar.inc(1);
        (name, plan)
    });
    Ok(plans.buffered(CONCURRENCY).collect().await)
}

/// Prints each distinct plan once, with `is_named` below the databases that have it.
fn show(plans: &Plans, is_named: bool) -> std::io::Result<()> {
    let mut groups = BTreeMap::<Vec<String>, Vec<&str>>::new();
    for (name, plan) in plans {
        let Ok(plan) = plan else { continue };
        if plan.has_differences() {
            groups.entry(plan.lines().collect()).or_default().push(name);
        }
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, names)| names[0]);
    for (lines, names) in groups {
        if is_named {
            let more = Some(names.len().saturating_sub(NAMED)).filter(|more| *more > 0);
            let more = more.map(|more| format!(" and {more} more")).unwrap_or_default();
            line(format_args!("{}{more}:", names[..names.len().min(NAMED)].join(", ")))?;
        }
        lines.into_iter().try_for_each(line)?;
    }
    Ok(())
}

/// Lists the failed databases, and returns the exit code for the first.
fn report(failures: &[(&String, Error)]) -> Option<ExitCode> {
    for (name, error) in failures {
        note(format_args!("{name}: error {}: {}", error.code().as_str(), error.message()));
    }
    failures.first().map(|(_, error)| ExitCode::from(Kind::exit_code(error.kind())))
}
