//! ETags and cache control for the responses to reads.
//!
//! A response is never `immutable`, because an excision or a revoked right must take effect. By default a cache must
//! revalidate it, which authorizes and resolves the request again but does not run it. `http.cache_max_age_seconds`
//! applies only if the URL determines the response, and is then how long a cache may outlive such a change.
//!
//! Some CDNs ignore `Vary`, so a server clears `http.cache_public` at startup unless
//! `http.cache_key_has_authorization` is set.

use annals_server::Caller;
use annals_server::front_end::{Exchange, Head, Response};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Method, StatusCode};

use super::Shared;
use crate::api::read::Prepared;

/// The caching headers of one response.
pub struct Validator {
    /// `None` if the response must not be stored.
    etag: Option<HeaderValue>,
    cache_control: HeaderValue,
    /// Whether the client already has the response.
    is_current: bool,
}

impl Validator {
    /// `request` is everything that selects the response: the URI, the body and the format. `is_in_url` is true if a
    /// cache can distinguish this request from all others by its URL and the headers in `Vary`.
    #[must_use]
    pub fn new<T>(
        shared: &Shared,
        exchange: &Exchange,
        prepared: &Prepared<'_, T>,
        request: &[&[u8]],
        is_in_url: bool,
    ) -> Validator {
        let head = exchange.head();
        let is_cacheable = head.method == Method::GET || head.method == Method::HEAD;
        let version = is_cacheable.then(|| prepared.version()).flatten();
        let (Some(version), Ok(caller)) = (version, exchange.caller()) else {
            let cache_control = HeaderValue::from_static("no-store");
            return Validator { etag: None, cache_control, is_current: false };
        };
        let etag = etag(&version, request);
        Validator {
            is_current: is_current(head, &etag),
            etag: HeaderValue::try_from(etag).ok(),
            cache_control: cache_control(shared, caller, is_in_url && prepared.is_pinned()),
        }
    }

    /// The response with status 304, if the request's `If-None-Match` has the current ETag.
    #[must_use]
    pub fn not_modified(&self) -> Option<Response> {
        self.is_current.then(|| {
            let mut response = Response::default();
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            self.apply(response)
        })
    }

    /// Adds the headers to a successful response.
    #[must_use]
    pub fn apply(&self, mut response: Response) -> Response {
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, self.cache_control.clone());
        if let Some(etag) = &self.etag {
            headers.insert(ETAG, etag.clone());
        }
        response
    }
}

/// The version of a read already includes its principal.
fn etag(version: &[u8], request: &[&[u8]]) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in [env!("CARGO_PKG_VERSION").as_bytes(), version].iter().chain(request) {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    format!("\"{}\"", URL_SAFE_NO_PAD.encode(&hasher.finalize().as_bytes()[..18]))
}

/// The weak comparison of RFC 9110. A proxy that compresses a response makes its ETag weak.
fn matches(condition: &str, etag: &str) -> bool {
    condition.split(',').map(str::trim).any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == etag)
}

/// Whether the client already has the response with this tag.
pub(super) fn is_current(head: &Head, etag: &str) -> bool {
    let mut conditions =
        head.headers.get_all(IF_NONE_MATCH).into_iter().filter_map(|line| line.to_str().ok());
    conditions.any(|condition| matches(condition, etag))
}

fn cache_control(shared: &Shared, caller: &Caller, url_determines_response: bool) -> HeaderValue {
    let revalidate = HeaderValue::from_static("private, no-cache");
    let seconds = shared.config.cache_max_age_seconds;
    if seconds == 0 || !url_determines_response {
        return revalidate;
    }
    // A shared cache cannot see a client certificate, so it could not keep such callers apart.
    let is_public = shared.config.cache_public && !caller.principal().is_certificate();
    let audience = if is_public { "public" } else { "private" };
    HeaderValue::try_from(format!("{audience}, max-age={seconds}")).unwrap_or(revalidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_can_be_weak_a_list_or_a_wildcard() {
        for condition in [r#""a""#, r#"W/"a""#, r#""b" , W/"a""#, "*"] {
            assert!(matches(condition, r#""a""#), "{condition}");
        }
        for condition in ["", "a", r#""ab""#, r#""*""#] {
            assert!(!matches(condition, r#""a""#), "{condition}");
        }
    }

    #[test]
    fn the_parts_of_a_request_do_not_run_together() {
        assert_ne!(etag(&[0; 16], &[b"ab", b"c"]), etag(&[0; 16], &[b"a", b"bc"]));
    }
}
