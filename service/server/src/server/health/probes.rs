//! Health checks over HTTP. The response is `ok`, or one failure reason per line. With `?verbose` it lists every check,
//! in the format of the Kubernetes API server.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::future::ready;

use axum::Router;
use axum::routing::get;
use http::{StatusCode, Uri};

use super::{Check, Readiness};

/// Notes on components that do not affect readiness.
type Notes = BTreeMap<&'static str, String>;

/// The components whose messages name databases.
const PRIVATE: [&str; 3] = ["data_loss", "databases", "future_timestamps"];

/// Routes for liveness (`/health` and `/livez`) and readiness (`/readyz`). They need no credential, so on a port that
/// `is_public`, the response names no database.
pub(crate) fn routes(readiness: Readiness, is_public: bool) -> Router {
    let alive = readiness.clone();
    let livez = move |uri: Uri| ready(answer("livez", &alive.liveness_checks(), &BTreeMap::new(), &uri));
    let readyz = move |uri: Uri| {
        let (mut checks, mut notes) = (readiness.readiness_checks(), readiness.notes());
        let reasons = checks.iter_mut().filter_map(|(name, reason)| Some((&*name, reason.as_mut()?)));
        for (name, message) in
            reasons.chain(&mut notes).filter(|(name, _)| is_public && PRIVATE.contains(name))
        {
            *message = format!("`annals status` describes the condition {name}");
        }
        ready(answer("readyz", &checks, &notes, &uri))
    };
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
            None if notes.contains_key(component) => Ok(()),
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
