//! The owner of one log: it commits groups of transactions, refreshes, starts index jobs, and publishes the result.
//!
//! It runs on a blocking thread. An index job runs on another one while commits continue, unless transactions must wait
//! for it; reads never do. The job is only an optimization: if the process ends first, the next writer repeats it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use annals_db::LogScans;
use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error, Kind};
use annals_store::is_outage;
use annals_store::standalone::{Appended, Log, WARNINGS};
use annals_transactions::errors::unknown_outcome;
use annals_transactions::{awaits_index, catching_panics};
use annals_transport::Backoff;
use annals_wire::db::not_found;
use tokio::sync::oneshot;

use super::group::{Engine, Group, Pending};
use super::lock;
use super::parked::Parked;
use super::writes::not_attempted;
use crate::Result;
use crate::database::{Database, Poll};
use crate::databases::Databases;

/// How often in a row a group that lost the fence is retried at once. The loser has just read the newest state, which is
/// its best chance.
const IMMEDIATE_RETRIES: u32 = 3;
/// The pause before further retries, which breaks a lockstep with another writer.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(32)).with_jitter();
/// After losing for this long, a writer asks the others to wait.
const PATIENCE: Duration = Duration::from_secs(1);
/// The time after a failed index job in which no other starts automatically.
const INDEX_RETRY_DELAY: Duration = Duration::from_secs(10);
/// With more unindexed datoms than this, transactions wait for an index job.
const MAX_NOVELTY_DATOMS: u64 = 4 << 20;
/// A writer warns if the instants of its transactions are further ahead of its clock than this.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(300);

/// Where the result of a command is sent.
pub(super) type Reply<A> = oneshot::Sender<Result<A>>;

/// A request to the worker.
pub(super) enum Command {
    Transact(Box<Pending>),
    /// Publishes everything that has been acknowledged so far.
    Refresh(Reply<()>),
    /// Makes everything that is published durable.
    Sync(Reply<()>),
    /// Creates the database. The result is false if it exists.
    Create(Options, Reply<bool>),
    Delete(Reply<Incarnation>),
    /// Indexes everything that has been acknowledged so far.
    Index(Reply<()>),
    /// An index job has ended. The result is false if another process published a root first.
    Indexed(Result<bool>, Vec<Reply<()>>),
    /// The scan of the log for a parked transaction has ended.
    Scanned(LogScans),
}

/// The last operation that showed the published value to be the newest.
#[derive(Clone, Copy)]
pub(super) struct Confirmed {
    /// The value includes everything that was acknowledged before this time.
    pub(super) started: Instant,
    pub(super) finished: Instant,
}

/// What a worker shares with the rest of the peer.
pub(super) struct Links {
    pub(super) catalog: Arc<Databases>,
    pub(super) engine: Arc<Engine>,
    pub(super) confirmed: Arc<Mutex<Confirmed>>,
    /// For the readers of the published database.
    pub(super) poll: Poll,
    /// Sends a command to this worker.
    pub(super) send: Arc<dyn Fn(Command) + Send + Sync>,
}

/// The state of one database.
pub(super) struct Worker {
    name: String,
    log: Log,
    links: Links,
    queue: VecDeque<Pending>,
    parked: Parked,
    /// The number of consecutive attempts that lost the fence.
    losses: u32,
    /// When the first of them began.
    losing_since: Instant,
    backoff: Backoff,
    indexing: Indexing,
    has_warned_of_clock: bool,
}

struct Indexing {
    is_running: bool,
    /// A job was due when the log was loaded, so earlier writers may not live long enough to finish one.
    is_overdue: bool,
    /// No job starts automatically before this time. `None` until the next commit, once one has started.
    allowed_from: Option<Instant>,
    /// The callers that wait for a job that has not started yet.
    requests: Vec<Reply<()>>,
}

impl Confirmed {
    pub(super) fn since(started: Instant) -> Confirmed {
        Confirmed { started, finished: Instant::now() }
    }
}

impl Worker {
    pub(super) fn new(name: String, log: Log, links: Links) -> Worker {
        let (is_overdue, allowed_from) = (log.is_index_due(), Some(Instant::now()));
        let indexing = Indexing { is_running: false, is_overdue, allowed_from, requests: Vec::new() };
        Worker {
            name,
            log,
            links,
            queue: VecDeque::new(),
            parked: Parked::default(),
            losses: 0,
            losing_since: Instant::now(),
            backoff: BACKOFF,
            indexing,
            has_warned_of_clock: false,
        }
    }

    /// Whether a turn without commands would make progress.
    pub(super) fn can_commit(&self) -> bool {
        let awaits_job = self.indexing.is_running && self.needs_index();
        !self.queue.is_empty() && !awaits_job
    }

    /// Executes `commands`, and makes one attempt to commit a group.
    pub(super) fn turn(&mut self, commands: Vec<Command>) {
        let (started, mut refreshes) = (Instant::now(), Vec::new());
        // A caller that has given up does not receive its result.
        for command in commands {
            match command {
                Command::Transact(pending) => self.queue.push_back(*pending),
                Command::Refresh(reply) => refreshes.push(reply),
                Command::Sync(reply) => drop(reply.send(self.log.sync())),
                Command::Create(options, reply) => drop(reply.send(self.create(options))),
                Command::Delete(reply) => drop(reply.send(self.delete())),
                Command::Index(reply) => self.indexing.requests.push(reply),
                Command::Indexed(result, requests) => self.finish_index(result, requests),
                Command::Scanned(scans) => self.parked.end_scan(scans, &mut self.queue),
            }
        }
        self.queue.retain(Pending::is_awaited);
        self.park();
        if !self.queue.is_empty() && self.needs_index() {
            self.index_automatically();
        }
        if self.can_commit() {
            self.commit();
        }
        if self.queue.is_empty() {
            self.stop_competing();
        }
        if !refreshes.is_empty() {
            let is_confirmed = lock(&self.links.confirmed).started > started;
            respond(refreshes, &if is_confirmed { Ok(()) } else { self.refresh() });
        }
        self.index_on_request();
    }

    /// Drops the transactions of a turn that panicked. Their callers report an unknown outcome.
    pub(super) fn abandon(&mut self) {
        self.fail_all(&unknown_outcome());
    }

    /// Makes the committed state of the log the value that readers get.
    pub(super) fn publish(&self) {
        let Links { catalog, poll, .. } = &self.links;
        let Some(head) = self.log.head() else { return catalog.remove(&self.name) };
        let (db, lineage) = (head.db.clone(), head.lineage);
        match catalog.get(&self.name) {
            Ok(database) if database.incarnation == db.incarnation() => database.advance(db, lineage),
            _ => catalog.add(Database::new(self.name.clone(), db, lineage).polled_by(poll.clone())),
        }
    }

    fn park(&mut self) {
        self.parked.take_from(&mut self.queue);
        let send = self.links.send.clone();
        self.parked
            .start_scan(self.log.head().map(|head| &head.db), move |scans| send(Command::Scanned(scans)));
    }

    fn commit(&mut self) {
        if self.log.tip().is_some_and(|tip| self.links.engine.look_ahead(&tip.db, &mut self.queue)) {
            return;
        }
        match self.log.must_wait() {
            Ok(false) => {}
            Ok(true) => return std::thread::sleep(self.backoff.pause()),
            // Priority is only advice.
            Err(error) => tracing::debug!(database = self.name, %error, "could not check for priority"),
        }
        if self.losses > IMMEDIATE_RETRIES {
            std::thread::sleep(self.backoff.pause());
        }
        if (self.losses > IMMEDIATE_RETRIES || self.log.tip().is_none())
            && let Err(error) = self.refresh()
        {
            return self.give_up(error);
        }
        let (started, attempt) = (Instant::now(), self.attempt(false));
        self.publish();
        let Some((group, appended)) = attempt else { return self.fail_all(&not_found(&self.name)) };
        match appended {
            _ if group.is_empty() => {}
            Ok(Appended::Committed) => {
                *lock(&self.links.confirmed) = Confirmed::since(started);
                self.stop_competing();
                self.indexing.allowed_from.get_or_insert(started);
                // Started before the acknowledgment, so that a process that then shuts down waits for it.
                let lacks_words = self.log.head().is_some_and(|head| head.db.lacks_word_index());
                if self.log.is_index_due() || self.needs_index() || lacks_words {
                    self.index_automatically();
                }
                self.check_clock(group.lead());
                group.acknowledge(&self.links.engine, &mut self.queue);
            }
            // The next evaluation finds by their ids the transactions that were applied.
            Ok(Appended::Lost | Appended::Unknown) => self.lost(started),
            Err(error) => {
                let error = write_failed(error, group.may_have_replays());
                group.fail(&error, &mut self.queue);
            }
        }
    }

    fn check_clock(&mut self, lead: Duration) {
        if lead > MAX_CLOCK_LEAD && !std::mem::replace(&mut self.has_warned_of_clock, true) {
            tracing::warn!(
                target: WARNINGS,
                "the last transaction of '{}' is dated {:.1} hours ahead of this host's clock, and new transactions get \
                 that instant until the clock reaches it; check the clocks of all writers",
                self.name,
                lead.as_secs_f64() / 3_600.0
            );
        }
    }

    /// Records that the attempt that began at `started` has lost the fence.
    fn lost(&mut self, started: Instant) {
        self.losses += 1;
        if self.losses == 1 {
            self.losing_since = started;
        } else if self.losing_since.elapsed() > PATIENCE {
            // The others notice the request only after their next commit, so it must last for several attempts.
            if let Err(error) = self.log.request_priority(4 * started.elapsed() + PATIENCE / 4) {
                tracing::debug!(database = self.name, %error, "could not request priority");
            }
        }
    }

    fn stop_competing(&mut self) {
        (self.losses, self.backoff) = (0, BACKOFF);
        self.log.release_priority();
    }

    /// Evaluates a group and appends it. `None` if there is no database. `is_confirmed` is true if the tip is known to
    /// include everything that was acknowledged before the transactions were queued.
    fn attempt(&mut self, is_confirmed: bool) -> Option<(Group, Result<Appended>)> {
        let group = Group::evaluate(&self.links.engine, &self.name, self.log.tip()?, &self.queue);
        if group.is_empty() || (is_confirmed && group.bodies.is_empty()) {
            return Some((group, Ok(Appended::Committed)));
        }
        // Without bodies, this only confirms the tip, on which the rejections and replays are based.
        match self.log.append(&group.bodies) {
            Ok(Appended::Lost) if group.bodies.is_empty() => self.attempt(true),
            appended => Some((group, appended)),
        }
    }

    /// Fails the queue before an attempt. An earlier attempt may have committed some of it.
    fn give_up(&mut self, error: Error) {
        self.fail_all(&if self.losses > 0 { write_failed(error, true) } else { not_attempted(error) });
    }

    fn fail_all(&mut self, error: &Error) {
        self.queue.drain(..).for_each(|pending| pending.fail(error.clone()));
    }

    fn refresh(&mut self) -> Result<()> {
        let started = Instant::now();
        self.log.refresh()?;
        self.publish();
        *lock(&self.links.confirmed) = Confirmed::since(started);
        Ok(())
    }

    fn create(&mut self, options: Options) -> Result<bool> {
        let is_created = self.log.create(options)?;
        self.publish();
        Ok(is_created)
    }

    fn delete(&mut self) -> Result<Incarnation> {
        self.refresh()?;
        let incarnation = self.log.head().map(|head| head.db.incarnation());
        let is_deleted = incarnation.is_some() && self.log.delete()?;
        self.publish();
        incarnation.filter(|_| is_deleted).ok_or_else(|| not_found(&self.name))
    }

    /// Whether transactions wait while an index job runs.
    fn needs_index(&self) -> bool {
        self.indexing.is_overdue
            || self.is_overfull()
            || self.log.head().is_some_and(|head| awaits_index(&head.db))
    }

    fn is_overfull(&self) -> bool {
        self.log.head().is_some_and(|head| head.db.novelty_datoms() > MAX_NOVELTY_DATOMS)
    }

    fn index_automatically(&mut self) {
        if !self.indexing.is_running && self.indexing.allowed_from.is_some_and(|from| from <= Instant::now())
        {
            self.start_index(Vec::new());
        }
    }

    fn index_on_request(&mut self) {
        self.indexing.requests.retain(|reply| !reply.is_closed());
        if !self.indexing.is_running && !self.indexing.requests.is_empty() {
            let requests = std::mem::take(&mut self.indexing.requests);
            match self.refresh() {
                Ok(()) => self.start_index(requests),
                failed => respond(requests, &failed),
            }
        }
    }

    fn start_index(&mut self, requests: Vec<Reply<()>>) {
        let Some(job) = self.log.index_job() else {
            self.indexing.is_overdue = false;
            return respond(requests, &Ok(()));
        };
        (self.indexing.is_running, self.indexing.allowed_from) = (true, None);
        let send = self.links.send.clone();
        tokio::task::spawn_blocking(move || send(Command::Indexed(catching_panics(|| job.run()), requests)));
    }

    fn finish_index(&mut self, result: Result<bool>, requests: Vec<Reply<()>>) {
        (self.indexing.is_running, self.indexing.is_overdue) = (false, false);
        // The refresh adopts the new root.
        match result.and_then(|is_published| self.refresh().map(|()| is_published)) {
            Ok(true) => respond(requests, &Ok(())),
            // The other root may cover less.
            Ok(false) => self.indexing.requests.extend(requests),
            Err(error) => {
                tracing::error!(database = self.name, %error, "index build failed");
                let mut delay = INDEX_RETRY_DELAY;
                if self.is_overfull() {
                    self.give_up(error.clone());
                    delay = Duration::ZERO;
                }
                self.indexing.allowed_from = Some(Instant::now() + delay);
                respond(requests, &Err(error));
            }
        }
        // What was committed during the job may need another one.
        if self.log.is_index_due() {
            self.index_automatically();
        }
    }
}

fn respond(replies: Vec<Reply<()>>, result: &Result<()>) {
    replies.into_iter().for_each(|reply| drop(reply.send(result.clone())));
}

/// The error for a group that could not be committed. It `is_in_doubt` if an earlier attempt may have committed some of
/// it. A client resends after `UNKNOWN_OUTCOME`, and otherwise needs to see the cause.
fn write_failed(error: Error, is_in_doubt: bool) -> Error {
    let resend = "resend it with the same transaction id; it is committed at most once";
    let remedy = error.hint_text().map_or_else(String::new, |hint| format!("{hint}; "));
    let is_undecided = is_in_doubt && matches!(error.code(), Code::Storage | Code::DiskFull);
    if error.kind() == Kind::Unavailable || is_outage(&error) || is_undecided {
        // A client that resends until its timeout does not see the cause.
        tracing::warn!(target: WARNINGS, "cannot confirm a commit: {}", error.message());
        let message = format!("the transaction may or may not have been committed: {}", error.message());
        return Error::new(Code::UnknownOutcome, message).hint(format!("{remedy}{resend}"));
    }
    error.hint(format!("{remedy}the transaction may have been committed, so {resend}"))
}
