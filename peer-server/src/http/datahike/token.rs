//! Datahike's token, which is either an Annals credential or the one token of `annals server`.
//!
//! That token can be any string, so it is not installed itself: its hash is the secret of a key pair.

use annals_edn::{Code, Error};
use annals_transport::auth::AccessControl;
use annals_transport::front_end::{Credential, Head};
use http::header::AUTHORIZATION;

/// The key of the pair. A server that has this pair checks tokens against it alone.
const KEY: &str = "datahike";

/// The key pair, as `key,secret`, that makes a server accept `token` from Datahike's clients.
#[must_use]
pub fn pair_of_token(token: &str) -> String {
    format!("{KEY},{}", hash(token.as_bytes()).to_hex())
}

/// The credential in `authorization: token T` or `token: T`.
pub(super) fn credential(head: &Head, access: &AccessControl) -> Option<Credential> {
    let token = token_of(head)?;
    if !access.has_pair(KEY) && !access.allows_anonymous() {
        return Some(Credential::Bearer(String::from_utf8_lossy(token).into_owned()));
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
