//! URLs and TLS settings for servers outside the cluster: trace collectors and identity providers.

#[cfg(any(feature = "jwt", feature = "otlp"))]
mod client;

use http::Uri;

#[cfg(any(feature = "jwt", feature = "otlp"))]
pub(crate) use client::tls;

/// An error of one of the libraries.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Parses an `http` or `https` URL without credentials.
pub(crate) fn url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let has_credentials = url.authority()?.as_str().contains('@');
    (matches!(url.scheme_str()?, "http" | "https") && !has_credentials).then_some(url)
}

pub(crate) fn is_plain(url: &Uri) -> bool {
    url.scheme_str() == Some("http")
}

/// `bytes` without the byte order mark that some editors put at the start of a UTF-8 file.
pub(crate) fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}
