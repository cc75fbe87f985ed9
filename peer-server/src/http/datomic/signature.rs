//! Request signatures: AWS Signature Version 4, with the region `none` and the service `peer-server`.
//!
//! The signature covers the hash that the client declares for the body, so the caller is authenticated before the body
//! is read. Equal requests within one second have equal signatures, so used ones are not remembered. The date limits a
//! replay to 15 minutes, and the `:tx-id` in the body keeps a replayed transaction from being applied twice.

use annals_edn::{Code, Error};
use annals_formats::instant_text;
use annals_server::front_end::{Credential, Head};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};

use crate::Result;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The parts of the credential scope after its date.
const SCOPE: [&str; 3] = ["none", "peer-server", "aws4_request"];
const BODY_HASH: &str = "x-amz-content-sha256";
const MAX_CLOCK_SKEW_MS: u64 = 15 * 60 * 1000;
const MAX_SIGNED_HEADERS: usize = 32;

/// The parts of the `authorization` header.
struct Authorization<'a> {
    key: &'a str,
    scope: &'a str,
    signed_headers: &'a str,
    signature: Vec<u8>,
}

/// The signature of a request, or `None` if it is not signed.
pub(super) fn credential(head: &Head, now_ms: i64) -> Result<Option<Credential>> {
    // The client repeats the header under a second name, because some gateways remove it.
    let value = header(head, "authorization").or_else(|| header(head, "x-cognitect-auth"));
    let Some(parts) = value.and_then(|value| value.strip_prefix(ALGORITHM)) else { return Ok(None) };
    let Authorization { key, scope, signed_headers, signature } =
        Authorization::parse(parts).ok_or_else(|| rejected("the signature's header is malformed"))?;
    let date = header(head, "x-amz-date").unwrap_or_default();
    let day = check_date(date, now_ms)?.to_owned();
    if !scope.split('/').eq(std::iter::once(day.as_str()).chain(SCOPE)) {
        return Err(rejected(
            "the signature is not for this date, the region none and the service peer-server",
        )
        .hint("create the client with :server-type :peer-server"));
    }
    let request = sha256_hex(canonical_request(head, signed_headers)?.as_bytes());
    let signed = format!("{ALGORITHM}\n{date}\n{scope}\n{request}");
    let verify = move |secret: &str| {
        let first = Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        let derive = |key: Key, part: &str| Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        let key = SCOPE.into_iter().fold(derive(first, &day), derive);
        hmac::verify(&key, signed.as_bytes(), &signature).is_ok()
    };
    Ok(Some(Credential::Signature { key: key.replace('\\', "/"), verify: Box::new(verify) }))
}

/// Compares the body with the hash that the request declares. [`credential`] requires one in a signed request.
pub(super) fn check_body(head: &Head, body: &[u8]) -> Result<()> {
    match head.headers.get(BODY_HASH) {
        Some(declared) if !declared.as_bytes().eq_ignore_ascii_case(sha256_hex(body).as_bytes()) => {
            Err(rejected(format!("the body does not match its hash in {BODY_HASH}"))
                .hint("check that no proxy changes the body"))
        }
        _ => Ok(()),
    }
}

impl<'a> Authorization<'a> {
    /// Parses ` Credential=KEY/SCOPE, SignedHeaders=A;B, Signature=HEX`.
    fn parse(text: &'a str) -> Option<Self> {
        let part = |name: &str| text.split(',').find_map(|part| part.trim().strip_prefix(name));
        let (key, scope) = part("Credential=")?.split_once('/')?;
        let signed_headers = part("SignedHeaders=")?;
        let signature = from_hex(part("Signature=")?)?;
        let is_bounded = signed_headers.split(';').nth(MAX_SIGNED_HEADERS).is_none();
        is_bounded.then_some(Authorization { key, scope, signed_headers, signature })
    }
}

/// Checks that a date such as `20260131T120000Z` is recent, and returns its day.
fn check_date(date: &str, now_ms: i64) -> Result<&str> {
    let is_shaped = date.len() == 16 && date.is_ascii();
    let parse = || {
        let (year, month, day) = (&date[..4], &date[4..6], &date[6..8]);
        let (hour, minute, second) = (&date[8..11], &date[11..13], &date[13..]);
        annals_edn::instant::parse(&format!("{year}-{month}-{day}{hour}:{minute}:{second}")).ok()
    };
    let signed_ms = is_shaped.then(parse).flatten();
    let signed_ms = signed_ms
        .ok_or_else(|| rejected("a signed request requires an x-amz-date such as 20260131T120000Z"))?;
    if signed_ms.abs_diff(now_ms) > MAX_CLOCK_SKEW_MS {
        let message = format!(
            "the client's clock is more than 15 minutes off: the request was signed at {}, and the server's time is {}",
            instant_text(signed_ms),
            instant_text(now_ms)
        );
        return Err(rejected(message).hint("synchronize the clocks of the client and the server"));
    }
    Ok(&date[..8])
}

fn canonical_request(head: &Head, signed_headers: &str) -> Result<String> {
    let body_hash =
        header(head, BODY_HASH).ok_or_else(|| rejected(format!("a signed request requires {BODY_HASH}")))?;
    let mut text = String::with_capacity(384);
    text.push_str("POST\n/\n\n");
    for name in signed_headers.split(';') {
        // The client lists x-amz-target, but neither sends it nor gives it a line.
        if let Some(value) = if name == "host" { signed_host(head) } else { header(head, name) } {
            text.extend([name, ":", value.trim(), "\n"]);
        }
    }
    text.extend(["\n", signed_headers, "\n", body_hash]);
    Ok(text)
}

/// The host that the client addressed. A proxy may have replaced `host`.
fn signed_host(head: &Head) -> Option<&str> {
    let authority = || head.uri.authority().map(http::uri::Authority::as_str);
    header(head, "x-cognitect-host").or_else(|| header(head, "host")).or_else(authority)
}

fn header<'a>(head: &'a Head, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

fn sha256_hex(bytes: &[u8]) -> String {
    let digits =
        |byte: &u8| [byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]));
    digest(&SHA256, bytes).as_ref().iter().flat_map(digits).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}

fn rejected(message: impl Into<String>) -> Error {
    Error::new(Code::Unauthenticated, message)
}

#[cfg(test)]
mod tests {
    use annals_server::front_end::Listener;

    use super::*;

    /// A request that was recorded from `com.datomic/client-pro`, with the key `key` and the secret `secret`.
    const BODY: &str = "82a97e3a64622d6e616d65a473686f70a47e3a6f70bc7e3a6461746f6d69632e636174616c6f672f7265736f6c76652d6462";
    const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=key/20261225/none/peer-server/aws4_request, \
        SignedHeaders=content-type;host;x-amz-content-sha256;x-amz-date;x-amz-target, \
        Signature=f7d0c9a962e7f3386ba7909ad0dfc7e035d07fd2a12ff408c6dbcd46db201c8b";

    #[test]
    fn a_recorded_request_verifies_for_15_minutes() {
        let body = from_hex(BODY).unwrap();
        let mut headers = http::HeaderMap::new();
        for (name, value) in [
            ("authorization", AUTHORIZATION),
            ("content-type", "application/transit+msgpack"),
            ("host", "127.0.0.1"),
            ("x-amz-date", "20261225T213755Z"),
            (BODY_HASH, sha256_hex(&body).as_str()),
        ] {
            headers.insert(name, value.parse().unwrap());
        }
        let uri = http::Uri::from_static("/");
        let head = Head { method: http::Method::POST, uri, headers, listener: Listener::Main };
        let signed_ms = annals_edn::instant::parse("2026-12-25T21:37:55Z").unwrap();
        let Ok(Some(Credential::Signature { key, verify })) = credential(&head, signed_ms + 900_000) else {
            panic!("the request is signed");
        };
        assert_eq!((key.as_str(), verify("secret"), verify("secre")), ("key", true, false));
        assert!(check_body(&head, &body).is_ok() && check_body(&head, &body[1..]).is_err());
        assert!(credential(&head, signed_ms + 900_001).is_err());
        assert!(credential(&head, signed_ms - 900_001).is_err());
    }
}
