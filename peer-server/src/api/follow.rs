//! Follows the log of a database: every transaction in order, with the datoms that the caller can read. Under a policy,
//! a [`FeedReader`](annals_peer::query::policy::FeedReader) selects them.
//!
//! A [`Follower`] alternates between waiting for the next t, which occupies no worker, and reading the log up to it. It
//! holds one chunk at a time, however large a transaction or the backlog is. It fails when the database is deleted, a
//! rollback has lost its position, or the server is cut off from the transactors.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::db::database::Transaction;
use annals_peer::db::{Db, Mark, T};
use annals_server::Caller;
use annals_wire::error::retry_delay;
use annals_wire::error_location::FIELD;
use annals_wire::v1::read_level::Level;
use annals_wire::v1::time_point::Point;
use annals_wire::{Cell, Rows, v1};
use bytes::Bytes;
use futures_util::stream::{BoxStream, Peekable};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::{sleep, timeout};

use super::read::request::BASIS_TIMEOUT;
use super::read::stream::{Event, Events};
use super::{Api, position, recreated};
use crate::Result;

/// The maximum interval between the responses of [`Api::follow`].
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// How long an idle follower waits before it checks that its database still exists. It exceeds the second after which a
/// waiting read notices that the server is cut off.
const WAIT_MS: u32 = 1200;
/// The number of transactions in one read of the log, after which other reads get their turn.
const BATCH_TRANSACTIONS: u64 = 1024;
/// The pause after an overloaded server has rejected a read without suggesting one.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(250);

/// A position in the log of one database.
pub struct Follower {
    api: Arc<Api>,
    caller: Caller,
    /// The name, the incarnation and the filters.
    database: v1::DatabaseValue,
    row_format: u32,
    /// The last t that has been requested from the log.
    requested_t: u64,
    /// The last t that has been returned completely.
    through_t: u64,
    /// The mark of `through_t`.
    mark: Mark,
    /// The basis when it started. Earlier transactions are replayed.
    start_t: u64,
    /// The last t at which the consumer is known to have read the database itself.
    synced_t: Arc<AtomicU64>,
    /// The running read of the log, and a value that has its transactions.
    reading: Option<(Peekable<Events>, Db)>,
    /// The part whose marks are being read.
    unmarked: Option<Unmarked>,
}

/// Where a follower starts.
#[derive(Default)]
pub struct Start {
    /// The t before the first transaction, and the name of its field, for errors. Defaults to the latest committed t.
    pub after: Option<(u64, &'static str)>,
    /// A position that the database must have.
    pub seen: Option<v1::Position>,
}

/// A part of the log.
pub struct LogPart {
    /// The columns are t, e, a, v, tx and added.
    pub datoms: Option<v1::Chunk>,
    /// Whether the last transaction so far is known to be complete.
    pub is_complete: bool,
    /// The position of each transaction in `datoms`.
    pub positions: Vec<v1::Position>,
}

/// A [`LogPart`] that has no positions yet.
struct Unmarked {
    datoms: Option<v1::Chunk>,
    is_complete: bool,
    /// The last t that is complete with this part.
    through_t: u64,
    db: Db,
}

impl Api {
    /// Streams the transactions after `request.after_t`. The stream ends only with an error.
    ///
    /// # Errors
    /// Those of [`Follower::start`]; `INVALID_ARGUMENT` for a database value that cannot be followed.
    pub async fn follow(
        self: &Arc<Self>,
        caller: &Caller,
        request: v1::FollowRequest,
    ) -> Result<BoxStream<'static, Result<v1::FollowResponse>>> {
        let database = request.database.unwrap_or_default();
        check_followable(&database)?;
        let start = Start { after: request.after_t.map(|t| (t, "after_t")), seen: request.seen };
        let (follower, _) = Follower::start(self, caller, database, start, request.row_format).await?;
        let first = follower.response(None);
        let rest = stream::try_unfold(follower, |mut follower| async move {
            let stop = follower.api.draining.clone();
            let part = match stop.run_until_cancelled(timeout(HEARTBEAT_INTERVAL, follower.next())).await {
                Some(part) => part.ok().transpose()?,
                None => return Err(draining()),
            };
            Ok(Some((follower.response(part), follower)))
        });
        Ok(stream::iter([Ok(first)]).chain(rest).boxed())
    }
}

impl Follower {
    /// Starts to follow, and also returns the latest committed t.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`, `UNREACHABLE`, `DRAINING`; `DIVERGED` for a position that is lost;
    /// `INVALID_ARGUMENT` for a t in the future; the error of a filter.
    pub async fn start(
        api: &Arc<Api>,
        caller: &Caller,
        mut database: v1::DatabaseValue,
        Start { after, seen }: Start,
        row_format: u32,
    ) -> Result<(Follower, u64)> {
        if api.draining.is_cancelled() {
            return Err(draining());
        }
        let request = v1::SyncRequest { database: database.name.clone(), t: None, timeout_ms: 0 };
        let v1::SyncResponse { incarnation, .. } = api.sync(caller, request).await?;
        if database.incarnation.is_empty() {
            database.incarnation = incarnation.clone();
        }
        database.seen_incarnation.clear();
        check_incarnation(&database, &incarnation)?;
        let seen = seen.unwrap_or_default();
        if !seen.incarnation.is_empty() && seen.incarnation != incarnation {
            return Err(lost(&database.name, seen.t));
        }
        let db = having(api, &database, seen.t, position::visible(caller, &database.name, Mark(seen.mark)))
            .await?;
        let t = db.basis().0;
        if let Some((after, field)) = after.filter(|(after, _)| *after > t) {
            let message = format!("{field} is {after}, but the database is only at t {t}");
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("the database may have been recreated; read it again, and follow it from the position of that read")
                .with("basis", t)
                .with(FIELD, field));
        }
        let through_t = after.map_or(t, |(after, _)| after);
        let mut follower = Follower {
            api: api.clone(),
            caller: caller.clone(),
            database,
            row_format,
            requested_t: through_t,
            through_t,
            mark: marks(&db, vec![through_t]).await?[0],
            start_t: t,
            synced_t: Arc::new(AtomicU64::new(through_t)),
            reading: None,
            unmarked: None,
        };
        // An error of the first read belongs to the request, not to the stream.
        follower.try_read(t).await?;
        Ok((follower, t))
    }

    /// The position of the last transaction that has been returned completely.
    #[must_use]
    pub fn position(&self) -> v1::Position {
        self.position_at(self.through_t, self.mark)
    }

    /// Waits for the next datoms, or for the end of further transactions. Cancelling it loses nothing.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `DIVERGED`, `UNREACHABLE`, or any error of a read.
    pub async fn next(&mut self) -> Result<LogPart> {
        if self.unmarked.is_none() {
            self.unmarked = Some(self.next_unmarked().await?);
        }
        // The marks are read after the datoms, whose read has fetched the segments that have both.
        let part = self.unmarked.as_ref().expect("it was just set");
        let mut ts = part.datoms.as_ref().map(distinct_ts).transpose()?.unwrap_or_default();
        ts.push(part.through_t);
        let mut marks = marks(&part.db, ts.clone()).await?;
        let Unmarked { datoms, is_complete, through_t, .. } = self.unmarked.take().expect("it was just read");
        (self.through_t, self.mark) = (through_t, marks.pop().expect("the last t is `through_t`"));
        let positions = ts.into_iter().zip(marks).map(|(t, mark)| self.position_at(t, mark)).collect();
        Ok(LogPart { datoms, is_complete, positions })
    }

    async fn next_unmarked(&mut self) -> Result<Unmarked> {
        loop {
            let Some((reading, db)) = &mut self.reading else {
                self.wait().await?;
                continue;
            };
            let datoms = match reading.next().await.transpose()? {
                Some(Event::Header(_)) => continue,
                Some(Event::Chunk(chunk)) => Some(chunk),
                Some(Event::Trailer(_)) => None,
                None => return Err(Error::new(Code::Internal, "a read of the log ended without a trailer")),
            };
            // The trailer of a short read arrives with its chunk, and needs no message of its own.
            let (next, db) = (Pin::new(reading).peek(), db.clone());
            if let Some(chunk) = &datoms
                && !matches!(next.now_or_never(), Some(Some(Ok(Event::Trailer(_)))))
            {
                let through_t = self.through_t.max(last_t(chunk)?.saturating_sub(1));
                return Ok(Unmarked { datoms, is_complete: false, through_t, db });
            }
            self.reading = None;
            if self.through_t < self.requested_t {
                return Ok(Unmarked { datoms, is_complete: true, through_t: self.requested_t, db });
            }
        }
    }

    fn response(&self, part: Option<LogPart>) -> v1::FollowResponse {
        let (datoms, positions) = part.map(|part| (part.datoms, part.positions)).unwrap_or_default();
        let marks = positions.iter().map(|position| position.mark).collect();
        let datoms = datoms.map(|chunk| v1::Chunk { resume_token: Bytes::new(), rows_sent: 0, ..chunk });
        let v1::Position { incarnation, t: through_t, mark } = self.position();
        v1::FollowResponse { datoms, through_t, incarnation, mark, marks }
    }

    fn position_at(&self, t: u64, mark: Mark) -> v1::Position {
        let mark = position::visible(&self.caller, &self.database.name, mark).0;
        v1::Position { incarnation: self.database.incarnation.clone(), t, mark }
    }

    /// Waits briefly for the next transaction, and starts to read it.
    async fn wait(&mut self) -> Result<()> {
        let request = v1::SyncRequest {
            database: self.database.name.clone(),
            t: Some(self.requested_t + 1),
            timeout_ms: WAIT_MS,
        };
        let reached = match self.api.sync(&self.caller, request).await {
            Err(error) if error.code() == Code::BasisNotReached => return self.check_idle().await,
            reached => reached?,
        };
        check_incarnation(&self.database, &reached.incarnation)?;
        self.try_read(reached.t).await
    }

    /// Fails if the next transaction will never come, because the database has been replaced or rolled back.
    async fn check_idle(&mut self) -> Result<()> {
        let name = &self.database.name;
        let current = self.api.basis(&self.caller, &v1::BasisRequest { database: name.clone() })?;
        check_incarnation(&self.database, &current.database.unwrap_or_default().incarnation)?;
        if self.api.peer.db(name).is_ok_and(|db| !db.may_have(T(self.through_t), self.mark)) {
            having(&self.api, &self.database, self.through_t, self.mark).await?;
        }
        Ok(())
    }

    /// As [`Follower::read`], but only pauses if the server is overloaded, because a transaction or a restart wakes all
    /// followers at once.
    async fn try_read(&mut self, t: u64) -> Result<()> {
        match self.read(t).await {
            Err(error) if error.code() == Code::Overloaded => {
                sleep(retry_delay(&error).unwrap_or(OVERLOAD_PAUSE)).await;
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Starts to read the next batch of the transactions up to `t`.
    async fn read(&mut self, t: u64) -> Result<()> {
        // If a rollback comes between this and the read, the marks are of the lost history, and the next check fails.
        let db = having(&self.api, &self.database, self.through_t, self.mark).await?;
        let last = t.min(db.basis().0).min(self.requested_t + BATCH_TRANSACTIONS);
        let after = |t: u64| Some(v1::TimePoint { point: Some(Point::TOrTx((t + 1).cast_signed())) });
        let read_level = Some(v1::ReadLevel { level: Some(Level::AtLeastT(last)) });
        let request = v1::LogRequest {
            database: Some(v1::DatabaseValue { read_level, ..self.database.clone() }),
            start: after(self.requested_t),
            end: after(last),
            // The longest timeout: a client that stops reading is disconnected anyway.
            options: Some(v1::StreamOptions {
                timeout_ms: u32::MAX,
                row_format: self.row_format,
                ..Default::default()
            }),
            ..v1::LogRequest::default()
        };
        // A read that is cancelled here must not advance the position.
        let synced_t = Arc::new(AtomicU64::new(self.synced_t.load(Ordering::Acquire)));
        let events = self.api.feed(&self.caller, request, (T(self.start_t), synced_t.clone())).await?;
        (self.reading, self.requested_t, self.synced_t) = (Some((events.peekable(), db)), last, synced_t);
        Ok(())
    }
}

/// A value of `database` that has the transaction `t` with `mark`.
async fn having(api: &Api, database: &v1::DatabaseValue, t: u64, mark: Mark) -> Result<Db> {
    let loaded = api.peer.load(&database.name, BASIS_TIMEOUT).await?;
    let found = position::find(api, loaded, t, |row| row.mark().matches(mark)).await?;
    check_incarnation(database, &found.database.incarnation.to_bytes())?;
    found.db.ok_or_else(|| lost(&database.name, t))
}

async fn marks(db: &Db, ts: Vec<u64>) -> Result<Vec<Mark>> {
    let rows = position::rows(db, ts).await?;
    Ok(rows.iter().map(|row| row.as_ref().map_or(Mark::UNKNOWN, Transaction::mark)).collect())
}

fn check_incarnation(database: &v1::DatabaseValue, incarnation: &[u8]) -> Result<()> {
    if database.incarnation == incarnation {
        return Ok(());
    }
    Err(recreated(&database.name).hint("read the new database, and follow it from the position of that read"))
}

fn lost(name: &str, t: u64) -> Error {
    position::diverged(name, t)
        .hint("resynchronize: read the database again, and follow it from the position of that read")
}

/// The error of a follower whose server is shutting down.
#[must_use]
pub fn draining() -> Error {
    Error::new(Code::Draining, "this process is shutting down")
        .hint("reconnect, and continue after the last complete transaction")
}

fn check_followable(database: &v1::DatabaseValue) -> Result<()> {
    let level = database.read_level.as_ref().and_then(|read_level| read_level.level.as_ref());
    let (field, what) = if database.view.as_ref().is_some_and(|view| *view != v1::View::default()) {
        ("database.view", "a view")
    } else if matches!(level, Some(Level::ExactlyT(_))) {
        ("database.read_level", "a fixed basis")
    } else if !database.with.is_empty() || !database.speculated.is_empty() {
        ("database", "speculative transactions")
    } else if database.transaction.is_some() {
        ("database.transaction", "a serializable transaction")
    } else {
        return Ok(());
    };
    Err(Error::new(Code::InvalidArgument, format!("cannot follow a database value with {what}"))
        .hint("follow the current database, and set after_t to start in the past")
        .with(FIELD, field))
}

/// The ts in a chunk of the log, in order.
fn distinct_ts(chunk: &v1::Chunk) -> Result<Vec<u64>> {
    let (rows, mut ts) = (Rows::new(chunk)?, Vec::new());
    for row in 0..rows.len() {
        let t = t_at(&rows, Some(row))?;
        if ts.last() != Some(&t) {
            ts.push(t);
        }
    }
    Ok(ts)
}

/// The t of the last datom in a chunk of the log.
fn last_t(chunk: &v1::Chunk) -> Result<u64> {
    let rows = Rows::new(chunk)?;
    t_at(&rows, rows.len().checked_sub(1))
}

fn t_at(rows: &Rows<'_>, row: Option<usize>) -> Result<u64> {
    match row.map(|row| rows.cell(row, 0)) {
        Some(Cell::Long(t)) => Ok(t.cast_unsigned()),
        _ => Err(Error::new(Code::Internal, "a chunk of the log has no t")),
    }
}
