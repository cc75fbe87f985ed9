//! How many connections and buffers a port may hold, given the open file limit of the process.

use crate::server::limits::Limits;

/// Sockets that may still be open after the registry has closed their connections.
const CLOSING: usize = 8;
/// The range of the file descriptors kept for files, outgoing connections and the health port. Within it, a quarter of
/// the limit is kept.
const RESERVED_DESCRIPTORS: (usize, usize) = (128, 4096);
/// The maximum number of unauthenticated connections that are protected at the connection limit.
const ANONYMOUS: usize = 64;

/// The limits that a registry enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capacity {
    /// The maximum number of established connections.
    pub(crate) connections: usize,
    /// The number of unfinished connections that fit in addition. They may also use what `connections` leaves free.
    pub(crate) handshakes: usize,
    /// The maximum size of the request and response buffers of all clients.
    pub(crate) buffer_bytes: usize,
}

impl Capacity {
    /// `limits`, reduced so that a process that may open `open_files` descriptors keeps some for its own use.
    pub(crate) fn new(limits: &Limits, buffer_bytes: usize, open_files: usize) -> Self {
        let reserved = (open_files / 4).clamp(RESERVED_DESCRIPTORS.0, RESERVED_DESCRIPTORS.1);
        let available = open_files.saturating_sub(reserved + CLOSING);
        let handshakes = limits.handshakes.min(available / 4).max(1);
        let connections = limits.connections.min(available.saturating_sub(handshakes)).max(1);
        Self { connections, handshakes, buffer_bytes }
    }

    /// The maximum number of open sockets.
    pub(super) fn descriptors(&self) -> usize {
        self.connections + self.handshakes + CLOSING
    }

    /// The number of unauthenticated connections that are protected at the connection limit.
    pub(super) fn anonymous(&self) -> usize {
        (self.connections / 16).clamp(1, ANONYMOUS)
    }
}
