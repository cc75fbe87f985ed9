//! Makes a member give way when another would do better. See docs/design/failures.md#partial-failures.
//!
//! Every member requests a report from each other voter a few times per second, and compares. It is *impaired* if its
//! disk or store stalls while that of another voter works, if a majority contradicts its clock, if it cannot replicate
//! to healthy followers, if its links drop large packets, or if its certificate has expired. An impaired member
//! transfers leadership and stays out of elections. A problem that all members have is only reported.
//!
//! [`clocks`] and [`progress`] make the comparisons, and [`failover`] replaces a leader that has exited. All of this
//! affects only who leads, never what is committed.

mod clocks;
mod failover;
mod progress;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::{CERTIFICATE, Condition, Conditions, ProgressWatch};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::{HealthBoard, MemberReport, NodeId, RaftHandle, Unanswered, number_of};
use clocks::ClockComparison;
use progress::{CommitWatch, Resource};

/// The number of rounds of reports per response timeout.
const ROUNDS_PER_TIMEOUT: u32 = 4;
/// A member that could not replicate counts as impaired for this many stall timeouts. As a follower, it cannot tell
/// whether its link has recovered.
const REPLICATION_PENALTY: u32 = 20;

/// The valid reports of the other voters.
type Reports = BTreeMap<NodeId, MemberReport>;

/// Compares one member with the others.
pub(crate) struct HealthMonitor<E: Engine> {
    group: GroupMember<E>,
    clocks: ClockComparison,
    commits: CommitWatch,
    /// When the last round ended.
    checked: Instant,
    /// When this process resumed after a pause, which is no stall of its resources.
    resumed: Option<Instant>,
    /// When this member last gave up on replicating.
    failed_to_replicate: Option<Instant>,
    /// Since when its certificate has been expired.
    expired: Option<Instant>,
    /// Since when only its small messages have reached a majority.
    drops_packets: Option<Instant>,
}

/// Why a leader gives way, and to whom.
struct Handover {
    cause: &'static str,
    successor: Option<NodeId>,
}

impl<E: Engine> HealthMonitor<E> {
    /// Creates the monitor. The member stamps no transaction until the monitor has compared the clocks.
    pub(crate) fn new(group: GroupMember<E>) -> Self {
        let clocks = ClockComparison::begin(&group.parts().raft.health().clock);
        let (commits, checked) = (CommitWatch::default(), Instant::now());
        Self {
            group,
            clocks,
            commits,
            checked,
            resumed: None,
            failed_to_replicate: None,
            expired: None,
            drops_packets: None,
        }
    }

    /// Runs until dropped.
    pub(crate) async fn run(mut self) {
        let failover = failover::run(self.group.clone());
        let rounds = async {
            let mut status = self.raft().status();
            loop {
                let is_member = !status.borrow_and_update().members.is_empty();
                if status.borrow().leader.is_some() {
                    self.clocks.note_leader();
                }
                let reports = self.collect_reports().await;
                if is_member {
                    self.compare(&reports).await;
                }
                self.checked = Instant::now();
                let _ = timeout(self.board().response_timeout / ROUNDS_PER_TIMEOUT, status.changed()).await;
            }
        };
        tokio::select! {
            biased;
            () = failover => {}
            () = rounds => {}
        }
    }

    async fn collect_reports(&self) -> Reports {
        let mut others = self.raft().voters();
        others.remove(&self.raft().node_id());
        join_all(others.iter().map(|id| self.request_report(*id))).await;
        let mut reports = self.board().reports();
        reports.retain(|id, _| others.contains(id));
        let is_valid = |report: &MemberReport| report.requested.elapsed() <= self.board().stall_timeout();
        reports
            .iter()
            .filter(|(_, report)| is_valid(report))
            .map(|(id, report)| (*id, report.clone()))
            .collect()
    }

    async fn request_report(&self, id: NodeId) {
        let (board, requested) = (self.board(), Instant::now());
        let response = timeout(board.response_timeout, self.group.calls().health(id)).await;
        let (response, taken) = (response.unwrap_or(Err(Unanswered::Unknown)), requested.elapsed());
        let mut reports = board.reports();
        let unknown = MemberReport { requested, health: None, clock_offset_ms: None, received: None };
        let report = reports.entry(id).or_insert(unknown);
        match response {
            // After a pause of this process, a late response can win against its timeout.
            Ok(response) if taken <= board.response_timeout => {
                let bytes = report
                    .health
                    .zip(response.health)
                    .map(|(old, new)| (old.received_bytes, new.received_bytes));
                let received = bytes.filter(|(old, new)| new > old).map(|_| requested).or(report.received);
                let offset = || board.clock.offset_ms(response.wall_ms, requested + taken / 2);
                let clock_offset_ms = (response.wall_ms != 0).then(offset);
                *report = MemberReport { requested, health: response.health, clock_offset_ms, received };
                drop(reports);
                if let Some(health) = response.health.filter(|health| health.leader_id != 0) {
                    self.raft().learn_leader(health.term, health.leader_id);
                }
            }
            Err(Unanswered::Exited) if self.raft().status().borrow().leader == Some(id) => {
                board.leader_disconnected.notify_one();
            }
            _ => {}
        }
    }

    async fn compare(&mut self, reports: &Reports) {
        let now = Instant::now();
        if now - self.checked > self.board().response_timeout * 2 {
            self.resumed = Some(now);
            (self.commits, self.drops_packets) = (CommitWatch::default(), None);
        }
        let handovers = [
            self.check_resource(Resource::Disk, &self.board().disk, reports),
            self.check_resource(Resource::Store, &self.board().store, reports),
            self.check_clock(reports),
            self.check_replication(reports),
            self.check_network(reports),
            self.check_certificate(reports),
        ];
        let is_impaired = handovers.iter().any(Option::is_some) || self.failed_to_replicate.is_some();
        let raft = self.raft();
        self.board().is_impaired.store(is_impaired, Ordering::Relaxed);
        // An impaired leader is better than none, for example if only its log is complete.
        let silence = [raft.leader_silence(), raft.majority_silence()].into_iter().flatten().min();
        let timeout_passed = |it: Duration, times| it > self.board().stall_timeout() * times;
        // The member that has just failed goes last, because another one that has failed earlier may have recovered.
        let is_in_turn = silence.is_none_or(|it| timeout_passed(it, 1))
            && self.failed_to_replicate.is_none_or(|at| timeout_passed(at.elapsed(), 2));
        raft.set_campaigning(!is_impaired || is_in_turn);
        let possible = handovers.into_iter().flatten().find_map(|it| Some((it.cause, it.successor?)));
        if let Some((cause, successor)) = possible.filter(|_| raft.leadership().borrow().is_some()) {
            tracing::warn!(
                cause,
                successor = number_of(successor),
                "transferring leadership to a healthier member"
            );
            // If Raft's thread is blocked, it sends no heartbeats either, and the others hold an election.
            let _ = timeout(self.board().response_timeout, raft.transfer_leader(successor)).await;
        }
    }

    fn check_resource(
        &self,
        resource: Resource,
        watch: &ProgressWatch,
        reports: &Reports,
    ) -> Option<Handover> {
        let (name, board) = (resource.name(), self.board());
        let stall = watch.stall().map(|mut stall| {
            stall.duration = self.resumed.map_or(stall.duration, |at| stall.duration.min(at.elapsed()));
            stall
        });
        let Some(stall) = stall.filter(|stall| stall.duration >= board.stall_timeout()) else {
            self.report(name, None);
            return None;
        };
        let does_better =
            |id| reports.get(&id).is_some_and(|it| resource.works_at(it, stall.duration, board));
        let message = format!("the {name} is unusable: {}", stall.cause);
        if !reports.keys().copied().any(does_better) {
            self.report(name, Some(Condition::Warning(message)));
            return None;
        }
        self.report(name, Some(Condition::Unready(message)));
        Some(Handover { cause: name, successor: self.raft().healthy_successor(does_better) })
    }

    fn check_clock(&mut self, reports: &Reports) -> Option<Handover> {
        let (raft, board) = (&self.group.parts().raft, self.group.parts().raft.health());
        let verdict = self.clocks.update(board, reports, raft.voters().len());
        if !verdict.is_wrong {
            self.group.parts().intake.retry_unstamped();
            if let Some(found) = self.clocks.find_future_timestamps(self.group.committed()) {
                self.report("future_timestamps", found.map(Condition::Warning));
            }
        }
        self.report("clock", verdict.warning.map(Condition::Warning));
        verdict.is_wrong.then(|| Handover { cause: "clock", successor: raft.successor() })
    }

    fn check_replication(&mut self, reports: &Reports) -> Option<Handover> {
        const CAUSE: &str = "replication";
        let (raft, board) = (&self.group.parts().raft, self.group.parts().raft.health());
        let (stall, majority) = (self.commits.stall(raft), raft.voters().len() / 2 + 1);
        let receiving = reports.keys().filter(|id| board.is_receiving(**id)).count();
        self.failed_to_replicate.take_if(|at| at.elapsed() > board.stall_timeout() * REPLICATION_PENALTY);
        if stall < board.stall_timeout() || receiving + 1 >= majority {
            let message = "this member gave up leadership because it could not replicate; check its network, such as its MTU";
            self.report(CAUSE, self.failed_to_replicate.map(|_| Condition::Warning(message.to_owned())));
            return None;
        }
        let message = "this member is the leader, but no majority acknowledges its log entries";
        self.report(CAUSE, Some(Condition::Warning(message.to_owned())));
        // The others must form a majority without this member, whose log is ahead of theirs.
        let can_sync = |id| reports.get(&id).is_some_and(|it| Resource::Disk.works_at(it, stall, board));
        let is_to_blame = reports.keys().filter(|id| can_sync(**id)).count() >= majority;
        let successor = raft.healthy_successor(can_sync).filter(|_| is_to_blame)?;
        self.failed_to_replicate = Some(Instant::now());
        Some(Handover { cause: CAUSE, successor: Some(successor) })
    }

    fn check_network(&mut self, reports: &Reports) -> Option<Handover> {
        const CAUSE: &str = "network";
        let (board, mut others) = (self.group.parts().raft.health(), self.raft().voters());
        let others_needed = others.len() / 2;
        others.remove(&self.raft().node_id());
        let responds = |it: &MemberReport| it.health.is_some() && it.requested >= self.checked;
        let responding = Vec::from_iter(reports.iter().filter(|(_, it)| responds(it)).map(|(id, _)| *id));
        let working = others.iter().filter(|id| board.carries_packets(**id)).count();
        let drops_packets = responding.len() >= others_needed && working < others_needed;
        self.drops_packets = drops_packets.then(|| self.drops_packets.unwrap_or_else(Instant::now));
        let duration = self.drops_packets.map(|since| since.elapsed()).unwrap_or_default();
        if duration < board.response_timeout * 2 {
            self.report(CAUSE, None);
            return None;
        }
        // If all links have the fault, the others have reported it by then.
        let is_due = duration >= board.response_timeout * 7 / 2;
        let has_better = is_due && responding.iter().any(|id| !board.is_unfit(*id));
        let message =
            "small messages reach the other members, but large ones do not; check the MTU".to_owned();
        self.report(
            CAUSE,
            Some(if has_better { Condition::Unready(message) } else { Condition::Warning(message) }),
        );
        Some(Handover { cause: CAUSE, successor: self.raft().healthy_successor(|_| is_due) })
    }

    fn check_certificate(&mut self, reports: &Reports) -> Option<Handover> {
        let message = self.group.conditions().get().and_then(Conditions::expired_certificate);
        self.expired = message.is_some().then(|| self.expired.unwrap_or_else(Instant::now));
        // The members may share a certificate, and notice its expiry at different times.
        let is_due = self.expired?.elapsed() >= self.board().stall_timeout();
        let is_rejected = reports.is_empty() && self.raft().voters().len() > 1;
        let has_better = is_rejected || reports.values().any(|it| it.health.is_some_and(|it| !it.impaired));
        self.report(
            CERTIFICATE,
            message.map(if is_due && has_better { Condition::Unready } else { Condition::Warning }),
        );
        Some(Handover { cause: CERTIFICATE, successor: self.raft().healthy_successor(|_| is_due) })
    }

    fn report(&self, name: &'static str, condition: Option<Condition>) {
        if let Some(conditions) = self.group.conditions().get() {
            conditions.set(name, condition);
        }
    }

    fn raft(&self) -> &RaftHandle {
        &self.group.parts().raft
    }

    fn board(&self) -> &HealthBoard {
        self.raft().health()
    }
}

/// Tests the disk and the store regularly, so that an idle member knows their state too. Runs until dropped.
pub(crate) async fn probe_storage<E: Engine>(group: GroupMember<E>, store_interval: Duration) {
    let (raft, store) = (group.parts().raft.clone(), group.store().clone());
    let board = raft.health().clone();
    let check_store = move || match store.is_absent() {
        true => Err(Error::new(
            Code::Storage,
            "no store found at the configured location; check that it is mounted",
        )),
        false => store.check_health(),
    };
    let check_disk = move || raft.check_disk();
    tokio::join!(
        board.store.clone().probe(store_interval, check_store),
        board.disk.clone().probe(board.response_timeout, check_disk)
    );
}
