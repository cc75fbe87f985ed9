//! An issuer of JWTs with a fixed key, and the settings that make a peer server trust it.

use annals_client::Bearer;
use anyhow::{Result, anyhow};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;
use tempfile::TempDir;

/// A signing key. Its public half is in a file that exists until this is dropped.
pub struct Issuer {
    key: Ed25519KeyPair,
    /// The peer server's settings, as `KEY=VALUE`.
    pub settings: [String; 3],
    _directory: TempDir,
}

impl Issuer {
    /// Writes the key set to a temporary directory.
    pub fn new() -> Result<Issuer> {
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).map_err(|error| anyhow!("{error}"))?;
        let directory = tempfile::tempdir()?;
        let (public, file) = (URL_SAFE_NO_PAD.encode(key.public_key()), directory.path().join("jwks.json"));
        std::fs::write(&file, json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]}).to_string())?;
        let keys = format!("jwt.jwks_file={}", file.display());
        let settings = ["jwt.issuer=bench".into(), "jwt.audience=annals".into(), keys];
        Ok(Issuer { key, settings, _directory: directory })
    }

    /// A token of `subject` with the claim `groups`.
    pub fn token(&self, subject: &str, groups: &[String]) -> Result<Bearer> {
        let claims = json!({"iss": "bench", "aud": "annals", "sub": subject, "exp": 10_000_000_000_u64, "groups": groups});
        let signed =
            [json!({"alg": "EdDSA"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()));
        Ok(Bearer::new(&format!("{signed}.{signature}"))?)
    }
}
