//! The parts of a JWT in its compact form (RFC 7515), before anything is verified.
//!
//! `jsonwebtoken` cannot read a header with the algorithm name `Ed25519` (RFC 9864), so it only checks the signature.

use annals_edn::Error;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::key_set::Key;
use super::signatures;
use crate::auth::control::rejected;

/// The size of the largest token that is accepted. All headers of a request must fit into 16 KiB.
const MAX_JWT_BYTES: usize = 12 << 10;

pub(super) struct Token<'a> {
    /// `None` if it is not supported.
    pub(super) algorithm: Option<Algorithm>,
    pub(super) key_id: Option<String>,
    pub(super) payload: Map<String, Value>,
    /// The encoded header and payload, which the signature covers.
    signed: &'a str,
    signature: &'a str,
}

#[derive(Deserialize)]
struct Header {
    alg: Option<String>,
    kid: Option<String>,
    /// The extensions that a verifier must understand.
    crit: Option<Vec<String>>,
    /// False if the payload is not encoded (RFC 7797).
    b64: Option<bool>,
}

impl<'a> Token<'a> {
    /// The errors do not quote `text`.
    pub(super) fn parse(text: &'a str) -> Result<Self, Error> {
        if text.len() > MAX_JWT_BYTES {
            let message = format!("the JWT exceeds the maximum size of {MAX_JWT_BYTES} bytes");
            return Err(rejected("invalid", message)
                .hint("configure the provider to put fewer claims into the token"));
        }
        Self::split(text).ok_or_else(|| {
            rejected("invalid", "the bearer credential is not a valid JWT")
                .hint("send an access key, or a signed JWT of three parts separated by dots, without quotes")
        })
    }

    pub(super) fn is_signed_by(&self, key: &Key) -> bool {
        let (Some(algorithm), Ok(signature)) = (self.algorithm, URL_SAFE_NO_PAD.decode(self.signature))
        else {
            return false;
        };
        key.algorithms.contains(&algorithm)
            && signatures::is_valid(algorithm, &key.material, self.signed.as_bytes(), &signature)
    }

    fn split(text: &'a str) -> Option<Self> {
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        let (header, payload): (Header, _) = (decode(header)?, decode(payload)?);
        let is_understood = header.crit.is_none_or(|names| names == ["b64"] && header.b64.is_some());
        let algorithm = header.alg.as_deref().and_then(signatures::algorithm);
        let token = Self { algorithm, key_id: header.kid, payload, signed, signature };
        (is_understood && header.b64 != Some(false)).then_some(token)
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
