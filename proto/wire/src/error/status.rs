//! Conversion between [`Error`] and the [`Status`] of tonic.

use std::error::Error as _;

use annals_edn::{Code, Error};
use bytes::Bytes;
use prost::Message;
use tonic::Status;

use super::{
    CANCELLED_BY, ERROR_DOMAIN, ERROR_INFO_URL, ErrorInfo, NOT_A_STATUS, PUSHBACK_TRAILER, REQUEST_ID,
    RpcCode, RpcStatus, foreign, ours, retry_after_ms, rpc_code, to_rpc_status,
};

/// The maximum length of the message header, in which most characters other than letters and digits take three bytes.
const MESSAGE_HEADER_BYTES_MAX: usize = 1536;

/// The gRPC code for an error code. It follows from the kind, except for a few codes that have their own status.
#[must_use]
pub fn grpc_code(code: Code) -> tonic::Code {
    tonic::Code::from_i32(rpc_code(code.kind(), code) as i32)
}

/// Converts an error to a status with details.
#[must_use]
pub fn to_status(error: &Error) -> Status {
    let details = to_rpc_status(error);
    let (code, message) = (tonic::Code::from_i32(details.code), cut_for_header(&details.message));
    let mut status = Status::with_details(code, message, details.encode_to_vec().into());
    if let Some(delay_ms) = retry_after_ms(error) {
        status.metadata_mut().insert(PUSHBACK_TRAILER, delay_ms.into());
    } else if super::is_too_demanding(error) {
        // A negative delay tells the retry policy of a gRPC library not to retry.
        status.metadata_mut().insert(PUSHBACK_TRAILER, (-1_i32).into());
    }
    status
}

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
        return Status::unknown(NOT_A_STATUS);
    };
    Status::with_details(tonic::Code::from_i32(code), message, details)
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
    annals_error(status)
        .unwrap_or_else(|| foreign(rpc_code_of(status), source_chain(status), is_broken(status)))
}

/// The error of a status that an Annals process has created.
fn annals_error(status: &Status) -> Option<Error> {
    RpcStatus::decode(status.details()).ok().and_then(|details| ours(rpc_code_of(status), &details))
}

fn rpc_code_of(status: &Status) -> RpcCode {
    RpcCode::try_from(status.code() as i32).unwrap_or(RpcCode::Unknown)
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
/// applied. A proxy can return any code after it has passed a request on.
#[must_use]
pub fn may_have_acted(status: &Status) -> bool {
    if let Some(error) = annals_error(status) {
        let is_abandoned = error.code() == Code::Cancelled && error.detail(CANCELLED_BY).is_none();
        return is_abandoned || matches!(error.code(), Code::UnknownOutcome | Code::DeadlineExceeded);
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

#[cfg(test)]
mod tests {
    use annals_edn::Span;

    use super::super::*;
    use super::*;

    #[test]
    fn a_request_that_exceeds_a_limit_by_itself_is_marked_as_not_retryable() {
        let marks = |code| {
            let status = to_status(&Error::new(code, "too much"));
            let pushback = status.metadata().get(PUSHBACK_TRAILER).is_some_and(|delay| delay == "-1");
            (pushback, String::from_utf8_lossy(status.details()).contains("retryable"))
        };
        for code in [Code::QueryTooComplex, Code::MemoryBudgetExceeded, Code::MessageTooLarge] {
            assert_eq!(marks(code), (true, true));
        }
        assert_eq!(marks(Code::Overloaded), (false, false));
    }

    #[test]
    fn no_status_of_a_proxy_proves_that_a_request_had_no_effect() {
        assert!((1..=16).all(|code| may_have_acted(&Status::new(code.into(), "from a proxy"))));
        let has_acted = |error| may_have_acted(&to_status(&error));
        assert!(has_acted(Error::new(Code::Cancelled, "")));
        assert!(!has_acted(Error::new(Code::Cancelled, "").with(CANCELLED_BY, "admin")));
        assert!(!has_acted(Error::new(Code::MessageTooLarge, "")));
    }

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
        let status = to_status(&overloaded.clone().with(RETRY_AFTER_MS, 1250));
        let details = RpcStatus::decode(status.details()).unwrap().details;
        assert_eq!(details[2].type_url, RETRY_INFO_URL);
        // 1 s and 250,000,000 ns.
        assert_eq!(details[2].value[..], [0x0a, 7, 0x08, 1, 0x10, 0x80, 0xe5, 0x9a, 0x77]);
        assert_eq!(status.metadata().get(PUSHBACK_TRAILER).unwrap(), "1250");
        assert_eq!(retry_delay(&from_status(&status)), Some(Duration::from_millis(1250)));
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
