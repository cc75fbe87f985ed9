//! The request that a WebSocket carries. Its credential is that of the first message, and each frame of its response
//! body is a message.

use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::{Code, Error};
use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{Extensions, Request};

use super::Middleware;
use super::authenticate::{Authenticator, Presented};
use super::routing::{Routed, Target};
use super::trace::Tracing;
use crate::auth::routes::Route;
use crate::front_end::websocket::{Accepted, Messages, Renew, WebSocket, WebSocketService};
use crate::front_end::{Credential, Exchange, FrontEnd, Head, HttpCall, Response, streamed};
use crate::server::registry::Usage;

/// The front end of one socket. No request is routed to it.
struct Adapter {
    service: Arc<dyn WebSocketService>,
    /// Taken when the socket is served.
    messages: Mutex<Option<Messages>>,
    authenticator: Arc<Authenticator>,
    usage: Option<Arc<Usage>>,
}

impl Middleware {
    /// Starts the request of a socket. `extensions` describe its connection. The body of a response with an error
    /// status is the service's error message.
    pub(crate) fn call_websocket(
        &self,
        Accepted { service, head }: Accepted,
        extensions: Extensions,
        credential: Result<Option<String>, Error>,
        messages: Messages,
    ) -> Tracing {
        let target = Target::Route(service.route());
        let adapter = Adapter {
            service,
            messages: Mutex::new(Some(messages)),
            authenticator: self.0.authenticator.clone(),
            usage: extensions.get().cloned(),
        };
        let mut request = Request::new(Body::empty());
        (*request.uri_mut(), *request.extensions_mut()) = (head.uri.clone(), extensions);
        let Head { method, uri, headers, listener } = &*head;
        let head =
            Head { method: method.clone(), uri: uri.clone(), headers: headers.clone(), listener: *listener };
        let call = Arc::new(HttpCall::new(&self.0.front_ends, head, Some(Arc::new(adapter))));
        let credential = match call.check_origin_allowed().and(credential) {
            Ok(Some(bearer)) => Presented::Parsed(Credential::Bearer(bearer)),
            Ok(None) => Presented::NoToken,
            Err(error) => Presented::Malformed(error),
        };
        self.0.outermost.call(Routed { request, target, credential, http: Some(call) })
    }
}

impl Adapter {
    fn respond(&self, exchange: &Exchange) -> Result<Response, Error> {
        let messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner).take();
        let socket = WebSocket {
            caller: exchange.caller()?.clone(),
            messages: messages.ok_or_else(|| Error::new(Code::Internal, "a socket was served twice"))?,
            renew: self.renew(exchange.call()),
            audit: exchange.live_audit(),
        };
        Ok(Response::new(streamed(self.service.serve(socket))))
    }

    fn renew(&self, call: Arc<HttpCall>) -> Renew {
        let (authenticator, usage) = (self.authenticator.clone(), self.usage.clone());
        Box::new(move |bearer| {
            let (authenticator, usage, call) = (authenticator.clone(), usage.clone(), call.clone());
            Box::pin(async move {
                let principal = authenticator.principal_of(&bearer, usage.as_ref()).await;
                principal
                    .and_then(|principal| call.extend(principal))
                    .inspect_err(|error| authenticator.count(error))
            })
        })
    }
}

impl FrontEnd for Adapter {
    fn routes(&self) -> Vec<&'static Route> {
        vec![self.service.route()]
    }

    fn route(&self, _: &Head) -> Option<Result<&'static Route, Error>> {
        None
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response, Error>> {
        Box::pin(ready(self.respond(&exchange)))
    }

    fn rejection(&self, _: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        ("application/octet-stream", self.service.error_message(error).into())
    }
}
