//! Delivers the outcome of each log entry, in order, to the waiting callers and then to the actors.

use std::pin::Pin;
use std::sync::Arc;

use annals_wire::db::not_found;
use tokio::sync::mpsc;

use super::Shared;
use super::actor::{Actor, Settled};
use super::gate::Epoch;
use super::submit::{MAX_ENTRIES_IN_FLIGHT, Permits};
use super::turn::Job;
use crate::engine::Engine;
use crate::machine::{CommandResult, SectionResult};
use crate::raft::{Outcome, RaftHandle, unknown_outcome};

/// An entry in flight.
pub(super) struct Flight<E: Engine> {
    pub(super) epoch: Epoch,
    pub(super) jobs: Vec<Job<E>>,
    pub(super) outcome: Pin<Box<dyn Future<Output = Outcome> + Send>>,
    pub(super) permits: Permits,
}

/// The outcome of one section.
enum SectionOutcome {
    Committed,
    Void,
    Gone,
    Unknown,
}

pub(super) fn spawn<E: Engine>(shared: Arc<Shared<E>>, raft: &RaftHandle) -> mpsc::Sender<Flight<E>> {
    let (tx, mut flights) = mpsc::channel::<Flight<E>>(MAX_ENTRIES_IN_FLIGHT);
    let tasks = shared.tasks.clone();
    raft.spawn(tasks.entered("transaction completion", async move {
        while let Some(flight) = flights.recv().await {
            let outcome = flight.outcome.await;
            complete_entry(&shared, flight.epoch, flight.jobs, outcome);
            drop(flight.permits);
        }
    }));
    tx
}

fn complete_entry<E: Engine>(shared: &Shared<E>, epoch: Epoch, mut jobs: Vec<Job<E>>, outcome: Outcome) {
    let transactions = jobs.iter().map(|job| job.accepted.len()).sum();
    jobs.iter_mut().flat_map(|job| &mut job.accepted).for_each(|one| one.work.stages.settle(transactions));
    let outcomes: Vec<SectionOutcome> = match outcome {
        Outcome::Applied { result: CommandResult::Batch(results), .. } => {
            results.into_iter().map(outcome_of).collect()
        }
        Outcome::Applied { .. } | Outcome::NotAppended { .. } => {
            shared.gate.poison(epoch);
            jobs.iter().map(|_| SectionOutcome::Void).collect()
        }
        Outcome::Unknown => {
            // Closed before any caller is notified, so that a resend is evaluated in a new epoch.
            shared.gate.poison(epoch);
            jobs.iter().map(|_| SectionOutcome::Unknown).collect()
        }
    };
    for (job, outcome) in jobs.into_iter().zip(outcomes) {
        settle(shared, job, &outcome);
    }
}

fn outcome_of(result: SectionResult) -> SectionOutcome {
    match result {
        SectionResult::Applied(_) => SectionOutcome::Committed,
        SectionResult::Stale => SectionOutcome::Void,
        SectionResult::NotFound => SectionOutcome::Gone,
    }
}

fn settle<E: Engine>(shared: &Shared<E>, job: Job<E>, outcome: &SectionOutcome) {
    let Job { actor, accepted, .. } = job;
    let settled = match outcome {
        SectionOutcome::Committed => {
            actor.account.committed(accepted.len(), accepted.iter().map(|one| one.receipt.body.len()).sum());
            for one in accepted {
                shared.tally.note(&one);
                actor.answer(&one.work, Ok(one.receipt));
            }
            Settled::Committed
        }
        SectionOutcome::Void => Settled::Void(accepted.into_iter().map(|one| one.work).collect()),
        SectionOutcome::Gone | SectionOutcome::Unknown => {
            let error = if matches!(outcome, SectionOutcome::Gone) {
                not_found(&actor.slot.name)
            } else {
                unknown_outcome()
            };
            for one in accepted {
                actor.answer(&one.work, Err(error.clone()));
            }
            Settled::Answered
        }
    };
    actor.settle(settled);
    follow_up(shared, &actor);
}

/// Has `actor` process its settled sections. That takes a turn only if requests are waiting.
fn follow_up<E: Engine>(shared: &Shared<E>, actor: &Arc<Actor<E>>) {
    if !actor.claim() {
        return;
    }
    actor.begin();
    let mut state = actor.state();
    actor.collect(&mut state);
    let has_requests = state.has_requests();
    if state.is_idle() {
        shared.actors.retire(actor);
    }
    drop(state);
    if actor.release() || has_requests {
        shared.workers.schedule(actor);
    }
}
