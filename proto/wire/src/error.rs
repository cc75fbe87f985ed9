//! Conversion between [`Error`] and gRPC statuses.
//!
//! The `grpc-status-details-bin` trailer contains a `google.rpc.Status` with two details. In the
//! `google.rpc.ErrorInfo`, the reason is the error code, the domain is `annals`, and the metadata contains `anomaly`
//! (the kind), `span` (`start..end`), `hint` and the error's own details. The `annals.v1.ErrorDetail` contains the
//! numeric code and the error location. An error with a retry delay also has a `google.rpc.RetryInfo`. Fields are
//! truncated so that all trailers fit in the 8 KiB that gRPC libraries accept.

use std::collections::BTreeMap;
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use bytes::Bytes;
use prost::Message;

use crate::error_location::{self, parse_span};
use crate::outcome::{FINAL, is_final};
use crate::v1;

#[cfg(feature = "grpc")]
mod status;

#[cfg(feature = "grpc")]
pub use status::{
    decode_status, encode_status, from_status, grpc_code, is_broken, may_have_acted, to_status,
    with_request_id,
};

/// The `domain` of the `google.rpc.ErrorInfo` in Annals errors.
pub const ERROR_DOMAIN: &str = "annals";

/// The detail of an error that specifies how many milliseconds to wait before a retry.
pub const RETRY_AFTER_MS: &str = "retry_after_ms";
/// The error detail that names who cancelled a query or a transaction. Clients do not retry an error that has it.
pub const CANCELLED_BY: &str = "cancelled-by";
/// The trailer from which the retry policies of gRPC libraries read that delay.
pub const PUSHBACK_TRAILER: &str = "grpc-retry-pushback-ms";
/// The detail of an error that is specific to the server, so that a new connection to the same endpoint may reach a
/// better one through DNS or a load balancer.
pub const RECONNECT: &str = "reconnect";

/// The detail that is sent as `false` with an error that [`is_too_demanding`].
pub const RETRYABLE: &str = "retryable";

const RETRY_INFO_URL: &str = "type.googleapis.com/google.rpc.RetryInfo";
const ERROR_INFO_URL: &str = "type.googleapis.com/google.rpc.ErrorInfo";
const ERROR_DETAIL_URL: &str = "type.googleapis.com/annals.v1.ErrorDetail";
/// The maximum length of a detail name or a field path.
const NAME_BYTES_MAX: usize = 80;
const MESSAGE_BYTES_MAX: usize = 1024;
const FACT_BYTES_MAX: usize = 320;
const FACTS_MAX: usize = 8;
const NOT_A_STATUS: &str = "the error response is not a valid google.rpc.Status";

/// `google.rpc.Code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum RpcCode {
    Ok = 0,
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

/// `google.rpc.Status`, field numbers as published.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`.
#[derive(Clone, PartialEq, Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// `google.rpc.ErrorInfo`.
#[derive(Clone, PartialEq, Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

/// `google.rpc.RetryInfo`.
#[derive(Clone, PartialEq, Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<prost_types::Duration>,
}

/// The gRPC code for an error code. It follows from the kind, except for a few codes that have their own status.
fn rpc_code(kind: Kind, code: Code) -> RpcCode {
    match (kind, code) {
        (Kind::Unavailable, _) => RpcCode::Unavailable,
        (Kind::Interrupted, Code::DeadlineExceeded) => RpcCode::DeadlineExceeded,
        (Kind::Interrupted, _) => RpcCode::Cancelled,
        (Kind::Incorrect, _) => RpcCode::InvalidArgument,
        (Kind::Forbidden, Code::Unauthenticated) => RpcCode::Unauthenticated,
        (Kind::Forbidden, _) => RpcCode::PermissionDenied,
        (Kind::Unsupported, _) => RpcCode::Unimplemented,
        (Kind::NotFound, _) => RpcCode::NotFound,
        // `Aborted` invites to send the same again.
        (Kind::Conflict, Code::DbExists | Code::UniqueConflict) => RpcCode::AlreadyExists,
        (Kind::Conflict, _) => RpcCode::Aborted,
        (Kind::Fault, Code::DataLoss) => RpcCode::DataLoss,
        (Kind::Fault, _) => RpcCode::Internal,
        (Kind::Busy, _) => RpcCode::ResourceExhausted,
    }
}

/// The gRPC code for an error. The server does not wait for a future point in time, so that error must not be retried.
fn rpc_code_of(error: &Error) -> RpcCode {
    let lies_ahead = error.code() == Code::BasisNotReached && error.detail(AS_OF).is_some();
    if lies_ahead { RpcCode::OutOfRange } else { rpc_code(error.kind(), error.code()) }
}

/// The detail that marks a request for a view of the future.
pub const AS_OF: &str = "as-of";

fn to_rpc_status(error: &Error) -> RpcStatus {
    let code = rpc_code_of(error);
    let message = cut(error.message(), MESSAGE_BYTES_MAX);
    let info = ErrorInfo {
        reason: error.code().as_str().to_owned(),
        domain: ERROR_DOMAIN.to_owned(),
        metadata: metadata(error),
    };
    let info = Any { type_url: ERROR_INFO_URL.to_owned(), value: info.encode_to_vec().into() };
    let detail = Any { type_url: ERROR_DETAIL_URL.to_owned(), value: detail(error).encode_to_vec().into() };
    let details = [info, detail].into_iter().chain(retry_after_ms(error).map(retry_info)).collect();
    RpcStatus { code: code as i32, message: message.to_owned(), details }
}

/// How long the server asks the client to wait before it retries, if the error specifies that.
#[must_use]
pub fn retry_delay(error: &Error) -> Option<Duration> {
    retry_after_ms(error).map(|delay_ms| Duration::from_millis(delay_ms.into()))
}

/// Whether the request exceeds a limit by itself, so that it would fail again although its kind is `busy`.
#[must_use]
pub fn is_too_demanding(error: &Error) -> bool {
    error.kind() == Kind::Busy && !matches!(error.code(), Code::Overloaded | Code::DiskFull)
}

/// Whether the error has the detail [`RECONNECT`].
#[must_use]
pub fn asks_to_reconnect(error: &Error) -> bool {
    error.detail(RECONNECT).is_some()
}

fn retry_after_ms(error: &Error) -> Option<u32> {
    let mut details = error.details().iter();
    details.find(|(name, _)| name == RETRY_AFTER_MS)?.1.parse().ok()
}

fn retry_info(delay_ms: u32) -> Any {
    let info = RetryInfo { retry_delay: Duration::from_millis(delay_ms.into()).try_into().ok() };
    Any { type_url: RETRY_INFO_URL.to_owned(), value: info.encode_to_vec().into() }
}

/// The detail that identifies the request in the server's log and traces.
pub const REQUEST_ID: &str = "request_id";

/// The detail of an error that depends on a state of the database. It has the read token of that state.
pub const READ_TOKEN: &str = "read_token";
/// The detail of a `TX_CONFLICT` with the t of the first transactions that changed what was read, separated by spaces.
pub const CONFLICTS: &str = "conflicts";

/// Encodes an error as a `google.rpc.Status`, for embedding in a response message.
#[must_use]
pub fn encode_error(error: &Error) -> Bytes {
    to_rpc_status(error).encode_to_vec().into()
}

/// Decodes an error that was encoded by [`encode_error`].
#[must_use]
pub fn decode_error(encoded: Bytes) -> Error {
    let Ok(status) = RpcStatus::decode(encoded) else { return Error::new(Code::Unreachable, NOT_A_STATUS) };
    let code = RpcCode::try_from(status.code).unwrap_or(RpcCode::Unknown);
    ours(code, &status).unwrap_or_else(|| foreign(code, status.message, code == RpcCode::Unknown))
}

/// The typed error detail defined by the API.
fn detail(error: &Error) -> v1::ErrorDetail {
    let code = v1::ErrorCode::from_str_name(&format!("ERROR_CODE_{}", error.code().as_str()));
    let place = error_location::of(error)
        .map(|place| v1::SourcePlace { field: cut(&place.field, NAME_BYTES_MAX).to_owned(), ..place });
    v1::ErrorDetail { code: code.unwrap_or_default().into(), place }
}

fn metadata(error: &Error) -> BTreeMap<String, String> {
    let mut facts: BTreeMap<String, String> = error
        .details()
        .iter()
        .filter(|(name, _)| !error_location::is_location(name) && name != READ_TOKEN)
        .take(FACTS_MAX)
        .map(|(name, value)| (name.to_string(), cut(value, FACT_BYTES_MAX).to_owned()))
        .collect();
    facts
        .extend(error.detail(READ_TOKEN).map(|token| (READ_TOKEN.into(), cut(token, NAME_BYTES_MAX).into())));
    facts.extend(is_final(error).then(|| (FINAL.into(), "true".into())));
    facts.insert("anomaly".into(), error.kind().name().into());
    if is_too_demanding(error) {
        facts.insert(RETRYABLE.into(), "false".into());
    }
    if let Some(span) = error.span() {
        facts.insert("span".into(), format!("{}..{}", span.start, span.end));
    }
    if let Some(hint) = error.hint_text() {
        facts.insert("hint".into(), cut(hint, FACT_BYTES_MAX).into());
    }
    facts
}

/// The longest prefix of at most `limit` bytes that ends between characters.
fn cut(text: &str, limit: usize) -> &str {
    &text[..text.floor_char_boundary(limit)]
}

/// Decodes a status created by an Annals process. The message can be longer than the one in the header.
fn ours(code: RpcCode, RpcStatus { message, details, .. }: &RpcStatus) -> Option<Error> {
    let value = |url| details.iter().find(|any| any.type_url == url).map(|any| any.value.clone());
    let info = ErrorInfo::decode(value(ERROR_INFO_URL)?).ok().filter(|info| info.domain == ERROR_DOMAIN)?;
    let error = from_info(code, message, info);
    let detail = value(ERROR_DETAIL_URL).and_then(|value| v1::ErrorDetail::decode(value).ok());
    Some(match detail.and_then(|detail| detail.place) {
        Some(place) => error_location::with(error, &place),
        None => error,
    })
}

fn from_info(code: RpcCode, message: &str, info: ErrorInfo) -> Error {
    let known = Code::from_name(&info.reason);
    let mut error = Error::new(known.unwrap_or_else(|| nearest(code)), message);
    if known.is_none() {
        // The server is of a later release.
        error = error.with("code", &info.reason);
    }
    for (name, value) in info.metadata {
        error = match name.as_str() {
            "anomaly" | RETRYABLE => error,
            "span" => parse_span(&value).map_or(error.clone(), |span| error.at(span)),
            "hint" => error.hint(value),
            _ => error.with(name, value),
        };
    }
    error
}

/// Converts a status that was not created by an Annals process. `chain` is its message with its causes.
fn foreign(code: RpcCode, chain: String, is_broken: bool) -> Error {
    if chain.contains("received fatal alert") || chain.contains("CertificateRequired") {
        return Error::new(
            Code::Unauthenticated,
            format!("the server rejected the client certificate: {chain}"),
        )
        .hint("use a certificate issued for this cluster; check tls.cert and tls.key in the profile");
    }
    if chain.contains("invalid peer certificate") {
        return Error::new(
            Code::Unauthenticated,
            format!("the server's certificate is not trusted: {chain}"),
        )
        .hint(
            "check tls.ca in the profile, and check that the certificate includes the endpoint's host name",
        );
    }
    if code == RpcCode::Cancelled && chain.contains("Timeout expired") {
        return Error::new(Code::DeadlineExceeded, "the request exceeded its deadline");
    }
    Error::new(if is_broken { Code::Unreachable } else { nearest(code) }, chain)
}

fn nearest(code: RpcCode) -> Code {
    match code {
        RpcCode::Unavailable => Code::Unreachable,
        RpcCode::Cancelled => Code::Cancelled,
        RpcCode::DeadlineExceeded => Code::DeadlineExceeded,
        RpcCode::InvalidArgument | RpcCode::FailedPrecondition => Code::InvalidArgument,
        RpcCode::Unauthenticated => Code::Unauthenticated,
        RpcCode::PermissionDenied => Code::RoleMissing,
        RpcCode::Unimplemented => Code::Unsupported,
        RpcCode::NotFound => Code::DbNotFound,
        RpcCode::AlreadyExists => Code::DbExists,
        RpcCode::Aborted => Code::CasFailed,
        RpcCode::ResourceExhausted => Code::Overloaded,
        RpcCode::OutOfRange => Code::MessageTooLarge,
        RpcCode::DataLoss => Code::DataLoss,
        RpcCode::Ok | RpcCode::Unknown | RpcCode::Internal => Code::Internal,
    }
}
