//! Scans the log for a revert on a thread of its own, while the other transactions of the database continue.
//!
//! A database has one scan at a time. When it ends, all parked requests are evaluated again. It stops early if its request
//! is cancelled, or this member is no longer the leader.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use annals_db::Db;
use annals_db::LogScans;
use annals_transactions::catching_panics;

use super::Shared;
use super::actor::{Actor, EvaluatorState, Work};
use super::gate::Phase;
use crate::engine::Engine;

/// Sets aside a request that needs a scan, and starts that unless another one is running.
pub(super) fn park<E: Engine>(
    shared: &Shared<E>,
    actor: &Arc<Actor<E>>,
    state: &mut EvaluatorState<E>,
    work: Work,
) {
    let stop = actor.pending.reopen(work.request.tx_id);
    if let Some(owner) = shared.workers.shared().filter(|_| !state.is_scanning) {
        state.is_scanning = true;
        let (own_actor, order, mut scans) = (Arc::clone(actor), work.order, work.scans.take());
        let run = move || {
            scan(&owner, &own_actor, &mut scans, &stop);
            own_actor.end_scan(order, scans);
            owner.workers.schedule(&own_actor);
        };
        if let Err(error) = thread::Builder::new().name("log-scan".to_owned()).spawn(run) {
            tracing::debug!(%error, "could not start a scan of the log");
            actor.end_scan(order, LogScans::default());
            shared.workers.schedule(actor);
        }
    }
    state.parked.push(shared.actors.count(actor, work));
}

fn scan<E: Engine>(shared: &Shared<E>, actor: &Actor<E>, scans: &mut LogScans, stop: &AtomicBool) {
    let committed = actor.slot.tip().value;
    // Only an engine whose values are databases needs scans.
    let Some(committed) = (&committed as &dyn Any).downcast_ref::<Db>() else { return };
    let is_cancelled = || {
        stop.load(Ordering::Relaxed)
            || matches!(shared.gate.phase(), Phase::Following { .. })
            || shared.workers.is_stopped()
    };
    // After a panic, an evaluation eventually repeats the scan, and reports it.
    drop(catching_panics(|| {
        scans.run(committed, is_cancelled);
        Ok(())
    }));
}
