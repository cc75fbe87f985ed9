//! What the error of a retry says about a request that an earlier attempt may have applied. It must not look like a
//! rejection, because the application would then write again under a new id.

use annals_edn::{Code, Error, Kind};

/// Whether the error of an attempt says nothing about the outcome of earlier ones.
#[must_use]
pub fn is_undecided(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Fault)
        || matches!(
            error.code(),
            Code::Overloaded | Code::DiskFull | Code::Unauthenticated | Code::RoleMissing
        )
}

/// The error to report if an earlier attempt may have been applied: `UNKNOWN_OUTCOME` with the message, hint and
/// details of `last`, unless that decides the outcome.
#[must_use]
pub fn in_doubt(last: Error) -> Error {
    if last.code() == Code::UnknownOutcome || !is_undecided(&last) {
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
    fn a_rejection_by_the_writer_decides_the_outcome() {
        for code in [Code::CasFailed, Code::PolicyDenied, Code::MemoryBudgetExceeded] {
            assert_eq!(in_doubt(Error::new(code, "")).code(), code);
        }
    }
}
