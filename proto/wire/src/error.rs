//! Conversion between [`Error`] and gRPC statuses.
//!
//! The `grpc-status-details-bin` trailer contains a `google.rpc.Status` with two details. In the
//! `google.rpc.ErrorInfo`, the reason is the error code, the domain is `annals`, and the metadata contains `anomaly`
//! (the kind), `span` (`start..end`), `hint` and the error's own details. The `annals.v1.ErrorDetail` contains the
//! numeric code and the error location. An error with a retry delay also has a `google.rpc.RetryInfo`. Fields are
//! truncated so that all trailers fit in the 8 KiB that gRPC libraries accept.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use bytes::Bytes;
use prost::Message;
use tonic::Status;

use crate::error_location::{self, parse_span};
use crate::v1;

/// The `domain` of the `google.rpc.ErrorInfo` in Annals errors.
pub const ERROR_DOMAIN: &str = "annals";

/// The detail of an error that specifies how many milliseconds to wait before a retry.
pub const RETRY_AFTER_MS: &str = "retry_after_ms";
/// The trailer from which the retry policies of gRPC libraries read that delay.
pub const PUSHBACK_TRAILER: &str = "grpc-retry-pushback-ms";
/// The detail of an error that is specific to the server, so that a new connection to the same endpoint may reach a
/// better one through DNS or a load balancer.
pub const RECONNECT: &str = "reconnect";

/// The name of [`RETRY_AFTER_MS`] in errors that predate it.
const RETRY_AFTER_MS_ALIAS: &str = "retry-after-ms";
const RETRY_INFO_URL: &str = "type.googleapis.com/google.rpc.RetryInfo";
const ERROR_INFO_URL: &str = "type.googleapis.com/google.rpc.ErrorInfo";
const ERROR_DETAIL_URL: &str = "type.googleapis.com/annals.v1.ErrorDetail";
/// The maximum length of a detail name or a field path.
const NAME_BYTES_MAX: usize = 80;
const MESSAGE_BYTES_MAX: usize = 1024;
/// The maximum length of the message header, in which most characters other than letters and digits take three bytes.
const MESSAGE_HEADER_BYTES_MAX: usize = 1536;
const FACT_BYTES_MAX: usize = 320;
const FACTS_MAX: usize = 8;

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
#[must_use]
pub fn grpc_code(code: Code) -> tonic::Code {
    match (code.kind(), code) {
        (Kind::Unavailable, _) => tonic::Code::Unavailable,
        (Kind::Interrupted, Code::DeadlineExceeded) => tonic::Code::DeadlineExceeded,
        (Kind::Interrupted, _) => tonic::Code::Cancelled,
        (Kind::Incorrect, _) => tonic::Code::InvalidArgument,
        (Kind::Forbidden, Code::Unauthenticated) => tonic::Code::Unauthenticated,
        (Kind::Forbidden, _) => tonic::Code::PermissionDenied,
        (Kind::Unsupported, _) => tonic::Code::Unimplemented,
        (Kind::NotFound, _) => tonic::Code::NotFound,
        // `Aborted` invites to send the same again.
        (Kind::Conflict, Code::DbExists | Code::UniqueConflict) => tonic::Code::AlreadyExists,
        (Kind::Conflict, _) => tonic::Code::Aborted,
        (Kind::Fault, Code::DataLoss) => tonic::Code::DataLoss,
        (Kind::Fault, _) => tonic::Code::Internal,
        (Kind::Busy, _) => tonic::Code::ResourceExhausted,
    }
}

/// The gRPC code for an error. The server does not wait for a future point in time, so that error must not be retried.
fn grpc_code_of(error: &Error) -> tonic::Code {
    let lies_ahead =
        error.code() == Code::BasisNotReached && error.details().iter().any(|(name, _)| name == AS_OF);
    if lies_ahead { tonic::Code::OutOfRange } else { grpc_code(error.code()) }
}

/// The detail that marks a request for a view of the future.
pub const AS_OF: &str = "as-of";

/// Converts an error to a status with details.
#[must_use]
pub fn to_status(error: &Error) -> Status {
    let code = grpc_code_of(error);
    let message = cut(error.message(), MESSAGE_BYTES_MAX);
    let info = ErrorInfo {
        reason: error.code().as_str().to_owned(),
        domain: ERROR_DOMAIN.to_owned(),
        metadata: metadata(error),
    };
    let info = Any { type_url: ERROR_INFO_URL.to_owned(), value: info.encode_to_vec().into() };
    let detail = Any { type_url: ERROR_DETAIL_URL.to_owned(), value: detail(error).encode_to_vec().into() };
    let delay_ms = retry_after_ms(error);
    let details = [info, detail].into_iter().chain(delay_ms.map(retry_info)).collect();
    let details = RpcStatus { code: code as i32, message: message.to_owned(), details };
    let mut status = Status::with_details(code, cut_for_header(message), details.encode_to_vec().into());
    if let Some(delay_ms) = delay_ms {
        status.metadata_mut().insert(PUSHBACK_TRAILER, delay_ms.into());
    }
    status
}

/// How long the server asks the client to wait before it retries, if the error specifies that.
#[must_use]
pub fn retry_delay(error: &Error) -> Option<Duration> {
    retry_after_ms(error).map(|delay_ms| Duration::from_millis(delay_ms.into()))
}

/// Whether the error has the detail [`RECONNECT`].
#[must_use]
pub fn asks_to_reconnect(error: &Error) -> bool {
    error.details().iter().any(|(name, _)| name == RECONNECT)
}

fn retry_after_ms(error: &Error) -> Option<u32> {
    let mut details = error.details().iter();
    details.find(|(name, _)| name == RETRY_AFTER_MS || name == RETRY_AFTER_MS_ALIAS)?.1.parse().ok()
}

fn retry_info(delay_ms: u32) -> Any {
    let info = RetryInfo { retry_delay: Duration::from_millis(delay_ms.into()).try_into().ok() };
    Any { type_url: RETRY_INFO_URL.to_owned(), value: info.encode_to_vec().into() }
}

/// The detail that identifies the request in the server's log and traces.
pub const REQUEST_ID: &str = "request_id";

/// Sets the [`REQUEST_ID`] of an Annals status, and preserves everything else, including details of a newer release.
/// Any other status is returned unchanged.
#[must_use]
pub fn with_request_id(status: Status, id: impl std::fmt::Display) -> Status {
    let details = || {
        let mut details = RpcStatus::decode(status.details()).ok()?;
        let any = details.details.iter_mut().find(|any| any.type_url == ERROR_INFO_URL)?;
        let mut info =
            ErrorInfo::decode(any.value.clone()).ok().filter(|info| info.domain == ERROR_DOMAIN)?;
        info.metadata.insert(REQUEST_ID.to_owned(), id.to_string());
        any.value = info.encode_to_vec().into();
        Some(Bytes::from(details.encode_to_vec()))
    };
    let Some(details) = details() else { return status };
    Status::with_details_and_metadata(status.code(), status.message(), details, status.metadata().clone())
}

/// Encodes a status as the `google.rpc.Status` in its details, for embedding in a response message.
#[must_use]
pub fn encode_status(status: &Status) -> Bytes {
    if !status.details().is_empty() {
        return Bytes::copy_from_slice(status.details());
    }
    let (code, message) = (status.code() as i32, status.message().to_owned());
    RpcStatus { code, message, details: Vec::new() }.encode_to_vec().into()
}

/// Decodes a status that was encoded by [`encode_status`].
#[must_use]
pub fn decode_status(details: Bytes) -> Status {
    let Ok(RpcStatus { code, message, .. }) = RpcStatus::decode(details.clone()) else {
        return Status::unknown("the error response is not a valid google.rpc.Status");
    };
    Status::with_details(tonic::Code::from_i32(code), message, details)
}

/// Encodes an error as a `google.rpc.Status`, for embedding in a response message.
#[must_use]
pub fn encode_error(error: &Error) -> Bytes {
    encode_status(&to_status(error))
}

/// Decodes an error that was encoded by [`encode_error`].
#[must_use]
pub fn decode_error(encoded: Bytes) -> Error {
    from_status(&decode_status(encoded))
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
        .filter(|(name, _)| !error_location::is_location(name))
        .take(FACTS_MAX)
        .map(|(name, value)| (name.to_string(), cut(value, FACT_BYTES_MAX).to_owned()))
        .collect();
    facts.insert("anomaly".into(), error.kind().name().into());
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

/// The longest prefix that fits its header.
fn cut_for_header(text: &str) -> &str {
    let mut bytes = 0;
    let too_long = |(_, c): &(usize, char)| {
        bytes += if c.is_ascii_alphanumeric() { 1 } else { 3 * c.len_utf8() };
        bytes > MESSAGE_HEADER_BYTES_MAX
    };
    text.char_indices().find(too_long).map_or(text, |(end, _)| &text[..end])
}

/// Converts a status to an error. An Annals status yields the original error. A status from another source, such as a
/// proxy or the transport, is mapped to the closest code.
#[must_use]
pub fn from_status(status: &Status) -> Error {
    ours(status).unwrap_or_else(|| foreign(status))
}

/// Decodes a status created by an Annals process. The message can be longer than the one in the header.
fn ours(status: &Status) -> Option<Error> {
    let RpcStatus { message, details, .. } = RpcStatus::decode(status.details()).ok()?;
    let value = |url| details.iter().find(|any| any.type_url == url).map(|any| any.value.clone());
    let info = ErrorInfo::decode(value(ERROR_INFO_URL)?).ok().filter(|info| info.domain == ERROR_DOMAIN)?;
    let error = from_info(status.code(), &message, info);
    let detail = value(ERROR_DETAIL_URL).and_then(|value| v1::ErrorDetail::decode(value).ok());
    Some(match detail.and_then(|detail| detail.place) {
        Some(place) => error_location::with(error, &place),
        None => error,
    })
}

fn from_info(code: tonic::Code, message: &str, info: ErrorInfo) -> Error {
    let known = Code::from_name(&info.reason);
    let mut error = Error::new(known.unwrap_or_else(|| nearest(code)), message);
    if known.is_none() {
        error = error.with("code", &info.reason);
    }
    for (name, value) in info.metadata {
        error = match name.as_str() {
            "anomaly" => error,
            "span" => parse_span(&value).map_or(error.clone(), |span| error.at(span)),
            "hint" => error.hint(value),
            _ => error.with(name, value),
        };
    }
    error
}

/// Whether the connection failed or could not be established, so that no server responded. The same request can then be
/// retried elsewhere or later.
///
/// A status with a source error was created locally, whatever its code, which the transport uses for the reason of a
/// GOAWAY or a reset. Annals processes never return `UNKNOWN`, so that code indicates a connection that closed before
/// the call.
#[must_use]
pub fn is_broken(status: &Status) -> bool {
    status.code() == tonic::Code::Unknown || status.source().is_some() || is_of_a_balancer(status)
}

/// Whether the status comes from a load balancer that lost its backend, and either returned an HTML page or truncated
/// the response. tonic reports both as a malformed message, and distinguishes them only in the message text.
fn is_of_a_balancer(status: &Status) -> bool {
    const SIGNS: [&str; 4] = ["with status: 502", "with status: 503", "with status: 504", "Unexpected EOF"];
    status.code() == tonic::Code::Internal
        && status.details().is_empty()
        && SIGNS.iter().any(|sign| status.message().contains(sign))
}

/// Whether the request may have taken effect despite this status: it was sent, and no server reported that it was not
/// applied.
#[must_use]
pub fn may_have_acted(status: &Status) -> bool {
    if !is_broken(status) {
        return matches!(from_status(status).code(), Code::UnknownOutcome | Code::DeadlineExceeded);
    }
    let mut cause = status.source();
    while let Some(error) = cause {
        let system = error.downcast_ref::<std::io::Error>();
        if system.is_some_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused) {
            return false;
        }
        cause = error.source();
    }
    true
}

/// Converts a status that was not created by an Annals process.
fn foreign(status: &Status) -> Error {
    let chain = source_chain(status);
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
    if status.code() == tonic::Code::Cancelled && chain.contains("Timeout expired") {
        return Error::new(Code::DeadlineExceeded, "the request exceeded its deadline");
    }
    let code = if is_broken(status) { Code::Unreachable } else { nearest(status.code()) };
    Error::new(code, if chain.is_empty() { status.message().to_owned() } else { chain })
}

/// Joins the message and its distinct causes with colons.
fn source_chain(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        let part = error.to_string();
        if !text.contains(&part) {
            if !text.is_empty() {
                text.push_str(": ");
            }
            text.push_str(&part);
        }
        source = error.source();
    }
    text
}

fn nearest(code: tonic::Code) -> Code {
    match code {
        tonic::Code::Unavailable => Code::Unreachable,
        tonic::Code::Cancelled => Code::Cancelled,
        tonic::Code::DeadlineExceeded => Code::DeadlineExceeded,
        tonic::Code::InvalidArgument | tonic::Code::FailedPrecondition => Code::InvalidArgument,
        tonic::Code::Unauthenticated => Code::Unauthenticated,
        tonic::Code::PermissionDenied => Code::RoleMissing,
        tonic::Code::Unimplemented => Code::Unsupported,
        tonic::Code::NotFound => Code::DbNotFound,
        tonic::Code::AlreadyExists => Code::DbExists,
        tonic::Code::Aborted => Code::CasFailed,
        tonic::Code::ResourceExhausted => Code::Overloaded,
        tonic::Code::OutOfRange => Code::MessageTooLarge,
        tonic::Code::DataLoss => Code::DataLoss,
        tonic::Code::Ok | tonic::Code::Unknown | tonic::Code::Internal => Code::Internal,
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::Span;

    use super::*;

    #[test]
    fn the_page_of_a_balancer_is_no_answer() {
        let said = "protocol error: invalid compression flag: 60 while receiving response with status: 503 Service Unavailable";
        assert!(is_broken(&Status::internal(said)));
        assert_eq!(from_status(&Status::internal(said)).code(), Code::Unreachable);
        assert!(!is_broken(&to_status(&Error::new(Code::Internal, said))));
    }

    #[test]
    fn every_code_comes_back_as_it_was() {
        for &code in Code::ALL {
            assert_ne!(detail(&Error::new(code, "")).code, 0, "{code:?} is not in the contract");
            let error = Error::new(code, "unknown attribute :a/b")
                .at(Span { start: 3, end: 9 })
                .hint("declare it")
                .with("attribute", ":a/b");
            let error = error_location::in_field(error, "args[0]", Some("012345678 :a/b"));
            let back = from_status(&to_status(&error));
            assert_eq!(format!("{back:?}"), format!("{error:?}"));
            let back = from_status(&decode_status(encode_status(&to_status(&error))));
            assert_eq!(format!("{back:?}"), format!("{error:?}"));
        }
        let foreign = decode_status(encode_status(&Status::deadline_exceeded("late")));
        assert_eq!((foreign.code(), foreign.message()), (tonic::Code::DeadlineExceeded, "late"));
    }

    #[test]
    fn a_retry_delay_arrives_as_retry_info_and_as_pushback() {
        let overloaded = Error::new(Code::Overloaded, "busy");
        for name in [RETRY_AFTER_MS, RETRY_AFTER_MS_ALIAS] {
            let status = to_status(&overloaded.clone().with(name, 1250));
            let details = RpcStatus::decode(status.details()).unwrap().details;
            assert_eq!(details[2].type_url, RETRY_INFO_URL);
            // 1 s and 250,000,000 ns.
            assert_eq!(details[2].value[..], [0x0a, 7, 0x08, 1, 0x10, 0x80, 0xe5, 0x9a, 0x77]);
            assert_eq!(status.metadata().get(PUSHBACK_TRAILER).unwrap(), "1250");
            assert_eq!(retry_delay(&from_status(&status)), Some(Duration::from_millis(1250)));
        }
        let status = to_status(&overloaded.with(RETRY_AFTER_MS, "soon"));
        assert_eq!(RpcStatus::decode(status.details()).unwrap().details.len(), 2);
        assert!(status.metadata().is_empty());
    }

    #[test]
    fn the_kind_decides_the_status() {
        let cases = [
            (Code::NotLeader, tonic::Code::Unavailable),
            (Code::Cancelled, tonic::Code::Cancelled),
            (Code::DeadlineExceeded, tonic::Code::DeadlineExceeded),
            (Code::InvalidQuery, tonic::Code::InvalidArgument),
            (Code::RoleMissing, tonic::Code::PermissionDenied),
            (Code::Unauthenticated, tonic::Code::Unauthenticated),
            (Code::Unsupported, tonic::Code::Unimplemented),
            (Code::DbNotFound, tonic::Code::NotFound),
            (Code::CasFailed, tonic::Code::Aborted),
            (Code::DbExists, tonic::Code::AlreadyExists),
            (Code::UniqueConflict, tonic::Code::AlreadyExists),
            (Code::Internal, tonic::Code::Internal),
            (Code::DataLoss, tonic::Code::DataLoss),
            (Code::Overloaded, tonic::Code::ResourceExhausted),
        ];
        for (code, expected) in cases {
            assert_eq!(grpc_code(code), expected, "{code:?}");
        }
    }

    #[test]
    fn a_connection_that_ended_before_the_call_answered_nothing() {
        let status = Status::unknown("Service was not ready: transport error");
        assert!(is_broken(&status));
        assert_eq!(from_status(&status).code(), Code::Unreachable);
        let defect = to_status(&Error::new(Code::Internal, "a defect"));
        assert!(!is_broken(&defect) && !is_broken(&Status::cancelled("by the caller")));
    }

    #[test]
    fn a_huge_error_fits_into_the_trailers_that_clients_take() {
        for text in ["é", "x", "{\"a\" 1} "] {
            let mut error = Error::new(Code::InvalidQuery, text.repeat(100_000)).hint(text.repeat(10_000));
            for n in 0..100 {
                error = error.with(format!("attribute-{n}"), text.repeat(10_000));
            }
            error = error_location::in_field(error, text.repeat(10_000), None);
            let status = to_status(&error);
            let (parts, ()) = status.clone().into_http::<()>().into_parts();
            let bytes: usize =
                parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
            assert!(bytes < (8 << 10) - 512, "{bytes} bytes of {text}");
            let back = from_status(&status);
            assert_eq!((back.code(), back.message().len()), (Code::InvalidQuery, MESSAGE_BYTES_MAX));
        }
    }

    #[test]
    fn a_connection_that_was_told_to_go_away_answered_nothing() {
        for code in [tonic::Code::Internal, tonic::Code::ResourceExhausted, tonic::Code::Cancelled] {
            let mut status = Status::new(code, "h2 protocol error");
            assert!(!is_broken(&status));
            status.set_source(std::sync::Arc::new(std::io::Error::other("GOAWAY")));
            assert!(is_broken(&status));
            assert_eq!(from_status(&status).code(), Code::Unreachable);
        }
    }

    #[test]
    fn a_code_of_a_newer_version_keeps_its_kind_and_name() {
        let info =
            ErrorInfo { reason: "NEWER".into(), domain: ERROR_DOMAIN.into(), metadata: BTreeMap::new() };
        let any = Any { type_url: ERROR_INFO_URL.into(), value: info.encode_to_vec().into() };
        let details = RpcStatus { code: 14, message: String::new(), details: vec![any] };
        let status = Status::with_details(tonic::Code::Unavailable, "later", details.encode_to_vec().into());
        let error = from_status(&status);
        assert_eq!(error.kind(), Kind::Unavailable);
        assert_eq!(error.details(), [("code".into(), "NEWER".to_owned())]);
    }
}
