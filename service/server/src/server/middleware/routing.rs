//! Finds the protocol, the route and the credential of a request.
//!
//! The request decides its protocol, not the path: only a gRPC client understands an error that has the HTTP status
//! 200. Any other request gets an HTTP status, also at the path of a gRPC method.

use std::sync::Arc;

use annals_edn::{Code, Error};
use axum::body::Body;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Request, StatusCode, Version};

use super::authenticate::Presented;
use crate::auth::routes::{self, Access, Protocol, Route};
use crate::front_end::{FrontEnd, FrontEnds, Head, HttpCall, Listener, caught, with_status};

/// A request and what it is for.
pub(super) struct Routed {
    /// Without its credential, so that no service can log it. The headers of an HTTP request are in `http`.
    pub(super) request: Request<Body>,
    pub(super) target: Target,
    pub(super) credential: Presented,
    /// Set unless the request is a gRPC call.
    pub(super) http: Option<Arc<HttpCall>>,
}

/// What a request is for.
pub(super) enum Target {
    Route(&'static Route),
    /// There is no route. Only an authenticated sender learns that.
    Unknown(Error),
    /// The request is rejected, regardless of its sender.
    Rejected(Error),
}

impl Target {
    pub(super) fn route(&self) -> Option<&'static Route> {
        match self {
            Self::Route(route) => Some(route),
            Self::Unknown(_) | Self::Rejected(_) => None,
        }
    }
}

/// Whether `request` is a gRPC call.
pub(crate) fn is_grpc<B>(request: &Request<B>) -> bool {
    request.version() >= Version::HTTP_2 && has_grpc_content_type(request.headers())
}

fn has_grpc_content_type(headers: &HeaderMap) -> bool {
    let suffix = headers.get(CONTENT_TYPE).and_then(|it| it.as_bytes().strip_prefix(b"application/grpc"));
    suffix.is_some_and(|suffix| matches!(suffix.first(), None | Some(b'+' | b';')))
}

pub(super) fn resolve(front_ends: &FrontEnds, mut request: Request<Body>) -> Routed {
    let listener = request.extensions().get::<Listener>().copied().unwrap_or(Listener::Main);
    if is_grpc(&request) {
        let target = grpc_target(request.uri().path(), listener);
        let credential = Presented::header(request.headers_mut().remove(AUTHORIZATION));
        return Routed { request, target, credential, http: None };
    }
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let mut head = Head { method, uri, headers: std::mem::take(request.headers_mut()), listener };
    let (front_end, target) =
        caught(|| http_target(front_ends, &head)).unwrap_or_else(|error| (None, Target::Rejected(error)));
    let own = front_end.map_or(Ok(None), |front_end| caught(|| front_end.credential(&head))?);
    let header = head.headers.remove(AUTHORIZATION);
    let credential = match own {
        Ok(None) => Presented::header(header),
        Ok(Some(credential)) => Presented::Parsed(credential),
        Err(error) => Presented::Malformed(error),
    };
    let http = Some(Arc::new(HttpCall::new(front_ends, head, front_end.cloned())));
    Routed { request, target, credential, http }
}

fn grpc_target(path: &str, listener: Listener) -> Target {
    if listener == Listener::Web {
        let error = Error::new(Code::Unsupported, "the web listener does not serve gRPC");
        return Target::Rejected(error.hint("connect to the server's main port"));
    }
    match routes::find(path).filter(|route| route.protocol == Protocol::Grpc) {
        Some(route) => Target::Route(route),
        None => {
            Target::Unknown(Error::new(Code::Unsupported, format!("unknown service or method {path}")).hint(
                "list the available methods with gRPC reflection; the server may be older than the client",
            ))
        }
    }
}

/// The target of an HTTP request, and the front end that has claimed it.
fn http_target<'a>(front_ends: &'a FrontEnds, head: &Head) -> (Option<&'a Arc<dyn FrontEnd>>, Target) {
    let path = head.uri.path();
    let is_served = |route: &&Route| {
        head.listener == Listener::Main || (route.protocol == Protocol::Http && route.access == Access::Open)
    };
    match routes::find(path).filter(is_served) {
        Some(route) if route.protocol == Protocol::Http => return (None, Target::Route(route)),
        Some(_) => return (None, Target::Unknown(not_grpc(head))),
        None => {}
    }
    let claim = front_ends.all().iter().find_map(|front_end| Some((front_end, front_end.route(head)?)));
    let Some((front_end, route)) = claim else {
        let error = Error::new(Code::Unsupported, format!("unknown path {path}"))
            .hint("the HTTP API is served by peer servers, under /v1");
        return (None, Target::Unknown(with_status(error, StatusCode::NOT_FOUND)));
    };
    let target = match front_ends.check_host(head) {
        Ok(()) => route.map_or_else(Target::Unknown, Target::Route),
        Err(error) => Target::Rejected(error),
    };
    (Some(front_end), target)
}

/// The error for a request at the path of a gRPC method that is not a gRPC call.
fn not_grpc(head: &Head) -> Error {
    let (message, status) = match has_grpc_content_type(&head.headers) {
        true => ("gRPC requires HTTP/2", StatusCode::HTTP_VERSION_NOT_SUPPORTED),
        false => ("gRPC requires the content type application/grpc", StatusCode::UNSUPPORTED_MEDIA_TYPE),
    };
    let error = Error::new(Code::Unsupported, message);
    with_status(error.hint("use a gRPC client, or the HTTP API of a peer server under /v1"), status)
}
