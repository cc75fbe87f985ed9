//! Live streams: subscriptions, and the transactions that share their stream (docs/design/live-queries.md).
//!
//! Each database with subscribers has a `hub`, which matches its new datoms against all read sets. Each stream is one
//! task, in which `requests` reads the client's messages, `writes` forwards its transactions, and `session` produces
//! its updates. A session evaluates through `evaluator` and sends through `outbox`. `definition` turns a request into
//! what the engine evaluates, `token` seals what a client has received, and `accounts` enforces the limits.
//! `history` compares a client's history with the server's, and `fragments` divides responses for slow networks.
//!
//! A stream ends when its responses are dropped, or with an error as its last item.

mod accounts;
mod definition;
mod evaluator;
mod fragments;
mod history;
mod hub;
mod outbox;
mod requests;
mod session;
mod token;
mod writes;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_server::telemetry::metrics::{Counter, Durations};
use annals_transport::context::RequestContext;
use annals_wire::db::incarnation_to_wire;
use annals_wire::error::RECONNECT;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use futures_util::{Stream, StreamExt};
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use self::accounts::Accounts;
use self::definition::Lens;
use self::evaluator::Evaluator;
pub(crate) use self::fragments::Fragments;
use self::hub::Hubs;
use self::outbox::Outbox;
use self::session::Session;
use self::writes::Writes;
use super::Api;
use super::follow::draining;
use crate::Result;
use crate::config::LiveLimits;
use crate::scheduler::{MemoryBudget, Scheduler};

/// What a front end passes to a live stream.
#[allow(clippy::large_enum_variant, reason = "nearly every input is a request")]
pub enum LiveInput {
    /// A message of the client. Its `token` is ignored.
    Request(v1::LiveRequest),
    /// The renewed credential of the same principal, with the same rights.
    Caller(Caller),
}

/// The responses of a live stream. An error is the last item, and dropping the stream ends the session.
pub type Updates = Pin<Box<dyn Stream<Item = Result<v1::LiveResponse>> + Send>>;

/// The state that all live streams of a server share.
pub struct Live {
    limits: LiveLimits,
    hubs: Hubs,
    accounts: Accounts,
    streams: AtomicUsize,
    /// Each notification ends the oldest stream.
    moves: Notify,
    tally: Tally,
}

/// The counters of live queries.
#[derive(Default)]
pub struct Tally {
    /// The evaluations of views after a change or for their first subscriber.
    pub evaluations: Counter,
    /// Their durations.
    pub durations: Durations,
    /// The updates that had a change or an outcome.
    pub updates: Counter,
    /// The subscriptions that were resumed with a difference.
    pub resumed: Counter,
    /// The subscriptions whose resume token could not be used.
    pub reset: Counter,
}

/// The current size of live queries.
pub struct Stats {
    /// The open streams.
    pub streams: usize,
    /// Their subscriptions.
    pub subscriptions: usize,
    /// The distinct results among those.
    pub views: usize,
    /// The memory of the results and their read sets.
    pub memory_bytes: usize,
    /// The subscriptions that have exceeded a limit so far, by the name of its setting.
    pub rejected: Vec<(&'static str, u64)>,
}

impl Live {
    /// Creates the state of a server. The memory of its subscriptions counts towards the budget of `scheduler`.
    #[must_use]
    pub fn new(limits: LiveLimits, memory: &MemoryBudget, scheduler: &Scheduler) -> Live {
        let memory_bytes = limits.memory_bytes(memory.limit_bytes, memory.cache_bytes);
        let (memory_bytes, used_bytes) =
            (usize::try_from(memory_bytes).unwrap_or(usize::MAX), scheduler.retained_bytes());
        let accounts = Accounts::new(limits.subscriptions, memory_bytes, used_bytes.clone());
        let (streams, moves, tally) = Default::default();
        Live { limits, hubs: Hubs::new(used_bytes), accounts, streams, moves, tally }
    }

    /// The number of open streams.
    pub(crate) fn streams(&self) -> usize {
        self.streams.load(Relaxed)
    }

    /// Ends the `count` oldest streams, and asks their clients to resume on another server.
    pub(crate) fn move_streams(&self, count: usize) {
        (0..count.min(self.streams())).for_each(|_| self.moves.notify_one());
    }

    /// The counters so far.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The current size.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats {
            streams: self.streams(),
            subscriptions: self.accounts.subscriptions(),
            views: self.hubs.views(),
            memory_bytes: self.accounts.used_bytes(),
            rejected: self.accounts.rejected(),
        }
    }
}

impl Api {
    /// Opens a live stream.
    pub fn live(
        self: &Arc<Self>,
        caller: &Caller,
        inputs: impl Stream<Item = Result<LiveInput>> + Send + 'static,
    ) -> Updates {
        let (api, caller, (out, responses)) = (self.clone(), caller.clone(), mpsc::channel(1));
        let stream = async move {
            let error = tokio::select! {
                () = out.closed() => return,
                () = api.draining.cancelled() => draining(),
                Err(error) = serve(&api, caller, inputs, &out) => error,
            };
            let _ = out.send(Err(error)).await;
        };
        tokio::spawn(RequestContext::current().scope(stream));
        Box::pin(ReceiverStream::new(responses).map(|response| response.map(|boxed| *boxed)))
    }

    /// Evaluates a subscription once, and reports what it watches and what a change costs.
    ///
    /// # Errors
    /// Any error of the subscription; `POLICY_DENIED` if a policy restricts its database.
    pub async fn explain_subscription(
        self: &Arc<Self>,
        caller: &Caller,
        request: v1::ExplainSubscriptionRequest,
    ) -> Result<v1::ExplainSubscriptionResponse> {
        let wanted = request.database.unwrap_or_default();
        let (database, lens) = Lens::open(self, caller, &wanted).await?;
        if caller.policy(&database.name).is_some() {
            return Err(super::read::plans_denied());
        }
        let subject = request.subscription.unwrap_or_default().subject;
        let definition = lens.define(subject, &database.db())?;
        let (db, text) = (database.db(), definition.statement.text().to_owned());
        let (incarnation, basis_t) = (incarnation_to_wire(db.incarnation()), db.basis().0);
        let evaluator = Evaluator::new(self, caller, &database.name);
        let report = evaluator.call("explain", text, move |runner| {
            let report = runner.run(|context| annals_live::explain(&definition, &db, context));
            report.map_err(|error| definition.statement.located(error))
        });
        let report = report.await?;
        let (text, data) = (report.to_string(), report.to_edn().to_string());
        Ok(v1::ExplainSubscriptionResponse { incarnation, basis_t, text, data })
    }
}

/// Runs a stream until it fails.
async fn serve(
    api: &Arc<Api>,
    caller: Caller,
    inputs: impl Stream<Item = Result<LiveInput>>,
    out: &outbox::Sender,
) -> Result<std::convert::Infallible> {
    let (mut inputs, caller) = (pin!(inputs), watch::Sender::new(caller));
    let (open, first) = requests::first(&mut inputs, &caller).await?;
    let (mut wanted, opener) = (open.database.clone().unwrap_or_default(), caller.borrow().clone());
    let level = wanted.read_level.as_mut().and_then(|it| it.level.as_mut());
    let is_linearizable = !open.for_replica && matches!(level, None | Some(Level::Linearizable(_)));
    if let (Some(Level::AtLeastT(t)), Some(_)) = (level, &open.seen) {
        *t = 0;
    }
    let (database, lens) = Box::pin(Lens::open(api, &opener, &wanted)).await?;
    if let Some(seen) = &open.seen {
        Box::pin(history::check(api, &database, seen)).await?;
    }
    let writes = Writes::new(database.clone());
    let (commands, received) = mpsc::channel(1);
    // Resent transactions must be known before the first update chooses its basis.
    requests::accept(first, &writes, &commands).await?;
    let linearizable = is_linearizable.then(|| (&**api, database.clone()));
    let hub = api.live.hubs.of(api, database);
    let outbox = Outbox::new(out, open.row_format);
    let session = Session::new(api, caller.subscribe(), (hub.clone(), lens), &writes, outbox, &open)?;
    tokio::select! {
        error = hub.failed() => Err(error),
        () = api.live.moves.notified() => Err(moved()),
        ended = requests::read(inputs, &caller, linearizable, &writes, &commands) => ended,
        ended = writes.forward(api, caller.subscribe()) => ended,
        ended = session.run(received) => ended,
    }
}

fn moved() -> Error {
    Error::new(Code::Draining, "this peer server has more live streams than the others")
        .hint("reconnect, and resume the subscriptions")
        .with(RECONNECT, true)
}
