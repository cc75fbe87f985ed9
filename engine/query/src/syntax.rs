//! Parsing and validation of queries: grammar, name resolution and the checks before execution.
//!
//! Reading order: [`ast`] (the syntax tree), [`constructs`] and [`window`] (what it has no nodes for), [`mod@parse`] (EDN to tree), [`mod@check`] (validation), [`clause_text`]
//! (tree to text), [`multiplicity`] (numbers of rows), [`pull_pattern`] (pull patterns) and [`stored`] (stored functions).

pub mod ast;
pub mod check;
pub(crate) mod clause_text;
pub(crate) mod constructs;
pub mod multiplicity;
pub mod parse;
pub mod pull_pattern;
pub(crate) mod stored;
pub(crate) mod window;
