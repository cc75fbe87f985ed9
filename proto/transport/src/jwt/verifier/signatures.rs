//! A crypto provider for `jsonwebtoken` that verifies signatures with ring, which TLS already uses.
//!
//! It cannot sign, and has no HMAC: with a shared secret, every server that verifies tokens could also issue them.

use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{DecodingKey, DecodingKeyKind, signature};
use ring::signature::{self as ring_signature, RsaPublicKeyComponents, UnparsedPublicKey};

/// The supported algorithms.
pub(crate) const ALGORITHMS: [Algorithm; 9] = [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA];

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

struct Verifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

/// The supported algorithm called `name`. `Ed25519` is `EdDSA` with the only supported curve.
pub(crate) fn algorithm(name: &str) -> Option<Algorithm> {
    let algorithm = if name == "Ed25519" { EdDSA } else { name.parse().ok()? };
    ALGORITHMS.contains(&algorithm).then_some(algorithm)
}

/// Makes this the provider of the process, unless it has one from a crate feature or from the embedding program.
pub(super) fn install() {
    if CryptoProvider::try_get_default().is_none() {
        // This fails only if another thread was faster.
        let _ = PROVIDER.install_default();
    }
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>, Error> {
    if !ALGORITHMS.contains(algorithm) || key.family() != algorithm.family() {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(Verifier { algorithm: *algorithm, key: key.clone() }))
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let parameters = match self.algorithm {
                    RS256 => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
                    RS384 => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
                    RS512 => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
                    PS256 => &ring_signature::RSA_PSS_2048_8192_SHA256,
                    PS384 => &ring_signature::RSA_PSS_2048_8192_SHA384,
                    PS512 => &ring_signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(signature::Error::new()),
                };
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let scheme: &dyn ring_signature::VerificationAlgorithm = match self.algorithm {
                    ES256 => &ring_signature::ECDSA_P256_SHA256_FIXED,
                    ES384 => &ring_signature::ECDSA_P384_SHA384_FIXED,
                    EdDSA => &ring_signature::ED25519,
                    _ => return Err(signature::Error::new()),
                };
                UnparsedPublicKey::new(scheme, point).verify(message, signature)
            }
        };
        verified.map_err(|_| signature::Error::new())
    }
}

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}
