//! Lossless conversion between gRPC statuses and errors.
//!
//! A forwarded error must reach the client as the transactor or the network produced it: clients decide from the exact
//! status whether a request may have taken effect. Most statuses convert to an [`Error`] and back unchanged. For the
//! others (a broken connection, a proxy's response, an error code from a newer release), the error also carries the
//! status's headers as details.

use annals_edn::Error;
use annals_wire::error::PUSHBACK_TRAILER;
use annals_wire::{from_status, to_status};
use tonic::Status;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

/// The prefix of the details that hold the original headers.
const HEADER_PREFIX: &str = "grpc-header:";
/// Headers that every response has, and that the HTTP server sets itself.
const STANDARD_HEADERS: [&str; 3] = ["content-type", "content-length", "date"];

/// Converts a received status to an error from which [`status_of`] restores it.
pub(crate) fn error_of(status: Status) -> Error {
    let error = from_status(&status);
    let converted = to_status(&error);
    let is_restored = |name: &str| {
        STANDARD_HEADERS.contains(&name)
            || (name == PUSHBACK_TRAILER && converted.metadata().contains_key(name))
    };
    let is_lossless = (converted.code(), converted.details()) == (status.code(), status.details())
        && status.metadata().as_ref().keys().all(|name| is_restored(name.as_str()));
    let mut headers = HeaderMap::new();
    if is_lossless || status.add_header(&mut headers).is_err() {
        return error;
    }
    headers.iter().fold(error, |error, (name, value)| {
        error.with(format!("{HEADER_PREFIX}{name}"), String::from_utf8_lossy(value.as_bytes()))
    })
}

/// The status to send for an error: the original one if the error came from [`error_of`].
pub(crate) fn status_of(error: Error) -> Status {
    let header = |(name, value): &(std::borrow::Cow<'static, str>, String)| {
        let name = HeaderName::try_from(name.strip_prefix(HEADER_PREFIX)?).ok()?;
        Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?))
    };
    let headers: HeaderMap = error.details().iter().filter_map(header).collect();
    Status::from_header_map(&headers).unwrap_or_else(|| to_status(&error))
}

#[cfg(test)]
mod tests {
    use annals_edn::{Code, Span};

    use super::*;

    fn headers(status: &Status) -> HeaderMap {
        let mut headers = HeaderMap::new();
        status.add_header(&mut headers).unwrap();
        headers
    }

    #[test]
    fn our_own_errors_need_no_extra_details() {
        for &code in Code::ALL {
            let error = Error::new(code, "a message")
                .at(Span { start: 3, end: 9 })
                .hint("a hint")
                .with("retry_after_ms", 7);
            let received = error_of(to_status(&error));
            assert_eq!(received.details(), error.details());
            assert_eq!(headers(&status_of(received)), headers(&to_status(&error)));
        }
    }

    #[test]
    fn any_other_status_is_restored_exactly() {
        let ours = to_status(&Error::new(Code::CasFailed, "the value differs"));
        let mut newer = ours.details().to_vec();
        let reason = newer.windows(10).position(|bytes| bytes == b"CAS_FAILED").unwrap();
        newer[reason..reason + 3].copy_from_slice(b"NEW");
        let mut with_metadata = ours.clone();
        with_metadata.metadata_mut().insert("retry-pushback-ms", "20".parse().unwrap());
        for status in [
            Status::unknown("transport error: 100% é"),
            Status::internal("protocol error while receiving response with status: 503"),
            Status::failed_precondition(""),
            Status::with_details(ours.code(), ours.message(), newer.into()),
            with_metadata,
        ] {
            let error = error_of(status.clone());
            assert_eq!(error.code(), from_status(&status).code());
            assert_eq!(headers(&status_of(error)), headers(&status));
        }
    }
}
