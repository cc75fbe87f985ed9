//! Which web pages may call the server: CORS, and the checks against cross-site requests and DNS rebinding.
//!
//! CORS only keeps a page from reading a response. A page can still cause a request, and the browser adds a client
//! certificate without being asked. Requests that need no secret from the page are therefore checked by origin too.

use std::net::IpAddr;

use annals_edn::{Code, Error};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HOST, ORIGIN,
};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, StatusCode};
use regex::Regex;

use super::{Head, HttpOptions, Listener, Response};
use crate::auth::Principal;

const ALLOWED_METHODS: &str = "GET, HEAD, POST, PUT, DELETE";
const ALLOWED_HEADERS: &str = "accept, authorization, cache-control, content-type, idempotency-key, \
                               if-none-match, last-event-id, no-return-value, token, traceparent, tracestate";
const EXPOSED_HEADERS: &str = "annals-incarnation, annals-next, annals-position, annals-t, etag, retry-after, www-authenticate, x-request-id";
/// How long a browser may reuse the response to a preflight request.
const PREFLIGHT_SECONDS: &str = "600";

/// The origins that are allowed.
#[derive(Default)]
pub(super) struct Origins {
    /// In lower case and without a default port, as browsers send them.
    listed: Vec<String>,
    patterns: Vec<Regex>,
    allows_any: bool,
}

/// The page that a request was made for.
pub(super) enum Origin {
    /// There is none, or it comes from this server.
    Own,
    Listed(HeaderValue),
    /// It is allowed only by `*`.
    Any,
    Foreign,
}

impl Origins {
    pub(super) fn new(options: &HttpOptions) -> Result<Self, Error> {
        let origins = options.cors_origins.iter().map(|origin| origin.trim());
        let patterns = options.cors_origin_patterns.iter().map(|pattern| whole_match(pattern));
        Ok(Self {
            allows_any: origins.clone().any(|origin| origin == "*"),
            listed: origins.filter(|origin| *origin != "*").map(normalized).collect::<Result<_, _>>()?,
            patterns: patterns.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn classify(&self, head: &Head) -> Origin {
        let Some(value) = head.headers.get(ORIGIN) else { return Origin::Own };
        let Ok(origin) = value.to_str() else { return Origin::Foreign };
        if self.listed.iter().any(|listed| listed == origin)
            || self.patterns.iter().any(|pattern| pattern.is_match(origin))
        {
            Origin::Listed(value.clone())
        } else if is_own(origin, head) {
            Origin::Own
        } else if self.allows_any {
            Origin::Any
        } else {
            Origin::Foreign
        }
    }
}

impl Origin {
    pub(super) fn preflight(&self) -> Result<Response, Error> {
        self.check_allowed()?;
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        response.headers_mut().extend([
            (ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(ALLOWED_METHODS)),
            (ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(ALLOWED_HEADERS)),
            (ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(PREFLIGHT_SECONDS)),
        ]);
        Ok(response)
    }

    /// Fails unless a page of this origin may read responses.
    pub(super) fn check_allowed(&self) -> Result<(), Error> {
        if matches!(self, Self::Foreign) {
            Err(not_allowed("the request's origin is not allowed"))
        } else {
            Ok(())
        }
    }

    /// Fails if a page of this origin may not act as `sender`. `*` does not extend to client certificates.
    pub(super) fn check(&self, sender: &Principal) -> Result<(), Error> {
        match self {
            Self::Any | Self::Foreign if sender.is_certificate() => {
                Err(not_allowed("a client certificate is not accepted from the request's origin"))
            }
            Self::Foreign if sender.is_anonymous() => {
                Err(not_allowed("requests without a credential are not accepted from the request's origin"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn add_headers(&self, headers: &mut HeaderMap) {
        let allowed = match self {
            Self::Listed(origin) => origin.clone(),
            Self::Any => HeaderValue::from_static("*"),
            Self::Own | Self::Foreign => return,
        };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED_HEADERS));
    }
}

/// Fails unless the request names a host that always resolves to a loopback address.
pub(super) fn check_loopback(head: &Head) -> Result<(), Error> {
    let authority = authority(head).and_then(|authority| authority.parse::<Authority>().ok());
    let host = authority.map(|authority| authority.host().to_ascii_lowercase()).unwrap_or_default();
    let (name, address) = (host.trim_end_matches('.'), host.trim_matches(['[', ']']).parse::<IpAddr>());
    if name == "localhost" || name.ends_with(".localhost") || address.is_ok_and(|it| it.is_loopback()) {
        return Ok(());
    }
    let message = "this server has no authentication, so it accepts only requests for a loopback host";
    Err(Error::new(Code::RoleMissing, message)
        .hint("use localhost or 127.0.0.1 in the URL, or turn authentication on"))
}

/// The host and port that the request was sent to.
fn authority(head: &Head) -> Option<&str> {
    head.uri.authority().map(Authority::as_str).or_else(|| head.headers.get(HOST)?.to_str().ok())
}

/// Whether `origin` is the server that the request was sent to. A proxy may terminate TLS for the web listener, so its
/// scheme is unknown.
fn is_own(origin: &str, head: &Head) -> bool {
    let Some(((scheme, theirs), ours)) = origin.split_once("://").zip(authority(head)) else { return false };
    (scheme == "https" || (scheme == "http" && head.listener == Listener::Web))
        && theirs.eq_ignore_ascii_case(without_default_port(scheme, ours))
}

fn without_default_port<'a>(scheme: &str, authority: &'a str) -> &'a str {
    match (scheme, authority.rsplit_once(':')) {
        ("https", Some((host, "443"))) | ("http", Some((host, "80"))) => host,
        _ => authority,
    }
}

fn normalized(origin: &str) -> Result<String, Error> {
    let lower = origin.trim_end_matches('/').to_ascii_lowercase();
    let is_valid = |(scheme, authority): &(&str, &str)| {
        !scheme.is_empty() && !authority.contains(['*', '@']) && authority.parse::<Authority>().is_ok()
    };
    let Some((scheme, authority)) = lower.split_once("://").filter(is_valid) else {
        return Err(Error::new(Code::Config, format!("{origin:?} is not a valid origin"))
            .hint(
                "use a scheme, a host and an optional port, as in https://app.example.com, or \"*\" for all",
            )
            .with("field", "http.cors_origins"));
    };
    Ok(format!("{scheme}://{}", without_default_port(scheme, authority)))
}

fn whole_match(pattern: &str) -> Result<Regex, Error> {
    // The pattern must be valid alone, or its parentheses could close the group that anchors it.
    Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$"))).map_err(|error| {
        Error::new(Code::Config, format!("{pattern:?} is not a valid pattern for origins: {error}"))
            .hint(r"use a regular expression for the whole origin, as in https://[a-z]+\.example\.com")
            .with("field", "http.cors_origin_patterns")
    })
}

fn not_allowed(message: &str) -> Error {
    Error::new(Code::RoleMissing, message).hint("add the origin to http.cors_origins on the peer server")
}
