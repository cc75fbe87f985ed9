//! The innermost layer: calls the service or the front end, and converts tonic's statuses and panics into Annals
//! errors.
//!
//! tonic returns OUT_OF_RANGE for an oversized message and INTERNAL for one that cannot be decoded, and both would look
//! like server faults. A panic in a service becomes INTERNAL instead of a broken stream.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use annals_edn::{Code, Error};
use axum::Router;
use axum::body::Body;
use axum::routing::future::RouteFuture;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request};
use pin_project_lite::pin_project;
use tower::Service;

use crate::auth::routes::Route;
use crate::front_end::{Exchange, HttpCall, Response, caught};
use crate::process::memory::holding;

pin_project! {
    /// The response future of a service or a front end.
    #[project = Projection]
    pub(super) enum Dispatched {
        Service { #[pin] inner: RouteFuture<Infallible> },
        FrontEnd { inner: BoxFuture<'static, Result<Response, Error>> },
    }
}

/// Starts an admitted call.
pub(super) fn dispatch(
    router: &Router,
    request: Request<Body>,
    route: &'static Route,
    http: Option<&Arc<HttpCall>>,
) -> Result<Dispatched, Error> {
    let Some((call, front_end)) = http.and_then(|call| Some((call, call.front_end.clone()?))) else {
        return Ok(Dispatched::Service { inner: router.clone().call(request) });
    };
    let exchange = Exchange::new(call.clone(), route, request);
    Ok(Dispatched::FrontEnd { inner: Box::pin(holding(caught(|| front_end.serve(exchange))?)) })
}

impl Future for Dispatched {
    type Output = Result<Response, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project() {
            Projection::FrontEnd { inner } => caught(|| inner.as_mut().poll(cx))?,
            Projection::Service { inner } => {
                let Ok(response) = ready!(caught(|| inner.poll(cx))?);
                Poll::Ready(foreign_error(response.headers()).map_or(Ok(response), Err))
            }
        }
    }
}

/// The Annals error for a status that tonic produced before the call reached a service.
fn foreign_error(headers: &HeaderMap) -> Option<Error> {
    if !headers.contains_key("grpc-status") || headers.contains_key("grpc-status-details-bin") {
        return None;
    }
    error_of_tonic(&tonic::Status::from_header_map(headers)?)
}

/// The error of a message in a request stream that could not be read.
#[must_use]
pub fn unreadable_request(status: &tonic::Status) -> Error {
    error_of_tonic(status).unwrap_or_else(|| annals_wire::from_status(status))
}

/// The error for a request message that is not of its method's type.
pub(crate) fn undecodable() -> Error {
    Error::new(Code::InvalidArgument, "the request is not a valid protobuf message for this method")
}

fn error_of_tonic(status: &tonic::Status) -> Option<Error> {
    let message = status.message();
    match status.code() {
        tonic::Code::OutOfRange if message.contains("message length too large") => {
            let limit = message.rsplit(": ").next().unwrap_or("unknown");
            Some(
                Error::new(Code::MessageTooLarge, format!("the message exceeds the maximum size of {limit}"))
                    .hint("split the request"),
            )
        }
        tonic::Code::Internal if message.contains("decode Protobuf") => Some(undecodable()),
        tonic::Code::Internal if message.contains("protocol error") || message.contains("Unexpected EOF") => {
            Some(Error::new(Code::InvalidArgument, "the request has invalid gRPC framing"))
        }
        tonic::Code::Unimplemented if message.is_empty() => Some(
            Error::new(Code::Unsupported, "no such service or method")
                .hint("use gRPC reflection to list the available methods"),
        ),
        _ => None,
    }
}
