//! Generates the types of entities and transactions. The test suites of the Python and TypeScript libraries run the type
//! checkers on the result.

mod model;
mod python;
mod text;
mod typescript;

use super::definition::Definitions;
use crate::options::Language;
use model::Model;

/// The source text of a module.
pub fn module(definitions: &Definitions, language: Language) -> String {
    let model = Model::of(definitions);
    match language {
        Language::Typescript => typescript::module(&model),
        Language::Python => python::module(&model),
    }
}
