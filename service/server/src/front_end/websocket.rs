//! WebSockets, as a front end sees them.
//!
//! A socket is two requests. The first is the HTTP upgrade, which carries no credential and has an open route. The
//! second begins with the first message and lasts as long as the socket. The middleware authenticates, limits and
//! records it like any other streamed request, with the credential in that message. The origin is checked only
//! then, because a page cannot see why an upgrade has failed.

use std::sync::Arc;

use annals_edn::{Code, Error};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::{Head, Listener, Response};
use crate::audit::LiveAudit;
use crate::auth::Caller;
use crate::auth::routes::Route;

/// The constant that RFC 6455 appends to the client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const KEY_BYTES: usize = 16;

/// Binary messages. An error is the last item.
pub type Messages = BoxStream<'static, Result<Bytes, Error>>;

/// Replaces the credential of a socket, and returns its new caller. It fails with `UNAUTHENTICATED` for an invalid
/// credential or another principal, and with `ACCESS_STALE` for other rights.
pub type Renew = Box<dyn Fn(String) -> BoxFuture<'static, Result<Caller, Error>> + Send + Sync>;

/// A protocol of binary messages.
pub trait WebSocketService: Send + Sync + 'static {
    /// The route that the sender of the first message is authorized for.
    fn route(&self) -> &'static Route;

    /// The maximum size of a message after the first.
    fn max_message_bytes(&self) -> usize;

    /// The bearer credential in the first message, if it has one.
    ///
    /// # Errors
    /// If the message is malformed.
    fn credential(&self, first: &Bytes) -> Result<Option<String>, Error>;

    /// Serves an authorized socket. The result is polled only while the client keeps up. It is dropped if the client
    /// leaves, the caller's rights change or the server drains.
    fn serve(&self, socket: WebSocket) -> Messages;

    /// The last message of a socket that ends with `error`.
    fn error_message(&self, error: &Error) -> Bytes;
}

/// An authorized socket.
pub struct WebSocket {
    /// The sender of the first message.
    pub caller: Caller,
    /// The client's messages, starting with the first.
    pub messages: Messages,
    /// Extends the socket beyond the expiry of its credential.
    pub renew: Renew,
    /// Records the transactions that it carries.
    pub audit: LiveAudit,
}

/// The extension of a response after which the connection becomes a WebSocket.
#[derive(Clone)]
pub(crate) struct Accepted {
    pub(crate) service: Arc<dyn WebSocketService>,
    pub(crate) head: Arc<Head>,
}

/// The response that upgrades the connection of a request.
pub(super) fn accept(head: Arc<Head>, service: Arc<dyn WebSocketService>) -> Result<Response, Error> {
    if head.listener != Listener::Web {
        return Err(Error::new(Code::Unsupported, "only the web listener serves WebSockets")
            .hint("connect to the address in web.listen, or use gRPC on this port"));
    }
    let key = key_of(&head.headers).ok_or_else(|| {
        Error::new(Code::InvalidArgument, "this path requires a WebSocket upgrade over HTTP/1.1")
            .hint("use a WebSocket client; a proxy must use HTTP/1.1 and pass on Upgrade and Connection")
    })?;
    let proof = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX].concat()));
    let mut response = Response::default();
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend([
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (UPGRADE, HeaderValue::from_static("websocket")),
        (SEC_WEBSOCKET_ACCEPT, HeaderValue::try_from(proof).expect("base64 is printable ASCII")),
    ]);
    response.extensions_mut().insert(Accepted { service, head });
    Ok(response)
}

/// The client's key, if the headers are a valid request for an upgrade.
fn key_of(headers: &HeaderMap) -> Option<&[u8]> {
    let lists = |name: HeaderName, wanted: &str| {
        let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
        lines.flat_map(|line| line.split(',')).any(|item| item.trim().eq_ignore_ascii_case(wanted))
    };
    let key = headers.get(SEC_WEBSOCKET_KEY)?.as_bytes();
    let is_valid = lists(CONNECTION, "upgrade")
        && lists(UPGRADE, "websocket")
        && lists(SEC_WEBSOCKET_VERSION, "13")
        && STANDARD.decode(key).is_ok_and(|key| key.len() == KEY_BYTES);
    is_valid.then_some(key)
}
