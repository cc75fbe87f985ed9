//! Builds responses: whole ones, and streamed ones whose beginning is held back so that most errors get their status.

use annals_edn::Error;
use annals_server::front_end::{Response, streamed};
use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::HeaderValue;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};

use crate::Result;
use crate::api::read::stream::{Event, Events};

/// The status is sent once this much of the body is ready.
const HELD_BYTES: usize = 256 << 10;

/// Converts the events of a result to the bytes of a body.
pub trait Encoder: Send + 'static {
    /// Appends the encoding of an event.
    ///
    /// # Errors
    /// If it cannot be encoded. What the call has appended is discarded.
    fn event(&mut self, event: Event, out: &mut Vec<u8>) -> Result<()>;

    /// Appends what follows the last event.
    ///
    /// # Errors
    /// As for [`Encoder::event`].
    fn end(&mut self, out: &mut Vec<u8>) -> Result<()>;

    /// Appends the last bytes before an error aborts a transfer that has begun.
    fn failure(&mut self, _error: &Error, _out: &mut Vec<u8>) {}
}

/// A response with status 200 and a body of known length.
#[must_use]
pub fn whole(content_type: &'static str, body: Vec<u8>) -> Response {
    let length = HeaderValue::from(body.len());
    let mut response = typed(content_type, Body::from(body));
    response.headers_mut().insert(CONTENT_LENGTH, length);
    response
}

/// Encodes a result. A short one is returned whole, and a long one is streamed at the client's pace. An error after the
/// first 256 KiB aborts the transfer.
///
/// # Errors
/// Any error before that.
pub async fn respond(content_type: &'static str, events: Events, encoder: impl Encoder) -> Result<Response> {
    let (mut encoding, mut held) = (Encoding { events, encoder }, Vec::new());
    while held.len() < HELD_BYTES {
        if !encoding.advance(&mut held).await? {
            return Ok(whole(content_type, held));
        }
    }
    let rest = stream::unfold(Some(encoding), |encoding| async move {
        let (mut encoding, mut out) = (encoding?, Vec::new());
        let outcome = encoding.advance(&mut out).await;
        if let Err(error) = &outcome {
            out.clear();
            encoding.encoder.failure(error, &mut out);
        }
        let rest = matches!(outcome, Ok(true)).then_some(encoding);
        let bytes = (!out.is_empty()).then(|| Ok(Bytes::from(out)));
        Some((stream::iter(bytes.into_iter().chain(outcome.err().map(Err))), rest))
    });
    Ok(typed(content_type, streamed(stream::iter([Ok(Bytes::from(held))]).chain(rest.flatten()))))
}

struct Encoding<E> {
    events: Events,
    encoder: E,
}

impl<E: Encoder> Encoding<E> {
    /// Appends the next event or the end. Returns false after the end.
    async fn advance(&mut self, out: &mut Vec<u8>) -> Result<bool> {
        match self.events.next().await.transpose()? {
            Some(event) => self.encoder.event(event, out).map(|()| true),
            None => self.encoder.end(out).map(|()| false),
        }
    }
}

fn typed(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
