//! The limits of a listener. tonic's defaults leave several of them disabled.

use std::time::Duration;

/// The maximum number of client connections.
const CONNECTIONS: usize = 10_000;
/// The default maximum size of the request and response buffers of all clients together.
pub(super) const BUFFER_BYTES: usize = 256 << 20;
/// The maximum number of concurrent calls on one connection.
const CALLS_PER_CONNECTION: u32 = 128;

/// The limits of a listener. Each has its unit in its name or type.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The maximum number of established connections. Beyond it, the principal that holds the most loses one.
    pub connections: usize,
    /// The number of unfinished handshakes that always fit. Beyond it, slow ones are closed early.
    pub handshakes: usize,
    /// The time allowed from accept to the end of the TLS handshake and the HTTP/2 preface.
    pub handshake_timeout: Duration,
    /// The time allowed for reading the headers of an HTTP/1 request.
    pub header_read_timeout: Duration,
    /// The maximum number of concurrent calls on one connection.
    pub streams_per_connection: u32,
    /// How many streams may end in a client error, or in an immediate reset, before the connection is closed.
    pub local_error_resets: usize,
    /// The maximum number of streams that the client has reset before the server accepted them.
    pub pending_accept_resets: usize,
    /// The maximum size of a request's headers.
    pub header_list_bytes: u32,
    /// The size of each stream's send buffer.
    pub send_buffer_bytes: usize,
    /// The HTTP/2 receive window of each stream.
    pub stream_window_bytes: u32,
    /// The HTTP/2 receive window of the connection.
    pub connection_window_bytes: u32,
    /// The interval between pings on an idle connection.
    pub keepalive_interval: Duration,
    /// The time allowed for the response to a ping.
    pub keepalive_timeout: Duration,
    /// The age, with 10% jitter, at which the client is asked to reconnect, so that load is rebalanced.
    pub connection_age: Option<Duration>,
    /// The time from that request until the connection is closed. Calls with a maximum timeout still finish.
    pub connection_age_grace: Duration,
    /// A stream is terminated when its client has not read from it, or continued its request, for this long.
    pub stream_stall_timeout: Duration,
    /// The maximum timeout of a call, and the default for calls that set none.
    pub call_timeout_max: Duration,
}

impl Limits {
    /// The limits for a port that serves clients.
    #[must_use]
    pub fn clients() -> Self {
        Self {
            connections: CONNECTIONS,
            handshakes: 256,
            handshake_timeout: Duration::from_secs(5),
            header_read_timeout: Duration::from_secs(5),
            streams_per_connection: CALLS_PER_CONNECTION,
            local_error_resets: 1024,
            pending_accept_resets: 20,
            header_list_bytes: 16 << 10,
            send_buffer_bytes: 400 << 10,
            stream_window_bytes: 1 << 20,
            connection_window_bytes: 4 << 20,
            keepalive_interval: Duration::from_secs(30),
            keepalive_timeout: Duration::from_secs(10),
            connection_age: Some(Duration::from_secs(30 * 60)),
            connection_age_grace: Duration::from_secs(60),
            stream_stall_timeout: Duration::from_secs(30),
            call_timeout_max: Duration::from_secs(3600),
        }
    }

    /// The limits for a port that serves nodes, where replication traffic must not trigger the abuse protections.
    #[must_use]
    pub fn nodes() -> Self {
        Self {
            streams_per_connection: 1024,
            pending_accept_resets: 1024,
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 16 << 20,
            connection_age: None,
            ..Self::clients()
        }
    }
}
