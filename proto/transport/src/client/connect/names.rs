//! Resolves host names, and remembers their addresses for the time when the name server is slow or down.
//!
//! Every connection starts a lookup, unless one is running. A lookup outlives the connection attempt that started it,
//! so that a retry finds its result. The addresses are shared by the whole process.
//!
//! A Kubernetes pod has a new address when it is replaced, and the cluster's DNS can report the old one for 30 seconds.
//! The name of a pod therefore resolves to the Service `POD-stable` if there is one, whose address never changes. The
//! certificate is still verified for the name of the pod.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// A lookup that takes longer than this is reported.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// How long a slow or failed lookup is reported.
const REPORT_PERIOD: Duration = Duration::from_secs(60);
/// The maximum number of remembered names. The least recently used one is forgotten.
const MAX_NAMES: usize = 1_024;

/// The addresses that this process remembers.
pub static NAMES: Names =
    Names::new(|host, port| resolve_stably(host, |name| Ok((name, port).to_socket_addrs()?.collect())));

type Outcome = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// The names that have been looked up.
pub struct Names {
    /// Blocks.
    resolve: fn(&str, u16) -> io::Result<Vec<SocketAddr>>,
    entries: Mutex<BTreeMap<(String, u16), Entry>>,
}

struct Entry {
    /// The result of the latest lookup that succeeded.
    addresses: Vec<SocketAddr>,
    latest: Lookup,
    started: Instant,
    /// When the latest complete lookup turned out slow or failed, and how.
    problem: Option<(Instant, String)>,
}

/// A lookup that may still be running.
#[derive(Clone)]
pub(super) struct Lookup(watch::Receiver<Option<Outcome>>);

impl Names {
    pub(super) const fn new(resolve: fn(&str, u16) -> io::Result<Vec<SocketAddr>>) -> Self {
        Self { resolve, entries: Mutex::new(BTreeMap::new()) }
    }

    /// Returns the remembered addresses of `host`, which may be none, and the lookup of its current ones.
    pub(super) fn look_up(&'static self, host: &str, port: u16) -> (Vec<SocketAddr>, Lookup) {
        let (mut entries, key) = (self.entries(), (host.to_owned(), port));
        if let Some(entry) = entries.get(&key).filter(|entry| entry.latest.is_running()) {
            return (entry.addresses.clone(), entry.latest.clone());
        }
        let (addresses, problem) =
            entries.remove(&key).map(|old| (old.addresses, old.problem)).unwrap_or_default();
        if entries.len() >= MAX_NAMES {
            let oldest = entries.values().map(|entry| entry.started).min();
            entries.retain(|_, entry| Some(entry.started) != oldest);
        }
        let (sender, receiver) = watch::channel(None);
        let (latest, started) = (Lookup(receiver), Instant::now());
        entries.insert(
            key.clone(),
            Entry { addresses: addresses.clone(), latest: latest.clone(), started, problem },
        );
        drop(entries);
        tokio::task::spawn_blocking(move || sender.send(Some(self.run(&key))));
        (addresses, latest)
    }

    /// Describes a name that has recently resolved slowly, or that has stopped resolving.
    pub fn problem(&self) -> Option<String> {
        self.entries().iter().find_map(|((host, _), entry)| {
            if entry.latest.is_running() && entry.started.elapsed() > SLOW_LOOKUP {
                return Some(format!("the lookup of {host} has not completed"));
            }
            let (_, problem) = entry.problem.as_ref().filter(|(at, _)| at.elapsed() < REPORT_PERIOD)?;
            Some(format!("the lookup of {host} {problem}"))
        })
    }

    fn run(&self, key: &(String, u16)) -> Outcome {
        let started = Instant::now();
        let outcome = (self.resolve)(&key.0, key.1).map_err(Arc::new);
        if let Some(entry) = self.entries().get_mut(key) {
            let taken = started.elapsed();
            let problem = match &outcome {
                // A name that has never resolved may be that of a server that has yet to start.
                Err(error) if !entry.addresses.is_empty() => Some(format!("failed: {error}")),
                _ => (taken > SLOW_LOOKUP).then(|| format!("took {:.1} s", taken.as_secs_f64())),
            };
            entry.problem = problem.map(|problem| (Instant::now(), problem));
            if let Ok(addresses) = &outcome {
                entry.addresses.clone_from(addresses);
            }
        }
        outcome
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<(String, u16), Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lookup {
    /// Waits for the addresses.
    pub(super) async fn addresses(&mut self) -> io::Result<Vec<SocketAddr>> {
        match self.0.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(outcome)) => outcome.clone().map_err(io::Error::other),
            _ => Err(io::Error::other("the lookup was cancelled")),
        }
    }

    /// The sender is dropped when the lookup ends, and also if its runtime shuts down first.
    fn is_running(&self) -> bool {
        self.0.borrow().is_none() && self.0.has_changed().is_ok()
    }
}

/// The addresses of the stable Service of `host`, or else its own.
fn resolve_stably(
    host: &str,
    resolve: impl Fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    let stable = match host.splitn(4, '.').collect::<Vec<_>>()[..] {
        [pod, _, namespace, domain] if domain == "svc" || domain.starts_with("svc.") => {
            resolve(&format!("{pod}-stable.{namespace}.{domain}")).ok()
        }
        _ => None,
    };
    stable.map_or_else(|| resolve(host), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_reached_through_its_stable_service_if_it_has_one() {
        let [stable, own] = [1, 2].map(|port| vec![SocketAddr::from(([127, 0, 0, 1], port))]);
        let name_server = |name: &str| match name {
            "db-0-stable.prod.svc.cluster.local" | "db-0-stable.prod.example" => Ok(stable.clone()),
            _ if name.contains("-stable") => Err(io::Error::other("no such name")),
            _ => Ok(own.clone()),
        };
        assert_eq!(resolve_stably("db-0.db.prod.svc.cluster.local", name_server).unwrap(), stable);
        for host in
            ["db-1.db.prod.svc.cluster.local", "db-0.prod.svc.cluster.local", "db-0.db.prod.example", "db-0"]
        {
            assert_eq!(resolve_stably(host, name_server).unwrap(), own, "{host}");
        }
    }
}
