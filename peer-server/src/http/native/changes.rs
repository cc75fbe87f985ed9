//! The change feed: one server-sent event for each transaction, with the datoms that the caller can read.
//!
//! It formats what a [`Follower`] returns, and ends normally when the server drains. Any error aborts the transfer,
//! after a `problem` event unless another event is unfinished. `DIVERGED` is such an event even at the start, because
//! `EventSource` does not expose the status of a response.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::front_end::{Exchange, Head, Response, streamed};
use annals_transport::{CancellationToken, RequestId};
use annals_wire::error_location::FIELD;
use annals_wire::{Rows, v1};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use tokio::time::timeout;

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
use crate::api::follow::{Follower, Start, draining};

const LAST_EVENT_ID: &str = "Last-Event-ID";
/// The maximum interval between writes, which is below the idle timeout of common proxies.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// The state of one feed.
struct Feed {
    follower: Follower,
    draining: CancellationToken,
    request_id: RequestId,
    items: Items,
    places: Places,
}

pub(super) async fn serve(api: &Arc<Api>, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database: name, .. } = target;
    let Translated { request: (database, after), format, places } =
        translated(&mut exchange, operation, move |parameters| {
            Ok((messages::database(name, parameters)?, parameters.take("after", after)?))
        })
        .await?;
    let start = last_event_id(exchange.head())?.or(after).unwrap_or_default();
    let (caller, has_position) = (exchange.caller()?, start.seen.is_some());
    let (follower, t) = match Follower::start(api, caller, database, start, ROW_FORMAT).await {
        Err(error) if error.code() == Code::Diverged => {
            let mut out = Vec::new();
            write_problem(&mut out, &error, caller.request_id());
            return Ok(events(stream::iter([Ok(out.into())])));
        }
        started => started.map_err(|error| places.locate(error))?,
    };
    let position = follower.position();
    let basis = Basis::new(t, &position.incarnation, if position.t == t { position.mark } else { 0 });
    let items = Items::transactions(format.syntax, Framing::Events);
    let feed =
        Feed { follower, draining: api.draining.clone(), request_id: caller.request_id(), items, places };
    // An id without data is not an event, but a client that reconnects continues from it.
    let id = if has_position { String::new() } else { format!("id: {position}\n") };
    let first = Bytes::from(format!(": connected\nretry: 1000\n{id}\n"));
    let rest = stream::unfold(Some(feed), Feed::advance).flat_map(stream::iter);
    Ok(basis.apply(events(stream::iter([Ok(first)]).chain(rest))))
}

fn events(parts: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Response {
    let mut response = Response::new(streamed(parts));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(EVENTS));
    // Without this, nginx holds events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

fn write_problem(out: &mut Vec<u8>, error: &Error, request_id: RequestId) {
    out.extend_from_slice(b"event: problem\ndata: ");
    problem::write(out, error, Some(request_id));
    out.extend_from_slice(b"\n\n");
}

impl Feed {
    /// The next parts of the response, and the feed unless they end it.
    async fn advance(feed: Option<Feed>) -> Option<(Vec<Result<Bytes>>, Option<Feed>)> {
        let mut feed = feed?;
        let (stop, mut out) = (feed.draining.clone(), Vec::new());
        let outcome = tokio::select! {
            biased;
            () = stop.cancelled() => None,
            outcome = feed.fill(&mut out) => Some(outcome),
        };
        let error = match outcome {
            Some(Ok(())) => return Some((vec![Ok(out.into())], Some(feed))),
            Some(Err(error)) => feed.places.locate(error),
            None if feed.items.is_within_item() => draining(),
            None => return None,
        };
        if feed.items.is_within_item() {
            return Some((vec![Err(error)], None));
        }
        write_problem(&mut out, &error, feed.request_id);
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
        let part = self.follower.next().await?;
        if let Some(chunk) = &part.datoms {
            self.items.write_events(out, &Rows::new(chunk)?, part.positions)?;
        }
        if part.is_complete {
            self.items.finish(out);
        }
        Ok(())
    }
}

fn after(argument: Argument<'_>) -> Result<Start> {
    start_after(argument.form.as_str().unwrap_or_default(), "after").map_err(|error| argument.locate(error))
}

fn last_event_id(head: &Head) -> Result<Option<Start>> {
    let Some(value) = head.headers.get(LAST_EVENT_ID).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let start = start_after(value.to_str().unwrap_or_default().trim(), LAST_EVENT_ID);
    start.map(Some).map_err(|error| error.with(FIELD, LAST_EVENT_ID))
}

/// Reads a position or a t.
fn start_after(text: &str, field: &'static str) -> Result<Start> {
    let seen = v1::Position::parse(text);
    let t = seen.as_ref().map(|seen| seen.t).or_else(|| text.parse().ok()).ok_or_else(|| {
        invalid(format!("{field} must be a position or a t"))
            .hint("send the id of the last event that you received, or the header Annals-Position of a read")
    })?;
    Ok(Start { after: Some((t, field)), seen })
}
