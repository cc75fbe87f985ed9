//! The dialects of a query and of the queries that are nested in it.

use std::sync::Arc;

use annals_edn::{Dialect, Edn};

/// A nested query has the dialect of the query around it, unless it is the body of a stored function.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialects {
    /// The dialect of the query's own text.
    pub(crate) own: Dialect,
    /// The queries of the stored functions that have been linked into it, or into a query around it.
    bodies: Vec<Arc<(Edn, Dialect)>>,
}

impl Dialects {
    pub(crate) fn new(own: Dialect) -> Dialects {
        Dialects { own, bodies: Vec::new() }
    }

    /// The dialects for the nested query `form`.
    pub(crate) fn of_nested(&self, form: &Edn) -> Dialects {
        let stored = self.bodies.iter().find(|body| body.0 == *form);
        Dialects { own: stored.map_or(self.own, |body| body.1), bodies: self.bodies.clone() }
    }
}
