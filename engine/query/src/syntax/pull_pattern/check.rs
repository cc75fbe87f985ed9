//! Rejects the parts of a native pull pattern that could never select anything.

use annals_db::Schema;
use annals_edn::suggest::nearest;
use annals_edn::{Code, Error, Keyword};

use super::{Ignored, Pattern, Spec, Sub};

const OPTIONS: [&str; 5] = ["as", "limit", "default", "xform", "order-by"];

impl Pattern {
    /// Checks the pattern against `schema`. Without `is_schema_on_write`, an attribute may not exist yet.
    ///
    /// # Errors
    /// `INVALID_PULL`, `INVALID_ATTR_SPEC`, or `NOT_AN_ENTITY` for an unknown attribute.
    pub(crate) fn check(&self, schema: &Schema, is_schema_on_write: bool) -> Result<(), Error> {
        self.check_parts(schema, is_schema_on_write).map_err(|error| match self.quoted {
            // Positions within a string are not those of the request.
            Some(string) => error.without_span().at(string.0),
            None => error,
        })
    }

    fn check_parts(&self, schema: &Schema, is_schema_on_write: bool) -> Result<(), Error> {
        if let Some(ignored) = self.ignored.first() {
            return Err(ignored.error());
        }
        let check_name =
            |name: &Keyword| if is_schema_on_write { check_exists(name, schema) } else { Ok(()) };
        for spec in &self.specs {
            match spec.attribute(schema) {
                Some((attribute, true)) if attribute.value_type.is_some() && !attribute.is_ref() => {
                    return Err(not_a_reference(spec));
                }
                Some(_) => {}
                None => check_name(&spec.attr).map_err(|error| error.at(spec.at.0))?,
            }
            for (name, at) in &spec.order.attributes {
                check_name(name).map_err(|error| error.at(at.0))?;
            }
            if let Some(Sub::Pattern(inner)) = &spec.sub {
                inner.check_parts(schema, is_schema_on_write)?;
            }
        }
        Ok(())
    }
}

impl Ignored {
    fn error(&self) -> Error {
        match self {
            Ignored::Map(at) => Error::new(Code::InvalidPull, "a pull pattern must be a vector")
                .at(at.0)
                .hint("enclose the map in a vector: [{:order/customer [:customer/name]}]"),
            Ignored::Option(name, at) => {
                let error =
                    Error::new(Code::InvalidAttrSpec, format!("unknown pull option :{name}")).at(at.0);
                match nearest(name, OPTIONS.into_iter()) {
                    Some(near) => error.hint(format!("did you mean :{near}?")),
                    None => error.hint(
                        "the options are :as, :limit, :order-by, :default and :xform; to filter, use a query",
                    ),
                }
            }
        }
    }
}

fn not_a_reference(spec: &Spec) -> Error {
    let name = &spec.attr;
    Error::new(Code::InvalidAttrSpec, format!("{name} is not a reference attribute, so it has no reverse"))
        .at(spec.at.0)
        .with("attribute", name)
        .hint(format!("find the entities with a pattern: [?e {name} ?value]"))
}

/// A built-in attribute may be installed only on its first use, so it need not exist, unless it differs only in case.
fn check_exists(name: &Keyword, schema: &Schema) -> Result<(), Error> {
    if name.as_str() == "db/id" || schema.entid(name).is_some() {
        return Ok(());
    }
    let known = || schema.attributes().map(|attribute| attribute.ident.as_str()).chain(["db/id"]);
    let same_letters = known().find(|known| known.eq_ignore_ascii_case(name.as_str()));
    let is_built_in = matches!(name.namespace().and_then(|it| it.split('.').next()), Some("db" | "annals"));
    if is_built_in && same_letters.is_none() {
        return Ok(());
    }
    let hint = match same_letters.or_else(|| nearest(name.as_str(), known())) {
        Some(near) => format!("did you mean :{near}?"),
        None => "check its spelling, or install it first".to_owned(),
    };
    let error = Error::new(Code::NotAnEntity, format!("unknown attribute {name}"));
    Err(error.with("attribute", name).with("unresolved", "attribute").hint(hint))
}
