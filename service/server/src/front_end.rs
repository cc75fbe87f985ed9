//! The interface between the listener and the HTTP protocols that a process serves in addition to gRPC.
//!
//! A [`FrontEnd`] maps requests to routes, serves them, and formats errors. It does not authenticate, authorize, limit
//! or record requests: the server's middleware does, as it does for gRPC. A request has these steps:
//!
//! 1. [`FrontEnd::route`] and [`FrontEnd::credential`] read its [`Head`].
//! 2. The middleware responds to a CORS preflight request, authenticates the sender, and authorizes it for the route.
//! 3. [`FrontEnd::serve`] gets an [`Exchange`], from which it reads the body.
//! 4. An error of any step goes to [`FrontEnd::rejection`], and is sent with the status of [`status_of`]. An error
//!    after the response has begun aborts the transfer.
//! 5. The middleware adds `vary`, `x-request-id`, `x-content-type-options` and the CORS headers, and `cache-control:
//!    no-store` unless the response has that header. It drops the body of a response to `HEAD`.

mod call;
mod errors;
mod exchange;
mod origins;
pub mod websocket;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use annals_edn::Error;
use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use http::{HeaderMap, Method, Uri};

use crate::auth::routes::Route;
use origins::Origins;

pub(crate) use call::HttpCall;
pub use call::REQUEST_ID_HEADER;
pub(crate) use errors::{caught, cause, panicked};
pub use errors::{method_not_allowed, public_details, status_of, with_status};
pub use exchange::Exchange;

/// The response of a front end.
pub type Response = http::Response<Body>;

/// The port that a request arrived on. It is in the extensions of a request, unless it is the main port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// The port that also serves gRPC, and accepts client certificates.
    Main,
    /// The port that serves only front ends and health checks.
    Web,
}

/// A request without its body. It has no `Debug`, because its headers and its query string can contain secrets.
pub struct Head {
    /// The method.
    pub method: Method,
    /// The request target. Over HTTP/2, it includes the authority, and there is usually no `host` header.
    pub uri: Uri,
    /// The headers. Those that carry credentials are removed once [`FrontEnd::credential`] has returned.
    pub headers: HeaderMap,
    /// The port.
    pub listener: Listener,
}

/// A credential that a front end has found in a request.
pub enum Credential {
    /// An access key, a key pair or a JWT.
    Bearer(String),
    /// A request that is signed with the secret of a key pair.
    Signature {
        /// The key of the pair.
        key: String,
        /// Whether the signature matches a secret. It must compare in constant time. It is called for each secret of
        /// the key, and also if the key is unknown.
        verify: Box<dyn Fn(&str) -> bool + Send + Sync>,
    },
}

/// One HTTP protocol.
pub trait FrontEnd: Send + Sync + 'static {
    /// Every route that [`FrontEnd::route`] or [`Exchange::reroute`] can select. [`Route::path`] is the name of the
    /// operation in metrics, traces and the audit log, such as `v1/query`.
    fn routes(&self) -> Vec<&'static Route>;

    /// The route of a request, or `None` if the request is not for this front end. An error, such as for an unknown
    /// path or method, is reported once the sender is authenticated. Front ends are asked in order, after the static
    /// route table.
    fn route(&self, head: &Head) -> Option<Result<&'static Route, Error>>;

    /// The credential in this protocol's own format. `None` selects the usual `authorization: Bearer` header. A client
    /// certificate takes precedence over a signature, but not over a bearer credential.
    ///
    /// # Errors
    /// If the credential is malformed. The error is ignored on an open route, or with a client certificate.
    fn credential(&self, _head: &Head) -> Result<Option<Credential>, Error> {
        Ok(None)
    }

    /// Serves an authorized request. The future and the response body are dropped if the client disconnects, the
    /// deadline passes or the caller's rights change.
    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response, Error>>;

    /// The content type and the body for any error that occurs before the response has begun. The error has the detail
    /// `request_id`.
    fn rejection(&self, head: &Head, error: &Error) -> (&'static str, Vec<u8>);
}

/// Which browsers may call the front ends.
#[derive(Clone, Debug, Default)]
pub struct HttpOptions {
    /// The origins of the pages that may read responses, such as `https://app.example.com`, or `*` for all.
    pub cors_origins: Vec<String>,
    /// Regular expressions for further origins. Each must match the whole origin.
    pub cors_origin_patterns: Vec<String>,
    /// Whether requests must name a loopback host. This protects a server without authentication from DNS rebinding.
    pub loopback_hosts_only: bool,
}

/// The front ends of a server. Clones share them. The default has none.
#[derive(Clone, Default)]
pub struct FrontEnds(Arc<Shared>);

#[derive(Default)]
struct Shared {
    all: Vec<Arc<dyn FrontEnd>>,
    origins: Origins,
    loopback_hosts_only: bool,
}

impl FrontEnds {
    /// Serves `all`, which are asked for a request's route in this order.
    ///
    /// # Errors
    /// [`Code::Config`](annals_edn::Code::Config) if an origin or a pattern is invalid.
    pub fn new(all: Vec<Arc<dyn FrontEnd>>, options: &HttpOptions) -> Result<Self, Error> {
        let origins = Origins::new(options)?;
        Ok(Self(Arc::new(Shared { all, origins, loopback_hosts_only: options.loopback_hosts_only })))
    }

    /// The routes of all front ends.
    #[must_use]
    pub fn routes(&self) -> Vec<&'static Route> {
        self.0.all.iter().flat_map(|front_end| front_end.routes()).collect()
    }

    /// The front ends, in order.
    pub(crate) fn all(&self) -> &[Arc<dyn FrontEnd>] {
        &self.0.all
    }

    /// Fails if the front ends do not serve the host that the request names.
    pub(crate) fn check_host(&self, head: &Head) -> Result<(), Error> {
        if self.0.loopback_hosts_only { origins::check_loopback(head) } else { Ok(()) }
    }
}

/// A streamed response body. An error or a panic aborts the transfer once the earlier data is sent, and is recorded as
/// the outcome of the call. HTTP/1.1 then sends no last chunk, and HTTP/2 resets the stream. A deadline, a change of
/// the caller's rights, a client that stops reading and a drain have the same effect.
pub fn streamed(chunks: impl Stream<Item = Result<Bytes, Error>> + Send + 'static) -> Body {
    let chunks = AssertUnwindSafe(chunks).catch_unwind();
    Body::from_stream(chunks.map(|chunk| chunk.unwrap_or_else(|_| Err(panicked()))))
}
