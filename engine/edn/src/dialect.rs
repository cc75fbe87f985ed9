//! The rules by which the text of a request is interpreted.

/// Selects between our rules and those of the databases whose client protocols we serve.
///
/// A front end sets it, and no client can. It covers only the text of the request: stored functions, the transaction data
/// that they return, entity specs and policies are always native.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// The rules of Annals.
    #[default]
    Native,
    /// The results that the servers of Datomic and Datahike give.
    Compatible,
}

/// The comments that end the stored body of a function, and name the rules for queries that it was written for.
///
/// A body without one was installed by 0.3.0 or earlier, which reads the comment as white space.
pub mod body_mark {
    /// Added when a body is installed.
    pub const CURRENT: &str = " ; rules of Annals 0.4";
    /// Added by an export to a body without a mark, so that importing it does not count as installing it again.
    const FORMER: &str = " ; rules of Annals 0.3";

    /// Whether `body` was installed under the current rules.
    #[must_use]
    pub fn is_current(body: &str) -> bool {
        body.ends_with(CURRENT)
    }

    /// Whether `body` needs no mark: it has one, or it is code for another runtime.
    #[must_use]
    pub fn is_settled(body: &str) -> bool {
        without(body).len() < body.len() || body.trim_start().starts_with("#db/fn")
    }

    /// `body` without its mark.
    #[must_use]
    pub fn without(body: &str) -> &str {
        body.strip_suffix(CURRENT).or_else(|| body.strip_suffix(FORMER)).unwrap_or(body)
    }

    /// What an export writes for `body`.
    #[must_use]
    pub fn exported(body: &str) -> String {
        format!("{body}{}", if is_settled(body) { "" } else { FORMER })
    }
}
