//! `annals config`: shows, explains, validates and generates configurations.

use std::fmt::Write;
use std::path::Path;
use std::process::ExitCode;

use annals_client::Profile;
use annals_edn::{Code, Error};
use annals_transport::Settings;
use annals_transport::settings::{self, Key, Kind};

use crate::args::{ConfigArguments, ConfigCommand, ConfigKind};
use crate::commands::Outcome;
use crate::output::{line, note, print};

pub fn run(command: ConfigCommand) -> Outcome {
    match command {
        ConfigCommand::Show(arguments) => {
            let (kind, settings) = settings(&arguments)?;
            print(shown(kind, &settings)?)?;
            print_warnings(kind, &settings);
        }
        ConfigCommand::Explain { key } => print(explained(&key)?)?,
        ConfigCommand::Check(arguments) => {
            let (kind, settings) = settings(&arguments)?;
            print_warnings(kind, &settings);
            check(kind, &settings)?;
            line(format_args!("{} is valid", kind.title()))?;
        }
        ConfigCommand::Init { kind } => print(settings::sample(kind_of(kind)))?,
    }
    Ok(ExitCode::SUCCESS)
}

fn kind_of(kind: ConfigKind) -> Kind {
    match kind {
        ConfigKind::Transactor => Kind::Transactor,
        ConfigKind::PeerServer => Kind::PeerServer,
        ConfigKind::Profile => Kind::Profile,
    }
}

fn settings(arguments: &ConfigArguments) -> Result<(Kind, Settings), Error> {
    let kind = match arguments.kind {
        Some(kind) => kind_of(kind),
        None => detect_kind(arguments.file.as_deref())?.ok_or_else(|| {
            unknown_kind().hint("set one of these keys, or specify --for transactor, peer-server or profile")
        })?,
    };
    Ok((kind, Settings::of_process(kind, arguments.file.as_deref(), &arguments.set)?))
}

/// Detects the kind of configuration from the first identifying key that the file or the environment sets.
pub fn detect_kind(file: Option<&Path>) -> Result<Option<Kind>, Error> {
    const OWN: [(&str, Kind); 4] = [
        ("endpoints", Kind::Profile),
        ("transactors", Kind::PeerServer),
        ("id", Kind::PeerServer),
        ("cluster_id", Kind::Transactor),
    ];
    let file = file.map(Settings::file).transpose()?;
    let is_set = |key: &str| match &file {
        Some(settings) => settings.lookup(key).map(|said| said.is_some()),
        None => Ok(false),
    };
    for (key, kind) in OWN {
        if is_set(key)? || std::env::var_os(settings::variable(key)).is_some() {
            return Ok(Some(kind));
        }
    }
    Ok(None)
}

/// The error for a configuration without an identifying key.
pub fn unknown_kind() -> Error {
    Error::new(
        Code::Config,
        "cannot detect the kind of configuration: neither cluster_id nor endpoints is set",
    )
}

/// Parses and validates the configuration as its process would.
pub fn check(kind: Kind, settings: &Settings) -> Result<(), Error> {
    match kind {
        Kind::Transactor => annals_transactor::config::Config::of(settings).map(drop),
        Kind::PeerServer => annals_peer_server::Config::of(settings).map(drop),
        Kind::Profile => Profile::of(settings).map(drop),
    }
}

fn print_warnings(kind: Kind, settings: &Settings) {
    settings.warnings(kind).iter().for_each(|warning| note(format_args!("warning: {warning}")));
}

/// Every key as a line of TOML, with its source.
fn shown(kind: Kind, settings: &Settings) -> Result<String, Error> {
    let (mut lines, times) = (Vec::new(), times(kind, settings));
    for key in settings::keys(kind) {
        lines.push(match settings.lookup(&key.path)? {
            Some((value, origin)) => (format!("{} = {value}", key.path), origin.to_string()),
            None if key.is_required() => (format!("# {} =", key.path), "missing".to_owned()),
            None if key.default == "none" => (format!("# {} =", key.path), "not set".to_owned()),
            None => {
                let derived = times.iter().find(|(name, _)| *name == key.path);
                let value = derived.map_or(key.default, |(_, ms)| ms.to_string());
                (format!("{} = {value}", key.path), "default".to_owned())
            }
        });
    }
    let width =
        lines.iter().map(|(line, _)| line.chars().count()).filter(|width| *width < 60).max().unwrap_or(0);
    let mut text = settings
        .path()
        .map_or_else(String::new, |path| format!("# line numbers refer to {}\n", path.display()));
    for (line, origin) in lines {
        let _ = writeln!(text, "{line:width$}  # {origin}");
    }
    Ok(text)
}

/// The Raft timings, whose defaults are derived from each other.
fn times(kind: Kind, settings: &Settings) -> Vec<(&'static str, u64)> {
    let config = (kind == Kind::Transactor).then(|| annals_transactor::config::Config::of(settings).ok());
    let Some(config) = config.flatten() else { return Vec::new() };
    let (heartbeat, least, most) = config.raft.resolved();
    vec![("raft.heartbeat_ms", heartbeat), ("raft.election_min_ms", least), ("raft.election_max_ms", most)]
}

fn explained(name: &str) -> Result<String, Error> {
    let mut text = String::new();
    let mut unknown = None;
    for kind in Kind::ALL {
        let keys = settings::keys(kind);
        let Some(Key { path, default, meaning }) = keys.iter().find(|key| key.path == name) else {
            let error = annals_transport::settings::unknown(kind, name);
            // Prefer the error of a kind that has a similar key.
            let is_near = error.hint_text().is_some_and(|hint| hint.starts_with("did you mean"));
            unknown = if is_near { Some(error) } else { unknown.or(Some(error)) };
            continue;
        };
        let _ = writeln!(text, "{path}, in {}", kind.title());
        let _ = writeln!(text, "    {meaning}");
        let _ = writeln!(text, "    default: {default}");
        let _ = writeln!(text, "    environment variable: {}", settings::variable(path));
    }
    match unknown {
        Some(error) if text.is_empty() => Err(error),
        _ => Ok(text),
    }
}
