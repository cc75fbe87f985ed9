//! Classification of failed requests: whether a retry can help, and what the user should check.

use std::time::Duration;

use annals_edn::{Code, Error};

/// Error details that identify failures of a remote location.
const STORE: &str = "store";
const DEADLINE: &str = "deadline";

/// A failed request.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) cause: Cause,
    pub(crate) message: String,
    /// Set if the request was retried for this long.
    pub(super) deadline: Option<Duration>,
}

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cause {
    NotFound,
    /// The object exists, but is in a storage class that cannot be read directly.
    Archived,
    Denied,
    Expired,
    WrongRegion,
    /// The server rejects the request for another reason.
    Rejected,
    /// The client cannot send the request with its settings.
    Settings,
    Certificate,
    /// The server is overloaded, has an internal error, or reports a concurrent write.
    Busy,
    Unreachable,
}

/// Fragments of error messages that are more specific than the HTTP status.
const KNOWN: [(&str, Cause); 12] = [
    ("InvalidObjectState", Cause::Archived),
    ("BlobArchived", Cause::Archived),
    ("BlobBeingRehydrated", Cause::Archived),
    ("ExpiredToken", Cause::Expired),
    ("TokenRefreshRequired", Cause::Expired),
    ("AccessDenied", Cause::Denied),
    ("AuthorizationHeaderMalformed", Cause::WrongRegion),
    ("IllegalLocationConstraint", Cause::WrongRegion),
    ("redirect without LOCATION", Cause::WrongRegion),
    ("<Code>RequestTimeout<", Cause::Busy),
    ("invalid peer certificate", Cause::Certificate),
    ("builder error", Cause::Settings),
];

impl Failure {
    /// A failure with the HTTP status of the response, if there was one.
    pub(crate) fn of(status: Option<u16>, message: String) -> Failure {
        let known = KNOWN.iter().find(|(fragment, _)| message.contains(fragment));
        let cause = match (known, status) {
            (Some((_, cause)), _) => *cause,
            (None, None) => Cause::Unreachable,
            (None, Some(301)) => Cause::WrongRegion,
            (None, Some(401 | 403)) => Cause::Denied,
            (None, Some(408 | 409 | 429 | 500 | 502..)) => Cause::Busy,
            (None, Some(_)) => Cause::Rejected,
        };
        Failure::new(cause, message)
    }

    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Failure {
        Failure { cause, message: message.into(), deadline: None }
    }

    pub(super) fn no_response() -> Failure {
        Failure::new(Cause::Unreachable, "the request timed out")
    }

    pub(super) fn client() -> Failure {
        Failure::new(Cause::Settings, "the HTTP client could not build the request")
    }

    pub(super) fn is_transient(&self) -> bool {
        matches!(self.cause, Cause::Busy | Cause::Unreachable | Cause::Expired)
    }

    /// Whether the request certainly had no effect. Only the message shows that `object_store` has sent it repeatedly.
    #[cfg(feature = "cloud")]
    pub(crate) fn is_clear_rejection(&self) -> bool {
        !matches!(self.cause, Cause::Busy | Cause::Unreachable)
            && !self.message.contains(" retries, max_retries: ")
    }

    pub(super) fn error(&self, code: Code, location: &str, what: &str) -> Error {
        let hint = match self.cause {
            Cause::NotFound => "check that the bucket exists, and check its name and region",
            Cause::Archived => {
                "restore the objects from the archive storage class, and exclude this prefix from lifecycle rules"
            }
            Cause::Denied => {
                "check the credentials and their permissions; readers also need to list the bucket"
            }
            Cause::Expired => "renew the credentials",
            Cause::WrongRegion => "set AWS_REGION to the region of the bucket",
            Cause::Rejected => "check the name, endpoint and settings of the bucket against this response",
            Cause::Settings => "check the endpoint, credentials and options in the environment",
            Cause::Certificate => "for a private CA, set AWS_CA_BUNDLE (S3) or SSL_CERT_FILE",
            Cause::Busy => "the service is overloaded or failing; try again later",
            Cause::Unreachable => "check the endpoint, and that it is reachable from this host",
        };
        let code = if self.cause == Cause::Settings { Code::Config } else { code };
        let message = format!("{location}: {what}: {}", self.message);
        let error = match self.deadline {
            Some(deadline) => Error::new(code, format!("{message} (gave up after {deadline:?})"))
                .with(DEADLINE, format_args!("{deadline:?}")),
            None => Error::new(code, message),
        };
        error.with(STORE, location).hint(hint)
    }
}

#[cfg(feature = "cloud")]
impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        use object_store::Error::{NotFound, NotImplemented, NotSupported};
        let message = causes(&error);
        match error {
            NotFound { .. } => Failure::new(Cause::NotFound, message),
            NotImplemented { .. } | NotSupported { .. } => Failure::new(Cause::Settings, message),
            // The type that holds the status is private to `object_store`.
            _ => {
                let status =
                    message.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)?.parse().ok());
                Failure::of(status, message)
            }
        }
    }
}

#[cfg(feature = "cloud")]
impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Failure {
        let (status, is_redirect) = (error.status().map(|status| status.as_u16()), error.is_redirect());
        // The URL may contain an access token.
        let message = causes(&error.without_url());
        match status {
            Some(404 | 410) => Failure::new(Cause::NotFound, message),
            _ if is_redirect => Failure::new(Cause::Rejected, message),
            status => Failure::of(status, message),
        }
    }
}

/// Whether an error is a failed request, as opposed to a segment that is known to be absent.
pub(crate) fn is_remote(error: &Error) -> bool {
    error.detail(STORE).is_some()
}

/// Whether a request was retried until its deadline, so that further requests would probably only add to the wait.
#[must_use]
pub fn is_outage(error: &Error) -> bool {
    error.detail(DEADLINE).is_some()
}

/// An error and its sources on one line, without repetitions.
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
