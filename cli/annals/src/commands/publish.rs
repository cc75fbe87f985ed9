//! `annals publish`: copies one database to a location of its own, and prints the URL for its readers.

use std::path::Path;
use std::process::ExitCode;

use annals_client::{Code, Error};
use annals_operations::backup::copy::Copied;
use annals_operations::backup::follow::is_transient;
use annals_operations::backup::link::{Link, LinkOptions};
use annals_operations::backup::location;
use annals_operations::backup::publish::Publication;
use annals_operations::clock::now_ms;
use annals_store::Location;
use indicatif::HumanBytes;

use super::backup::{open_selected_source, reporter};
use crate::args::PublishArguments;
use crate::commands::Outcome;
use crate::output::{line, note};

const DEFAULT_VALIDITY_MS: i64 = 30 * 86_400_000;

/// Standard output gets only the URL, so that a script can capture it and no log contains its signature.
pub async fn run(profile: Option<&Path>, stores: &[String], arguments: PublishArguments) -> Outcome {
    let source = open_selected_source(profile, stores)?;
    let to = location::destination(&arguments.location)?;
    let link = link(&arguments, &to)?;
    let (mut publication, copied) =
        Publication::start(source, &arguments.database, to.clone(), reporter()).await?;
    report(&copied, &to);
    note(format_args!(
        "Any reader of this copy can read all of '{}', including its history and log: policies do not apply to it.\n{}",
        copied.name, link.advice
    ));
    line(link.url)?;
    if !arguments.follow {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        tokio::time::sleep(arguments.every).await;
        match publication.pass().await {
            Ok(new) => new.iter().for_each(|copied| report(copied, &to)),
            Err(error) if is_transient(&error) => note(format_args!("retrying: {}", error.message())),
            Err(error) => return Err(error.into()),
        }
    }
}

fn link(arguments: &PublishArguments, to: &Location) -> Result<Link, Error> {
    let key = arguments.cdn_key_file.as_ref().map(|file| {
        std::fs::read_to_string(file).map_err(|error| {
            Error::new(Code::FileNotFound, format!("cannot read {}: {error}", file.display()))
        })
    });
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let options = LinkOptions {
        base: arguments.url.clone(),
        cdn_key: arguments.cdn_key_name.clone().zip(key.transpose()?),
        expires: arguments.expires.unwrap_or_else(|| now_ms() + DEFAULT_VALIDITY_MS).unsigned_abs() / 1_000,
        environment: variables.collect(),
    };
    let link = options.link(to)?;
    let problem = match (arguments.expires, link.is_signed) {
        (Some(0), true) => "a signature must expire",
        (Some(1..), false) => "the URL of this location is not signed, so it cannot expire",
        _ => return Ok(link),
    };
    Err(Error::new(Code::Config, problem)
        .hint("omit --expires; docs/backup.md lists the URLs that can be signed"))
}

fn report(Copied { name, t, bytes }: &Copied, to: &Location) {
    note(format_args!("{name} up to t {} is in {to}; {} copied", t.0, HumanBytes(*bytes)));
}
