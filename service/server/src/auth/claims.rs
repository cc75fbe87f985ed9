//! Claims: the named values of a JWT or a key, which select grants and are arguments of policies.

use std::borrow::Cow;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, read_one};
use annals_wire::v1;

use super::issuer;

/// The prefix of the variables that stand for claims in a predicate.
pub(super) const VARIABLE_PREFIX: &str = "?claim/";

/// The claims that list OAuth scopes in one string, separated by spaces (RFC 9068).
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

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

/// The value of a claim, and its elements if it is a list.
pub(super) fn values(claim: &Edn) -> impl Iterator<Item = &Edn> {
    std::iter::once(claim).chain(claim.as_seq().or(claim.as_set()).unwrap_or_default())
}

/// The values that the claim `name` of `principal` satisfies a condition for: its [`values`], and each scope of a JWT.
pub(super) fn satisfied<'a>(
    principal: &str,
    name: &str,
    claim: &'a Edn,
) -> impl Iterator<Item = Cow<'a, Edn>> + use<'a> {
    let scopes =
        claim.as_str().filter(|_| SCOPE_CLAIMS.contains(&name) && issuer::split(principal).is_some());
    let scopes = scopes.unwrap_or_default().split(' ').filter(|scope| !scope.is_empty());
    values(claim).map(Cow::Borrowed).chain(scopes.map(|scope| Cow::Owned(Edn::string(scope))))
}

/// The names of the claims among the arguments of `predicate`.
pub(super) fn used_by(predicate: &Edn) -> impl Iterator<Item = &str> {
    predicate.as_seq().unwrap_or_default().iter().filter_map(named_by)
}

/// The claim that an argument of a predicate stands for: `?claim/NAME` or `(claim "NAME")`.
pub(super) fn named_by(argument: &Edn) -> Option<&str> {
    let variable = argument.as_symbol().and_then(|name| name.as_str().strip_prefix(VARIABLE_PREFIX));
    variable.or_else(|| called(argument)).filter(|name| !name.is_empty())
}

/// The name in `(claim "NAME")`.
pub(super) fn called(argument: &Edn) -> Option<&str> {
    match argument.as_list()? {
        [head, name] if head.as_symbol()?.as_str() == "claim" => name.as_str(),
        _ => None,
    }
}
