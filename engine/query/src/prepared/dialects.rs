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

    /// Records that the nested `query` is that of a stored function.
    pub(super) fn add_body(&mut self, query: Edn) {
        self.bodies.push(Arc::new((query, Dialect::Native)));
    }

    /// The dialect of the nested query `form`, if it is that of a stored function.
    pub(super) fn of_body(&self, form: &Edn) -> Option<Dialect> {
        self.bodies.iter().find(|body| body.0 == *form).map(|body| body.1)
    }

    /// The dialects for the nested query `form`.
    pub(crate) fn of_nested(&self, form: &Edn) -> Dialects {
        Dialects { own: self.of_body(form).unwrap_or(self.own), ..self.clone() }
    }
}
