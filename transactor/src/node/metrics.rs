//! The transactor's metrics at `/metrics`, in addition to those of every process.
//!
//! Most values are read from existing state at scrape time. The writer and the indexer count the rest.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use annals_store::{cache, traffic};
use annals_transport::Metrics;
use annals_transport::metrics::definitions as metric;
use annals_transport::metrics::{Counter, DATABASES, Report, tell_disk, tell_storage, tell_upkeep};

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
        report.tell(&metric::BUILD_INFO, &[group.parts().process.version, "transactor"], 1);
        report.tell(&metric::LEADER_CHANGES, &[], seen.get());
        report.tell(&metric::REPLAY_SECONDS, &[], replay.as_secs_f64());
        report_raft(report, &group.parts().raft);
        report_writer(report, &group);
        report_databases(report, &group);
        if group.parts().engine.indexes() {
            report.tell(&metric::NOVELTY_THRESHOLD, &[], index.threshold_bytes);
            report.tell(&metric::NOVELTY_MAX, &[], index.max_bytes);
        }
        tell_storage(report, &traffic::segments(), &traffic::requests());
        tell_upkeep(report, &traffic::events(), &cache::sizes(), traffic::seconds(), traffic::retries());
        tell_disk(report, data_dir.as_deref().unwrap_or(Path::new("")));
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

fn report_raft(report: &mut Report, raft: &RaftHandle) {
    let status = raft.status();
    let status = status.borrow();
    report.tell(&metric::HAS_LEADER, &[], u8::from(status.leader.is_some()));
    report.tell(&metric::IS_LEADER, &[], u8::from(status.role == Role::Leader));
    report.tell(&metric::TERM, &[], status.term);
    report.tell(&metric::VOTERS, &[], status.members.values().filter(|(_, votes)| *votes).count());
    let (committed, applied) = raft.progress();
    report.tell(&metric::COMMITTED, &[], committed);
    report.tell(&metric::APPLIED, &[], applied);
    for (id, follower) in raft.followers() {
        let node = number_of(id).to_string();
        report.tell(&metric::FOLLOWER_LAG, &[&node], follower.lag);
        if let Some(silence) = follower.silence {
            report.tell(&metric::FOLLOWER_SILENCE, &[&node], silence.as_secs_f64());
        }
    }
    report.tell_durations(&metric::LOG_SYNC_SECONDS, &[], &DISK_TIMES.log_syncs);
    report.tell_durations(&metric::SNAPSHOT_SECONDS, &[], &DISK_TIMES.snapshots);
}

fn report_writer<E: Engine>(report: &mut Report, group: &GroupMember<E>) {
    let (intake, jobs) = (&group.parts().intake, group.index_jobs());
    let done = intake.tally();
    report.tell_durations(&metric::TRANSACTION_SECONDS, &[], &done.committed);
    report.tell(&metric::TRANSACTION_DATOMS, &[], done.datoms.get());
    report.tell(&metric::TRANSACTION_BYTES, &[], done.bytes.get());
    report.tell(&metric::TRANSACTIONS_REFUSED, &[], done.refused.get());
    report.tell(&metric::SLOWED_SECONDS, &[], done.slowed_us.get() as f64 / 1e6);
    report.tell(&metric::QUEUED_BYTES, &[], intake.queued_bytes());
    report.tell(&metric::NOVELTY, &[], group.committed().novelty_bytes());
    report.tell_durations(&metric::INDEX_JOB_SECONDS, &[], &jobs.published);
    report.tell(&metric::INDEX_JOBS_FAILED, &[], jobs.failed.get());
    report.tell(&metric::INDEX_WRITTEN, &[], jobs.written_bytes.get());
    report.tell(&metric::PEERS, &[], group.parts().subscribers.count());
}

fn report_databases<E: Engine>(report: &mut Report, group: &GroupMember<E>) {
    let mut slots = group.committed().all();
    report.tell(&metric::DATABASES, &[], slots.len());
    slots.sort_by(|a, b| a.name.cmp(&b.name));
    for slot in slots.iter().take(DATABASES) {
        let tip = slot.tip();
        report.tell(&metric::DATABASE_T, &[&slot.name], tip.t);
        report.tell(&metric::INDEXED_T, &[&slot.name], tip.root.map_or(0, |root| root.covers_t));
    }
}
