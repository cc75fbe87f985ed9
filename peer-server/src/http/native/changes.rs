//! The change feed: one server-sent event for each transaction, with the datoms that the caller can read.
//!
//! A feed alternates between waiting for the next t, which occupies no worker, and reading the log up to it. It holds
//! one chunk at a time, however large a transaction or the backlog is. It ends normally when the server drains. Any
//! error aborts the transfer, after a `problem` event unless another event is unfinished.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::Caller;
use annals_transport::front_end::{Exchange, Head, Response, streamed};
use annals_wire::error::retry_delay;
use annals_wire::error_location::FIELD;
use annals_wire::v1::read_level::Level;
use annals_wire::v1::time_point::Point;
use annals_wire::{Rows, v1};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use tokio::time::{sleep, timeout};

use super::operations::EVENTS;
use super::request::argument::Argument;
use super::request::messages::{self, ROW_FORMAT};
use super::request::places::Places;
use super::request::routing::Target;
use super::request::{Translated, invalid, translated};
use super::response::rows::{Framing, Items};
use super::response::{Basis, problem};
use crate::Result;
use crate::api::Api;
use crate::api::read::stream::{Event, Events};

const LAST_EVENT_ID: &str = "Last-Event-ID";
/// The maximum interval between writes, which is below the idle timeout of common proxies.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// How long an idle feed waits before it checks that its database still exists. It exceeds the second after which a
/// waiting read notices that the server is cut off.
const WAIT_MS: u32 = 1200;
/// The number of transactions in one read of the log, after which other reads get their turn.
const BATCH_TRANSACTIONS: u64 = 1024;
/// The pause after an overloaded server has rejected a read without suggesting one.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(250);

/// The state of one feed.
struct Feed {
    api: Arc<Api>,
    caller: Caller,
    /// The name, the incarnation and the filters.
    database: v1::DatabaseValue,
    /// The last t that has been requested from the log.
    position: u64,
    reading: Option<Events>,
    items: Items,
    places: Places,
}

pub(super) async fn serve(api: &Arc<Api>, mut exchange: Exchange, target: Target) -> Result<Response> {
    if api.draining.is_cancelled() {
        return Err(draining());
    }
    let Target { operation, database: name, .. } = target;
    let Translated { request: (database, after), format, places } =
        translated(&mut exchange, operation, move |parameters| {
            Ok((messages::database(name, parameters)?, parameters.take("after", Argument::integer::<u64>)?))
        })
        .await?;
    let after = last_event_id(exchange.head())?.map(|t| (t, LAST_EVENT_ID)).or(after.map(|t| (t, "after")));
    let (api, caller) = (api.clone(), exchange.caller()?.clone());
    let items = Items::transactions(format.syntax, Framing::Events);
    let mut feed = Feed { api, caller, database, position: 0, reading: None, items, places };
    let basis = feed.start(after).await.map_err(|error| feed.places.locate(error))?;
    // An id without data is not an event, but a client that reconnects continues from it.
    let id = if after.is_none() { format!("id: {}\n", feed.position) } else { String::new() };
    let first = Bytes::from(format!(": connected\nretry: 1000\n{id}\n"));
    let rest = stream::unfold(Some(feed), Feed::advance).flat_map(stream::iter);
    let mut response = Response::new(streamed(stream::iter([Ok(first)]).chain(rest)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(EVENTS));
    // Without this, nginx holds events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(basis.apply(response))
}

impl Feed {
    /// Fixes the incarnation and the position, and starts the first read so that its errors get a status.
    async fn start(&mut self, after: Option<(u64, &str)>) -> Result<Basis> {
        let request = v1::SyncRequest { database: self.database.name.clone(), t: None, timeout_ms: 0 };
        let v1::SyncResponse { incarnation, t } = self.api.sync(&self.caller, request).await?;
        if self.database.incarnation.is_empty() {
            self.database.incarnation = incarnation.clone();
        }
        self.check(&incarnation)?;
        if let Some((after, field)) = after.filter(|(after, _)| *after > t) {
            return Err(invalid(format!("{field} is {after}, but the database is only at t {t}"))
                .hint("the database may have been recreated; read it again, and follow it from that t")
                .with("basis", t)
                .with(FIELD, field));
        }
        self.position = after.map_or(t, |(after, _)| after);
        self.try_read(t).await?;
        Ok(Basis::new(t, &incarnation))
    }

    /// The next parts of the response, and the feed unless they end it.
    async fn advance(feed: Option<Feed>) -> Option<(Vec<Result<Bytes>>, Option<Feed>)> {
        let mut feed = feed?;
        let (draining, mut out) = (feed.api.draining.clone(), Vec::new());
        let outcome = tokio::select! {
            biased;
            () = draining.cancelled() => None,
            outcome = feed.fill(&mut out) => Some(outcome),
        };
        let error = match outcome {
            Some(Ok(())) => return Some((vec![Ok(out.into())], Some(feed))),
            Some(Err(error)) => feed.places.locate(error),
            None if feed.items.is_within_item() => self::draining(),
            None => return None,
        };
        if feed.items.is_within_item() {
            return Some((vec![Err(error)], None));
        }
        out.extend_from_slice(b"event: problem\ndata: ");
        problem::write(&mut out, &error, Some(feed.caller.request_id()));
        out.extend_from_slice(b"\n\n");
        Some((vec![Ok(out.into()), Err(error)], None))
    }

    /// Writes at least one byte: a part of the log, or a heartbeat. Cancelling it loses nothing.
    async fn fill(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let is_within_event = self.items.is_within_item();
        let write = async {
            while out.is_empty() {
                self.step(out).await?;
            }
            Ok(())
        };
        if is_within_event {
            return write.await;
        }
        let outcome = timeout(HEARTBEAT_INTERVAL, write).await;
        outcome.unwrap_or_else(|_| {
            out.extend_from_slice(b": heartbeat\n\n");
            Ok(())
        })
    }

    async fn step(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Some(reading) = &mut self.reading else { return self.wait().await };
        match reading.next().await.transpose()? {
            Some(Event::Chunk(chunk)) => self.items.write(out, &Rows::new(&chunk)?)?,
            Some(Event::Header(_)) => {}
            Some(Event::Trailer(_)) => {
                self.items.finish(out);
                self.reading = None;
            }
            None => return Err(Error::new(Code::Internal, "a read of the log ended without a trailer")),
        }
        Ok(())
    }

    /// Waits briefly for the next transaction, and starts to read it.
    async fn wait(&mut self) -> Result<()> {
        let database = self.database.name.clone();
        let request =
            v1::SyncRequest { database: database.clone(), t: Some(self.position + 1), timeout_ms: WAIT_MS };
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

    /// As [`Feed::read`], but only pauses if the server is overloaded, because a transaction or a restart wakes all
    /// feeds at once.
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
        let last = t.min(self.position + BATCH_TRANSACTIONS);
        let after = |t: u64| Some(v1::TimePoint { point: Some(Point::TOrTx((t + 1).cast_signed())) });
        let read_level = Some(v1::ReadLevel { level: Some(Level::AtLeastT(last)) });
        let request = v1::LogRequest {
            database: Some(v1::DatabaseValue { read_level, ..self.database.clone() }),
            start: after(self.position),
            end: after(last),
            // The longest timeout: a client that stops reading is disconnected anyway.
            options: Some(v1::StreamOptions {
                timeout_ms: u32::MAX,
                row_format: ROW_FORMAT,
                ..Default::default()
            }),
            ..v1::LogRequest::default()
        };
        self.reading = Some(self.api.log(&self.caller, request).await?);
        self.position = last;
        Ok(())
    }

    fn check(&self, incarnation: &[u8]) -> Result<()> {
        if self.database.incarnation == incarnation {
            return Ok(());
        }
        let message = format!("database '{}' has been deleted and recreated", self.database.name);
        Err(Error::new(Code::DbNotFound, message).hint("read the new database, and follow it from that t"))
    }
}

fn last_event_id(head: &Head) -> Result<Option<u64>> {
    let Some(value) = head.headers.get(LAST_EVENT_ID).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let t = value.to_str().ok().and_then(|text| text.trim().parse().ok());
    t.map(Some).ok_or_else(|| {
        invalid(format!("{LAST_EVENT_ID} must be a t"))
            .hint("send the id of the last event that you received")
            .with(FIELD, LAST_EVENT_ID)
    })
}

fn draining() -> Error {
    Error::new(Code::Draining, "this process is shutting down").hint("reconnect with Last-Event-ID")
}
