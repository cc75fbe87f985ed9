//! One turn of a database on an evaluator: process settled sections, validate the speculative value, then evaluate
//! requests until the turn ends. A request that misses a segment ends it, and the next turn fetches ahead for the queue.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use annals_edn::Error;
use annals_transactions::catching_panics;
use annals_transactions::errors::not_applied;
use annals_transactions::{Lookahead, Queued, fence_for, fetch_ahead, is_fence};
use annals_wire::as_final;
use annals_wire::db::not_found;
use tokio::time::Instant;

use super::actor::{Actor, DeferredRefusal, EvaluatorState, Speculation, Work};
use super::gate::{Epoch, Phase};
use super::interrupt::interruptible;
use super::{Receipt, Shared, log_scan};
use crate::engine::{Author, CommittedRequest, Decision, Engine, Evaluation, find_as};
use crate::machine::{Lineage, Section, Tx};
use crate::raft::{not_leader, unknown_outcome};

const TURN_TRANSACTIONS: usize = 64;
const TURN_TIME: Duration = Duration::from_millis(1);
/// A section is handed over at this size, so that an entry stays near it.
pub(super) const SECTION_BYTES: usize = 256 << 10;

/// An accepted transaction and the receipt for its caller.
pub(super) struct Accepted {
    pub(super) work: Work,
    pub(super) receipt: Receipt,
    pub(super) datoms: u64,
}

/// A section that waits to be added to an entry.
pub(super) struct Job<E: Engine> {
    pub(super) actor: Arc<Actor<E>>,
    pub(super) epoch: Epoch,
    pub(super) section: Section,
    pub(super) accepted: Vec<Accepted>,
}

impl<E: Engine> Job<E> {
    /// Moves the section out, into its entry; the callers stay.
    pub(super) fn take_section(&mut self) -> Section {
        let empty = Section { txs: Vec::new(), ..self.section };
        std::mem::replace(&mut self.section, empty)
    }
}

/// The result of a turn.
pub(super) struct Turn<E: Engine> {
    pub(super) job: Option<Job<E>>,
    /// More requests are ready for evaluation.
    pub(super) more: bool,
    /// The time spent on requests, if there were any.
    pub(super) evaluation_time: Option<Duration>,
}

/// Runs a turn, and retires the actor if it is idle afterwards.
pub(super) fn take<E: Engine>(shared: &Shared<E>, actor: &Arc<Actor<E>>) -> Turn<E> {
    let mut state = actor.state();
    // The inbox first, then the phase: a request that came in after an epoch closed must not see the epoch as open.
    actor.collect(&mut state);
    let mut turn = Turn { job: None, more: false, evaluation_time: None };
    // A turn is short, so its transactions share a timestamp. Without one, they wait for another leader or a correction.
    if let Some(epoch) = prepare(shared, actor, &mut state).filter(|_| state.has_ready())
        && let Some(now_ms) = shared.health.clock.timestamp_ms()
    {
        let started = Instant::now();
        let job = evaluate(shared, actor, &mut state, epoch, (started, now_ms));
        let time = started.elapsed();
        actor.account.evaluated(time);
        if let Some(job) = &job {
            state.unsettled.add(shared.actors.number_section(), job.section.encoded_len(), started);
        }
        turn = Turn { job, more: state.has_ready(), evaluation_time: Some(time) };
    }
    if state.is_idle() {
        shared.actors.retire(actor);
    }
    turn
}

/// Delivers the rejections that are due. Returns the epoch if it is open and the speculative value is valid.
fn prepare<E: Engine>(shared: &Shared<E>, actor: &Actor<E>, state: &mut EvaluatorState<E>) -> Option<Epoch> {
    let epoch = match shared.gate.phase() {
        Phase::Serving(epoch) => epoch,
        Phase::Opening => {
            state.forget();
            return None;
        }
        Phase::Following { leader } => {
            state.forget();
            reject_all(shared, actor, state, &not_leader(leader));
            return None;
        }
    };
    if shared.committed.get(actor.slot.incarnation).is_none() {
        state.forget();
        reject_all(shared, actor, state, &not_found(&actor.slot.name));
        return None;
    }
    release_gated(shared, actor, state);
    let is_sound = !state.is_idle() && make_sound(actor, state, epoch);
    // The root of a bulk load may be unreadable.
    if let Some(error) = actor.slot.is_stranded().then(|| actor.slot.readable().err()).flatten() {
        state.forget();
        reject_all(shared, actor, state, &error);
        return None;
    }
    is_sound.then_some(epoch)
}

/// Ensures that there is a valid speculative value. Returns false while sections with an uncertain outcome are in
/// flight.
fn make_sound<E: Engine>(actor: &Actor<E>, state: &mut EvaluatorState<E>, epoch: Epoch) -> bool {
    if state.speculation.as_ref().is_some_and(|speculation| speculation.epoch != epoch) {
        state.forget();
    }
    let is_outdated =
        |it: &Speculation<_>| it.line != actor.slot.line() || actor.slot.has_jumped_since(it.start_t);
    if state.speculation.as_ref().is_some_and(is_outdated) {
        state.poisoned = true;
    }
    if state.poisoned {
        state.forget();
        if !state.unsettled.is_empty() {
            return false;
        }
        state.poisoned = false;
    }
    if state.speculation.is_none() {
        // Everything before the epoch is applied, so the tip is current unless sections of this database are in flight.
        if !state.unsettled.is_empty() {
            state.poisoned = true;
            return false;
        }
        actor.slot.expect_nothing();
        // The line is read first: a value that is newer than its line only causes an extra rebase.
        let line = actor.slot.line();
        let tip = actor.slot.tip();
        state.speculation = Some(Speculation {
            epoch,
            line,
            start_t: tip.t,
            value: tip.value,
            t: tip.t,
            lineage: tip.lineage,
        });
    }
    true
}

fn evaluate<E: Engine>(
    shared: &Shared<E>,
    actor: &Arc<Actor<E>>,
    state: &mut EvaluatorState<E>,
    epoch: Epoch,
    (started, now_ms): (Instant, i64),
) -> Option<Job<E>> {
    let speculation = state.speculation.as_ref()?;
    let mut section = Section {
        incarnation: actor.slot.incarnation,
        first_t: speculation.t + 1,
        prev_lineage: speculation.lineage,
        txs: Vec::new(),
    };
    let (mut accepted, mut bytes) = (Vec::new(), 0);
    for done in 0.. {
        if done >= TURN_TRANSACTIONS || bytes >= SECTION_BYTES || (done > 0 && started.elapsed() >= TURN_TIME)
        {
            break;
        }
        let has_unsent = !section.txs.is_empty();
        let Some(mut work) = state.queue.pop_front_if(|work| !work.lookahead.is_waiting(has_unsent)) else {
            if !has_unsent && !state.queue.is_empty() {
                look_ahead(&*shared.engine, state, now_ms);
            }
            break;
        };
        if state.follows_parked(&work) {
            state.parked.push(work);
            continue;
        }
        shared.actors.uncount(actor, &mut work);
        if let Some((tx, one)) = one(shared, actor, state, work, (now_ms, has_unsent)) {
            bytes += tx.body.len();
            section.txs.push(tx);
            accepted.extend(one);
        }
    }
    (!section.txs.is_empty()).then(|| Job { actor: Arc::clone(actor), epoch, section, accepted })
}

/// Fetches what the queued requests will read, while the first one waits. Blocks for at most one round trip.
fn look_ahead<E: Engine>(engine: &E, state: &mut EvaluatorState<E>, now_ms: i64) {
    let Some(Speculation { value, .. }) = &state.speculation else { return };
    let queue = state.queue.iter_mut().map(|Work { lookahead, request, author, sent_id, .. }| Queued {
        lookahead,
        request,
        author: author.as_ref(),
        sent_id: *sent_id,
    });
    let rehearse = |evaluation: &Evaluation<'_>| engine.rehearse(value, evaluation);
    fetch_ahead(queue, now_ms, |author, sent_id| find(engine, value, author, sent_id), rehearse);
}

fn find<E: Engine>(
    engine: &E,
    value: &E::Value,
    author: Option<&Author>,
    sent_id: u128,
) -> Result<Option<CommittedRequest>, Error> {
    match author {
        Some(author) => find_as(engine, value, author, sent_id),
        None => engine.find(value, sent_id),
    }
}

/// Evaluates one request on the speculative value. Returns the transaction that has advanced the value, which is either
/// the accepted request or the fence of a rejected one. A request that misses a segment returns to the queue.
fn one<E: Engine>(
    shared: &Shared<E>,
    actor: &Arc<Actor<E>>,
    state: &mut EvaluatorState<E>,
    mut work: Work,
    (now_ms, has_unsent): (i64, bool),
) -> Option<(Tx, Option<Accepted>)> {
    if state.is_cut(&work) {
        follow(shared, actor, state, work);
        return None;
    }
    let speculation = state.speculation.as_mut()?;
    let (engine, value, author) = (&*shared.engine, &speculation.value, work.author.as_ref());
    let find = || find(engine, value, author, work.sent_id);
    let Some(known) = work.lookahead.attempt(&work.request, has_unsent, find) else {
        state.queue.push_front(work);
        return None;
    };
    match known {
        Ok(None) => {}
        // The author's policy changed while the transaction was in flight under its other id.
        Ok(Some(known)) if known.t > actor.slot.t() || actor.slot.has_jumped_since(speculation.start_t) => {
            refuse(shared, actor, state, work, unknown_outcome());
            return None;
        }
        Ok(Some(known)) => {
            let reason = work.fenced_by.take().filter(|_| is_fence(&known));
            let answer = reason.map_or_else(|| known.replay(actor.slot.incarnation, &work.request), Err);
            actor.answer(&work, answer);
            return None;
        }
        Err(error) => {
            actor.answer(&work, Err(error));
            return None;
        }
    }
    work.scans.get_mut().begin();
    let evaluation =
        Evaluation { author, log_scans: Some(&work.scans), ..Evaluation::new(&work.request, now_ms) };
    let evaluate = || work.stages.evaluate(&actor.slot.name, || evaluated(engine, actor, value, evaluation));
    let Some(outcome) = work.lookahead.attempt(&work.request, has_unsent, evaluate) else {
        state.queue.push_front(work);
        return None;
    };
    work.lookahead = Lookahead::default();
    match outcome {
        Err(_) if work.scans.borrow().is_needed() => {
            log_scan::park(shared, actor, state, work);
            None
        }
        Ok(decision) => {
            let (t, datoms) = (decision.t, decision.datoms);
            let tx = advance(actor, speculation, decision);
            work.stages.commit(t, datoms, speculation.lineage);
            let receipt = receipt(actor, t, &tx, speculation.lineage);
            Some((tx, Some(Accepted { work, receipt, datoms: datoms as u64 })))
        }
        Err(error) => {
            let fence = evaluated_fence(shared, value, &work, &error, now_ms);
            let fence = fence.map(|decision| advance(actor, speculation, decision));
            work.fenced_by = fence.is_some().then(|| as_final(error.clone()));
            let error = work.fenced_by.clone().unwrap_or(error);
            // The rejection waits for the speculative value, which now includes the fence.
            refuse(shared, actor, state, work, error);
            fence.map(|tx| (tx, None))
        }
    }
}

fn advance<E: Engine>(
    actor: &Actor<E>,
    speculation: &mut Speculation<E::Value>,
    Decision { after, t, tx, .. }: Decision<E::Value>,
) -> Tx {
    debug_assert_eq!(t, speculation.t + 1, "the engine numbers transactions densely");
    let lineage = speculation.lineage.next(&tx.body);
    actor.slot.expect(speculation.line, lineage, after.clone());
    (speculation.value, speculation.t, speculation.lineage) = (after, t, lineage);
    tx
}

/// The fence that makes the rejection of a resent request final.
fn evaluated_fence<E: Engine>(
    shared: &Shared<E>,
    value: &E::Value,
    work: &Work,
    error: &Error,
    now_ms: i64,
) -> Option<Decision<E::Value>> {
    let author = work.author.as_ref()?;
    let fence = fence_for(&work.request, author, error)?;
    let evaluation = Evaluation { author: Some(author), ..Evaluation::new(&fence, now_ms) };
    supervised(&*shared.engine, value, evaluation, &Arc::default()).ok()
}

fn evaluated<E: Engine>(
    engine: &E,
    actor: &Actor<E>,
    value: &E::Value,
    evaluation: Evaluation<'_>,
) -> Result<Decision<E::Value>, Error> {
    actor.pending.evaluate(evaluation.request.tx_id, |stop| supervised(engine, value, evaluation, stop))
}

fn supervised<E: Engine>(
    engine: &E,
    value: &E::Value,
    evaluation: Evaluation<'_>,
    stop: &Arc<AtomicBool>,
) -> Result<Decision<E::Value>, Error> {
    interruptible(stop, engine.function_timeout(), |supervisor| {
        catching_panics(|| engine.evaluate(value, &Evaluation { supervisor: Some(supervisor), ..evaluation }))
    })
}

fn receipt<E: Engine>(actor: &Actor<E>, t: u64, tx: &Tx, lineage: Lineage) -> Receipt {
    let incarnation = actor.slot.incarnation;
    Receipt { incarnation, t, body: tx.body.clone(), lineage: Some(lineage), replayed: false }
}

/// Defers a rejection, which reveals the speculative value, until that value is committed and leadership is confirmed.
fn refuse<E: Engine>(
    shared: &Shared<E>,
    actor: &Arc<Actor<E>>,
    state: &mut EvaluatorState<E>,
    work: Work,
    error: Error,
) {
    let Some(Speculation { epoch, t: basis, .. }) = state.speculation else { return };
    shared.tally.refused.add(1);
    state.cut.extend(work.chain.clone().filter(|_| !state.is_cut(&work)));
    let ticket = shared.leadership.ask(actor);
    let work = shared.actors.count(actor, work);
    state.deferred.push_back(DeferredRefusal { epoch, basis, ticket, work, error });
}

/// Rejects a request that follows a rejected one in its stream, together with that one.
fn follow<E: Engine>(shared: &Shared<E>, actor: &Actor<E>, state: &mut EvaluatorState<E>, work: Work) {
    let same = |deferred: &&DeferredRefusal| match (&deferred.work.chain, &work.chain) {
        (Some(one), Some(other)) => one.is(other),
        _ => false,
    };
    match state.deferred.iter().rfind(same).map(|first| (first.epoch, first.basis, first.ticket)) {
        Some((epoch, basis, ticket)) => {
            let work = shared.actors.count(actor, work);
            state.deferred.push_back(DeferredRefusal { epoch, basis, ticket, work, error: not_applied() });
        }
        None => actor.answer(&work, Err(not_applied())),
    }
}

fn release_gated<E: Engine>(shared: &Shared<E>, actor: &Actor<E>, state: &mut EvaluatorState<E>) {
    // A section that was not applied leaves the basis uncommitted, so requests evaluated on it are evaluated again. The
    // same holds for another epoch: its t may be another leader's transaction, which this member can apply before it
    // learns that it was deposed. The t is read first, because a t of another epoch is visible only after that epoch.
    let start_t = state.speculation.as_ref().map_or(u64::MAX, |speculation| speculation.start_t);
    let is_due = |deferred: &mut DeferredRefusal| {
        deferred.basis <= actor.slot.t()
            && !actor.slot.has_jumped_since(start_t)
            && deferred.epoch.epoch == shared.committed.epoch()
            && shared.leadership.is_confirmed(deferred.ticket)
    };
    while let Some(mut deferred) = state.deferred.pop_front_if(is_due) {
        shared.actors.uncount(actor, &mut deferred.work);
        actor.answer(&deferred.work, Err(deferred.error));
    }
    state.cut.retain(|chain| !chain.is_ended());
}

fn reject_all<E: Engine>(shared: &Shared<E>, actor: &Actor<E>, state: &mut EvaluatorState<E>, error: &Error) {
    for mut work in state.queue.drain(..) {
        shared.actors.uncount(actor, &mut work);
        actor.answer(&work, Err(error.clone()));
    }
}
