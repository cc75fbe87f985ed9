//! The transactor's metrics at `/metrics`, in addition to those of every process.
//!
//! Most values are read from existing state at scrape time. The writer and the indexer count the rest.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use annals_server::Metrics;
use annals_server::telemetry::metrics::definitions as metric;
use annals_server::telemetry::metrics::{
    Counter, DATABASES, Report, record_caches, record_disk, record_storage,
};
use annals_store::{cache, traffic};

use crate::config::Config;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::metrics::DISK_TIMES;
use crate::raft::{RaftHandle, Role, number_of};

/// Registers the metrics of a member whose log replay took `replay`. Returns the counter of leader changes.
pub(crate) fn add<E: Engine>(
    metrics: &Metrics,
    group: &GroupMember<E>,
    config: &Config,
    replay: Duration,
) -> Arc<Counter> {
    let leaders = Arc::new(Counter::default());
    let (group, index, data_dir, seen) =
        (group.clone(), config.index, config.data_dir.clone(), leaders.clone());
    metrics.add(move |report| {
        report.record(&metric::BUILD_INFO, &[group.parts().process.version, "transactor"], 1);
        report.record(&metric::LEADER_CHANGES, &[], seen.get());
        report.record(&metric::REPLAY_SECONDS, &[], replay.as_secs_f64());
        record_raft(report, &group.parts().raft);
        record_writer(report, &group);
        record_databases(report, &group);
        if group.parts().engine.indexes() {
            report.record(&metric::NOVELTY_THRESHOLD, &[], index.threshold_bytes);
            report.record(&metric::NOVELTY_MAX, &[], index.max_bytes);
        }
        record_storage(report, &traffic::segments(), &traffic::requests());
        record_caches(report, &traffic::events(), &cache::sizes(), traffic::seconds(), traffic::retries());
        for (tier, count) in traffic::evictions() {
            report.record(&metric::CACHE_EVICTIONS, &[tier], count);
        }
        record_disk(report, data_dir.as_deref().unwrap_or(Path::new("")));
    });
    leaders
}

/// Counts the leader changes that this member observes. Runs until dropped.
pub(crate) async fn count_leaders(raft: RaftHandle, leaders: Arc<Counter>) {
    let (mut status, mut last) = (raft.status(), None);
    loop {
        let (term, leader) = {
            let status = status.borrow_and_update();
            (status.term, status.leader)
        };
        let known = leader.map(|leader| (term, leader));
        if known.is_some() && known != last {
            leaders.add(1);
            last = known;
        }
        if status.changed().await.is_err() {
            // The member is stopping.
            return std::future::pending().await;
        }
    }
}

fn record_raft(report: &mut Report, raft: &RaftHandle) {
    let status = raft.status();
    let status = status.borrow();
    report.record(&metric::HAS_LEADER, &[], u8::from(status.leader.is_some()));
    report.record(&metric::IS_LEADER, &[], u8::from(status.role == Role::Leader));
    report.record(&metric::TERM, &[], status.term);
    report.record(&metric::VOTERS, &[], status.members.values().filter(|(_, votes)| *votes).count());
    let (committed, applied) = raft.progress();
    report.record(&metric::COMMITTED, &[], committed);
    report.record(&metric::APPLIED, &[], applied);
    for (id, follower) in raft.followers() {
        let node = number_of(id).to_string();
        report.record(&metric::FOLLOWER_LAG, &[&node], follower.lag);
        if let Some(silence) = follower.silence {
            report.record(&metric::FOLLOWER_SILENCE, &[&node], silence.as_secs_f64());
        }
    }
    report.record_durations(&metric::LOG_SYNC_SECONDS, &[], &DISK_TIMES.log_syncs);
    report.record_durations(&metric::SNAPSHOT_SECONDS, &[], &DISK_TIMES.snapshots);
}

fn record_writer<E: Engine>(report: &mut Report, group: &GroupMember<E>) {
    let (intake, jobs) = (&group.parts().intake, group.index_jobs());
    let done = intake.tally();
    report.record_durations(&metric::TRANSACTION_SECONDS, &[], &done.committed);
    report.record(&metric::TRANSACTION_DATOMS, &[], done.datoms.get());
    report.record(&metric::TRANSACTION_BYTES, &[], done.bytes.get());
    report.record(&metric::TRANSACTIONS_REFUSED, &[], done.refused.get());
    report.record(&metric::SLOWED_SECONDS, &[], done.slowed_us.get() as f64 / 1e6);
    report.record(&metric::QUEUED_BYTES, &[], intake.queued_bytes());
    report.record(&metric::NOVELTY, &[], group.committed().novelty_load());
    report.record_durations(&metric::INDEX_JOB_SECONDS, &[], &jobs.published);
    report.record(&metric::INDEX_JOBS_FAILED, &[], jobs.failed.get());
    report.record(&metric::INDEX_WRITTEN, &[], jobs.written_bytes.get());
    report.record(&metric::PEERS, &[], group.parts().subscribers.count());
}

fn record_databases<E: Engine>(report: &mut Report, group: &GroupMember<E>) {
    let mut slots = group.committed().all();
    report.record(&metric::DATABASES, &[], slots.len());
    slots.sort_by(|a, b| a.name.cmp(&b.name));
    for slot in slots.iter().take(DATABASES) {
        let tip = slot.tip();
        report.record(&metric::DATABASE_T, &[&slot.name], tip.t);
        report.record(&metric::INDEXED_T, &[&slot.name], tip.root.map_or(0, |root| root.covers_t));
    }
}
