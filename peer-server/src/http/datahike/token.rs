//! Datahike's token, which is either an Annals credential or the one token of `annals server`.
//!
//! That token can be any string, so it is not installed itself: its hash is the secret of a key pair.

use annals_edn::{Code, Error};
use annals_server::auth::AccessControl;
use annals_server::front_end::{Credential, Head};
use http::header::AUTHORIZATION;

/// The key of the pair. A server that has this pair checks tokens against it alone, so the key must be one that no
/// operator would choose.
const KEY: &str = "datahike-config-token";

/// The key pair, as `key,secret`, that makes a server accept `token` from Datahike's clients.
#[must_use]
pub fn pair_of_token(token: &str) -> String {
    format!("{KEY},{}", hash(token.as_bytes()).to_hex())
}

/// The credential in `authorization: token T` or `token: T`.
pub(super) fn credential(head: &Head, access: &AccessControl) -> Option<Credential> {
    let token = token_of(head)?;
    if !access.has_pair(KEY) {
        let text = String::from_utf8_lossy(token);
        // Without authentication, clients may send any token, and an invalid bearer credential would be rejected.
        if !access.allows_anonymous() || is_key_or_pair(&text, access) {
            return Some(Credential::Bearer(text.into_owned()));
        }
    }
    let given = hash(token);
    // Hashes are compared in constant time.
    let verify = move |secret: &str| blake3::Hash::from_hex(secret).is_ok_and(|secret| secret == given);
    Some(Credential::Signature { key: KEY.to_owned(), verify: Box::new(verify) })
}

/// A failed authentication in the terms of `annals server`, whose users have configured a token and no key pair.
pub(super) fn reworded(error: &Error, access: &AccessControl) -> Option<Error> {
    (error.code() == Code::Unauthenticated && access.has_pair(KEY)).then(|| {
        let reworded = Error::new(Code::Unauthenticated, "the token is missing or not valid")
            .hint("send the :token of the server's configuration in the header `Authorization: token TOKEN`");
        error.details().iter().fold(reworded, |error, (name, value)| error.with(name.clone(), value))
    })
}

/// Whether a token is meant as an access key, or as one of the server's pairs.
fn is_key_or_pair(token: &str, access: &AccessControl) -> bool {
    token.starts_with("annals_") || token.split_once(':').is_some_and(|(key, _)| access.has_pair(key))
}

fn token_of(head: &Head) -> Option<&[u8]> {
    const SCHEME: &[u8] = b"token ";
    let in_authorization = head.headers.get(AUTHORIZATION).and_then(|header| {
        let (scheme, token) = header.as_bytes().split_at_checked(SCHEME.len())?;
        scheme.eq_ignore_ascii_case(SCHEME).then_some(token)
    });
    in_authorization.or_else(|| Some(head.headers.get("token")?.as_bytes()))
}

/// HTTP drops the spaces around a header's value, so they are not part of a token.
fn hash(token: &[u8]) -> blake3::Hash {
    blake3::hash(token.trim_ascii())
}
