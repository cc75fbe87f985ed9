//! Links for each kind of location. The Azure signatures were computed with Azure's Python SDK.

use super::*;

const AZURE: [(&str, &str); 2] = [
    ("AZURE_STORAGE_ACCOUNT_NAME", "acme"),
    ("AZURE_STORAGE_ACCOUNT_KEY", "bm90IGEgcmVhbCBhY2NvdW50IGtleQ=="),
];
const CDN_KEY: &str = "AAECAwQFBgcICQoLDA0ODw==\n";

fn options(variables: &[(&str, &str)]) -> LinkOptions {
    let environment = variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    LinkOptions { base: None, cdn_key: None, expires: 1_893_456_000, environment }
}

fn cdn(base: &str, name: &str, key: &str) -> LinkOptions {
    LinkOptions { base: Some(base.into()), cdn_key: Some((name.into(), key.into())), ..options(&[]) }
}

fn link(options: &LinkOptions, location: &str) -> Result<Link, Error> {
    options.link(&Location::parse(location).unwrap())
}

#[test]
fn azure_signs_a_container_or_a_directory_for_reading() {
    let common = "sp=r&se=2030-01-01T00%3A00%3A00Z&spr=https&sv=2020-12-06";
    let container = format!("shop?{common}&sr=c&sig=w91stSomb2q96q8roJFgOkc0%2FyU90%2BSPdS7B8DkttWc%3D");
    let directory =
        format!("shared/eu/my%20shop?{common}&sr=d&sdd=2&sig=banYbqlLlvh6ZMe8hkVqOWV21zlZkrUtDemvQxgcq90%3D");
    for (location, variables, expected) in [
        ("az://shop/", &AZURE[..], &container),
        ("az://shared/eu/my shop/", &AZURE, &directory),
        ("abfss://shared@acme.dfs.core.windows.net/eu/my%20shop", &AZURE[1..], &directory),
    ] {
        let link = link(&options(variables), location).unwrap();
        assert_eq!(link.url, format!("https://acme.blob.core.windows.net/{expected}"));
        assert!(link.is_signed && link.advice.contains("2030-01-01") && !link.advice.contains("sig="));
    }
}

#[test]
fn cloud_cdn_signs_the_prefix_with_its_slash() {
    let link = link(&cdn("https://cdn.example.org/shop", "key-1", CDN_KEY), "gs://acme/shop").unwrap();
    let query = "URLPrefix=aHR0cHM6Ly9jZG4uZXhhbXBsZS5vcmcvc2hvcC8=&Expires=1893456000&KeyName=key-1\
                 &Signature=6CO3Qb5RBCJRq2F9xHdPFbTZSwY=";
    assert_eq!(link.url, format!("https://cdn.example.org/shop?{query}"));
}

#[test]
fn an_unsigned_link_comes_with_the_grant_for_its_prefix() {
    let variables = [("AWS_REGION", "eu-west-1"), AZURE[0]];
    for (location, url, grant) in [
        (
            "s3://acme/a/shop/",
            "https://s3.eu-west-1.amazonaws.com/acme/a/shop",
            r#""arn:aws:s3:::acme/a/shop/*"}"#,
        ),
        (
            "s3://acme/a*+b",
            "https://s3.eu-west-1.amazonaws.com/acme/a*%2Bb",
            r#""arn:aws:s3:::acme/a${*}+b/*"}"#,
        ),
        (
            "gs://acme/shop",
            "https://storage.googleapis.com/acme/shop",
            "folders add-iam-policy-binding gs://acme/shop ",
        ),
        ("az://shop", "https://acme.blob.core.windows.net/shop", "container generate-sas --name shop "),
        ("file:///shared/shop", "file:///shared/shop", "read-only access to file:///shared/shop,"),
    ] {
        let link = link(&options(&variables), location).unwrap();
        assert_eq!((&*link.url, link.is_signed), (url, false));
        assert!(link.advice.contains(grant), "{}", link.advice);
    }
}

#[test]
fn invalid_options_are_rejected_without_showing_a_secret() {
    for options in [
        cdn("https://cdn.example.org/shop?token=secret", "key-1", CDN_KEY),
        cdn("https://cdn.example.org/shop#x?token=secret", "key-1", CDN_KEY),
        cdn("s3://acme/shop", "key-1", CDN_KEY),
        cdn("https://cdn.example.org/shop", "key&1", CDN_KEY),
        cdn("https://cdn.example.org/shop", "key-1", "secret"),
        options(&[AZURE[0], (AZURE[1].0, "secret!")]),
    ] {
        let error = link(&options, "az://shop").err().unwrap();
        assert!(error.code() == Code::Config && !format!("{error:?}").contains("secret"), "{error:?}");
    }
}
