//! The `credentials` suite: the latency of a point query with a certificate, an access key and a JWT.
//!
//! One client alternates between three connections to the same peer server. The JWT has about a kilobyte of claims.

use annals_client::Bearer;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use anyhow::{Result, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use crate::data::Scratch;
use crate::point_queries::{self, Target, runtime};
use crate::report::Report;

const SUITE: &str = "credentials";

/// Reports each credential's latency, and its difference from that of a certificate.
pub fn credentials(report: &mut Report) -> Result<()> {
    runtime()?.block_on(measure(report))
}

async fn measure(report: &mut Report) -> Result<()> {
    let issuer = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).map_err(|error| anyhow!("{error}"))?;
    let directory = Scratch::new_in(&std::env::temp_dir(), SUITE)?;
    let (public, file) = (URL_SAFE_NO_PAD.encode(issuer.public_key()), directory.path().join("jwks.json"));
    std::fs::write(&file, json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]}).to_string())?;
    let keys = format!("jwt.jwks_file={}", file.display());
    let target = Target::start(None, &["jwt.issuer=bench", "jwt.audience=annals", &keys]).await?;
    let client = target.node.client()?;
    let reader = v1::Grant { role: v1::AccessRole::Reader.into(), ..Default::default() };
    let users = v1::Grant { name: "users".into(), principal: "jwt:*".into(), ..reader.clone() };
    client.update_access(vec![Change::CreateGrant(users)]).await?;
    let key = Bearer::new(&client.create_access_key("shop", reader).await?)?;
    let token = Bearer::new(&token(&issuer))?;
    let mut rounds = Vec::new();
    for _ in 0..point_queries::ROUNDS {
        let connections =
            vec![target.connect("shop")?, target.connect_with(&key)?, target.connect_with(&token)?];
        rounds.push(point_queries::round(connections).await?);
    }
    point_queries::compare(report, SUITE, &["certificate", "key", "jwt"], &rounds, |_| 0);
    Ok(())
}

fn token(issuer: &Ed25519KeyPair) -> String {
    let groups: Vec<String> = (0..40).map(|n| format!("department-{n}")).collect();
    let claims =
        json!({"iss": "bench", "aud": "annals", "sub": "ann", "exp": 10_000_000_000_u64, "groups": groups});
    let signed =
        [json!({"alg": "EdDSA"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes())))
}
