//! `annals.v1.MultiplexService`: many short calls on one stream.
//!
//! Each call is a [direct call](crate::server::middleware::direct) of the stream's sender, and counts against the limits
//! of the connection. The calls of a stream end with it.

mod methods;

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_transport::context::TraceParent;
use annals_transport::repoll::{OnWake, Repolled};
use annals_wire::error::encode_status;
use annals_wire::v1::multiplex_service_server::{MultiplexService, MultiplexServiceServer};
use annals_wire::v1::query_service_server::QueryService;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::v1::{MultiplexRequest, MultiplexResponse, MultiplexedCall, MultiplexedOutcome};
use annals_wire::{Message, to_status};
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;
use tonic::{Status, Streaming};

use super::Calls;
use super::request::Call;
use super::response::Progress;
use crate::auth::routes;
use crate::front_end::panicked;
use crate::process::memory::{RequestMemory, with_room_for};
use crate::server::middleware::direct::{Head, Sender};
use crate::server::unreadable_request;
use methods::{Encoded, Methods, Responses, is_carried};

/// The maximum size of a request message of the stream.
const REQUEST_BYTES: usize = 256 << 10;
/// The maximum number of calls in such a message.
const MAX_CALLS: usize = 1024;
/// The maximum size of the responses of one call. No more outcomes are added to a message of this size.
const RESPONSE_BYTES: usize = 128 << 10;
/// After working for this long, a stream sends its outcomes, so that the client works while the other calls run.
const SLICE: Duration = Duration::from_millis(1);
/// With more than two cores, only so many calls of a message run in the task of the stream, and others in their own.
const CALLS_PER_TASK: usize = 4;

/// Adds the service to `routes`, for calls of these two services, whose requests reserve `memory`. It is available only
/// behind a [`Server`](crate::Server).
#[must_use]
pub fn with_multiplexing(
    routes: Routes,
    services: (impl QueryService, impl TransactService),
    memory: &'static RequestMemory,
) -> Routes {
    let service = Multiplexer { methods: Arc::new(services), memory };
    routes.add_service(MultiplexServiceServer::new(service).max_decoding_message_size(REQUEST_BYTES))
}

#[derive(Clone)]
struct Multiplexer {
    methods: Arc<dyn Methods>,
    memory: &'static RequestMemory,
}

/// One stream.
struct Session {
    service: Multiplexer,
    connection: Calls,
    sender: Sender,
    running: FuturesUnordered<Abortable<BoxFuture<'static, Ended>>>,
    /// The calls in `running` that are not cancelled, by number.
    handles: HashMap<u64, AbortHandle>,
    unsent: VecDeque<Ended>,
}

/// An outcome, with its share in the limits of the connection, which it holds until it is sent.
type Ended = (MultiplexedOutcome, Option<(Arc<Call>, OwnedSemaphorePermit)>);

#[tonic::async_trait]
impl MultiplexService for Multiplexer {
    async fn multiplex(
        &self,
        mut request: tonic::Request<Streaming<MultiplexRequest>>,
    ) -> Result<tonic::Response<BoxStream<'static, Result<MultiplexResponse, Status>>>, Status> {
        let extensions = request.extensions_mut();
        let (connection, permit) =
            extensions.remove::<Calls>().zip(extensions.remove()).ok_or_else(|| Status::unimplemented(""))?;
        let (layers, certificate) = (connection.shared.direct.clone(), connection.principal.clone());
        let session = Session {
            service: self.clone(),
            connection,
            sender: Sender { layers, permit, certificate, record: extensions.remove() },
            running: FuturesUnordered::new(),
            handles: HashMap::new(),
            unsent: VecDeque::new(),
        };
        let (responses, queue) = mpsc::channel(1);
        let session = Repolled::new(session.run(request.into_inner(), responses));
        let task = AbortOnDropHandle::new(tokio::spawn(session));
        let failure = task.into_stream().filter_map(|ended| {
            let ended = ended.unwrap_or_else(|_| Err(Error::new(Code::Internal, "the stream failed")));
            std::future::ready(ended.err().map(|error| Err(to_status(&error))))
        });
        let responses = stream::iter([MultiplexResponse::default()]).chain(ReceiverStream::new(queue));
        Ok(tonic::Response::new(responses.map(Ok).chain(failure).boxed()))
    }
}

impl Session {
    /// While the client does not read, no calls start, but the running ones continue. During a drain, new calls are
    /// rejected until the others have ended.
    async fn run(
        mut self,
        requests: Streaming<MultiplexRequest>,
        responses: mpsc::Sender<MultiplexResponse>,
    ) -> Result<(), Error> {
        let mut draining = pin!(OnWake::new(self.connection.shared.readiness.draining().cancelled_owned()));
        let mut requests = OnWake::new(requests);
        let (mut is_open, mut unsent_since) = (true, Instant::now());
        loop {
            let (is_idle, was_empty) = (self.running.is_empty(), self.unsent.is_empty());
            // Calls that have already arrived run first, so that their outcomes share a message.
            let accepts = is_open && (was_empty || responses.capacity() > 0);
            tokio::select! {
                biased;
                Some(ended) = self.running.next() => {
                    self.unsent.extend(ended.inspect(|(outcome, _)| drop(self.handles.remove(&outcome.number))));
                }
                () = &mut draining, if is_open && is_idle => is_open = false,
                request = requests.next(), if accepts => {
                    match request.transpose().map_err(|status| unreadable_request(&status))? {
                        Some(request) => self.accept(request)?,
                        None => is_open = false,
                    }
                }
                Ok(room) = responses.reserve(), if !was_empty => room.send(self.next_message()),
                else => return Ok(()),
            }
            if was_empty {
                unsent_since = Instant::now();
            } else if !self.unsent.is_empty() && unsent_since.elapsed() >= SLICE {
                responses.try_reserve().into_iter().for_each(|room| room.send(self.next_message()));
                tokio::task::yield_now().await;
            }
        }
    }

    fn accept(&mut self, request: MultiplexRequest) -> Result<(), Error> {
        if request.calls.len() > MAX_CALLS {
            let message =
                format!("{} calls exceed the maximum of {MAX_CALLS} per message", request.calls.len());
            return Err(Error::new(Code::InvalidArgument, message).with("limit", MAX_CALLS));
        }
        self.sender.permit.check()?;
        for (at, call) in request.calls.into_iter().enumerate() {
            let number = call.number;
            if self.handles.contains_key(&number) {
                let error = Error::new(Code::InvalidArgument, format!("call {number} is already running"));
                return Err(error.hint("give each call of a stream a different number"));
            }
            let Some(mut ended) = self.start(call) else {
                self.unsent
                    .push_back((MultiplexedOutcome { number, declined: true, ..Default::default() }, None));
                continue;
            };
            if at >= CALLS_PER_TASK && Handle::current().metrics().num_workers() > 2 {
                ended = spawned(number, ended);
            }
            let (ended, handle) = abortable(ended);
            self.running.push(ended);
            self.handles.insert(number, handle);
        }
        request.cancelled.iter().filter_map(|number| self.handles.remove(number)).for_each(|it| it.abort());
        Ok(())
    }

    /// Starts a call, unless it needs a stream of its own.
    fn start(&self, call: MultiplexedCall) -> Option<BoxFuture<'static, Ended>> {
        let Calls { shared, usage, multiplexed, monitor, .. } = &self.connection;
        let MultiplexedCall { number, method, request, timeout_ms, traceparent } = call;
        let permit = Arc::clone(multiplexed).try_acquire_owned().ok()?;
        let route = routes::find(&method).filter(|route| is_carried(route.path))?;
        let buffers = Arc::new(Call::grpc(usage.clone()));
        buffers.reserve(request.len()).ok()?;
        let progress = Progress::begin(buffers.clone(), shared.limits.local_error_resets);
        let timeout = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms.into()));
        let admitted = self.sender.admit(Head { route, parent: TraceParent::parse(&traceparent), timeout });
        let Multiplexer { methods, memory } = self.service.clone();
        // The stream outlives a request to reconnect, so its later calls must not keep the connection open.
        let token = (!monitor.bounded_calls.is_closed()).then(|| monitor.bounded_calls.token());
        Some(Box::pin(async move {
            let _token = token;
            let mut out = Responses { messages: Vec::new(), is_too_large: false, buffers, bytes: 0 };
            let (methods, request, responses) = (&*methods, &request, &mut out);
            let serve = move |extensions| {
                let call = move || methods.call(route.path, Encoded(request.clone(), extensions), responses);
                with_room_for(memory, route.path, request, call)
            };
            let outcome = admitted.run(serve).await;
            let is_sendable = outcome.is_ok() && !out.is_too_large;
            let error = outcome.flatten().err().filter(|_| !out.is_too_large);
            progress.finish(error.as_ref());
            let outcome = MultiplexedOutcome {
                number,
                responses: if is_sendable { out.messages } else { Vec::new() },
                status: error.as_ref().map(encode_status).unwrap_or_default(),
                declined: false,
                too_large: out.is_too_large,
            };
            (outcome, Some((out.buffers, permit)))
        }))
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

/// Runs a call in a task of its own.
fn spawned(number: u64, call: BoxFuture<'static, Ended>) -> BoxFuture<'static, Ended> {
    let failed = move |_| {
        let status = encode_status(&to_status(&panicked()));
        (MultiplexedOutcome { number, status, ..Default::default() }, None)
    };
    AbortOnDropHandle::new(tokio::spawn(call)).map(move |ended| ended.unwrap_or_else(failed)).boxed()
}
