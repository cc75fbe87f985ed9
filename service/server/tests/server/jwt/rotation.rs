//! Loading keys from a provider: discovery, TLS, rotation and failures.

use std::sync::Arc;

use annals_edn::Code;
use annals_server::auth::TokenVerifier;
use annals_server::jwt::{JwtConfig, JwtVerifier};
use annals_transport::Authority;
use serde_json::json;

use super::provider::{Provider, Signer};
use super::{config, outcome, payload};
use crate::stand::until;

const UNKNOWN_KEY: &str = "the JWT is signed with an unknown key";
const DISCOVERY: &str = "/realm/.well-known/openid-configuration";

fn verifier_of(provider: &Provider, config: JwtConfig) -> Arc<JwtVerifier> {
    let jwks_url = Some(format!("{}/keys", provider.url));
    JwtVerifier::new(&JwtConfig { jwks_url, ..config }).unwrap().unwrap()
}

fn token(key: &Signer, id: &str) -> String {
    key.sign(&json!({"alg": "EdDSA", "kid": id}), &payload(json!({})))
}

/// Whether the verifier has keys after one attempt to load them.
async fn loads(verifier: &JwtVerifier) -> bool {
    verifier.refresh().await;
    verifier.generation() > 0
}

#[tokio::test]
async fn an_unknown_key_causes_one_load_for_all_requests() {
    let (provider, old, new) = (Provider::plain().await, Signer::new("EdDSA"), Signer::new("EdDSA"));
    provider.publish("/keys", &json!({"keys": [old.jwk("old")]}));
    let verifier = verifier_of(&provider, config());
    tokio::spawn(verifier.clone().keep_fresh());
    until(|| verifier.generation(), |generation| *generation == 1).await;
    assert_eq!(outcome(&verifier, &token(&old, "old")), "ann");

    provider.publish("/keys", &json!({"keys": [new.jwk("new")]}));
    assert!(verifier.verify(&token(&new, "new"), false).unwrap().is_none());
    futures_util::future::join_all((0..50).map(|_| verifier.refresh())).await;
    verifier.refresh().await;
    assert_eq!((provider.requests(), verifier.generation()), (2, 2));
    assert_eq!(outcome(&verifier, &token(&new, "new")), "ann");
    assert_eq!(outcome(&verifier, &token(&old, "old")), UNKNOWN_KEY);
}

#[tokio::test]
async fn keys_outlast_an_outage_but_not_their_withdrawal() {
    let (provider, key) = (Provider::plain().await, Signer::new("EdDSA"));
    let (verifier, token) =
        (verifier_of(&provider, JwtConfig { refresh_ms: 1000, ..config() }), token(&key, "k"));
    assert!(verifier.verify(&token, false).unwrap().is_none());
    assert!(!loads(&verifier).await, "the provider is down at the start");
    assert_eq!(verifier.verify(&token, true).err().unwrap().code(), Code::NotReady);

    provider.publish("/keys", &json!({"keys": [key.jwk("k")]}));
    tokio::spawn(verifier.clone().keep_fresh());
    until(|| verifier.generation(), |generation| *generation == 1).await;
    provider.respond("/keys", "200 OK", "<html>maintenance</html>");
    let before = provider.requests();
    until(|| provider.requests(), |requests| *requests > before).await;
    // This waits for the load in progress.
    verifier.refresh().await;
    assert_eq!((outcome(&verifier, &token).as_str(), verifier.generation()), ("ann", 1));

    provider.publish("/keys", &json!({"keys": []}));
    until(|| verifier.generation(), |generation| *generation == 2).await;
    assert_eq!(outcome(&verifier, &token), UNKNOWN_KEY);
}

#[tokio::test]
async fn the_generation_changes_only_if_a_key_is_removed_or_replaced() {
    let [old, new] = ["EdDSA"; 2].map(Signer::new);
    for (keys, generation) in [
        (vec![new.jwk("new"), old.jwk("old")], 0),
        (vec![new.jwk("new")], 1),
        (vec![new.jwk("new"), new.jwk("old")], 1),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, json!({"keys": [old.jwk("old")]}).to_string()).unwrap();
        let verifier = JwtVerifier::new(&JwtConfig { jwks_file: Some(file.path().to_owned()), ..config() });
        let verifier = verifier.unwrap().unwrap();
        std::fs::write(&file, json!({"keys": keys}).to_string()).unwrap();
        verifier.refresh().await;
        assert_eq!(
            (outcome(&verifier, &token(&new, "new")).as_str(), verifier.generation()),
            ("ann", generation)
        );
    }
}

#[tokio::test]
async fn a_file_is_read_again() {
    let (file, old, new) =
        (tempfile::NamedTempFile::new().unwrap(), Signer::new("EdDSA"), Signer::new("EdDSA"));
    std::fs::write(&file, json!({"keys": [old.jwk("old")]}).to_string()).unwrap();
    let verifier = JwtVerifier::new(&JwtConfig { jwks_file: Some(file.path().to_owned()), ..config() });
    let verifier = verifier.unwrap().unwrap();
    std::fs::write(&file, json!({"keys": [new.jwk("new")]}).to_string()).unwrap();
    verifier.refresh().await;
    assert_eq!(outcome(&verifier, &token(&new, "new")), "ann");
}

#[tokio::test]
async fn discovery_over_https_trusts_only_its_ca_and_never_leads_to_plain_http() {
    let directory = tempfile::tempdir().unwrap();
    let authority = |name| Authority::create(&directory.path().join(name), "test").unwrap();
    let (own, other, key) = (authority("own"), authority("other"), Signer::new("EdDSA"));
    let (provider, plain) = (Provider::secure(&own, directory.path()).await, Provider::plain().await);
    let (issuer, set) = (format!("{}/realm/", provider.url), json!({"keys": [key.jwk("k")]}));
    provider.publish("/keys", &set);
    plain.publish("/keys", &set);
    provider.respond("/moved", "302 Found\r\nlocation: /keys", "");
    provider.respond("/loop", "302 Found\r\nlocation: /loop", "");
    provider.respond("/downgraded", &format!("302 Found\r\nlocation: {}/keys", plain.url), "");
    provider.respond("/large", "200 OK", &format!("{set}{}", " ".repeat(1 << 20)));
    let at = |path| format!("{}{path}", provider.url);
    for (ca, named_issuer, jwks_uri, expected) in [
        (&own, issuer.as_str(), at("/keys"), true),
        (&own, &issuer, at("/moved"), true),
        (&other, &issuer, at("/keys"), false),
        (&own, "https://id.example", at("/keys"), false),
        (&own, &issuer, format!("{}/keys", plain.url), false),
        (&own, &issuer, at("/downgraded"), false),
        (&own, &issuer, at("/loop"), false),
        (&own, &issuer, at("/large"), false),
    ] {
        provider.publish(DISCOVERY, &json!({"issuer": named_issuer, "jwks_uri": jwks_uri}));
        let config = JwtConfig { issuer: Some(issuer.clone()), ca: Some(ca.certificate()), ..config() };
        assert_eq!(
            loads(&JwtVerifier::new(&config).unwrap().unwrap()).await,
            expected,
            "{named_issuer} {jwks_uri}"
        );
    }
    assert_eq!(plain.requests(), 0);
}
