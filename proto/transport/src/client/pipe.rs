//! Connections to a server in the same process, through memory instead of a socket.

use std::convert::Infallible;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::auth::user_agent;

/// The bytes in flight in each direction. A writer waits once they are reached.
const BUFFER_BYTES: usize = 256 << 10;
/// The HTTP/2 receive window of each stream, in both directions.
pub const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The HTTP/2 receive window of the connection. Streams that nobody reads must not use it up.
pub const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// The way to a server in this process. The server lives as long as a clone of it, or a connection through it.
#[derive(Clone)]
pub struct Pipe(Arc<dyn Fn(DuplexStream) + Send + Sync>);

impl Pipe {
    /// `serve` receives the server's end of each new connection.
    pub fn new(serve: impl Fn(DuplexStream) + Send + Sync + 'static) -> Pipe {
        Pipe(Arc::new(serve))
    }

    /// A channel that connects on the first call. It sends no pings, so it survives a suspended process.
    pub(crate) fn channel(&self) -> Channel {
        let serve = self.0.clone();
        Endpoint::from_static("http://localhost")
            .user_agent(user_agent())
            .expect("it is a valid header value")
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_max_header_list_size(64 << 10)
            .connect_with_connector_lazy(service_fn(move |_| {
                let (client, server) = tokio::io::duplex(BUFFER_BYTES);
                serve(server);
                std::future::ready(Ok::<_, Infallible>(TokioIo::new(client)))
            }))
    }
}
