//! The headers of health checks with which clients and servers balance load. See
//! docs/design/failures.md#load-balancing.

/// In a response: an opaque name of the server.
pub const SERVER_HEADER: &str = "annals-server";
/// In a response: the number of healthy peer servers.
pub const SERVER_COUNT_HEADER: &str = "annals-servers";
/// In a request: the client finds new servers itself, so its connection need not be renewed.
pub const BALANCED_HEADER: &str = "annals-balanced";

/// The 64-bit FNV-1a hash, which is the same in every release and every client library.
pub fn fnv1a(bytes: impl IntoIterator<Item = u8>) -> u64 {
    bytes
        .into_iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}
