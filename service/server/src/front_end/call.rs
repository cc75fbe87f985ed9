//! The state of one HTTP request that the middleware and the front end share, and the parts of its response that do not
//! depend on the front end.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::Error;
use annals_transport::context::RequestId;
use annals_wire::error::REQUEST_ID;
use axum::body::Body;
use http::header::{
    ACCESS_CONTROL_REQUEST_METHOD, CACHE_CONTROL, CONTENT_TYPE, ORIGIN, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, Method};

use super::origins::Origin;
use super::{FrontEnd, FrontEnds, Head, Response, caught, errors, status_of};
use crate::auth::Principal;
use crate::auth::permit::Permit;
use crate::auth::routes::Route;
use crate::auth::{Caller, missing_caller};

/// The response header that has the request id.
pub const REQUEST_ID_HEADER: &str = "x-request-id";

/// The request headers that can carry a secret, apart from `authorization`.
const SECRET_HEADERS: [&str; 4] = ["token", "x-cognitect-auth", "proxy-authorization", "cookie"];
/// The request headers that select a response. They must be in one line, because some caches read only the last one.
const VARIES: &str = "Authorization, Accept, Origin, Token, Content-Type";

/// A request that is not a gRPC call.
pub(crate) struct HttpCall {
    pub(crate) head: Arc<Head>,
    /// Not set for health checks, metrics, and requests that no front end has claimed.
    pub(crate) front_end: Option<Arc<dyn FrontEnd>>,
    origin: Origin,
    authorization: Mutex<Authorization>,
}

#[derive(Default)]
struct Authorization {
    /// Not set on an open route.
    permit: Option<Permit>,
    /// The route that the front end has selected in place of the first.
    rerouted: Option<&'static Route>,
}

impl HttpCall {
    /// Begins a call whose `authorization` header has been removed.
    pub(crate) fn new(front_ends: &FrontEnds, mut head: Head, front_end: Option<Arc<dyn FrontEnd>>) -> Self {
        for name in SECRET_HEADERS {
            head.headers.remove(name);
        }
        let origin = front_ends.0.origins.classify(&head);
        Self { head: Arc::new(head), front_end, origin, authorization: Mutex::default() }
    }

    /// Whether a browser asks if a page may make a request.
    pub(crate) fn is_preflight(&self) -> bool {
        let Head { method, headers, .. } = &*self.head;
        method == Method::OPTIONS
            && headers.contains_key(ORIGIN)
            && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
    }

    /// The response to a preflight request.
    pub(crate) fn preflight(&self) -> Result<Response, Error> {
        self.origin.preflight()
    }

    /// Fails if a browser may have made the request for a foreign page with the rights of `sender`.
    pub(crate) fn check_origin(&self, sender: &Principal) -> Result<(), Error> {
        self.origin.check(sender)
    }

    /// Fails if the request is for a page that may not read responses. Browsers do not check that for a WebSocket.
    pub(crate) fn check_origin_allowed(&self) -> Result<(), Error> {
        self.origin.check_allowed()
    }

    /// Lets the call continue under another credential of its principal, and returns its new caller.
    pub(crate) fn extend(&self, principal: Arc<Principal>) -> Result<Caller, Error> {
        let mut authorization = self.authorization();
        let permit = authorization.permit.as_mut().ok_or_else(missing_caller)?;
        permit.extend(principal)?;
        Ok(permit.caller().clone())
    }

    /// Lets the call continue while `permit` is valid.
    pub(crate) fn set_permit(&self, permit: Permit) {
        self.authorization().permit = Some(permit);
    }

    /// Fails with the error that the call must end with.
    pub(crate) fn check_permit(&self) -> Result<(), Error> {
        self.authorization().permit.as_mut().map_or(Ok(()), Permit::check)
    }

    /// The route that the front end has selected in place of the first, if any.
    pub(crate) fn rerouted(&self) -> Option<&'static Route> {
        self.authorization().rerouted
    }

    pub(super) fn caller(&self) -> Option<Caller> {
        self.authorization().permit.as_ref().map(|permit| permit.caller().clone())
    }

    pub(super) fn reroute(&self, route: &'static Route) -> Result<Caller, Error> {
        let mut authorization = self.authorization();
        authorization.rerouted = Some(route);
        let permit = authorization.permit.as_mut().ok_or_else(missing_caller)?;
        *permit = permit.rerouted(route)?;
        Ok(permit.caller().clone())
    }

    /// The response that reports `error`, in the format of the front end or else as plain text.
    pub(crate) fn rejection(&self, error: Error, id: Option<RequestId>) -> Response {
        let error = match id.filter(|_| errors::detail(&error, REQUEST_ID).is_none()) {
            Some(id) => error.with(REQUEST_ID, id),
            None => error,
        };
        let format = |front_end: &Arc<dyn FrontEnd>| caught(|| front_end.rejection(&self.head, &error)).ok();
        let (content_type, body) = self.front_end.as_ref().and_then(format).unwrap_or_else(|| plain(&error));
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status_of(&error);
        response.headers_mut().extend(content_type.parse::<HeaderValue>().ok().map(|it| (CONTENT_TYPE, it)));
        errors::add_headers(&error, response.headers_mut());
        response
    }

    /// Adds the headers that every response has.
    pub(crate) fn add_headers(&self, headers: &mut HeaderMap, id: Option<RequestId>) {
        headers.append(VARY, HeaderValue::from_static(VARIES));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        if let Some(id) = id.and_then(|id| HeaderValue::try_from(id.to_string()).ok()) {
            headers.insert(REQUEST_ID_HEADER, id);
        }
        self.origin.add_headers(headers);
    }

    fn authorization(&self) -> MutexGuard<'_, Authorization> {
        self.authorization.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn plain(error: &Error) -> (&'static str, Vec<u8>) {
    let hint = error.hint_text().map(|hint| format!("hint: {hint}\n")).unwrap_or_default();
    ("text/plain; charset=utf-8", format!("{error}\n{hint}").into_bytes())
}
