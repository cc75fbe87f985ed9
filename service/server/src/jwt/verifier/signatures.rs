//! The signature algorithms of JWTs.
//!
//! HMAC is not among them: with a shared secret, every server that verifies tokens could also issue them.

use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::DecodingKey;
use jsonwebtoken::crypto::aws_lc::DEFAULT_PROVIDER;

/// The supported algorithms.
pub(crate) const ALGORITHMS: [Algorithm; 9] = [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA];

/// The supported algorithm called `name`. `Ed25519` is `EdDSA` with the only supported curve.
pub(crate) fn algorithm(name: &str) -> Option<Algorithm> {
    let algorithm = if name == "Ed25519" { EdDSA } else { name.parse().ok()? };
    ALGORITHMS.contains(&algorithm).then_some(algorithm)
}

/// Whether `signature` is that of `message`. The default provider of the process is neither used nor set.
pub(super) fn is_valid(algorithm: Algorithm, key: &DecodingKey, message: &[u8], signature: &[u8]) -> bool {
    (DEFAULT_PROVIDER.verifier_factory)(&algorithm, key)
        .is_ok_and(|verifier| verifier.verify(message, &signature.to_vec()).is_ok())
}
