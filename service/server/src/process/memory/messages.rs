//! Holds back each gRPC request message until there is room to decode it.
//!
//! The reservation is then [`Held`] by the call. In a stream, it lasts until the next message is requested.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use annals_transport::auth::identity::Role;
use annals_wire::footprint::MessageType;
use annals_wire::to_status;
use axum::BoxError;
use axum::body::{Body, BodyDataStream, HttpBody};
use axum::routing::Route;
use axum::routing::future::RouteFuture;
use bytes::{Bytes, BytesMut};
use futures_util::future::{BoxFuture, Either};
use futures_util::{TryStreamExt, stream};
use http::{Request, Response};
use tokio::task::spawn_blocking;
use tonic::Status;
use tonic::service::Routes;
use tower::Service;
use tower::layer::layer_fn;

use super::{Held, RequestMemory, Reservation, holding};
use crate::auth::Caller;

/// The size of the prefix of a message: a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;
/// A message up to this size is not measured.
const SMALL_BYTES: usize = 1 << 10;
/// A larger message is measured on another thread, so that it does not delay the calls on this one.
const INLINE_BYTES: usize = 256 << 10;
/// The method whose messages combine the transactions of several callers.
const TRANSACT_MANY: &str = "/annals.v1.TransactService/TransactMany";

/// Splits a request body into prefixes and messages.
struct Messages {
    body: BodyDataStream,
    /// What has been received and not forwarded.
    unread: Bytes,
    /// The length in the prefix that was forwarded last, or 0 if a prefix is next.
    length: usize,
    of: MessageType,
    memory: &'static RequestMemory,
    /// Covers the message that is being decoded.
    decoding: Option<Arc<Reservation>>,
    held: Held,
}

/// Makes the services that `routes` has so far reserve `memory` for their request messages.
#[must_use]
pub fn reserving(routes: Routes, memory: &'static RequestMemory) -> Routes {
    routes.into_axum_router().layer(layer_fn(move |inner| Reserving { inner, memory })).into()
}

/// Starts `call` once there is room to decode its only request message, which is at most [`INLINE_BYTES`] long.
pub(crate) async fn with_room_for<T, F: Future<Output = Result<T, Status>>>(
    memory: &'static RequestMemory,
    path: &str,
    message: &Bytes,
    call: impl FnOnce() -> F,
) -> Result<T, Status> {
    let Some(of) = (message.len() > SMALL_BYTES).then(|| MessageType::of_method(path)).flatten() else {
        return call().await;
    };
    let reservation = memory.reserve(of.footprint(message).peak_bytes()).await;
    let reservation = Arc::new(reservation.map_err(|error| to_status(&error))?);
    holding(async {
        Held::current().hold(reservation);
        call().await
    })
    .await
}

#[derive(Clone)]
struct Reserving {
    inner: Route,
    memory: &'static RequestMemory,
}

impl Service<Request<Body>> for Reserving {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<RouteFuture<Infallible>, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_small = request.size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BYTES as u64);
        let path = (!is_small && !is_batch_of_node(&request)).then(|| request.uri().path());
        let Some(of) = path.and_then(MessageType::of_method) else {
            return Either::Left(self.inner.call(request));
        };
        let Reserving { mut inner, memory } = self.clone();
        Either::Right(Box::pin(holding(async move {
            let request = request.map(|body| {
                let (body, held) = (body.into_data_stream(), Held::current());
                let messages =
                    Messages { body, unread: Bytes::new(), length: 0, of, memory, decoding: None, held };
                Body::from_stream(stream::try_unfold(messages, Messages::next))
            });
            inner.call(request).await
        })))
    }
}

/// Delaying or rejecting a peer server's batch would affect unrelated callers. The peer server bounds its size, and
/// each of its transactions is still measured before it is evaluated.
fn is_batch_of_node(request: &Request<Body>) -> bool {
    let is_node = |caller: &Caller| caller.principal().has_everywhere(Role::Node);
    request.uri().path() == TRANSACT_MANY && request.extensions().get().is_some_and(is_node)
}

impl Messages {
    /// A prefix is forwarded by itself, so that the decoder rejects an oversized message before it is buffered.
    async fn next(mut self) -> Result<Option<(Bytes, Messages)>, BoxError> {
        self.decoding = None;
        let length = std::mem::take(&mut self.length);
        let part = self.read(if length == 0 { PREFIX_BYTES } else { length }).await?;
        if length == 0 {
            self.length = part.last_chunk().map_or(0, |length| u32::from_be_bytes(*length) as usize);
        } else if length > SMALL_BYTES {
            self.held.release();
            let (of, message) = (self.of, part.clone());
            let measure = move || of.footprint(&message).peak_bytes();
            let bytes = if length <= INLINE_BYTES { measure() } else { spawn_blocking(measure).await? };
            let reserved = self.memory.reserve(bytes).await;
            let reservation = Arc::new(reserved.map_err(|error| to_status(&error))?);
            self.held.hold(reservation.clone());
            self.decoding = Some(reservation);
        }
        Ok((!part.is_empty()).then_some((part, self)))
    }

    /// The next `length` bytes, or fewer at the end of the body.
    async fn read(&mut self, length: usize) -> Result<Bytes, BoxError> {
        let mut whole = BytesMut::new();
        loop {
            let part = self.unread.split_to(self.unread.len().min(length - whole.len()));
            if part.len() == length {
                return Ok(part);
            }
            whole.extend_from_slice(&part);
            if whole.len() == length {
                return Ok(whole.freeze());
            }
            match self.body.try_next().await.map_err(axum::Error::into_inner)? {
                Some(data) => self.unread = data,
                // Nothing follows a truncated part.
                None => {
                    self.body = Body::empty().into_data_stream();
                    return Ok(whole.freeze());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_are_passed_on_whole_wherever_the_body_is_split() {
        static MEMORY: RequestMemory = RequestMemory::new();
        let message = |length: u32| [&[0], &length.to_be_bytes()[..], &vec![7; length as usize]].concat();
        let data = Bytes::from([message(3), message(0), message(2000), vec![0, 0]].concat());
        for at in (0..30).chain([1000, data.len()]) {
            let frames = [data.slice(..at), data.slice(at..)].map(Ok::<_, BoxError>);
            let messages = Messages {
                body: Body::from_stream(stream::iter(frames)).into_data_stream(),
                unread: Bytes::new(),
                length: 0,
                of: MessageType::named("QueryRequest").unwrap(),
                memory: &MEMORY,
                decoding: None,
                held: Held::default(),
            };
            let parts: Vec<Bytes> = stream::try_unfold(messages, Messages::next).try_collect().await.unwrap();
            assert_eq!(parts.iter().map(Bytes::len).collect::<Vec<_>>(), [5, 3, 5, 5, 2000, 2], "{at}");
            assert_eq!(parts.concat(), data);
        }
    }
}
