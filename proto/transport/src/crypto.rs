//! The cryptography of TLS.

use rustls::crypto::CryptoProvider;

/// The algorithms of all TLS connections.
#[must_use]
#[expect(
    deprecated,
    reason = "ring is the only cryptography library, although it has no post-quantum key exchange"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
