//! JWT verification: signatures, claims and configuration. [`rotation`] tests how keys are loaded.

mod provider;
mod rotation;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use annals_server::auth::TokenVerifier;
use annals_server::jwt::{JwtConfig, JwtVerifier};
use annals_transport::Settings;
use annals_transport::settings::Kind;
use aws_lc_rs::hmac;
use provider::{Signer, base64};
use serde_json::{Value, json};

const ISSUER: &str = "https://id.example";
const ALGORITHMS: [&str; 9] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64
}

fn config() -> JwtConfig {
    JwtConfig { issuer: Some(ISSUER.to_owned()), audience: Some("annals".to_owned()), ..JwtConfig::default() }
}

/// Valid claims with `changes`, in which null removes a claim.
fn payload(changes: Value) -> Value {
    let mut payload = json!({"iss": ISSUER, "aud": "annals", "sub": "ann", "exp": now() + 600});
    let claims = payload.as_object_mut().unwrap();
    claims.extend(changes.as_object().unwrap().clone());
    claims.retain(|_, value| !value.is_null());
    payload
}

fn from_file(text: impl AsRef<[u8]>, config: JwtConfig) -> Result<Arc<JwtVerifier>, Error> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    JwtVerifier::new(&JwtConfig { jwks_file: Some(file.path().to_owned()), ..config }).map(Option::unwrap)
}

fn trusting(keys: &[Value], config: JwtConfig) -> Arc<JwtVerifier> {
    from_file(json!({"keys": keys}).to_string(), config).unwrap()
}

/// The subject of a valid token, or the message of the error.
fn outcome(verifier: &JwtVerifier, token: &str) -> String {
    match verifier.verify(token, true) {
        Ok(verified) => verified.unwrap().subject,
        Err(error) => {
            assert_eq!(error.code(), Code::Unauthenticated);
            let shown = format!("{error:?}");
            assert!(token.split('.').all(|part| part.len() < 8 || !shown.contains(part)), "{shown}");
            error.message().to_owned()
        }
    }
}

#[test]
fn every_algorithm_verifies_and_detects_a_changed_payload() {
    for algorithm in ALGORITHMS {
        let key = Signer::new(algorithm);
        let verifier = trusting(&[Signer::new("ES256").jwk("other"), key.jwk("k")], config());
        let token = key.sign(&json!({"alg": algorithm, "kid": "k"}), &payload(json!({})));
        assert_eq!(outcome(&verifier, &token), "ann", "{algorithm}");
        assert_eq!(outcome(&verifier, &key.sign(&json!({"alg": algorithm}), &payload(json!({})))), "ann");
        let parts: Vec<&str> = token.split('.').collect();
        let changed = [parts[0], &base64(payload(json!({"sub": "root"})).to_string()), parts[2]].join(".");
        assert_eq!(outcome(&verifier, &changed), "the signature of the JWT is invalid", "{algorithm}");
    }
}

#[test]
fn ed25519_is_another_name_of_eddsa() {
    let key = Signer::new("EdDSA");
    for (published, allowed) in [("Ed25519", "EdDSA"), ("EdDSA", "Ed25519")] {
        let mut jwk = key.jwk("k");
        jwk["alg"] = json!(published);
        let verifier = trusting(&[jwk], JwtConfig { algorithms: Some(vec![allowed.to_owned()]), ..config() });
        for used in [published, allowed] {
            let header = json!({"alg": used, "kid": "k", "typ": "at+jwt", "oiat": 7});
            assert_eq!(outcome(&verifier, &key.sign(&header, &payload(json!({})))), "ann");
        }
    }
}

#[test]
fn a_token_cannot_choose_its_algorithm_or_its_key() {
    const NOT_ALLOWED: &str = "the JWT is not signed with an allowed algorithm";
    const MISMATCH: &str = "the algorithm of the JWT does not match its signing key";
    let (rsa, ec, foreign, claims) =
        (Signer::new("RS256"), Signer::new("ES256"), Signer::new("ES256"), payload(json!({})));
    let mut pinned = rsa.jwk("rsa");
    pinned["alg"] = json!("RS256");
    let algorithms = Some(["RS256", "PS256", "ES256", "ES384"].map(String::from).to_vec());
    let secret = json!({"kty": "oct", "kid": "rsa", "k": base64(rsa.public_key())});
    let verifier = trusting(&[pinned, ec.jwk("ec"), secret], JwtConfig { algorithms, ..config() });
    let unsigned = |alg| {
        format!("{}.{}", base64(json!({"alg": alg, "kid": "rsa"}).to_string()), base64(claims.to_string()))
    };
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, rsa.public_key()), unsigned("HS256").as_bytes());
    for (token, expected) in [
        (format!("{}.", unsigned("none")), NOT_ALLOWED),
        (format!("{}.{}", unsigned("HS256"), base64(mac)), NOT_ALLOWED),
        (format!("{}.", unsigned("RS256")), "the signature of the JWT is invalid"),
        (rsa.sign(&json!({"alg": "RS512", "kid": "rsa"}), &claims), NOT_ALLOWED),
        (rsa.sign(&json!({"alg": "PS256", "kid": "rsa"}), &claims), MISMATCH),
        (ec.sign(&json!({"alg": "ES384", "kid": "ec"}), &claims), MISMATCH),
        (ec.sign(&json!({"alg": "ES256", "kid": "rsa"}), &claims), MISMATCH),
        (
            foreign.sign(&json!({"alg": "ES256", "jwk": foreign.jwk("own")}), &claims),
            "the JWT is signed with an unknown key",
        ),
        (
            ec.sign(&json!({"alg": "ES256", "crit": ["x"], "x": 1}), &claims),
            "the bearer credential is not a valid JWT",
        ),
        ("not-a-token".to_owned(), "the bearer credential is not a valid JWT"),
    ] {
        assert_eq!(outcome(&verifier, &token), expected, "{token}");
    }
}

#[test]
fn each_invalid_claim_is_named() {
    let key = Signer::new("EdDSA");
    let verifier = trusting(&[key.jwk("k")], config());
    for (changes, expected) in [
        (json!({"aud": ["account", "annals"], "nbf": now() + 10}), "ann"),
        (json!({"exp": now() - 1}), "ann"),
        (json!({"sub": 42}), "42"),
        (json!({"exp": now() - 32}), "the JWT has expired"),
        (json!({"nbf": now() + 600}), "the JWT is not valid yet"),
        (json!({"nbf": "soon"}), "the claim nbf of the JWT is missing or invalid"),
        (json!({"aud": "annals account"}), "the JWT has the wrong audience"),
        (json!({"iss": format!("{ISSUER}/")}), "the JWT has the wrong issuer"),
        (json!({"aud": "account"}), "the JWT has the wrong audience"),
        (json!({"aud": []}), "the JWT has the wrong audience"),
        (json!({"aud": null}), "the claim aud of the JWT is missing or invalid"),
        (json!({"iss": null}), "the claim iss of the JWT is missing or invalid"),
        (json!({"exp": null}), "the claim exp of the JWT is missing or invalid"),
        (json!({"exp": "never"}), "the claim exp of the JWT is missing or invalid"),
        (json!({"sub": null}), "the claim sub of the JWT is missing or invalid"),
        (json!({"sub": "a\nb"}), "the claim sub of the JWT is missing or invalid"),
        (json!({"sub": "a".repeat(256)}), "the claim sub of the JWT is missing or invalid"),
        (json!({"groups": "a".repeat(16 << 10)}), "the JWT exceeds the maximum size of 12288 bytes"),
    ] {
        let token = key.sign(&json!({"alg": "EdDSA", "kid": "k"}), &payload(changes.clone()));
        assert_eq!(outcome(&verifier, &token), expected, "{changes}");
    }
}

#[test]
fn claims_become_edn() {
    let key = Signer::new("EdDSA");
    let verifier = trusting(&[key.jwk("k")], JwtConfig { subject_claim: "user.name".to_owned(), ..config() });
    let claims = payload(json!({
        "exp": 4_000_000_000u64, "admin": false, "score": 0.5, "huge": u64::MAX, "a.b": 1, "a": {"b": 2},
        "user": {"name": "Ann", "phone": null, "roles": ["clerk", 7, null, {"x": 1}]},
    }));
    let verified = verifier.verify(&key.sign(&json!({"alg": "EdDSA"}), &claims), false).unwrap().unwrap();
    assert_eq!((verified.subject.as_str(), verified.expires_ms), ("Ann", 4_000_000_030_000));
    let shown: Vec<String> = verified.claims.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(
        shown.join(" "),
        r#"admin=false aud="annals" exp=4000000000 iss="https://id.example" score=0.5 sub="ann" user.name="Ann" user.roles=["clerk" 7]"#
    );
}

#[test]
fn unusable_keys_are_skipped_and_a_bad_file_is_explained() {
    let (key, encrypting) = (Signer::new("ES256"), Signer::new("ES256"));
    let mut for_encryption = encrypting.jwk("enc");
    for_encryption["use"] = json!("enc");
    let short = json!({"kty": "RSA", "n": base64([1; 128]), "e": "AQAB"});
    let set = json!({"keys": [for_encryption, {"kty": "AKP"}, 7, {"kty": "EC", "crv": "P-256", "x": "!"}, key.jwk("k")]});
    let verifier = from_file(format!("\u{feff}{set:#}\n").replace('\n', " \r\n"), config()).unwrap();
    let token = |key: &Signer, id| key.sign(&json!({"alg": "ES256", "kid": id}), &payload(json!({})));
    assert_eq!(outcome(&verifier, &token(&key, "k")), "ann");
    assert_eq!(outcome(&verifier, &token(&encrypting, "enc")), "the JWT is signed with an unknown key");
    for (text, expected) in [
        (b"\xff\xfe{\0".to_vec(), "UTF-16"),
        (b"-----BEGIN PUBLIC KEY-----".to_vec(), "PEM format"),
        (b"{\n\"keys\": [,]}".to_vec(), "line 2"),
        (key.jwk("k").to_string().into(), "not a JSON Web Key Set"),
        (json!({"keys": [short]}).to_string().into(), "no signing key"),
        (vec![b' '; 2 << 20], "maximum size"),
    ] {
        let error = from_file(text, config()).err().unwrap();
        assert!(error.code() == Code::Config && error.message().contains(expected), "{error}");
    }
}

#[test]
fn an_invalid_key_of_the_configuration_is_named() {
    #[derive(serde::Deserialize)]
    struct File {
        jwt: JwtConfig,
    }
    for (set, field) in [
        ("algorithms=RS256,ES256", None),
        ("refresh_ms=1000", None),
        ("jwks_url=http://[::1]:8080/keys", None),
        ("issuer=", Some("jwt.issuer")),
        ("issuer=http://id.example", Some("jwt.issuer")),
        ("audience=", Some("jwt.audience")),
        ("algorithms=RS256,HS256", Some("jwt.algorithms")),
        ("algorithms=none", Some("jwt.algorithms")),
        ("algorithms=[]", Some("jwt.algorithms")),
        ("jwks_url=http://localhost.example/keys", Some("jwt.jwks_url")),
        ("jwks_url=https://user:password@id.example/keys", Some("jwt.jwks_url")),
        ("refresh_ms=0", Some("jwt.refresh_ms")),
    ] {
        let variables = [("ANNALS_JWT__ISSUER", ISSUER), ("ANNALS_JWT__AUDIENCE", "annals")];
        let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = Settings::default().with_variables(Kind::PeerServer, variables).unwrap();
        let file: File =
            settings.with_flags(Kind::PeerServer, &[format!("jwt.{set}")]).unwrap().read().unwrap();
        let error = file.jwt.check().err();
        assert_eq!(error.as_ref().map(|error| error.details()[0].1.as_str()), field, "{set}");
    }
    assert!(JwtVerifier::new(&JwtConfig::default()).unwrap().is_none());
}

#[test]
fn an_invalid_issuer_of_the_configuration_is_named() {
    let entry = |keys: &str| format!("{{ audience = 'api', jwks_file = 'keys', {keys} }}");
    let first = entry("name = 'a', issuer = 'A'");
    for (keys, field) in [
        ("name = 'b', issuer = 'B', audience_claim = 'azp'", None),
        ("issuer = 'B'", Some("jwt.issuers")),
        ("name = 'a', issuer = 'B'", Some("jwt.issuers")),
        ("name = 'b:c', issuer = 'B'", Some("jwt.issuers")),
        ("name = 'b'", Some("jwt.issuers[b].issuer")),
        ("name = 'b', issuer = 'A'", Some("jwt.issuers[b].issuer")),
        ("name = 'b', issuer = 'https://id.example'", Some("jwt.issuers[b].issuer")),
        ("name = 'b', issuer = 'B', audience_claim = ''", Some("jwt.issuers[b].audience_claim")),
    ] {
        let text = format!("issuer = '{ISSUER}'\naudiences = ['api']\nissuers = [{first}, {}]", entry(keys));
        let error = toml::from_str::<JwtConfig>(&text).unwrap().check().err();
        assert_eq!(error.as_ref().map(|error| error.details()[0].1.as_str()), field, "{keys}");
    }
}
