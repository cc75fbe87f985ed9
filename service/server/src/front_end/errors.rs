//! Errors as HTTP statuses and headers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_wire::error::{AS_OF, RECONNECT, RETRYABLE, asks_to_reconnect, is_too_demanding, retry_delay};
use http::header::{ALLOW, CONNECTION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};

/// The detail that overrides the status of an error.
const STATUS: &str = "http:status";
/// The detail that holds the value of the `allow` header.
const ALLOWED_METHODS: &str = "http:allow";
/// The prefixes of details that only describe how an error is sent.
const INTERNAL_PREFIXES: [&str; 2] = ["http:", "grpc-header:"];
/// The retry delay of a temporary rejection that specifies none.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The status of an error: the one given to [`with_status`], or else that of its kind. It is always 400 or higher.
#[must_use]
pub fn status_of(error: &Error) -> StatusCode {
    let given = detail(error, STATUS).and_then(|status| status.parse::<StatusCode>().ok());
    if let Some(status) = given.filter(|status| status.is_client_error() || status.is_server_error()) {
        return status;
    }
    match (error.kind(), error.code()) {
        (_, Code::MessageTooLarge | Code::TransactionTooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        // The server does not wait for a future point in time, so this request must not be retried.
        (_, Code::BasisNotReached) if detail(error, AS_OF).is_some() => StatusCode::BAD_REQUEST,
        (_, Code::Unauthenticated) => StatusCode::UNAUTHORIZED,
        (Kind::Incorrect, _) => StatusCode::BAD_REQUEST,
        (Kind::Forbidden, _) => StatusCode::FORBIDDEN,
        (Kind::NotFound, _) => StatusCode::NOT_FOUND,
        (Kind::Conflict, _) => StatusCode::CONFLICT,
        (Kind::Busy, _) => StatusCode::TOO_MANY_REQUESTS,
        (Kind::Fault, _) => StatusCode::INTERNAL_SERVER_ERROR,
        (Kind::Unsupported, _) => StatusCode::NOT_IMPLEMENTED,
        (Kind::Unavailable, _) => StatusCode::SERVICE_UNAVAILABLE,
        (Kind::Interrupted, _) => StatusCode::GATEWAY_TIMEOUT,
    }
}

/// Overrides the status of `error`, for statuses that no kind has, such as 406 and 415.
#[must_use]
pub fn with_status(error: Error, status: StatusCode) -> Error {
    error.with(STATUS, status.as_u16())
}

/// The error for a known path with the wrong method. `allow` lists the right ones, as in `GET, POST`.
#[must_use]
pub fn method_not_allowed(allow: &str) -> Error {
    let error = Error::new(Code::Unsupported, "this path does not support the request's method")
        .hint(format!("use {allow}"))
        .with(ALLOWED_METHODS, allow);
    with_status(error, StatusCode::METHOD_NOT_ALLOWED)
}

/// The details of `error` that belong in a response body.
pub fn public_details(error: &Error) -> impl Iterator<Item = (&str, &str)> {
    let details = error.details().iter().map(|(name, value)| (&**name, value.as_str()));
    let details = details.chain(is_too_demanding(error).then_some((RETRYABLE, "false")));
    details.filter(|(name, _)| {
        *name != RECONNECT && !INTERNAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Adds the headers that specify how a client should handle `error`.
pub(super) fn add_headers(error: &Error, headers: &mut HeaderMap) {
    if status_of(error) == StatusCode::UNAUTHORIZED {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"annals\""));
    }
    if let Some(allow) = detail(error, ALLOWED_METHODS).and_then(|allow| HeaderValue::from_str(allow).ok()) {
        headers.insert(ALLOW, allow);
    }
    let is_temporary =
        matches!(error.code(), Code::Draining | Code::NotReady | Code::Overloaded | Code::AccessStale);
    if let Some(delay) = retry_delay(error).or(is_temporary.then_some(RETRY_DELAY)) {
        headers.insert(RETRY_AFTER, HeaderValue::from(delay.as_secs_f64().ceil() as u64));
    }
    if asks_to_reconnect(error) || error.code() == Code::Draining {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
}

/// The last detail with this name.
pub(super) fn detail<'a>(error: &'a Error, name: &str) -> Option<&'a str> {
    error.details().iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// The Annals error that ended a body, if it was one.
pub(crate) fn cause(error: &axum::Error) -> Option<&Error> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| (*error).source()).find_map(|error| error.downcast_ref())
}

/// Runs `work`, and converts a panic into an error.
pub(crate) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| panicked())
}

/// Logs a panic, and returns the error for its call.
pub(crate) fn panicked() -> Error {
    tracing::error!("a service panicked");
    Error::new(Code::Internal, "the call failed because of an internal error")
}
