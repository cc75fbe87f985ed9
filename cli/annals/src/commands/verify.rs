//! `annals verify`: reads a whole store and, with `--repair`, replaces missing or corrupt files.

use std::path::Path;
use std::process::ExitCode;

use annals_client::{Error, Kind};
use annals_edn::counted;
use annals_operations::backup::source::Source;
use annals_operations::backup::verify::Verification;
use annals_operations::backup::{location, verify};
use annals_store::Location;
use indicatif::HumanBytes;

use super::backup::{CLUSTER, open_source, reporter};
use crate::args::VerifyArguments;
use crate::commands::Outcome;
use crate::output::{line, note};

pub async fn run(profile: Option<&Path>, arguments: VerifyArguments) -> Outcome {
    let parse = if arguments.repair { location::destination } else { Location::from_argument };
    let (backup, reporter) = (parse(&arguments.location)?, reporter());
    let mut result = verify::check(&backup, &reporter).await?;
    let found = result.problems.len();
    result.problems.iter().chain(&result.warnings).for_each(note);
    if arguments.repair && found > 0 {
        repair(profile, &backup, arguments.from.as_deref().unwrap_or(CLUSTER), result).await?;
        result = verify::check(&backup, &reporter).await?;
        result.problems.iter().for_each(|problem| note(format_args!("not repaired: {problem}")));
    }
    let left = result.problems.len();
    // Scripts parse the leading counts.
    let intact = format!("{}, {} verified", counted(result.segments, "segment"), HumanBytes(result.bytes));
    let repaired = if found > left { format!(", {} repaired", found - left) } else { String::new() };
    line(if found == 0 { intact } else { format!("{intact}; {found} missing or corrupt{repaired}") })?;
    match (left, result.unfinished) {
        (0, None) => Ok(ExitCode::SUCCESS),
        (0, Some(unfinished)) => Err(unfinished.into()),
        (_, unfinished) => {
            unfinished.iter().for_each(|error| note(error.message()));
            Ok(ExitCode::from(Kind::Fault.exit_code()))
        }
    }
}

async fn repair(
    profile: Option<&Path>,
    store: &Location,
    from: &str,
    found: Verification,
) -> Result<(), Error> {
    if !found.is_standalone {
        verify::repair_names(store).await?;
    } else if from == CLUSTER {
        note("a standalone store is repaired from a backup; specify it with --from");
        return Ok(());
    }
    match open_source(profile, from) {
        Ok(Source::Store(backup)) if found.is_standalone => verify::repair_standalone(store, backup).await?,
        Ok(source) => verify::repair_files(store, found, &source, &reporter()).await?,
        Err(error) => note(format_args!("cannot fetch missing files: {}", error.message())),
    }
    Ok(())
}
