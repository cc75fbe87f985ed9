//! Parses a JSON Web Key Set (RFC 7517).
//!
//! Providers publish encryption keys and new key types next to their signing keys, so a key that cannot verify a
//! signature is skipped and does not invalidate the set.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use super::signatures;
use crate::telemetry::https::without_bom;

/// Further keys are ignored. A token without a key id is tried against every key.
const MAX_SIGNING_KEYS: usize = 100;
/// The sizes of a modulus of 2,048 to 8,192 bits.
const RSA_MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// A public key that verifies signatures.
pub(super) struct Key {
    pub(super) id: Option<String>,
    /// The algorithms that it may be used with.
    pub(super) algorithms: Vec<Algorithm>,
    pub(super) material: DecodingKey,
    /// The key as it was published, to detect changes.
    jwk: Jwk,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

/// The usable keys of a key set. The error does not quote the text, which could be a private key.
pub(super) fn parse(text: &[u8]) -> Result<Vec<Key>, String> {
    let document = json(text)?;
    let keys = document.get("keys").and_then(Value::as_array);
    let keys = keys.ok_or(r#"it is not a JSON Web Key Set, which has the form {"keys": […]}"#)?;
    Ok(keys.iter().filter_map(|key| Key::new(Jwk::deserialize(key).ok()?)).take(MAX_SIGNING_KEYS).collect())
}

pub(super) fn json(text: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(without_bom(text)).map_err(|error| match without_bom(text).trim_ascii_start() {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "it is encoded as UTF-16; save it as UTF-8".to_owned(),
        [b'-', b'-', ..] => "it is in PEM format; convert the public key to a JSON Web Key Set".to_owned(),
        _ => format!("it is not valid JSON: {error}"),
    })
}

impl Key {
    fn new(jwk: Jwk) -> Option<Self> {
        let verifies = jwk.key_ops.as_ref().is_none_or(|ops| ops.iter().any(|op| op == "verify"));
        if !verifies || jwk.r#use.as_ref().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let (material, mut algorithms) = match (jwk.kty.as_str(), jwk.crv.as_str()) {
            ("RSA", _) => (rsa(&jwk)?, AlgorithmFamily::Rsa.algorithms().to_vec()),
            ("EC", "P-256") => (ec(&jwk, 32)?, vec![Algorithm::ES256]),
            ("EC", "P-384") => (ec(&jwk, 48)?, vec![Algorithm::ES384]),
            ("OKP", "Ed25519") => (DecodingKey::from_ed_der(&padded(&jwk.x, 32)?), vec![Algorithm::EdDSA]),
            _ => return None,
        };
        algorithms.retain(|algorithm| {
            jwk.alg.as_ref().is_none_or(|name| signatures::algorithm(name) == Some(*algorithm))
        });
        (!algorithms.is_empty()).then(|| Self { id: jwk.kid.clone(), algorithms, material, jwk })
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.jwk == other.jwk
    }
}

fn rsa(jwk: &Jwk) -> Option<DecodingKey> {
    let modulus = integer(&jwk.n).filter(|modulus| RSA_MODULUS_BYTES.contains(&modulus.len()))?;
    Some(DecodingKey::from_rsa_raw_components(&modulus, &integer(&jwk.e)?))
}

/// An uncompressed point whose coordinates have `size` bytes.
fn ec(jwk: &Jwk, size: usize) -> Option<DecodingKey> {
    Some(DecodingKey::from_ec_der(&[vec![4], padded(&jwk.x, size)?, padded(&jwk.y, size)?].concat()))
}

/// A positive big-endian integer without leading zeros. Some providers add one, and some pad their base64.
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    Some(bytes[bytes.iter().position(|byte| *byte != 0)?..].to_vec())
}

fn padded(text: &str, size: usize) -> Option<Vec<u8>> {
    let digits = integer(text)?;
    Some([vec![0; size.checked_sub(digits.len())?], digits].concat())
}
