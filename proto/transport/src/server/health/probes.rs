//! The HTTP side of health. A probe reads `ok`, or the reasons why not, a line each; with `?verbose` every check, as
//! Kubernetes' API server lists them.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::future::ready;

use axum::Router;
use axum::routing::get;
use http::{StatusCode, Uri};

use super::{Check, Readiness};

/// What is told of parts that lack nothing.
type Notes = BTreeMap<&'static str, String>;

/// `/health` and `/livez` (should it live on?), `/readyz` (may it be sent work?).
pub(crate) fn routes(readiness: Readiness) -> Router {
    let alive = readiness.clone();
    let livez = move |uri: Uri| ready(answer("livez", &alive.liveness_checks(), &BTreeMap::new(), &uri));
    let readyz =
        move |uri: Uri| ready(answer("readyz", &readiness.readiness_checks(), &readiness.notes(), &uri));
    Router::new()
        .route("/health", get(livez.clone()))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
}

fn answer(probe: &str, checks: &[Check], notes: &Notes, uri: &Uri) -> (StatusCode, String) {
    let reasons: Vec<&str> = checks.iter().filter_map(|(_, reason)| reason.as_deref()).collect();
    let status = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = match (is_verbose(uri), reasons.is_empty()) {
        (true, passed) => list(probe, checks, notes, passed),
        (false, true) => "ok".to_owned(),
        (false, false) => reasons.join("\n"),
    };
    (status, body)
}

fn is_verbose(uri: &Uri) -> bool {
    let mut words = uri.query().unwrap_or_default().split('&');
    words.any(|word| word.split('=').next() == Some("verbose"))
}

fn list(probe: &str, checks: &[Check], notes: &Notes, passed: bool) -> String {
    let mut text = String::new();
    for (component, reason) in checks {
        let _ = match reason {
            None => writeln!(text, "[+]{component} ok"),
            Some(reason) => writeln!(text, "[-]{component} failed: {reason}"),
        };
    }
    for (component, aside) in notes {
        let _ = writeln!(text, "[+]{component} ok: {aside}");
    }
    let _ = writeln!(text, "{probe} check {}", if passed { "passed" } else { "failed" });
    text
}
