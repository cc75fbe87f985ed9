//! The metrics that a peer server exposes at `/metrics`, in addition to those of every process.

use std::sync::Arc;

use annals_peer::store::{cache, traffic};
use annals_server::Metrics;
use annals_server::telemetry::metrics::definitions as metric;
use annals_server::telemetry::metrics::{DATABASES, Report, record_caches, record_storage};

use crate::api::Api;
use crate::scheduler::Rejection;

/// Registers the peer server's metrics.
pub(crate) fn add(metrics: &Metrics, api: Arc<Api>) {
    metrics.add(move |report| {
        report.record(&metric::BUILD_INFO, &[env!("CARGO_PKG_VERSION"), "peer-server"], 1);
        record_databases(report, &api);
        record_results(report, &api);
        record_live(report, &api);
        record_storage(report, &traffic::segments(), &traffic::requests());
        record_caches(report, &traffic::events(), &cache::sizes(), traffic::seconds(), traffic::retries());
        for (tier, count) in traffic::evictions() {
            report.record(&metric::CACHE_EVICTIONS, &[tier], count);
        }
    });
}

fn record_databases(report: &mut Report, api: &Api) {
    let follows = !api.peer.group().borrow().source.is_empty();
    report.record(&metric::FOLLOWS, &[], u8::from(follows));
    let databases = api.peer.databases().all();
    report.record(&metric::DATABASES, &[], databases.len());
    for database in databases.iter().take(DATABASES) {
        report.record(&metric::DATABASE_T, &[&database.name], database.basis());
        report.record(&metric::LAG, &[&database.name], database.lag());
    }
}

fn record_results(report: &mut Report, api: &Api) {
    let (workers, parked) = (&api.workers, &api.parked);
    let done = workers.tally();
    report.record_durations(&metric::QUERY_SECONDS, &[], &done.results);
    report.record(&metric::QUERY_ROWS, &[], done.rows.get());
    report.record(&metric::QUERY_ROWS_SCANNED, &[], done.rows_scanned.get());
    let scheduler = workers.scheduler();
    let (running, queued, most) = scheduler.load();
    report.record(&metric::QUERIES_RUNNING, &[], running);
    report.record(&metric::QUERIES_QUEUED, &[], queued);
    report.record(&metric::QUERIES_MAX, &[], most);
    for (reason, label) in Rejection::ALL {
        report.record(&metric::QUERIES_REJECTED, &[label], scheduler.rejected(reason));
    }
    let (granted, budget) = scheduler.memory();
    report.record(&metric::QUERY_MEMORY, &[], granted);
    report.record(&metric::QUERY_MEMORY_MAX, &[], budget);
    report.record(&metric::CURSORS, &[], parked.count());
    report.record(&metric::RESUMED, &["kept"], parked.taken.get());
    report.record(&metric::RESUMED, &["anew"], done.resumed.get());
}

fn record_live(report: &mut Report, api: &Api) {
    let (stats, tally) = (api.live.stats(), api.live.tally());
    report.record(&metric::LIVE_STREAMS, &[], stats.streams);
    report.record(&metric::LIVE_SUBSCRIPTIONS, &[], stats.subscriptions);
    report.record(&metric::LIVE_VIEWS, &[], stats.views);
    report.record(&metric::LIVE_MEMORY, &[], stats.memory_bytes);
    report.record(&metric::LIVE_EVALUATIONS, &[], tally.evaluations.get());
    report.record_durations(&metric::LIVE_EVALUATION_SECONDS, &[], &tally.durations);
    report.record(&metric::LIVE_UPDATES, &[], tally.updates.get());
    report.record(&metric::LIVE_RESUMED, &["difference"], tally.resumed.get());
    report.record(&metric::LIVE_RESUMED, &["reset"], tally.reset.get());
    for (setting, count) in stats.rejected {
        report.record(&metric::LIVE_REJECTED, &[setting], count);
    }
}
