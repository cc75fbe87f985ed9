//! `annals doctor`: checks the host of a process for common problems.
//!
//! It reads the configuration as the process would, and writes only a temporary file in the data directory. Every
//! warning and failure has a hint. The exit code is 1 if a problem would prevent the process from working.

mod certificate;
mod examined;
mod functions;
mod host;
mod network;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use annals_client::Profile;
use annals_client::profile::PROFILE_VARIABLE;
use annals_edn::{Code, Error};
use annals_transport::Settings;
use annals_transport::settings::Kind;

use super::config::{detect_kind, unknown_kind};
use crate::args::ProcessSettings;
use crate::commands::Outcome;
use crate::output::line;
use examined::ExaminedProcess;

/// The result of one check.
pub struct Finding {
    check: &'static str,
    state: State,
    message: String,
    hint: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Ok,
    Warning,
    Failure,
}

impl Finding {
    fn ok(check: &'static str, message: impl Into<String>) -> Finding {
        Finding { check, state: State::Ok, message: message.into(), hint: "" }
    }

    fn warning(check: &'static str, message: impl Into<String>, hint: &'static str) -> Finding {
        Finding { check, state: State::Warning, message: message.into(), hint }
    }

    fn failure(check: &'static str, message: impl Into<String>, hint: &'static str) -> Finding {
        Finding { check, state: State::Failure, message: message.into(), hint }
    }
}

pub async fn run(profile: Option<&Path>, arguments: &ProcessSettings) -> Outcome {
    let (kind, file) = select_configuration(arguments.config.as_deref(), profile)?;
    let settings = Settings::of_process(kind, file.as_deref(), &arguments.set)?;
    let examined = ExaminedProcess::of(kind, &settings)?;
    let mut findings = vec![Finding::ok("configuration", format!("{} is valid", kind.title()))];
    let warnings = settings.warnings(kind).into_iter();
    findings.extend(
        warnings.map(|warning| Finding::warning("environment", warning, "rename or remove the variable")),
    );
    findings.extend(host::check(&examined));
    let identity = certificate::check(&examined, &mut findings);
    findings.extend(certificate::check_web(&examined));
    if let Some(identity) = identity {
        network::check(&examined, &identity, &mut findings).await;
        if kind == Kind::Profile {
            findings.extend(functions::check(&Profile::of(&settings)?).await);
        }
    }
    for Finding { check, state, message, hint } in &findings {
        let mark = match state {
            State::Ok => "ok  ",
            State::Warning => "warn",
            State::Failure => "FAIL",
        };
        line(format_args!("{mark}  {check}: {message}"))?;
        if !hint.is_empty() {
            line(format_args!("      {hint}"))?;
        }
    }
    let has_failed = findings.iter().any(|finding| finding.state == State::Failure);
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// The kind and the file of the configuration to check. In order of precedence, it is that of `--config`, that of
/// `--profile`, that of a server in the environment, or the profile that other commands would use.
fn select_configuration(
    config: Option<&Path>,
    profile: Option<&Path>,
) -> Result<(Kind, Option<PathBuf>), Error> {
    if let Some(file) = config {
        let unknown = || unknown_kind().hint("set cluster_id for a server, or endpoints for a client");
        return Ok((detect_kind(config)?.ok_or_else(unknown)?, Some(file.to_owned())));
    }
    let file = Profile::locate(profile);
    let has_file = std::env::var_os(PROFILE_VARIABLE).is_some() || file.exists();
    match detect_kind(None)? {
        _ if profile.is_some() => Ok((Kind::Profile, Some(file))),
        None | Some(Kind::Profile) if has_file => Ok((Kind::Profile, Some(file))),
        Some(kind) => Ok((kind, None)),
        None => Err(Error::new(Code::Config, "there is no configuration to check")
            .hint("specify --config FILE for a server, or --profile FILE for a client")),
    }
}

/// Formats a duration, such as `3.2 ms` or `12 days`.
fn human_duration(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{:.1} ms", time.as_secs_f64() * 1_000.0),
        seconds @ 1..=7_199 => format!("{seconds} s"),
        seconds @ 7_200..=172_799 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
