//! Live streams over a WebSocket at `/v1/live`: the messages of `LiveService.Live`, one per binary message.

use std::future::ready;
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_server::front_end::websocket::{Messages, Renew, WebSocket, WebSocketService};
use annals_server::front_end::{Exchange, FrontEnd, Head, Response, method_not_allowed};
use annals_transport::Role::Reader;
use annals_wire::footprint::MessageType;
use annals_wire::{Message, encode_error, v1};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::Method;

use super::response::problem;
use crate::Result;
use crate::api::Api;
use crate::api::live::{Fragments, LiveInput};
use crate::grpc::TRANSACT_BYTES;
use crate::scheduler::REQUESTS;

const PATH: &str = "/v1/live";
/// The upgrade needs no credential, because a browser cannot send one with it.
static UPGRADE: Route = Route::http("v1/live/upgrade", Access::Open, ScopeRule::Databases, Lifetime::Bounded);
static STREAM: Route =
    Route::http("v1/live", Access::Needs(Reader), ScopeRule::Databases, Lifetime::Unbounded);

/// The front end of live streams.
pub struct Live {
    api: Arc<Api>,
}

impl Live {
    /// Creates the front end.
    #[must_use]
    pub fn new(api: Arc<Api>) -> Live {
        Live { api }
    }
}

impl FrontEnd for Live {
    fn routes(&self) -> Vec<&'static Route> {
        vec![&UPGRADE, &STREAM]
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route>> {
        let route = || if head.method == Method::GET { Ok(&UPGRADE) } else { Err(method_not_allowed("GET")) };
        (head.uri.path() == PATH).then(route)
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response>> {
        Box::pin(ready(exchange.accept_websocket(self)))
    }

    fn rejection(&self, _: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        problem::rejection(error)
    }
}

impl WebSocketService for Live {
    fn route(&self) -> &'static Route {
        &STREAM
    }

    fn max_message_bytes(&self) -> usize {
        TRANSACT_BYTES
    }

    fn credential(&self, first: &Bytes) -> Result<Option<String>> {
        Ok(Some(decode(first.clone())?.token).filter(|token| !token.is_empty()))
    }

    fn serve(&self, WebSocket { caller, messages, renew, audit }: WebSocket) -> Messages {
        let fragments = Fragments::default();
        let (received, opened) = (audit.clone(), fragments.clone());
        let inputs = inputs(messages, renew).inspect_ok(move |input| {
            if let LiveInput::Request(request) = input {
                received.received(request);
                opened.received(request);
            }
        });
        let responses = self.api.live(&caller, inputs).inspect_ok(move |response| audit.responded(response));
        fragments.divide(responses).map_ok(|response| response.encode_to_vec().into()).boxed()
    }

    fn error_message(&self, error: &Error) -> Bytes {
        v1::LiveResponse { error: encode_error(error), ..Default::default() }.encode_to_vec().into()
    }
}

/// For each message, the caller of its token unless it is the first, and then the rest of it unless that is empty.
fn inputs(messages: Messages, renew: Renew) -> impl Stream<Item = Result<LiveInput>> + Send + 'static {
    let renew = Arc::new(renew);
    let of_message = move |(at, message): (usize, Result<Bytes>)| {
        let renew = renew.clone();
        async move {
            let message = message?;
            let footprint = MessageType::named("LiveRequest").map(|of| of.footprint(&message));
            let reservation = REQUESTS.reserve(footprint.unwrap_or_default().peak_bytes()).await?;
            let mut request = decode(message)?;
            drop(reservation);
            let token = std::mem::take(&mut request.token);
            let caller = if at == 0 || token.is_empty() { None } else { Some(renew(token).await?) };
            let request = (request != v1::LiveRequest::default()).then_some(LiveInput::Request(request));
            let inputs = caller.map(LiveInput::Caller).into_iter().chain(request);
            Ok::<_, Error>(stream::iter(inputs.map(Ok::<_, Error>)))
        }
    };
    messages.enumerate().then(of_message).try_flatten()
}

fn decode(message: Bytes) -> Result<v1::LiveRequest> {
    v1::LiveRequest::decode(message).map_err(|error| {
        Error::new(Code::InvalidArgument, format!("the message is not a valid LiveRequest: {error}"))
            .hint("send one annals.v1.LiveRequest per binary message, without a length prefix")
    })
}
