//! `annals doctor`: checks the host of a process for common problems.
//!
//! It reads the configuration as the process would, and writes only a temporary file in the data directory. Every
//! warning and failure has a hint. The exit code is 1 if a problem would prevent the process from working.

mod certificate;
mod examined;
mod host;
mod network;

use std::process::ExitCode;
use std::time::Duration;

use annals_transport::Settings;

use super::config::guessed;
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

pub async fn run(arguments: &ProcessSettings) -> Outcome {
    let kind = guessed(arguments.config.as_deref())?;
    let settings = Settings::of_process(kind, arguments.config.as_deref(), &arguments.set)?;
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

/// Formats a duration, such as `3.2 ms` or `12 days`.
fn human_duration(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{:.1} ms", time.as_secs_f64() * 1_000.0),
        seconds @ 1..=7_199 => format!("{seconds} s"),
        seconds @ 7_200..=172_799 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
