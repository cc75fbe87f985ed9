//! The URL that readers of a published database use, and what the admin must do to make it work.
//!
//! Azure and Google Cloud CDN accept one signature for all files under a prefix, in a query string that readers send with
//! every request. S3 and Google Cloud Storage sign only single objects, so they need an access policy instead. Nothing
//! here sends a request, and no message contains a key or a signature.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use annals_client::{Code, Error};
use annals_store::Location;
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use url::Url;
use url::form_urlencoded::Serializer;

use crate::shell::word;

/// The version of Azure's service SAS format.
const SAS_VERSION: &str = "2020-12-06";
/// The variables from which the Azure client takes an account key.
const AZURE_KEYS: [&str; 3] =
    ["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_MASTER_KEY"];

/// How the URL of a location is made.
pub struct LinkOptions {
    /// The URL at which a web server or CDN serves the location.
    pub base: Option<String>,
    /// The name of a Cloud CDN key, and the key in base64url.
    pub cdn_key: Option<(String, String)>,
    /// When a signature expires, in seconds since 1970.
    pub expires: u64,
    /// The environment, which configures buckets.
    pub environment: BTreeMap<String, String>,
}

/// What readers need.
pub struct Link {
    /// The URL, which is a secret if it is signed.
    pub url: String,
    /// Whether it has a signature that this module made.
    pub is_signed: bool,
    /// What the admin must do, or know, before sharing it.
    pub advice: String,
}

/// A bucket or container, and a decoded prefix in it without surrounding slashes.
struct Prefix {
    url: Url,
    bucket: String,
    path: String,
}

impl LinkOptions {
    /// The link to a published copy in `location`.
    pub fn link(&self, location: &Location) -> Result<Link, Error> {
        let base = self.base.as_deref().map(web_url).transpose()?;
        if let (Some(base), Some((name, key))) = (&base, &self.cdn_key) {
            return self.cloud_cdn(base, name, key);
        }
        let url = parse(&location.url())?;
        let prefix = Prefix::of(&url);
        match (url.scheme(), base) {
            ("az" | "azure" | "adl" | "abfs" | "abfss", base) => self.azure(&prefix, base),
            (_, Some(base)) => Ok(unsigned(base, served_by_admin(location))),
            ("s3" | "s3a", None) => self.amazon(&prefix),
            ("gs", None) => google(&prefix),
            _ => {
                let advice = format!(
                    "Give readers read-only access to {location}, or serve it with a web server and pass that URL as --url."
                );
                Ok(unsigned(location.url(), advice))
            }
        }
    }

    fn cloud_cdn(&self, base: &Url, name: &str, key: &str) -> Result<Link, Error> {
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if name.is_empty() || !name.chars().all(is_name) {
            return Err(invalid("the name of a Cloud CDN key consists of letters, digits, '-' and '_'"));
        }
        let key = URL_SAFE.decode(key.trim()).ok().filter(|key| key.len() == 16);
        let key = key.ok_or_else(|| invalid("a Cloud CDN key file must contain 16 bytes in base64url"))?;
        let base = without_query(base)?;
        // Without the slash, the signature for /shop would also be valid for /shop-2.
        let prefix = URL_SAFE.encode(format!("{base}/"));
        let policy = format!("URLPrefix={prefix}&Expires={}&KeyName={name}", self.expires);
        let signature =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key), policy.as_bytes());
        let advice = format!(
            "The URL is signed for Cloud CDN until {}. Keep the bucket private. To revoke the URL, delete the key '{name}'.",
            self.expiry()
        );
        Ok(Link {
            url: format!("{base}?{policy}&Signature={}", URL_SAFE.encode(signature)),
            is_signed: true,
            advice,
        })
    }

    fn azure(&self, prefix: &Prefix, base: Option<Url>) -> Result<Link, Error> {
        let in_url = prefix.url.host_str().filter(|_| !prefix.url.username().is_empty());
        let account =
            in_url.and_then(|host| host.split('.').next()).or(self.variable(&["AZURE_STORAGE_ACCOUNT_NAME"]));
        let account = account.ok_or_else(|| invalid("AZURE_STORAGE_ACCOUNT_NAME is not set"))?;
        let default = format!("https://{account}.blob.core.windows.net");
        let endpoint = self.variable(&["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"]).unwrap_or(&default);
        let base = base.map_or_else(|| prefix.below(endpoint), Ok)?;
        let Some(key) = self.variable(&AZURE_KEYS) else {
            return Ok(unsigned(base, azure_without_key(account, prefix)));
        };
        let key = STANDARD.decode(key).map_err(|_| invalid("the Azure account key is not valid base64"))?;
        let (resource, expiry) = (if prefix.path.is_empty() { "c" } else { "d" }, self.expiry());
        let protocol = if base.scheme() == "https" { "https" } else { "https,http" };
        let name = format!("/blob/{account}/{}", prefix.name());
        // The empty fields are the start time, stored policy, IP range, snapshot, encryption scope and response headers.
        let signed =
            format!("r\n\n{expiry}\n{name}\n\n\n{protocol}\n{SAS_VERSION}\n{resource}\n\n\n\n\n\n\n");
        let signature =
            STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes()));
        let mut query = Serializer::new(String::new());
        query.extend_pairs([
            ("sp", "r"),
            ("se", &expiry),
            ("spr", protocol),
            ("sv", SAS_VERSION),
            ("sr", resource),
        ]);
        let mut advice = format!("The URL is signed until {expiry}. To revoke it, rotate the account key.");
        if !prefix.path.is_empty() {
            query.append_pair("sdd", &prefix.path.split('/').count().to_string());
            advice += "\nA signature for a directory works only in an account with a hierarchical namespace. \
                       In other accounts, publish to an empty container.";
        }
        let url = format!("{}?{}", without_query(&base)?, query.append_pair("sig", &signature).finish());
        Ok(Link { url, is_signed: true, advice })
    }

    fn amazon(&self, prefix: &Prefix) -> Result<Link, Error> {
        let region = self.variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or("us-east-1");
        let default = format!("https://s3.{region}.amazonaws.com");
        let endpoint = self.variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        // These characters are wildcards or start a variable in a policy.
        let literal = |c: char| if "*?$".contains(c) { format!("${{{c}}}") } else { c.to_string() };
        let resource = format!("arn:aws:s3:::{}/*", prefix.name().chars().map(literal).collect::<String>());
        let statement = format!(
            r#"{{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": {}}}"#,
            serde_json::Value::from(resource)
        );
        let advice = format!(
            "S3 cannot sign a prefix. To let anyone who knows the URL read it, allow public policies in the bucket's \
             Block Public Access settings, and add this statement to the bucket policy:\n  {statement}\n\
             To keep the bucket private, serve it through CloudFront and pass that URL as --url."
        );
        Ok(unsigned(prefix.below(endpoint.unwrap_or(&default))?, advice))
    }

    fn variable(&self, names: &[&str]) -> Option<&str> {
        names
            .iter()
            .filter_map(|name| Some(self.environment.get(*name)?.trim()))
            .find(|value| !value.is_empty())
    }

    fn expiry(&self) -> String {
        Timestamp::try_from(UNIX_EPOCH + Duration::from_secs(self.expires))
            .unwrap_or(Timestamp::MAX)
            .to_string()
    }
}

impl Prefix {
    fn of(url: &Url) -> Prefix {
        // Azure URLs may have the form abfss://CONTAINER@ACCOUNT.dfs.core.windows.net.
        let bucket =
            Some(url.username()).filter(|name| !name.is_empty()).or(url.host_str()).unwrap_or_default();
        let path = percent_decode_str(url.path().trim_matches('/')).decode_utf8_lossy().into_owned();
        Prefix { url: url.clone(), bucket: bucket.to_owned(), path }
    }

    /// The bucket and the path.
    fn name(&self) -> String {
        format!("{}/{}", self.bucket, self.path).trim_end_matches('/').to_owned()
    }

    /// Its path-style URL at an endpoint.
    fn below(&self, endpoint: &str) -> Result<Url, Error> {
        // S3 reads a plus sign in a path as a space.
        let path = self.url.path().trim_end_matches('/').replace('+', "%2B");
        web_url(&format!("{}/{}{path}", endpoint.trim_end_matches('/'), self.bucket))
    }
}

fn google(prefix: &Prefix) -> Result<Link, Error> {
    let name = word(&format!("gs://{}", prefix.name()));
    let grant = format!("add-iam-policy-binding {name} --member=allUsers --role=roles/storage.objectViewer");
    let commands = match prefix.path.is_empty() {
        true => format!("gcloud storage buckets {grant}"),
        false => {
            format!("gcloud storage managed-folders create {name}\n  gcloud storage managed-folders {grant}")
        }
    };
    let advice = format!(
        "Cloud Storage cannot sign a prefix. To let anyone who knows the URL read it, run:\n  {commands}\n\
         To keep the bucket private, serve it through Cloud CDN and pass --url, --cdn-key-name and --cdn-key-file."
    );
    Ok(unsigned(prefix.below("https://storage.googleapis.com")?, advice))
}

fn azure_without_key(account: &str, prefix: &Prefix) -> String {
    let target = match prefix.path.is_empty() {
        true => format!("container generate-sas --name {}", word(&prefix.bucket)),
        false => format!(
            "fs directory generate-sas --file-system {} --name {}",
            word(&prefix.bucket),
            word(&prefix.path)
        ),
    };
    format!(
        "The URL is not signed, because {} is not set. Set it, or append '?' and the token that this command prints:\n  \
         az storage {target} --account-name {} --permissions r --expiry DATE --auth-mode login --as-user --output tsv",
        AZURE_KEYS[0],
        word(account)
    )
}

fn served_by_admin(location: &Location) -> String {
    format!(
        "Serve {location} at this URL, for GET requests only, and do not cache the file 'listing'. To restrict access, \
         append a query string that is valid for all files below the URL. For CloudFront, sign a custom policy whose \
         Resource is the URL followed by '/*'."
    )
}

fn unsigned(url: impl Into<String>, advice: String) -> Link {
    Link { url: url.into(), is_signed: false, advice }
}

fn web_url(text: &str) -> Result<Url, Error> {
    let location = Location::parse(text).map_err(|error| error.hint("use https://HOST/PATH"))?;
    let url = parse(&location.url())?;
    match url.scheme() {
        "http" | "https" => Ok(url),
        _ => Err(invalid(&format!("'{location}' is not an http or https URL"))),
    }
}

/// The URL to which a signature is appended.
fn without_query(url: &Url) -> Result<&str, Error> {
    match url.query() {
        None => Ok(url.as_str().trim_end_matches('/')),
        Some(_) => Err(invalid("a URL that is to be signed cannot have a query string")),
    }
}

fn parse(url: &str) -> Result<Url, Error> {
    Url::parse(url).map_err(|error| invalid(&error.to_string()))
}

fn invalid(reason: &str) -> Error {
    Error::new(Code::Config, format!("cannot make the URL for readers: {reason}"))
        .hint("correct the option or variable, and run the command again; nothing has been published")
}

#[cfg(test)]
mod tests;
