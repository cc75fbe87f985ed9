//! The conditions of a process: its problems, whether or not they affect readiness. Each appears in the log, in the
//! verbose health check, in the status of the process and in a metric.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use annals_edn::Error;
use annals_transport::client::connect::names::NAMES;
use annals_transport::tls::certificate::Facts;
use annals_transport::tls::{TlsIdentity, WebTls};
use annals_wire::v1;

use super::Readiness;
use crate::auth::Caller;
use crate::telemetry::metrics::Report;
use crate::telemetry::metrics::definitions::CONDITION;

/// The condition of a server whose certificate has expired.
pub const CERTIFICATE: &str = "certificate";
const CERTIFICATE_EXPIRED: &str =
    "the certificate of this server has expired, so new connections to and from it fail";
/// How often the conditions that every server can have are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DISK_CACHE_INTERVAL: Duration = Duration::from_secs(2);

/// The conditions of a process. Clones share them.
#[derive(Clone)]
pub struct Conditions(Readiness);

/// A problem, with a self-contained description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The process remains ready, because no other would serve better.
    Warning(String),
    /// The process is not ready.
    Unready(String),
}

impl Conditions {
    /// The conditions of the process that has this `readiness`.
    #[must_use]
    pub fn of(readiness: Readiness) -> Self {
        Self(readiness)
    }

    /// Sets or clears the condition `name`. Logs if it begins, ends or changes its effect on readiness.
    pub fn set(&self, name: &'static str, condition: Option<Condition>) {
        self.0.change(|faults| {
            let was_unready = faults.components.get_mut(name).and_then(Option::take).is_some();
            let was_warning = faults.notes.remove(name).is_some();
            match condition {
                Some(Condition::Warning(message)) => {
                    if !was_warning {
                        tracing::warn!(condition = name, "{message}");
                    }
                    faults.notes.insert(name, message);
                }
                Some(Condition::Unready(message)) => {
                    if !was_unready {
                        tracing::warn!(condition = name, "not ready: {message}");
                    }
                    faults.components.insert(name, Some(message));
                }
                None if was_unready || was_warning => tracing::info!(condition = name, "condition resolved"),
                None => {}
            }
        });
    }

    /// The current conditions, first those that affect readiness.
    #[must_use]
    pub fn list(&self) -> Vec<v1::HealthCondition> {
        let failed =
            self.0.readiness_checks().into_iter().filter_map(|(name, reason)| Some((name, reason?, true)));
        let notes = self.0.notes().into_iter().map(|(name, note)| (name, note, false));
        let convert = |(name, message, blocks_readiness): (&str, _, _)| v1::HealthCondition {
            name: name.to_owned(),
            message,
            blocks_readiness,
        };
        failed.chain(notes).map(convert).collect()
    }

    /// Describes the expiry of the server's certificate. It is a warning until the server finds a better replica.
    #[must_use]
    pub fn expired_certificate(&self) -> Option<String> {
        self.list().into_iter().find(|it| it.name == CERTIFICATE).map(|it| it.message)
    }

    /// Keeps the warning `disk_cache` up to date with the result of `test`, which blocks. Runs until dropped.
    pub async fn check_disk_cache(self, test: impl Fn() -> Result<(), Error> + Send + Sync + 'static) {
        let test = Arc::new(test);
        loop {
            let test = test.clone();
            if let Ok(tested) = tokio::task::spawn_blocking(move || test()).await {
                self.set(
                    "disk_cache",
                    tested.err().map(|error| Condition::Warning(error.message().to_owned())),
                );
            }
            tokio::time::sleep(DISK_CACHE_INTERVAL).await;
        }
    }

    pub(crate) fn record(&self, report: &mut Report) {
        self.list().iter().for_each(|condition| report.record(&CONDITION, &[&condition.name], 1));
    }

    /// Checks the certificates and name resolution until dropped.
    pub(crate) async fn check_connectivity(self, identity: TlsIdentity, web: Option<WebTls>) {
        let has_expired = |facts: Facts| facts.remaining(SystemTime::now()).is_zero();
        loop {
            if !identity.facts().is_some_and(has_expired) {
                self.set(CERTIFICATE, None);
            } else if self.expired_certificate().is_none() {
                self.set(CERTIFICATE, Some(Condition::Warning(CERTIFICATE_EXPIRED.into())));
            }
            let is_web_expired = web.as_ref().map(WebTls::facts).is_some_and(has_expired);
            let of_web = || Condition::Warning("the certificate of the web listener has expired".into());
            self.set("web_certificate", is_web_expired.then(of_web));
            let of_names =
                |problem| Condition::Warning(format!("{problem}; connections use remembered addresses"));
            self.set("name_resolution", NAMES.problem().map(of_names));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Removes the conditions and the load from a status unless `caller` can access every database, because they may
/// concern any.
pub fn hide_conditions(process: &mut v1::ProcessStatus, caller: &Caller) {
    // Only a scope without restrictions includes a name that no database can have.
    if !caller.scope().includes("") {
        process.conditions.clear();
        process.live_streams = None;
    }
}
