//! Claims: the named values of a JWT or a key, which select grants and are arguments of policies.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, read_one};
use annals_wire::v1;

/// The prefix of the variables that stand for claims in a predicate.
pub(super) const VARIABLE_PREFIX: &str = "?claim/";

/// The claims of a principal, by name.
pub type Claims = Arc<[(String, Edn)]>;

/// Parses the values of `claims`.
///
/// # Errors
/// [`Code::InvalidArgument`] if a value is not one EDN form.
pub fn parse_claims(claims: &[v1::Claim]) -> Result<Claims, Error> {
    let parse = |v1::Claim { name, edn }: &v1::Claim| match read_one(edn) {
        Ok(value) => Ok((name.clone(), value.without_spans())),
        Err(error) => {
            let message = format!("the value of the claim {name:?} is not valid EDN: {}", error.message());
            Err(Error::new(Code::InvalidArgument, message).hint("enclose a string in double quotes"))
        }
    };
    claims.iter().map(parse).collect()
}

pub(super) fn to_wire(claims: &Claims) -> Vec<v1::Claim> {
    claims.iter().map(|(name, value)| v1::Claim { name: name.clone(), edn: value.to_string() }).collect()
}

pub(super) fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Edn> {
    claims.iter().find(|(known, _)| known == name).map(|(_, value)| value)
}

/// The values that a claim satisfies a condition for: its own, and its elements if it is a list.
pub(super) fn values(claim: &Edn) -> impl Iterator<Item = &Edn> {
    std::iter::once(claim).chain(claim.as_seq().or(claim.as_set()).unwrap_or_default())
}

/// The names of the claims among the arguments of `predicate`.
pub(super) fn used_by(predicate: &Edn) -> impl Iterator<Item = &str> {
    let parts = predicate.as_seq().unwrap_or_default().iter();
    parts.filter_map(|part| part.as_symbol()?.as_str().strip_prefix(VARIABLE_PREFIX))
}
