//! Follows the log of a database: every transaction in order, with the datoms that the caller can read. Under a policy,
//! a [`FeedReader`](annals_peer::query::policy::FeedReader) selects them.
//!
//! A [`Follower`] alternates between waiting for the next t, which occupies no worker, and reading the log up to it. It
//! holds one chunk at a time, however large a transaction or the backlog is. It fails when the database is deleted, or
//! the server is cut off from the transactors.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::db::T;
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

use super::read::stream::{Event, Events};
use super::{Api, recreated};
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
    /// The basis when it started. Earlier transactions are replayed.
    start_t: u64,
    /// The last t at which the consumer is known to have read the database itself.
    synced_t: Arc<AtomicU64>,
    reading: Option<Peekable<Events>>,
}

/// A part of the log.
pub struct LogPart {
    /// The columns are t, e, a, v, tx and added.
    pub datoms: Option<v1::Chunk>,
    /// Whether the last transaction so far is known to be complete.
    pub is_complete: bool,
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
        let after = request.after_t.map(|t| (t, "after_t"));
        let (follower, _) = Follower::start(self, caller, database, after, request.row_format).await?;
        let first = follower.response(None);
        let rest = stream::try_unfold(follower, |mut follower| async move {
            let stop = follower.api.draining.clone();
            let datoms = match stop.run_until_cancelled(timeout(HEARTBEAT_INTERVAL, follower.next())).await {
                Some(Ok(part)) => part?.datoms,
                Some(Err(_)) => None,
                None => return Err(draining()),
            };
            Ok(Some((follower.response(datoms), follower)))
        });
        Ok(stream::iter([Ok(first)]).chain(rest).boxed())
    }
}

impl Follower {
    /// Starts after the given t, or else after the latest committed one, which it also returns. `after` includes the
    /// name of its field, for errors.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`, `UNREACHABLE`, `DRAINING`; `INVALID_ARGUMENT` for a t in the future; the error
    /// of a filter.
    pub async fn start(
        api: &Arc<Api>,
        caller: &Caller,
        mut database: v1::DatabaseValue,
        after: Option<(u64, &str)>,
        row_format: u32,
    ) -> Result<(Follower, u64)> {
        if api.draining.is_cancelled() {
            return Err(draining());
        }
        let request = v1::SyncRequest { database: database.name.clone(), t: None, timeout_ms: 0 };
        let v1::SyncResponse { incarnation, t, .. } = api.sync(caller, request).await?;
        if database.incarnation.is_empty() {
            database.incarnation = incarnation.clone();
        }
        database.seen_incarnation.clear();
        let (api, caller, through_t) = (api.clone(), caller.clone(), after.map_or(t, |(after, _)| after));
        let (requested_t, synced_t) = (through_t, Arc::new(AtomicU64::new(through_t)));
        let mut follower = Follower {
            api,
            caller,
            database,
            row_format,
            requested_t,
            through_t,
            start_t: t,
            synced_t,
            reading: None,
        };
        follower.check(&incarnation)?;
        if let Some((after, field)) = after.filter(|(after, _)| *after > t) {
            let message = format!("{field} is {after}, but the database is only at t {t}");
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("the database may have been recreated; read it again, and follow it from that t")
                .with("basis", t)
                .with(FIELD, field));
        }
        // An error of the first read belongs to the request, not to the stream.
        follower.try_read(t).await?;
        Ok((follower, t))
    }

    /// The incarnation of the database.
    #[must_use]
    pub fn incarnation(&self) -> &Bytes {
        &self.database.incarnation
    }

    /// Waits for the next datoms, or for the end of further transactions. Cancelling it loses nothing.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `UNREACHABLE`, or any error of a read.
    pub async fn next(&mut self) -> Result<LogPart> {
        loop {
            let Some(reading) = &mut self.reading else {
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
            let next = Pin::new(reading).peek();
            if let Some(chunk) = &datoms
                && !matches!(next.now_or_never(), Some(Some(Ok(Event::Trailer(_)))))
            {
                self.through_t = self.through_t.max(last_t(chunk)?.saturating_sub(1));
                return Ok(LogPart { datoms, is_complete: false });
            }
            self.reading = None;
            let has_advanced = std::mem::replace(&mut self.through_t, self.requested_t) < self.requested_t;
            if has_advanced {
                return Ok(LogPart { datoms, is_complete: true });
            }
        }
    }

    fn response(&self, datoms: Option<v1::Chunk>) -> v1::FollowResponse {
        let datoms = datoms.map(|chunk| v1::Chunk { resume_token: Bytes::new(), rows_sent: 0, ..chunk });
        v1::FollowResponse { datoms, through_t: self.through_t, incarnation: self.incarnation().clone() }
    }

    /// Waits briefly for the next transaction, and starts to read it.
    async fn wait(&mut self) -> Result<()> {
        let database = self.database.name.clone();
        let request = v1::SyncRequest {
            database: database.clone(),
            t: Some(self.requested_t + 1),
            timeout_ms: WAIT_MS,
        };
        let reached = match self.api.sync(&self.caller, request).await {
            Err(error) if error.code() == Code::BasisNotReached => {
                let current = self.api.basis(&self.caller, &v1::BasisRequest { database })?;
                return self.check(&current.database.unwrap_or_default().incarnation);
            }
            reached => reached?,
        };
        self.check(&reached.incarnation)?;
        self.try_read(reached.t).await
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
        let last = t.min(self.requested_t + BATCH_TRANSACTIONS);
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
        (self.reading, self.requested_t, self.synced_t) = (Some(events.peekable()), last, synced_t);
        Ok(())
    }

    fn check(&self, incarnation: &[u8]) -> Result<()> {
        if self.database.incarnation == incarnation {
            return Ok(());
        }
        Err(recreated(&self.database.name).hint("read the new database, and follow it from that t"))
    }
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

/// The t of the last datom in a chunk of the log.
fn last_t(chunk: &v1::Chunk) -> Result<u64> {
    let rows = Rows::new(chunk)?;
    match rows.len().checked_sub(1).map(|row| rows.cell(row, 0)) {
        Some(Cell::Long(t)) => Ok(t.cast_unsigned()),
        _ => Err(Error::new(Code::Internal, "a chunk of the log has no t")),
    }
}
