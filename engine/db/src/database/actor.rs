//! The identity of the caller that a transaction is evaluated for.

use std::sync::Arc;

use annals_edn::{Dialect, Edn};

use super::Db;

/// Who reads or writes, as policies and stored functions see it.
#[derive(Clone, Debug, PartialEq)]
pub struct Actor {
    /// the principal id, such as `key:billing` or `jwt:SUBJECT`
    pub principal: Arc<str>,
    /// the claims of its JWT or access key, by name
    pub claims: Arc<[(String, Edn)]>,
    /// the rules for the text that it has sent
    pub dialect: Dialect,
}

impl Actor {
    /// An actor whose text is native.
    #[must_use]
    pub fn new(principal: Arc<str>, claims: Arc<[(String, Edn)]>) -> Actor {
        Actor { principal, claims, dialect: Dialect::Native }
    }

    /// The value of a claim.
    #[must_use]
    pub fn claim(&self, name: &str) -> Option<&Edn> {
        self.claims.iter().find(|(claim, _)| claim == name).map(|(_, value)| value)
    }
}

impl Db {
    /// Returns this value as functions see it while they run for `actor`. It shows the same datoms, and functions
    /// are native whoever calls them.
    #[must_use]
    pub fn acting(&self, actor: &Actor) -> Db {
        Db { actor: Some(Arc::new(Actor { dialect: Dialect::Native, ..actor.clone() })), ..self.clone() }
    }

    /// The actor that was set with [`Db::acting`].
    #[must_use]
    pub fn actor(&self) -> Option<&Actor> {
        self.actor.as_deref()
    }
}
