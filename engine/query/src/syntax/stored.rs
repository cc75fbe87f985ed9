//! The syntax of stored functions, which are written in Datalog with templates (docs/functions.md).
//!
//! Reading order: [`body`] (the grammar), [`ask`] (the queries of a body), [`template`] (forms with variables),
//! [`link`] (calls in queries) and [`predicate`] (the parts of predicates).

pub(crate) mod ask;
pub(crate) mod body;
pub(crate) mod link;
pub(crate) mod predicate;
pub(crate) mod template;
