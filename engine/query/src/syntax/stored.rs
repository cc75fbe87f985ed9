//! The syntax of stored functions, which are written in Datalog with templates (docs/functions.md).
//!
//! Reading order: [`body`] (the grammar), [`ask`] (the queries of a body), [`template`] (forms with variables),
//! [`updates`] (values that are computed from old ones), [`link`] (calls in queries), [`predicate`] (the parts of predicates) and [`renames`] (former names).

pub(crate) mod ask;
pub(crate) mod body;
pub(crate) mod link;
pub(crate) mod predicate;
pub(crate) mod renames;
pub(crate) mod template;
pub(crate) mod updates;
