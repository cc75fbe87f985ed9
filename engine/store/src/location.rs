//! Store locations: the only code that interprets a path or URL that a user has written.
//!
//! A location is a directory, a bucket, a read-only web server or `memory:`. Parsing does not create anything. It
//! rejects a spelling if part of it would be ignored, or if a mistyped URL would otherwise become the name of a local
//! directory.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use url::Url;

use crate::Result;

const SPELLINGS: &str =
    "use file:///DIRECTORY, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
const MEMORY: &str = "memory:";
/// The characters of a path that cannot appear literally in its URL.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// A validated store location. It is displayed as it was written, without any access token.
#[derive(Clone)]
pub struct Location {
    pub(crate) address: Address,
    display: String,
}

/// What a location refers to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Address {
    /// An absolute path.
    Directory(PathBuf),
    /// A bucket and a prefix in it.
    Bucket(Provider, Url),
    /// Any `http` or `https` URL, even if its host is an object store.
    Web(Url),
    /// A new standalone store in the memory of this process.
    Memory,
}

/// The API of an object store.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Provider {
    Amazon,
    Google,
    Azure,
}

#[derive(Clone, Copy)]
enum Scheme {
    File,
    Bucket(Provider),
    Web,
}

impl Location {
    /// Parses a URL, as configuration files and library calls specify a store.
    ///
    /// # Errors
    /// `CONFIG` if it is not a valid store URL.
    pub fn parse(url: &str) -> Result<Location> {
        let address = address(url).map_err(|reason| invalid(url, reason).hint(SPELLINGS))?;
        let display = if matches!(address, Address::Web(_)) { redacted(url) } else { url.to_owned() };
        Ok(Location { address, display })
    }

    /// Parses a command-line argument: a URL, or a path relative to the working directory.
    ///
    /// # Errors
    /// `CONFIG` if it is neither.
    pub fn from_argument(text: &str) -> Result<Location> {
        if is_meant_as_url(text) {
            let hint = format!("{SPELLINGS}; a relative path can be written with a leading ./");
            return Location::parse(text).map_err(|error| error.hint(hint));
        }
        if text == "~" || text.starts_with("~/") {
            return Err(invalid(text, "the shell did not expand '~'").hint("write the full path"));
        }
        let directory = std::path::absolute(text).map_err(|error| invalid(text, error).hint(SPELLINGS))?;
        Ok(Location { address: Address::Directory(directory), display: text.to_owned() })
    }

    /// The URL that [`Location::parse`] reads as this location.
    #[must_use]
    pub fn url(&self) -> String {
        match &self.address {
            Address::Directory(directory) => url_of(directory),
            Address::Bucket(_, url) | Address::Web(url) => url.to_string(),
            Address::Memory => MEMORY.to_owned(),
        }
    }

    /// Rejects a location that can only be read.
    ///
    /// # Errors
    /// `CONFIG` for a web server.
    pub fn expect_writable(&self) -> Result<()> {
        if matches!(self.address, Address::Web(_)) { Err(read_only(self)) } else { Ok(()) }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.display)
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Location").field(&self.display).finish()
    }
}

impl Scheme {
    fn named(name: &str) -> Option<Scheme> {
        match name.to_ascii_lowercase().as_str() {
            "file" => Some(Scheme::File),
            "s3" | "s3a" => Some(Scheme::Bucket(Provider::Amazon)),
            "gs" => Some(Scheme::Bucket(Provider::Google)),
            "az" | "azure" | "adl" | "abfs" | "abfss" => Some(Scheme::Bucket(Provider::Azure)),
            "http" | "https" => Some(Scheme::Web),
            _ => None,
        }
    }
}

/// The URL of a directory, given its absolute path.
#[must_use]
pub fn url_of(folder: &Path) -> String {
    match folder.to_str().filter(|path| !path.contains(char::is_control)) {
        Some(path) => format!("file://{}", path.replace('%', "%25")),
        None => format!("file://{}", percent_encode(folder.as_os_str().as_bytes(), ESCAPED)),
    }
}

/// The directory of a valid `file:` URL, which is percent-encoded (RFC 8089). If a directory exists under the undecoded
/// name, the URL refers to that one.
#[must_use]
pub fn directory(url: &str) -> Option<PathBuf> {
    match address(url) {
        Ok(Address::Directory(directory)) => Some(directory),
        _ => None,
    }
}

/// The error for a write to a web server.
pub(crate) fn read_only(location: impl fmt::Display) -> Error {
    Error::new(Code::Config, format!("{location} is a web server, which is read-only")).hint(
        "to write to a bucket, use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX; \
         set AWS_ENDPOINT_URL for an S3-compatible service",
    )
}

/// Whether an argument is a URL, a mistyped URL or the address syntax of another tool (`host:/path`, `C:\path`, an
/// ARN). Other names with a colon, such as `daily-02:00`, are paths.
fn is_meant_as_url(text: &str) -> bool {
    let is_scheme = |name: &str| Scheme::named(name.trim_start()).is_some();
    let first = text.split(['/', '\\']).next().unwrap_or_default();
    text.contains("://")
        || first.ends_with(':')
        || first.split_once(':').is_some_and(|(name, _)| is_scheme(name) || name == "arn")
        || (is_scheme(first.trim_end_matches(';')) && text[first.len()..].starts_with("//"))
}

fn address(text: &str) -> Result<Address, String> {
    if text.contains(char::is_control) {
        return Err("it contains a control character".into());
    }
    if text == MEMORY {
        return Ok(Address::Memory);
    }
    let (name, rest) = text.split_once(':').ok_or("it has no scheme")?;
    match Scheme::named(name).ok_or_else(|| format!("the scheme '{name}' is not supported"))? {
        Scheme::File => file(rest).map(Address::Directory),
        Scheme::Bucket(provider) => bucket(provider, remote(text, rest)?),
        Scheme::Web => match remote(text, rest)? {
            url if url.username().is_empty() => Ok(Address::Web(url)),
            _ => Err("a user name is not supported".into()),
        },
    }
}

fn file(rest: &str) -> Result<PathBuf, String> {
    let path = match rest.strip_prefix("//") {
        Some(rest) => {
            let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            if !host.is_empty() && !host.eq_ignore_ascii_case("localhost") {
                return Err(format!("'{host}' is interpreted as a host name; use file:/// for a local path"));
            }
            path
        }
        None => rest,
    };
    if !path.starts_with('/') {
        return Err("the path must be absolute".into());
    }
    if Path::new(path).is_dir() {
        return Ok(path.into());
    }
    Ok(OsString::from_vec(percent_decode_str(path).collect()).into())
}

fn remote(text: &str, rest: &str) -> Result<Url, String> {
    if !rest.strip_prefix("//").is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/')) {
        return Err("the scheme must be followed by two slashes and a name".into());
    }
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    if url.password().is_some() {
        return Err("credentials belong in the environment, not in the URL".into());
    }
    if url.fragment().is_some() {
        return Err("a fragment is not supported; write '#' as %23".into());
    }
    Ok(url)
}

fn bucket(provider: Provider, url: Url) -> Result<Address, String> {
    let name = url.host_str().unwrap_or_default();
    let is_name = name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '$')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._$".contains(c));
    // Azure URLs may have the form abfss://CONTAINER@ACCOUNT.dfs.core.windows.net.
    let allows_user = matches!(url.scheme(), "az" | "abfs" | "abfss");
    if !is_name {
        Err(format!("'{name}' is not a valid bucket name"))
    } else if url.port().is_some() || url.query().is_some() || !(allows_user || url.username().is_empty()) {
        Err("the endpoint, credentials and options belong in the environment, not in the URL".into())
    } else {
        #[cfg(feature = "cloud")]
        object_store::path::Path::from_url_path(url.path()).map_err(|error| error.to_string())?;
        Ok(Address::Bucket(provider, url))
    }
}

fn invalid(text: &str, reason: impl fmt::Display) -> Error {
    let shown = redacted(text).replace(char::is_control, " ");
    Error::new(Code::Config, format!("'{shown}' is not a valid store location: {reason}"))
}

/// A URL without the parts that may hold secrets: user information and query.
fn redacted(text: &str) -> String {
    let text = text.split_once('?').map_or(text, |(before, _)| before);
    match text.split_once("//").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?))) {
        Some((scheme, (user, rest))) if user.contains(':') || !user.contains('/') => {
            format!("{scheme}//…@{rest}")
        }
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
