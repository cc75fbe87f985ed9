//! An identity provider that signs JWTs.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};

/// Servers accept a token for this long after its expiry.
const LEEWAY_SECONDS: u64 = 30;

/// The issuer of this name. Its key follows from the first letter, and all keys have the same id.
pub struct Issuer(pub &'static str);

impl Issuer {
    /// The text of its JWKS file.
    pub fn key_set(&self) -> String {
        let public = BASE64.encode(self.key().public_key());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": public}]}).to_string()
    }

    /// A token for `ana`, with `claims` added or replaced.
    pub fn token(&self, claims: Value) -> String {
        let mut payload = json!({"iss": self.0, "sub": "ana", "exp": 10_000_000_000_u64});
        payload.as_object_mut().expect("an object").extend(claims.as_object().expect("an object").clone());
        let parts = [json!({"alg": "EdDSA", "kid": "1"}), payload];
        let signed = parts.map(|part| BASE64.encode(part.to_string())).join(".");
        format!("{signed}.{}", BASE64.encode(self.key().sign(signed.as_bytes())))
    }

    fn key(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0.as_bytes()[0]; 32]).expect("a seed of 32 bytes")
    }
}

/// The claim `exp` of a token that is accepted for between `seconds - 1` and `seconds`.
pub fn expiry(seconds: u64) -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs() + seconds - LEEWAY_SECONDS
}
