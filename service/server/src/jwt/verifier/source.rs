//! Where the provider's keys come from: a file, a URL, or the URL that OIDC discovery finds.

use std::fmt::Write;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use annals_edn::{Code, Error};
use http::Uri;
use reqwest::redirect::{Attempt, Policy};

use super::key_set::{self, Key};
use crate::jwt::config::{JwtConfig, is_loopback, secure_url};
use crate::telemetry::https::{self, Failure};

/// The time limit for loading the keys, including discovery. A request with an unknown key waits this long at most.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the largest key set or discovery document.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;
const MAX_REDIRECTS: usize = 3;

pub(super) enum Source {
    File(PathBuf),
    Url(reqwest::Client, Uri),
    /// The URL of the discovery document, and the issuer that it must name.
    Discovery(reqwest::Client, Uri, String),
}

impl Source {
    pub(super) fn new(config: &JwtConfig) -> Result<Self, Error> {
        if let Some(file) = &config.jwks_file {
            return Ok(Self::File(file.clone()));
        }
        let url = config.url()?;
        let client = client(&url, config.ca.as_deref()).map_err(|error| {
            let key = config.path("ca");
            Error::new(Code::Config, format!("cannot set up TLS for the JWT provider: {error}"))
                .hint(format!(
                    "set {key} to the PEM file of the provider's CA, or install the system's CA certificates"
                ))
                .with("field", key)
        })?;
        Ok(match config.jwks_url {
            Some(_) => Self::Url(client, url),
            None => Self::Discovery(client, url, config.issuer().unwrap_or_default().to_owned()),
        })
    }

    /// Loads the usable keys. The error names the file or URL.
    pub(super) async fn load(&self) -> Result<Vec<Key>, String> {
        let load = async {
            let (client, url) = match self {
                Self::File(path) => {
                    let path = path.clone();
                    let task = tokio::task::spawn_blocking(move || read_file(&path));
                    return task.await.map_err(|error| error.to_string())?;
                }
                Self::Url(client, url) => (client, url.clone()),
                Self::Discovery(client, url, issuer) => {
                    (client, discover(client, url, issuer).await.map_err(|error| describe(url, &error))?)
                }
            };
            let keys = fetch(client, &url).await.and_then(|text| Ok(key_set::parse(&text)?));
            keys.map_err(|error| describe(&url, &error))
        };
        let timed_out = |_| Err(format!("no response within {} s", LOAD_TIMEOUT.as_secs()));
        tokio::time::timeout(LOAD_TIMEOUT, load).await.unwrap_or_else(timed_out)
    }
}

pub(super) fn read_file(path: &Path) -> Result<Vec<Key>, String> {
    let read = || -> Result<Vec<Key>, Failure> {
        let mut text = Vec::new();
        File::open(path)?.take(MAX_DOCUMENT_BYTES as u64 + 1).read_to_end(&mut text)?;
        check_size(text.len())?;
        Ok(key_set::parse(&text)?)
    };
    read().map_err(|error| match path.to_string_lossy() {
        // A key set that is given in place of its path can have private members.
        text if text.contains(['"', '\n']) => {
            "the setting: it must be the path of a file, not its contents".to_owned()
        }
        text => format!("{text}: {error}"),
    })
}

fn client(url: &Uri, ca: Option<&Path>) -> Result<reqwest::Client, Failure> {
    let is_plain = https::is_plain(url);
    let follow = move |attempt: Attempt<'_>| match secure_url(attempt.url().as_str(), is_plain) {
        None => attempt.error("the redirect does not lead to an https URL"),
        Some(_) if attempt.previous().len() > MAX_REDIRECTS => attempt.error("too many redirects"),
        Some(_) => attempt.follow(),
    };
    // Loads are rare and run on any runtime, so no connection is kept.
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(https::tls(url, ca, None)?)
        .redirect(Policy::custom(follow))
        .user_agent("annals")
        .pool_max_idle_per_host(0);
    Ok(if is_loopback(url) { builder.no_proxy() } else { builder }.build()?)
}

/// The URL of the key set, according to the discovery document at `url`.
async fn discover(client: &reqwest::Client, url: &Uri, issuer: &str) -> Result<Uri, Failure> {
    let document = key_set::json(&fetch(client, url).await?)?;
    let field = |name: &str| document.get(name).and_then(|value| value.as_str()).unwrap_or_default();
    if field("issuer") != issuer {
        return Err(format!("it names the issuer {:?}, but jwt.issuer is {issuer:?}", field("issuer")).into());
    }
    secure_url(field("jwks_uri"), https::is_plain(url))
        .ok_or_else(|| "its jwks_uri is not an https URL".into())
}

async fn fetch(client: &reqwest::Client, url: &Uri) -> Result<Vec<u8>, Failure> {
    let mut response = client.get(url.to_string()).send().await.map_err(reqwest::Error::without_url)?;
    if !response.status().is_success() {
        return Err(format!("the response has the status {}", response.status()).into());
    }
    let mut text = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        check_size(text.len() + chunk.len())?;
        text.extend_from_slice(&chunk);
    }
    Ok(text)
}

fn check_size(bytes: usize) -> Result<(), String> {
    match bytes > MAX_DOCUMENT_BYTES {
        true => Err(format!("it exceeds the maximum size of {MAX_DOCUMENT_BYTES} bytes")),
        false => Ok(()),
    }
}

/// The URL without its query, which can hold a secret, and the chain of causes.
fn describe(url: &Uri, error: &Failure) -> String {
    let url = url.to_string();
    let mut text = format!("{}: {error}", url.split('?').next().unwrap_or_default());
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let _ = write!(text, ": {cause}");
    }
    text
}
