//! Produces the updates of one stream.
//!
//! A session waits until it has a reason for an update and the client has room for one. It then takes the newest basis,
//! brings all of its subscriptions there, and sends the differences from what it sent last. Nothing is queued, so
//! changes coalesce while a client is slow, and a slow client or query holds up no other stream.

mod subscriptions;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_live::{Progress, StreamId, Update};
use annals_peer::db::{Db, Mark, Schema};
use annals_server::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::error::retry_delay;
use annals_wire::v1;
use annals_wire::v1::live_outcome::Outcome;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::subscriptions::Subscriptions;
use super::accounts::Payer;
use super::definition::Lens;
use super::evaluator::Evaluator;
use super::history;
use super::hub::Hub;
use super::outbox::{self, Outbox};
use super::requests::{Command, invalid};
use super::writes::Writes;
use crate::Result;
use crate::api::{Api, position};
use crate::scheduler::principal_of;

/// The longest silence on a stream.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const MAX_INTERVAL_MS: u32 = 3_600_000;
/// How long a stream waits for another to start a shared evaluation, before it does so itself.
const VOLUNTEER_DELAY: Duration = Duration::from_millis(20);
/// After an evaluation that took longer than this, the stream pauses for as long as it took.
const COSTLY: Duration = Duration::from_millis(10);

/// The state of one stream.
pub(super) struct Session<'a> {
    api: &'a Arc<Api>,
    caller: watch::Receiver<Caller>,
    payer: Payer,
    hub: Arc<Hub>,
    lens: Arc<Lens>,
    stream: StreamId,
    /// Notified by the registry.
    wake: Arc<Notify>,
    writes: &'a Writes,
    outbox: Outbox<'a>,
    subscriptions: Subscriptions,
    min_interval: Duration,
    /// The least basis of an update that is due whether or not anything has changed.
    required: Option<u64>,
    /// The earliest time of any other update.
    earliest: Instant,
    heartbeat: Instant,
    /// The end of the latest update.
    advance: v1::LiveAdvance,
    for_replica: bool,
    /// What a replica was sent last, and the revision of the schema that had them.
    former_idents: Option<(u64, v1::FormerIdents)>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        caller: watch::Receiver<Caller>,
        (hub, lens): (Arc<Hub>, Arc<Lens>),
        writes: &'a Writes,
        outbox: Outbox<'a>,
        open: &v1::LiveOpen,
    ) -> Result<Session<'a>> {
        if open.min_interval_ms > MAX_INTERVAL_MS {
            return Err(invalid(format!("min_interval_ms exceeds the maximum of {MAX_INTERVAL_MS}")));
        }
        let payer = {
            let caller = caller.borrow();
            Payer { name: principal_of(&caller).into(), quota: api.workers.scheduler().quota(&caller) }
        };
        let (wake, now) = (Arc::new(Notify::new()), Instant::now());
        let woken = wake.clone();
        api.live.streams.fetch_add(1, Relaxed);
        Ok(Session {
            stream: hub.with(|registry| registry.open(move || woken.notify_one())),
            subscriptions: Subscriptions::default(),
            min_interval: Duration::from_millis(open.min_interval_ms.into()),
            required: Some(lens.basis.max(open.seen.as_ref().map_or(0, |seen| seen.t))),
            earliest: now,
            heartbeat: now,
            advance: v1::LiveAdvance::default(),
            for_replica: open.for_replica,
            former_idents: None,
            api,
            caller,
            payer,
            hub,
            lens,
            wake,
            writes,
            outbox,
        })
    }

    /// Sends updates until the stream fails.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<Command>) -> Result<Infallible> {
        let out = self.outbox.out;
        loop {
            let command = self.idle(&mut commands).await?;
            let update = async {
                if let Some(command) = command {
                    Box::pin(self.apply(command)).await?;
                }
                self.update().await
            };
            tokio::select! {
                biased;
                updated = update => updated?,
                never = keep_alive(out) => match never {},
            }
        }
    }

    /// Waits until an update is due, and returns the command that it should reflect.
    async fn idle(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result<Option<Command>> {
        loop {
            let (now, is_touched) =
                (Instant::now(), self.hub.with(|registry| registry.is_touched(self.stream)));
            if self.required.is_some() || (is_touched && now >= self.earliest) {
                return Ok(commands.try_recv().ok());
            }
            if now >= self.heartbeat && is_touched {
                // A newer basis would require the changes, which are not due yet.
                self.end_update().await?;
            } else if now >= self.heartbeat {
                self.require(0);
                continue;
            }
            let due = if is_touched { self.earliest.min(self.heartbeat) } else { self.heartbeat };
            tokio::select! {
                Some(command) = commands.recv() => return Ok(Some(command)),
                t = self.writes.next_basis() => self.require(t),
                () = self.wake.notified() => {}
                () = sleep_until(due) => {}
            }
        }
    }

    fn require(&mut self, t: u64) {
        self.required = self.required.max(Some(t));
    }

    async fn update(&mut self) -> Result<()> {
        let required = self.required.take();
        if required.is_none() && Instant::now() < self.earliest {
            return Ok(());
        }
        self.outbox.room().await?;
        self.hub.reach(required.unwrap_or(0)).await?;
        let (update, longest) = self.evaluate().await?;
        let mut outcomes = self.writes.take_through(update.db.basis().0).await;
        // The hub may be ahead, and a client must not rewrite its data before it has the effects of an excision.
        let (excised_t, seen_t) = (self.hub.excised_t(), self.advance.excised_t);
        let excised_t = if excised_t <= update.db.basis().0 { excised_t } else { seen_t };
        let mark = position::visible(&self.caller.borrow(), &self.hub.database.name, update.db.mark());
        let previous = std::mem::replace(&mut self.advance, advance_to(&update.db, mark, excised_t));
        if self.for_replica {
            Box::pin(self.describe(&update.db, previous, &mut outcomes)).await?;
        }
        let has_new = self.deliver(update).await?;
        for outcome in outcomes {
            self.outbox.outcome(outcome).await?;
        }
        let has_content = self.outbox.has_content();
        self.api.live.tally.updates.add(has_content.into());
        if has_content || required.is_some() || excised_t > seen_t {
            self.end_update().await?;
        }
        // A heartbeat must not delay the next change.
        if has_content || required.is_none() {
            let pause = if longest > COSTLY && !has_new { longest } else { Duration::ZERO };
            self.earliest = Instant::now() + pause.max(self.min_interval);
        }
        Ok(())
    }

    /// Adds what only a replica needs to the update at `db`.
    async fn describe(
        &mut self,
        db: &Db,
        previous: v1::LiveAdvance,
        outcomes: &mut [v1::LiveOutcome],
    ) -> Result<()> {
        for v1::LiveOutcome { outcome, fingerprint, .. } in outcomes {
            if let Some(Outcome::Committed(report)) = outcome
                && !report.tempids.is_empty()
            {
                *fingerprint = history::fingerprint_at(db, report.t).await?;
            }
        }
        self.advance.fingerprint = match previous.basis_t == db.basis().0 && !previous.fingerprint.is_empty()
        {
            true => previous.fingerprint,
            false => history::fingerprint_at(db, db.basis().0).await?,
        };
        let revision = db.schema().revision();
        if self.former_idents.as_ref().is_some_and(|(known, _)| *known == revision) {
            return Ok(());
        }
        let current = former_idents(db.schema());
        match self.former_idents.replace((revision, current.clone())) {
            Some((_, sent)) if sent == current => Ok(()),
            _ => self.outbox.former_idents(current).await,
        }
    }

    async fn end_update(&mut self) -> Result<()> {
        self.outbox.advance(self.advance.clone()).await?;
        self.heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        Ok(())
    }

    /// The answers at the newest basis, and the duration of the longest evaluation that this stream ran for them.
    async fn evaluate(&self) -> Result<(Update, Duration)> {
        let (hub, stream, mut longest) = (&self.hub, self.stream, Duration::ZERO);
        let caller = self.caller.borrow().clone();
        hub.with(|registry| registry.start(stream));
        loop {
            match hub.with(|registry| registry.poll(stream)) {
                Progress::Ready(update) => return Ok((update, longest)),
                Progress::Evaluate => match self.evaluator(&caller).work(hub, stream, &self.payer).await {
                    Ok(took) => longest = longest.max(took),
                    Err(error) => back_off(error).await?,
                },
                Progress::Wait => {
                    if timeout(VOLUNTEER_DELAY, self.wake.notified()).await.is_err() {
                        hub.with(|registry| registry.volunteer(stream));
                    }
                }
            }
        }
    }

    fn evaluator<'e>(&'e self, caller: &'e Caller) -> Evaluator<'e> {
        Evaluator::new(self.api, caller, &self.hub.database.name)
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.hub.with(|registry| registry.close(self.stream));
        self.subscriptions.keys().for_each(|key| self.api.live.accounts.remove(&self.payer, key));
        self.api.live.streams.fetch_sub(1, Relaxed);
    }
}

/// Waits if the server is overloaded. Ending the stream would add its reconnection to the load.
async fn back_off(error: Error) -> Result<()> {
    if error.code() != Code::Overloaded {
        return Err(error);
    }
    sleep(retry_delay(&error).unwrap_or(VOLUNTEER_DELAY)).await;
    Ok(())
}

/// Shows the client that a long update is still in progress.
async fn keep_alive(out: &outbox::Sender) -> Infallible {
    loop {
        sleep(HEARTBEAT_INTERVAL).await;
        let _ = out.try_send(Ok(Box::default()));
    }
}

fn advance_to(db: &Db, mark: Mark, excised_t: u64) -> v1::LiveAdvance {
    v1::LiveAdvance {
        incarnation: incarnation_to_wire(db.incarnation()),
        basis_t: db.basis().0,
        mark: mark.0,
        instant_ms: if db.basis().0 == 0 { 0 } else { db.last_instant() },
        excised_t,
        schema_on_read: !db.options().schema_on_write,
        ..Default::default()
    }
}

/// No policy hides idents.
fn former_idents(schema: &Schema) -> v1::FormerIdents {
    let former = schema.former_idents();
    let mut idents: Vec<_> =
        former.map(|(ident, e)| v1::FormerIdent { ident: ident.as_str().to_owned(), entity: e.0 }).collect();
    idents.sort_unstable_by(|x, y| x.ident.cmp(&y.ident));
    v1::FormerIdents { idents }
}
