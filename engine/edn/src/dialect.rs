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
