//! The principal ids of JWTs: `jwt:SUBJECT` for the default issuer, and `jwt/NAME:SUBJECT` for a named one.
//!
//! A name has no colon, so no subject of one issuer can spell the id of another's. Earlier releases do not know the
//! second form: they match no grant with it, and reject it as a forwarded caller.

/// Describes what [`is_name`] accepts.
pub(crate) const NAME_HINT: &str = "the name of an issuer has 1 to 64 lowercase letters, digits, '-' and '_'";

const DEFAULT_KIND: &str = "jwt";
const NAMED_PREFIX: &str = "jwt/";
const MAX_NAME_BYTES: usize = 64;

/// The principal that stands for all subjects of the issuer of `id`, such as `jwt:*`. `None` if `id` is not the principal
/// of a JWT.
#[must_use]
pub fn any_subject(id: &str) -> Option<String> {
    split(id).map(|(kind, _)| format!("{kind}:*"))
}

/// The part before the colon, and the subject, if `id` is the principal of a JWT.
pub(crate) fn split(id: &str) -> Option<(&str, &str)> {
    let is_kind = |kind: &str| kind == DEFAULT_KIND || kind.strip_prefix(NAMED_PREFIX).is_some_and(is_name);
    id.split_once(':').filter(|(kind, _)| is_kind(kind))
}

/// The part before the colon in the ids of the issuer `name`, or of the default issuer.
pub(crate) fn kind(name: Option<&str>) -> String {
    name.map_or_else(|| DEFAULT_KIND.to_owned(), |name| format!("{NAMED_PREFIX}{name}"))
}

pub(crate) fn is_name(name: &str) -> bool {
    let is_legal = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_legal)
}
