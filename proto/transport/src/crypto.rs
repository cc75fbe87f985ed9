//! The cryptography of TLS.

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};

/// The algorithms of all TLS connections. rustls would prefer P-384 for the key exchange, which is far slower in ring.
#[must_use]
#[expect(
    deprecated,
    reason = "ring is the only cryptography library, although it has no post-quantum key exchange"
)]
pub fn crypto_provider() -> CryptoProvider {
    CryptoProvider {
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..rustls::crypto::ring::default_provider()
    }
}
