//! `annals.v1.MultiplexService`: many short calls on one stream.
//!
//! Each call becomes a request of the same connection, and passes through all middleware. It is therefore authenticated,
//! limited, traced, counted and audited like any other. The calls of a stream run in one task, and end with it.

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_wire::error::encode_status;
use annals_wire::v1::multiplex_service_server::{MultiplexService, MultiplexServiceServer};
use annals_wire::v1::{MultiplexRequest, MultiplexResponse, MultiplexedCall, MultiplexedOutcome};
use annals_wire::{Message, to_status};
use bytes::{Buf, Bytes};
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use http_body_util::{BodyExt, Full};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;
use tonic::{Status, Streaming};
use tower::Service;

use super::request::{Call, PREFIX_BYTES};
use super::response::Progress;
use super::{Calling, Calls};
use crate::auth::{CALLER_HEADER, routes};
use crate::context::TRACEPARENT_HEADER;
use crate::server::middleware::deadline::TIMEOUT_HEADER;
use crate::server::unreadable_request;

/// The maximum size of a request message of the stream.
const REQUEST_BYTES: usize = 256 << 10;
/// The maximum number of calls in such a message.
const MAX_CALLS: usize = 1024;
/// The maximum size of the responses of one call. No more outcomes are added to a message of this size.
const RESPONSE_BYTES: usize = 128 << 10;
/// The largest number that fits in a timeout header.
const MAX_TIMEOUT_MS: u32 = 99_999_999;

/// Adds the service to `routes`. It is available only behind a [`Server`](crate::Server).
#[must_use]
pub fn with_multiplexing(routes: Routes) -> Routes {
    routes.add_service(MultiplexServiceServer::new(Multiplexer).max_decoding_message_size(REQUEST_BYTES))
}

struct Multiplexer;

/// The connection of a stream, and the headers that its calls inherit.
#[derive(Clone)]
pub(super) struct Origin {
    calls: Calls,
    headers: HeaderMap,
}

/// One stream.
struct Session {
    origin: Origin,
    running: FuturesUnordered<Abortable<BoxFuture<'static, Ended>>>,
    /// The calls in `running` that are not cancelled, by number.
    handles: HashMap<u64, AbortHandle>,
    unsent: VecDeque<Ended>,
}

/// An outcome, with what its call holds until it is sent.
type Ended = (MultiplexedOutcome, Option<Admitted>);

/// The share of a call in the limits of its connection.
struct Admitted {
    buffers: Arc<Call>,
    _permit: OwnedSemaphorePermit,
}

#[tonic::async_trait]
impl MultiplexService for Multiplexer {
    async fn multiplex(
        &self,
        mut request: tonic::Request<Streaming<MultiplexRequest>>,
    ) -> Result<tonic::Response<BoxStream<'static, Result<MultiplexResponse, Status>>>, Status> {
        let origin: Origin = request.extensions_mut().remove().ok_or_else(|| Status::unimplemented(""))?;
        let session = Session {
            origin,
            running: FuturesUnordered::new(),
            handles: HashMap::new(),
            unsent: VecDeque::new(),
        };
        let (responses, queue) = mpsc::channel(1);
        let task = AbortOnDropHandle::new(tokio::spawn(session.run(request.into_inner(), responses)));
        let failure = task.into_stream().filter_map(|ended| {
            let ended = ended.unwrap_or_else(|_| Err(Error::new(Code::Internal, "the stream failed")));
            std::future::ready(ended.err().map(|error| Err(to_status(&error))))
        });
        let responses = stream::iter([MultiplexResponse::default()]).chain(ReceiverStream::new(queue));
        Ok(tonic::Response::new(responses.map(Ok).chain(failure).boxed()))
    }
}

impl Session {
    /// While the client does not read, no calls start, but the running ones continue. During a drain, the middleware
    /// rejects new calls until the others have ended.
    async fn run(
        mut self,
        mut requests: Streaming<MultiplexRequest>,
        responses: mpsc::Sender<MultiplexResponse>,
    ) -> Result<(), Error> {
        let mut draining = pin!(self.origin.calls.shared.readiness.draining().cancelled_owned());
        let mut is_open = true;
        loop {
            let is_idle = self.running.is_empty();
            tokio::select! {
                biased;
                Some(ended) = self.running.next() => {
                    self.unsent.extend(ended.inspect(|(outcome, _)| drop(self.handles.remove(&outcome.number))));
                }
                Ok(room) = responses.reserve(), if !self.unsent.is_empty() => room.send(self.next_message()),
                () = &mut draining, if is_open && is_idle => is_open = false,
                request = requests.message(), if is_open && self.unsent.is_empty() => {
                    match request.map_err(|status| unreadable_request(&status))? {
                        Some(request) => self.accept(request)?,
                        None => is_open = false,
                    }
                }
                else => return Ok(()),
            }
        }
    }

    fn accept(&mut self, request: MultiplexRequest) -> Result<(), Error> {
        if request.calls.len() > MAX_CALLS {
            let message =
                format!("{} calls exceed the maximum of {MAX_CALLS} per message", request.calls.len());
            return Err(Error::new(Code::InvalidArgument, message).with("limit", MAX_CALLS));
        }
        for call in request.calls {
            let number = call.number;
            if self.handles.contains_key(&number) {
                let error = Error::new(Code::InvalidArgument, format!("call {number} is already running"));
                return Err(error.hint("give each call of a stream a different number"));
            }
            let blank = MultiplexedOutcome { number, ..MultiplexedOutcome::default() };
            let Some((calling, admitted)) = self.origin.start(call) else {
                self.unsent.push_back((MultiplexedOutcome { declined: true, ..blank }, None));
                continue;
            };
            let outcome = collect(number, calling, admitted.buffers.clone());
            let ended = outcome.map(move |it| {
                (it.unwrap_or(MultiplexedOutcome { too_large: true, ..blank }), Some(admitted))
            });
            let (ended, handle) = abortable(ended.boxed());
            self.running.push(ended);
            self.handles.insert(number, handle);
        }
        request.cancelled.iter().filter_map(|number| self.handles.remove(number)).for_each(|it| it.abort());
        Ok(())
    }

    fn next_message(&mut self) -> MultiplexResponse {
        let (mut outcomes, mut bytes) = (Vec::with_capacity(self.unsent.len()), 0);
        while let Some((outcome, _)) = self.unsent.pop_front_if(|_| bytes < RESPONSE_BYTES) {
            bytes += outcome.encoded_len();
            outcomes.push(outcome);
        }
        MultiplexResponse { outcomes }
    }
}

impl Origin {
    pub(super) fn new(calls: Calls, all: &HeaderMap) -> Origin {
        let inherited = [CONTENT_TYPE, AUTHORIZATION, USER_AGENT, HeaderName::from_static(CALLER_HEADER)];
        let headers =
            inherited.into_iter().filter_map(|name| all.get(&name).map(|value| (name, value.clone())));
        Origin { calls, headers: headers.collect() }
    }

    /// Passes a call to the middleware, unless it needs a stream of its own.
    fn start(&self, call: MultiplexedCall) -> Option<(Calling, Admitted)> {
        let Calls { shared, usage, multiplexed, .. } = &self.calls;
        let _permit = Arc::clone(multiplexed).try_acquire_owned().ok()?;
        let route = routes::find(&call.method).filter(|route| is_repeatable(route.path))?;
        let length = call.request.len();
        let framed = [&[0], &(length as u32).to_be_bytes()[..], &call.request].concat();
        let mut request = Request::new(Full::new(Bytes::from(framed)));
        *request.method_mut() = Method::POST;
        *request.version_mut() = Version::HTTP_2;
        *request.uri_mut() = Uri::from_static(route.path);
        *request.headers_mut() = self.headers_of(call)?;
        self.calls.describe(request.extensions_mut());
        let buffers = Call::begin(usage.clone(), &request);
        buffers.reserve(length).ok()?;
        let progress = Progress::begin(buffers.clone(), shared.limits.local_error_resets);
        Some((progress.track(shared.middleware.clone().call(request)), Admitted { buffers, _permit }))
    }

    fn headers_of(&self, call: MultiplexedCall) -> Option<HeaderMap> {
        let mut headers = self.headers.clone();
        if call.timeout_ms > 0 {
            headers
                .insert(TIMEOUT_HEADER, format!("{}m", call.timeout_ms.min(MAX_TIMEOUT_MS)).try_into().ok()?);
        }
        if !call.traceparent.is_empty() {
            let fits = call.traceparent.len() <= self.calls.shared.limits.header_list_bytes as usize;
            headers
                .insert(TRACEPARENT_HEADER, HeaderValue::try_from(call.traceparent).ok().filter(|_| fits)?);
        }
        Some(headers)
    }
}

/// Waits for all responses of a call. `None` if they are too large or incomplete.
async fn collect(number: u64, calling: Calling, buffers: Arc<Call>) -> Option<MultiplexedOutcome> {
    let Ok(response) = calling.await;
    let (head, mut body) = response.into_parts();
    // A call that fails at once has its status in the headers.
    let (mut trailers, mut data) = (head.headers, Vec::new());
    while let Some(frame) = body.frame().await {
        match frame.ok()?.into_data() {
            Ok(part) if data.len() + part.remaining() > RESPONSE_BYTES => return None,
            Ok(part) => data.extend_from_slice(part.chunk()),
            Err(frame) => trailers = frame.into_trailers().ok()?,
        }
        buffers.reserve(data.len()).ok()?;
    }
    let mut outcome = MultiplexedOutcome { number, ..MultiplexedOutcome::default() };
    if trailers.get(Status::GRPC_STATUS)? != "0" {
        outcome.status = encode_status(&Status::from_header_map(&trailers)?);
    }
    let mut data = Bytes::from(data);
    while let Some([_, length @ ..]) = data.first_chunk::<PREFIX_BYTES>() {
        let end =
            Some(PREFIX_BYTES + u32::from_be_bytes(*length) as usize).filter(|end| *end <= data.len())?;
        outcome.responses.push(data.split_to(end).slice(PREFIX_BYTES..));
    }
    Some(outcome)
}

/// Whether the method can safely be called again if its response turns out to be too large.
fn is_repeatable(path: &str) -> bool {
    path.starts_with("/annals.v1.QueryService/") || path == "/annals.v1.TransactService/Transact"
}
