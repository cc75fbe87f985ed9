//! The cryptography of TLS. Each configuration names its provider, so the default of the process is the program's choice.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};

/// The algorithms of a client. It offers P-384 last, for proxies that accept nothing else.
#[must_use]
pub fn crypto_provider() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1], ..default_provider() }
}

/// The algorithms of a server. If they included P-384, rustls would prefer it to the faster groups.
pub(crate) fn server_provider() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![X25519MLKEM768, X25519, SECP256R1], ..default_provider() }
}
