//! What the error of a retry says about a request that an earlier attempt may have applied. It must not look like a
//! rejection, because the application would then write again under a new id.

use annals_edn::{Code, Error, Kind};

/// The detail of a rejection after which no attempt of the transaction can be committed.
pub(crate) const FINAL: &str = "final";

/// Marks a rejection as final. Only a writer may do that.
#[must_use]
pub fn as_final(error: Error) -> Error {
    error.with(FINAL, true)
}

/// Whether the error proves that no attempt of its transaction is or will be committed.
#[must_use]
pub fn is_final(error: &Error) -> bool {
    error.detail(FINAL) == Some("true")
}

/// The error to report for a transaction that has an unanswered attempt: `last` if it is final, and otherwise
/// `UNKNOWN_OUTCOME` with its message, hint and details.
#[must_use]
pub fn unless_final(last: Error) -> Error {
    if is_final(&last) { last } else { unknown_outcome(last) }
}

/// Whether the error is about the server or the caller, so that the request itself was not judged.
#[must_use]
pub fn is_undecided(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Fault)
        || matches!(
            error.code(),
            Code::Overloaded | Code::DiskFull | Code::Unauthenticated | Code::RoleMissing
        )
}

/// Like [`unless_final`], for a request that is not a transaction. Its caller interprets a rejection such as `DB_EXISTS`.
#[must_use]
pub fn in_doubt(last: Error) -> Error {
    if is_undecided(&last) { unknown_outcome(last) } else { last }
}

fn unknown_outcome(last: Error) -> Error {
    if last.code() == Code::UnknownOutcome {
        return last;
    }
    let remedy = last.hint_text().map_or_else(String::new, |hint| format!("{hint}; "));
    let unknown =
        Error::new(Code::UnknownOutcome, format!("the request may have taken effect: {}", last.message()))
            .hint(format!(
                "{remedy}a transaction that is retried with the same id is committed at most once"
            ));
    last.details().iter().fold(unknown, |unknown, (name, value)| unknown.with(name.clone(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_that_was_not_evaluated_leaves_the_outcome_unknown() {
        for code in [Code::DiskFull, Code::Storage, Code::Overloaded, Code::NotLeader, Code::RoleMissing] {
            let error = in_doubt(Error::new(code, "cause").hint("remedy").with("member", 2));
            assert_eq!((error.code(), error.detail("member")), (Code::UnknownOutcome, Some("2")));
            assert!(error.message().ends_with("cause") && error.hint_text().unwrap().starts_with("remedy"));
        }
    }

    #[test]
    fn only_a_final_rejection_decides_the_outcome_of_a_transaction() {
        for &code in Code::ALL {
            let crowded =
                (0..100).fold(Error::new(code, ""), |error, n| error.with(format!("detail-{n}"), n));
            assert_eq!(unless_final(crowded.clone()).code(), Code::UnknownOutcome);
            let received = crate::decode_error(crate::encode_error(&as_final(crowded)));
            assert_eq!(unless_final(received).code(), code);
        }
    }
}
