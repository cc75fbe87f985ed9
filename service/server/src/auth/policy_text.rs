//! The text of a policy's predicates, as users write it and as the rules store it.
//!
//! Earlier releases would evaluate the argument `(claim "NAME")` as a constant, which opens a negated predicate. The
//! rules therefore store such a predicate after a [`GUARD`]. Those releases cannot parse the result, and a predicate that
//! they cannot parse permits nothing.

use annals_edn::{Edn, Error, read_one};
use annals_wire::v1;

use super::claims::{self, VARIABLE_PREFIX};

const GUARD: &str = ":requires-claim-calls ";

/// Parses a predicate of a policy.
///
/// # Errors
/// Those of [`read_one`]. The hint for a claim whose name does not fit into a symbol shows how to write it.
pub fn read_predicate(text: &str) -> Result<Edn, Error> {
    read_one(text).map_err(|error| {
        let words = text.split(|c: char| c.is_whitespace() || "()[]{},".contains(c));
        let mut invalid = words.filter(|word| read_one(word).is_err());
        match invalid.find_map(|word| word.strip_prefix(VARIABLE_PREFIX)) {
            Some(name) => error.hint(format!("write this claim as (claim {})", Edn::string(name))),
            None => error,
        }
    })
}

/// Converts `grant` to the form in which the rules store it.
pub fn guard_policy(grant: &mut v1::Grant) {
    let has_call =
        |form: Edn| form.as_seq().unwrap_or_default().iter().any(|it| claims::called(it).is_some());
    for text in predicates(grant).filter(|text| read_one(text).is_ok_and(has_call)) {
        text.insert_str(0, GUARD);
    }
}

/// Reverses [`guard_policy`].
pub fn unguard_policy(grant: &mut v1::Grant) {
    for text in predicates(grant).filter(|text| text.starts_with(GUARD)) {
        text.replace_range(..GUARD.len(), "");
    }
}

fn predicates(grant: &mut v1::Grant) -> impl Iterator<Item = &mut String> {
    grant.policy.iter_mut().flat_map(|policy| [&mut policy.read, &mut policy.write])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_release_cannot_parse_a_stored_claim_call() {
        let (read, write) = ("(doc/read? ?e ?claim/sub)", r#"(doc/write? ?e (claim "https://a.example/t"))"#);
        let policy = v1::Policy { read: read.to_owned(), write: write.to_owned(), functions: Vec::new() };
        let written = v1::Grant { policy: Some(policy), ..v1::Grant::default() };
        let mut grant = written.clone();
        guard_policy(&mut grant);
        let stored = grant.policy.clone().unwrap();
        assert_eq!(stored.read, read);
        assert!(read_one(&stored.write).is_err());
        unguard_policy(&mut grant);
        assert_eq!(grant, written);
    }

    #[test]
    fn a_claim_that_is_not_a_symbol_gets_a_hint() {
        let error = read_predicate("(doc/read? ?claim/sub ?claim/https://a.example/tenant)").unwrap_err();
        assert_eq!(error.hint_text(), Some(r#"write this claim as (claim "https://a.example/tenant")"#));
        assert!(read_predicate("(doc/read? ?e ?claim/cognito:groups)").is_ok());
    }
}
