//! The tables `[http]`, for the HTTP protocols on both listeners, and `[web]`, for the web listener.

use std::net::SocketAddr;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use annals_server::front_end::{FrontEnds, HttpOptions};
use annals_transport::Settings;
use annals_transport::secrets::shown;
use annals_transport::tls::WebTls;
use serde::Deserialize;

use super::auth::Auth;
use crate::Result;

const MAX_IDLE_SECONDS: u64 = 3600;

/// Cross-origin access and caching.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Http {
    /// The origins whose pages may read responses, such as `https://app.example`, or `*` for all.
    pub cors_origins: Vec<String>,
    /// Regular expressions for further origins. Each must match the whole origin.
    pub cors_origin_patterns: Vec<String>,
    /// How long a cache may reuse a response whose URL fixes the database value, without validating it.
    pub cache_max_age_seconds: u32,
    /// Whether shared caches may store responses. It has no effect without `cache_key_has_authorization`.
    pub cache_public: bool,
    /// Whether all shared caches keep the responses of different credentials apart.
    pub cache_key_has_authorization: bool,
    /// Whether the web listener also serves Datahike's routes without the prefix `/datahike`.
    pub datahike_at_root: bool,
}

/// The listener that serves only HTTP, and never asks for a client certificate.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Web {
    /// The listen address, `host:port`. Without one, there is no web listener.
    pub listen: Option<String>,
    /// Its certificate and any intermediate ones, in PEM format. Without them, it serves plain HTTP.
    pub cert: Option<PathBuf>,
    /// The private key, in PEM format.
    pub key: Option<PathBuf>,
    /// Whether plain HTTP is permitted on an address other than loopback.
    pub allow_plaintext: bool,
    /// Whether it serves the console.
    pub console: bool,
    /// How long a connection that has carried a valid credential waits for a request.
    pub idle_timeout_seconds: u64,
    /// The same for any other connection.
    pub anonymous_idle_timeout_seconds: u64,
}

impl Default for Web {
    fn default() -> Web {
        Web {
            listen: None,
            cert: None,
            key: None,
            allow_plaintext: false,
            console: false,
            idle_timeout_seconds: 75,
            anonymous_idle_timeout_seconds: 5,
        }
    }
}

// The key may be PEM text.
impl std::fmt::Debug for Web {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Web")
            .field("listen", &self.listen)
            .field("cert", &self.cert.as_ref().map(shown))
            .field("key", &self.key.as_ref().map(shown))
            .field("allow_plaintext", &self.allow_plaintext)
            .field("console", &self.console)
            .field("idle_timeout_seconds", &self.idle_timeout_seconds)
            .field("anonymous_idle_timeout_seconds", &self.anonymous_idle_timeout_seconds)
            .finish()
    }
}

impl Http {
    pub(super) fn check(&self, auth: &Auth) -> Result<()> {
        self.cors_origins.iter().try_for_each(|origin| check_origin(origin))?;
        FrontEnds::new(Vec::new(), &self.options(auth)).map(drop).map_err(|error| {
            Error::new(Code::Config, format!("http.cors_origin_patterns: {}", error.message()))
                .with("field", "http.cors_origin_patterns")
                .hint(error.hint_text().unwrap_or_default())
        })
    }

    /// Converts these settings for the transport. Without authentication, any web page could reach a loopback port
    /// through a DNS name of its own, so other host names are then rejected.
    pub(crate) fn options(&self, auth: &Auth) -> HttpOptions {
        HttpOptions {
            cors_origins: self.cors_origins.clone(),
            cors_origin_patterns: self.cors_origin_patterns.clone(),
            loopback_hosts_only: auth.disabled && !auth.allow_remote,
        }
    }
}

/// Rejects what no browser sends as its `origin` header, because it would never match.
fn check_origin(origin: &str) -> Result<()> {
    let invalid = |problem: &str, hint: String| -> Result<()> {
        let message = format!("http.cors_origins: {origin:?} {problem}");
        Err(Error::new(Code::Config, message).with("field", "http.cors_origins").hint(hint))
    };
    if origin == "*" {
        return Ok(());
    }
    if origin.contains('*') {
        let hint = r"use http.cors_origin_patterns, as in 'https://[^.]+\.example\.com'";
        return invalid("contains a wildcard", hint.to_owned());
    }
    let lower = origin.trim().to_ascii_lowercase();
    let (scheme, rest) = lower.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let consists_of = |text: &str, others: &[u8]| {
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte))
    };
    if !consists_of(scheme, b"+-.") || !consists_of(authority, b"-._:[]") {
        let hint =
            "write the scheme, the host and any port, as in https://app.example or http://localhost:5173";
        return invalid("is not an origin", hint.to_owned());
    }
    let without_port = match scheme {
        "http" => authority.strip_suffix(":80"),
        "https" => authority.strip_suffix(":443"),
        _ => None,
    };
    let expected = format!("{scheme}://{}", without_port.unwrap_or(authority));
    let problem = match &rest[authority.len()..] {
        _ if expected == origin => return Ok(()),
        "" if without_port.is_some() => "has the default port, which browsers omit",
        "" => "has capital letters or spaces",
        "/" => "ends with a slash",
        _ => "has a path",
    };
    invalid(problem, format!("write {expected}"))
}

impl Web {
    pub(super) fn resolve_paths(&mut self, settings: &Settings) {
        for (key, file) in [("web.cert", &mut self.cert), ("web.key", &mut self.key)] {
            if let Some(file) = file {
                settings.resolve_path(key, file);
            }
        }
    }

    /// A host name is checked only when it is bound.
    pub(super) fn check(&self, auth: &Auth) -> Result<()> {
        let missing = |set: &str, key: &str, hint: &str| -> Result<()> {
            let message = format!("{set} is set, but {key} is not");
            Err(Error::new(Code::Config, message).with("field", key).hint(hint))
        };
        self.check_idle_timeouts()?;
        let both = "set both for TLS, or neither for plain HTTP";
        match (&self.listen, &self.cert, &self.key) {
            (_, Some(_), None) => missing("web.cert", "web.key", both),
            (_, None, Some(_)) => missing("web.key", "web.cert", both),
            (None, Some(_), _) => {
                missing("web.cert", "web.listen", "set it to an address such as 0.0.0.0:7090")
            }
            (None, ..) if self.console => {
                missing("web.console", "web.listen", "set it to an address such as 127.0.0.1:7090")
            }
            (None, ..) => Ok(()),
            (Some(listen), ..) => match listen.parse::<SocketAddr>() {
                Ok(address) => self.check_listener(address, auth),
                Err(_) => check_address(listen),
            },
        }
    }

    fn check_idle_timeouts(&self) -> Result<()> {
        let idle = self.idle_timeout_seconds;
        let (key, maximum) = if !(1..=MAX_IDLE_SECONDS).contains(&idle) {
            ("web.idle_timeout_seconds", MAX_IDLE_SECONDS.to_string())
        } else if !(1..=idle).contains(&self.anonymous_idle_timeout_seconds) {
            ("web.anonymous_idle_timeout_seconds", format!("web.idle_timeout_seconds, which is {idle}"))
        } else {
            return Ok(());
        };
        Err(Error::new(Code::Config, format!("{key} must be between 1 and {maximum}")).with("field", key))
    }

    /// Rejects plain HTTP and disabled authentication if other hosts can reach `address`, unless they are allowed.
    pub(crate) fn check_listener(&self, address: SocketAddr, auth: &Auth) -> Result<()> {
        if self.cert.is_none() && !self.allow_plaintext && !address.ip().to_canonical().is_loopback() {
            let message =
                format!("web.listen: plain HTTP is not allowed on {}, which is not loopback", address.ip());
            return Err(Error::new(Code::Config, message).with("field", "web.listen").hint(
                "set web.cert and web.key, or web.allow_plaintext=true if a proxy terminates TLS and the network to it \
                 is trusted",
            ));
        }
        auth.check_listener(address)
    }

    /// Loads the certificate, if there is one.
    ///
    /// # Errors
    /// As [`WebTls::load`].
    pub fn tls(&self) -> Result<Option<WebTls>> {
        let files = self.cert.as_deref().zip(self.key.as_deref());
        files.map(|(cert, key)| WebTls::load(cert, key)).transpose()
    }
}

fn check_address(listen: &str) -> Result<()> {
    let is_valid =
        |(host, port): (&str, &str)| !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok();
    if listen.rsplit_once(':').is_some_and(is_valid) {
        return Ok(());
    }
    Err(Error::new(Code::Config, format!("web.listen: {listen:?} is not an address"))
        .with("field", "web.listen")
        .hint("write HOST:PORT, as in 127.0.0.1:7090"))
}
