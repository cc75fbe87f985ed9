//! An authorized request, as a front end sees it.

use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::{Code, Error};
use axum::body::Body;
use bytes::Bytes;
use http::header::CONTENT_ENCODING;
use http::{Request, StatusCode};
use http_body::Body as _;
use http_body_util::BodyExt;

use super::websocket::{self, WebSocketService};
use super::{Head, HttpCall, Response, cause, with_status};
use crate::audit::LiveAudit;
use crate::auth::routes::Route;
use crate::auth::{Caller, missing_caller};
use crate::telemetry::audit::Record;

/// A request that is authorized for its route. Its body has not been read.
pub struct Exchange {
    call: Arc<HttpCall>,
    route: &'static Route,
    caller: Option<Caller>,
    /// The mutex only makes the exchange `Sync`. It is never locked.
    body: Mutex<Body>,
    /// The audit record of an unbounded request.
    record: Option<Record>,
}

impl Exchange {
    pub(crate) fn new(call: Arc<HttpCall>, route: &'static Route, mut request: Request<Body>) -> Self {
        let record = request.extensions_mut().remove();
        Self { caller: call.caller(), call, route, body: Mutex::new(request.into_body()), record }
    }

    pub(crate) fn call(&self) -> Arc<HttpCall> {
        self.call.clone()
    }

    pub(crate) fn live_audit(&self) -> LiveAudit {
        LiveAudit::new(self.record.clone())
    }

    /// The response that turns the connection into a WebSocket, which `service` then serves.
    ///
    /// # Errors
    /// [`Code::Unsupported`] on the main port; [`Code::InvalidArgument`] if the request does not ask for the upgrade.
    pub fn accept_websocket(&self, service: Arc<dyn WebSocketService>) -> Result<Response, Error> {
        websocket::accept(self.head().clone(), service)
    }

    /// The request, without the headers that carry credentials.
    #[must_use]
    pub fn head(&self) -> &Arc<Head> {
        &self.call.head
    }

    /// The route that the request is authorized for.
    #[must_use]
    pub fn route(&self) -> &'static Route {
        self.route
    }

    /// Who made the request, and which databases it can access on this route.
    ///
    /// # Errors
    /// [`Code::Unauthenticated`] on an open route.
    pub fn caller(&self) -> Result<&Caller, Error> {
        self.caller.as_ref().ok_or_else(missing_caller)
    }

    /// Authorizes the same principal for another route, for a protocol that names the operation in the body. Metrics,
    /// the span and the audit record then name that route, also if it is denied. The lifetime remains that of the
    /// first route.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if the principal may not use `route`; [`Code::Unauthenticated`] on an open route.
    pub fn reroute(&mut self, route: &'static Route) -> Result<(), Error> {
        self.caller = Some(self.call.reroute(route)?);
        self.route = route;
        Ok(())
    }

    /// Reads the whole body, which is charged to the connection until the call ends. It can be read only once.
    ///
    /// # Errors
    /// [`Code::MessageTooLarge`] beyond `limit` bytes, without reading if `content-length` exceeds it;
    /// [`Code::Unsupported`] (415) for a `content-encoding`; [`Code::DeadlineExceeded`] (408) if the body stalls;
    /// [`Code::Overloaded`] without buffer space; [`Code::Unauthenticated`] on an open route.
    pub async fn body(&mut self, limit: usize) -> Result<Bytes, Error> {
        self.caller()?;
        check_encoding(self.head())?;
        let mut body = std::mem::take(self.body.get_mut().unwrap_or_else(PoisonError::into_inner));
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > limit {
            return Err(too_large(limit).with("seen", announced));
        }
        let mut whole = Vec::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(unreadable)?.into_data() else { continue };
            if whole.len() + data.len() > limit {
                return Err(too_large(limit));
            }
            if whole.is_empty() {
                if body.is_end_stream() {
                    return Ok(data);
                }
                whole.reserve_exact(announced);
            }
            whole.extend_from_slice(&data);
        }
        Ok(whole.into())
    }
}

fn check_encoding(head: &Head) -> Result<(), Error> {
    let mut encodings = head.headers.get_all(CONTENT_ENCODING).iter();
    if encodings.all(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        return Ok(());
    }
    let error = Error::new(Code::Unsupported, "compressed request bodies are not supported")
        .hint("send the body uncompressed, without a content-encoding header");
    Err(with_status(error, StatusCode::UNSUPPORTED_MEDIA_TYPE))
}

fn too_large(limit: usize) -> Error {
    Error::new(Code::MessageTooLarge, format!("the request body exceeds the maximum size of {limit} bytes"))
        .hint("split the request")
        .with("limit", limit)
}

fn unreadable(error: axum::Error) -> Error {
    cause(&error).cloned().unwrap_or_else(|| {
        Error::new(Code::InvalidArgument, "the request body is incomplete, or its framing is invalid")
            .hint("send as many bytes as content-length specifies, or valid chunks")
    })
}
