//! Continuously determines whether this member is ready for requests, and reports it to health probes.

use std::time::Duration;

use annals_server::{Readiness, State};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::intake::Phase;
use crate::raft::{NodeId, Role};

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Every member starts out not ready, so the reason is logged only if the start takes longer than this.
const QUIET_STARTUP: Duration = Duration::from_secs(5);
/// A follower without contact from a leader for this long is not ready. Elections take less time.
const SILENCE: Duration = Duration::from_secs(3);
/// The name of this component in probe responses.
const PART: &str = "group";

/// Monitors the conditions for readiness.
pub(crate) struct Watcher<E: Engine> {
    pub(crate) group: GroupMember<E>,
    /// What the member is waiting for before it is admitted.
    pub(crate) waits: watch::Receiver<Option<String>>,
    /// The log position that the member must apply next.
    pub(crate) goal: Option<Goal>,
    /// When this member was last fully ready.
    pub(crate) served: Option<Instant>,
}

/// A past commit index, which the member must apply before it becomes ready, and promptly afterwards.
pub(crate) struct Goal {
    end: u64,
    since: Instant,
    /// Whether an earlier goal was reached.
    follows: bool,
}

impl<E: Engine> Watcher<E> {
    /// Keeps `readiness` and `ready` up to date. Runs until dropped.
    pub(crate) async fn run(mut self, readiness: Readiness, ready: watch::Sender<bool>) {
        let (mut known, mut status) = (Some(String::new()), self.group.parts().raft.status());
        let (mut logged, started, mut was_ready) = (known.clone(), Instant::now(), false);
        loop {
            if let Err(fault) = self.group.sound() {
                ready.send_replace(false);
                readiness.report_fatal(fault.message().to_owned()).await;
                return std::future::pending().await;
            }
            let problem = self.problem().or_else(|| self.unconfirmed_rules());
            was_ready |= problem.is_none();
            if problem != logged && (was_ready || started.elapsed() > QUIET_STARTUP) {
                match &problem {
                    Some(why) => tracing::info!("not ready: {why}"),
                    None => tracing::info!(node = self.group.parts().raft.number(), "ready"),
                }
                logged.clone_from(&problem);
            }
            if problem != known {
                known.clone_from(&problem);
                ready.send_replace(problem.is_none());
                readiness.report_problem(PART, problem).await;
                readiness.set(State::Ready).await;
            }
            // Silence and lag change without an event.
            let _ = tokio::time::timeout(LOOK_EVERY, status.changed()).await;
        }
    }

    /// Returns why this member is not ready, or `None` if it is.
    fn problem(&mut self) -> Option<String> {
        if let Some(what) = self.waits.borrow().clone() {
            return Some(what);
        }
        if let Err(error) = self.group.parts().raft.check_quarantine() {
            return Some(error.message().to_owned());
        }
        if self.group.store().is_migrating() {
            return Some("this member is copying its indexes to a new store".to_owned());
        }
        let status = self.group.parts().raft.status().borrow().clone();
        match status.role {
            Role::Stopped => Some("this member has stopped".to_owned()),
            Role::Leader => {
                let serving = matches!(*self.group.parts().intake.phase().borrow(), Phase::Serving(_));
                let answered =
                    self.group.parts().raft.majority_silence().is_some_and(|silence| silence <= SILENCE);
                if serving {
                    self.served = Some(Instant::now());
                }
                // An epoch opens after each election and each short loss of the quorum, while requests wait.
                let is_stuck = self.served.is_none_or(|at| at.elapsed() > SILENCE);
                (is_stuck || (serving && !answered))
                    .then(|| "this member is the leader and is waiting for a majority".to_owned())
            }
            Role::Learner => {
                Some("this member is a learner: it is catching up or waiting to be promoted".to_owned())
            }
            Role::Follower => {
                let problem = self.follower(status.votes, status.leader);
                self.served = problem.is_none().then(Instant::now).or(self.served);
                problem
            }
        }
    }

    /// A member rejects clients until it knows that it has the latest revocations.
    fn unconfirmed_rules(&self) -> Option<String> {
        (!self.group.access().was_confirmed())
            .then(|| "this member has not confirmed its access rules yet".to_owned())
    }

    fn follower(&mut self, votes: bool, leader: Option<NodeId>) -> Option<String> {
        let raft = &self.group.parts().raft;
        let Some(silence) = raft.leader_silence() else {
            return Some("no contact with a leader yet".to_owned());
        };
        if silence > SILENCE {
            self.goal = None;
            return Some(format!("no contact with a leader for more than {} s", SILENCE.as_secs()));
        }
        if !votes {
            return Some("this member's promotion to voter is not committed yet".to_owned());
        }
        // A heartbeat alone does not show that. While there is no leader, a member that was ready remains so.
        if !leader.map_or(self.served.is_some(), |leader| raft.agrees_with(leader)) {
            return Some("this member has not confirmed that it has the leader's history".to_owned());
        }
        let is_late = Goal::is_late(&mut self.goal, raft.progress());
        is_late.then(|| "this member is applying committed log entries".to_owned())
    }
}

impl Goal {
    /// Whether the member is too far behind. Sets the next goal when the current one is reached.
    fn is_late(goal: &mut Option<Goal>, (committed, applied): (u64, u64)) -> bool {
        let since = Instant::now();
        let known = goal.get_or_insert(Goal { end: committed, since, follows: false });
        if applied < known.end {
            return !known.follows || known.since.elapsed() > SILENCE;
        }
        *known = Goal { end: committed, since, follows: true };
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_was_committed_has_to_be_applied_at_first_and_soon_ever_after() {
        let mut goal = None;
        assert!(Goal::is_late(&mut goal, (10, 4)), "it begins behind");
        assert!(!Goal::is_late(&mut goal, (20, 10)), "it has what there was");
        assert!(!Goal::is_late(&mut goal, (30, 11)), "behind for a moment");
        tokio::time::advance(SILENCE * 2).await;
        assert!(Goal::is_late(&mut goal, (40, 19)), "behind for long");
        assert!(!Goal::is_late(&mut goal, (40, 40)));
    }
}
