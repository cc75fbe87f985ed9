//! Generates the types of entities and transactions. The test suite of each library runs its type checker or compiler on
//! the result.

mod go;
mod java;
mod model;
mod python;
mod text;
mod typescript;

use annals_edn::{Code, Error};

use super::definition::Definitions;
use crate::options::Language;
use model::Model;

/// The source text of a module. Only Go and Java have a `package`.
///
/// # Errors
/// `INVALID_ARGUMENT` if the language cannot have that package.
pub fn module(definitions: &Definitions, language: Language, package: Option<&str>) -> Result<String, Error> {
    if let Some(package) = package {
        check_package(package, language)?;
    }
    let model = Model::of(definitions);
    Ok(match language {
        Language::Typescript => typescript::module(&model),
        Language::Python => python::module(&model),
        Language::Go => go::module(&model, package.unwrap_or("schema")),
        Language::Java => java::module(&model, package),
    })
}

fn check_package(package: &str, language: Language) -> Result<(), Error> {
    let is_identifier = |name: &str| {
        name.starts_with(|c: char| !c.is_numeric()) && name.chars().all(|c| c.is_alphanumeric() || c == '_')
    };
    let hint = match language {
        Language::Go if is_identifier(package) => return Ok(()),
        Language::Java if package.split('.').all(is_identifier) => return Ok(()),
        Language::Go => "use a name such as 'shop'",
        Language::Java => "use a name such as 'com.example.shop'",
        Language::Typescript | Language::Python => "omit --package, which is for Go and Java",
    };
    Err(Error::new(Code::InvalidArgument, format!("the module cannot have the package '{package}'"))
        .hint(hint))
}
