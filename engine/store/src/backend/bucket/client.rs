//! Builds the client of an object store from its URL and the environment.
//!
//! `object_store` panics on values that do not fit into a URL or a header, so each variable that it uses is validated
//! here first. Messages name the variable and never show its value.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use jiff::fmt::friendly::SpanParser;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, RetryConfig};
use url::Url;

use super::Objects;
use super::connections::Connector;
use super::credentials::LastingCredentials;
use crate::Result;
use crate::backend::remote::{Timeouts, causes};
use crate::location::Provider;

/// Environment variables by name.
pub(super) type Environment = BTreeMap<String, String>;

/// The variables that select a source of AWS credentials, or none.
const AWS_CREDENTIALS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_SKIP_SIGNATURE",
];

/// The environment of this process. Surrounding whitespace is removed, because values from files often end in a
/// newline.
pub(super) fn environment() -> Environment {
    let variables = std::env::vars_os();
    variables
        .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().trim().into()))
        .collect()
}

/// Creates the client without sending a request. It is built twice, because only a client reveals its source of
/// credentials.
///
/// # Errors
/// `CONFIG` for a missing or invalid setting.
pub(super) fn connect(
    provider: Provider,
    url: &Url,
    environment: &Environment,
) -> Result<(Objects, Timeouts)> {
    let (objects, timeout) = match provider {
        Provider::Amazon => (amazon(url, environment)?, "AWS_TIMEOUT"),
        Provider::Google => (google(url, environment)?, "GOOGLE_TIMEOUT"),
        Provider::Azure => (azure(url, environment)?, "AZURE_TIMEOUT"),
    };
    let mut timeouts = Timeouts::default();
    // A longer timeout for one attempt would have no effect under the default deadline.
    if let Some(timeout) =
        value(environment, timeout).and_then(|text| SpanParser::new().parse_unsigned_duration(text).ok())
        && timeout > timeouts.deadline
    {
        timeouts.deadline = timeout;
    }
    let prefix = Path::from_url_path(url.path()).map_err(|error| unusable(url, &error))?;
    Ok((
        if prefix.as_ref().is_empty() { objects } else { Arc::new(PrefixStore::new(objects, prefix)) },
        timeouts,
    ))
}

fn amazon(url: &Url, environment: &Environment) -> Result<Objects> {
    let is_set = |name: &str| value(environment, name).is_some();
    if is_set("AWS_PROFILE") && !AWS_CREDENTIALS.into_iter().any(is_set) {
        return Err(Error::new(Code::Config, "AWS_PROFILE is set, but AWS profiles are not supported").hint(
            "set the variables that 'aws configure export-credentials --format env' prints, \
             or unset AWS_PROFILE to use the role of this host",
        ));
    }
    let mut options = client_options();
    if let Some(file) = value(environment, "AWS_CA_BUNDLE") {
        let unreadable = |why: &dyn Display| invalid("AWS_CA_BUNDLE", format_args!("{file}: {why}"));
        let pem = std::fs::read(file).map_err(|error| unreadable(&error))?;
        for authority in Certificate::from_pem_bundle(&pem).map_err(|error| unreadable(&error))? {
            options = options.with_root_certificate(authority);
        }
    }
    let mut builder = AmazonS3Builder::new().with_client_options(options);
    for (key, value) in settings::<AmazonS3ConfigKey>("AWS_", environment)? {
        builder = builder.with_config(key, value);
    }
    let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
    if endpoint
        .iter()
        .find_map(|key| builder.get_config_value(key))
        .is_some_and(|url| url.starts_with("http:"))
    {
        builder = builder.with_allow_http(true);
    }
    let builder = builder.with_url(url.as_str()).with_retry(quick_retries()).with_http_connector(Connector);
    let built = builder
        .clone()
        .build()
        .and_then(|plain| builder.with_credentials(LastingCredentials::new(plain.credentials())).build());
    Ok(Arc::new(built.map_err(|error| unusable(url, &error))?))
}

fn google(url: &Url, environment: &Environment) -> Result<Objects> {
    // The builder's own options allow HTTP, which emulators use.
    let options = client_options().with_allow_http(true);
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(options);
    if let Some(path) = value(environment, "SERVICE_ACCOUNT") {
        builder = builder.with_service_account_path(path);
    }
    for (key, value) in settings::<GoogleConfigKey>("GOOGLE_", environment)? {
        builder = builder.with_config(key, value);
    }
    let builder = builder.with_url(url.as_str()).with_retry(quick_retries()).with_http_connector(Connector);
    let built = builder
        .clone()
        .build()
        .and_then(|plain| builder.with_credentials(LastingCredentials::new(plain.credentials())).build());
    Ok(Arc::new(built.map_err(|error| unusable(url, &error))?))
}

fn azure(url: &Url, environment: &Environment) -> Result<Objects> {
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(client_options());
    for (key, value) in settings::<AzureConfigKey>("AZURE_", environment)? {
        builder = builder.with_config(key, value);
    }
    if let Some(text) = value(environment, "IDENTITY_ENDPOINT") {
        builder = builder.with_msi_endpoint(endpoint("IDENTITY_ENDPOINT", text)?);
    }
    // The builder reads this one itself.
    if let Some(text) = value(environment, "AZURITE_BLOB_STORAGE_URL") {
        endpoint("AZURITE_BLOB_STORAGE_URL", text)?;
    }
    let builder = builder.with_url(url.as_str()).with_retry(quick_retries()).with_http_connector(Connector);
    let built = builder
        .clone()
        .build()
        .and_then(|plain| builder.with_credentials(LastingCredentials::new(plain.credentials())).build());
    Ok(Arc::new(built.map_err(|error| unusable(url, &error))?))
}

fn value<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    environment.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

/// The validated values of the variables that configure a provider's client.
fn settings<K: FromStr + AsRef<str>>(prefix: &str, environment: &Environment) -> Result<Vec<(K, String)>> {
    let mut settings = Vec::new();
    for (name, value) in environment.iter().filter(|(name, _)| name.starts_with(prefix)) {
        if let Ok(key) = name.to_ascii_lowercase().parse::<K>() {
            settings.extend(validated(name, key.as_ref(), value)?.map(|value| (key, value)));
        }
    }
    Ok(settings)
}

/// Validates the variable `name`, which sets the client's option `key`. An empty one counts as unset, unless that would
/// silently select another service or identity.
fn validated(name: &str, key: &str, value: &str) -> Result<Option<String>> {
    let has = |parts: &[&str]| parts.iter().any(|part| key.contains(part));
    let is_url = has(&["endpoint", "base_url", "full_uri", "authority_host"]) && !has(&["use_"]);
    let is_host_part = has(&["region", "account_name"]);
    let is_document = has(&["service_account_key", "proxy_ca_certificate"]);
    if value.is_empty() {
        return if is_url || has(&["access_key"]) { Err(invalid(name, "it is empty")) } else { Ok(None) };
    }
    if is_url {
        return endpoint(name, value).map(Some);
    }
    if is_host_part && !value.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
        return Err(invalid(name, "it may contain only letters, digits, '-', '.' and '_'"));
    }
    if !is_document && value.contains(char::is_control) {
        return Err(invalid(name, "it contains a line break or another control character"));
    }
    Ok(Some(value.to_owned()))
}

fn endpoint(name: &str, text: &str) -> Result<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    let scheme = scheme.to_ascii_lowercase();
    let is_url = matches!(&*scheme, "http" | "https") && !rest.starts_with('/') && rest.chars().all(is_plain);
    match Url::parse(text) {
        Ok(url) if is_url && url.host_str().is_some_and(|host| host.chars().all(is_plain)) => {
            // The parser appends a slash to a bare host, which the client would double.
            Ok(if rest.contains('/') { url.into() } else { url.origin().ascii_serialization() })
        }
        _ => Err(invalid(name, "it must have the form https://HOST[:PORT] or http://HOST[:PORT]")),
    }
}

/// The client's own timeout would end a request that makes progress. Every request has a deadline in any case.
fn client_options() -> ClientOptions {
    ClientOptions::new().with_timeout_disabled()
}

/// The client retries briefly by itself, so that one failed page does not restart a long listing. Further retries and
/// the deadline are in [`crate::backend::remote`].
fn quick_retries() -> RetryConfig {
    RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(2), ..RetryConfig::default() }
}

fn invalid(name: &str, reason: impl Display) -> Error {
    Error::new(Code::Config, format!("the environment variable {name} is invalid: {reason}"))
        .hint("correct it or unset it")
}

fn unusable(url: &Url, reason: &dyn std::error::Error) -> Error {
    Error::new(Code::Config, format!("cannot open {url}: {}", causes(reason)))
        .hint("check the provider's credentials and options in the environment")
}
