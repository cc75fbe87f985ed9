//! The metrics that a peer server exposes at `/metrics`, in addition to those of every process.

use std::sync::Arc;

use annals_peer::store::{cache, traffic};
use annals_transport::Metrics;
use annals_transport::metrics::definitions as metric;
use annals_transport::metrics::{DATABASES, Report, tell_storage, tell_upkeep};

use crate::api::Api;

/// Registers the peer server's metrics.
pub(crate) fn add(metrics: &Metrics, api: Arc<Api>) {
    metrics.add(move |report| {
        report.tell(&metric::BUILD_INFO, &[env!("CARGO_PKG_VERSION"), "peer-server"], 1);
        tell_databases(report, &api);
        tell_results(report, &api);
        tell_storage(report, &traffic::segments(), &traffic::requests());
        tell_upkeep(report, &traffic::events(), &cache::sizes(), traffic::seconds(), traffic::retries());
    });
}

fn tell_databases(report: &mut Report, api: &Api) {
    let follows = !api.peer.group().borrow().source.is_empty();
    report.tell(&metric::FOLLOWS, &[], u8::from(follows));
    let databases = api.peer.databases().all();
    report.tell(&metric::DATABASES, &[], databases.len());
    for database in databases.iter().take(DATABASES) {
        report.tell(&metric::DATABASE_T, &[&database.name], database.basis());
        report.tell(&metric::LAG, &[&database.name], database.lag());
    }
}

fn tell_results(report: &mut Report, api: &Api) {
    let (workers, parked) = (&api.workers, &api.parked);
    let done = workers.tally();
    report.tell_durations(&metric::QUERY_SECONDS, &[], &done.results);
    report.tell(&metric::QUERY_ROWS, &[], done.rows.get());
    let (running, most) = workers.running();
    report.tell(&metric::QUERIES_RUNNING, &[], running);
    report.tell(&metric::QUERIES_MAX, &[], most);
    report.tell(&metric::CURSORS, &[], parked.count());
    report.tell(&metric::RESUMED, &["kept"], parked.taken.get());
    report.tell(&metric::RESUMED, &["anew"], done.resumed.get());
}
