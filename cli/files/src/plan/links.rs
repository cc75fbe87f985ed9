//! Foreign keys: columns whose values are the keys of other entities.

use std::fmt;

use annals_edn::{Code, Error, Keyword};

use crate::names::folded;
use crate::schema::{Attribute, Schema, Type};

/// The hint for a value that does not identify an entity.
pub const LINK_HINT: &str = "if the column has the keys of another table, import that table with --key, and specify --ref COLUMN=ATTRIBUTE";

/// A column that refers to entities by the values of a unique attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link {
    /// the column, as the user names it
    pub column: String,
    /// the unique attribute
    pub target: Keyword,
}

impl Link {
    /// The values of `column` are values of the attribute `target`.
    #[must_use]
    pub fn new(column: &str, target: Keyword) -> Link {
        Link { column: column.to_owned(), target }
    }

    /// The target, which must be able to identify the entities of the attribute `known`, if that exists.
    pub(super) fn resolve(&self, schema: &Schema, known: Option<&Attribute>) -> Result<Attribute, Error> {
        let invalid = |message: String| Error::new(Code::InvalidArgument, message);
        if let Some(Attribute { ident, value_type, .. }) = known.filter(|known| known.value_type != Type::Ref)
        {
            return Err(invalid(format!(
                "--ref needs a reference, but {ident} exists with the type {value_type}"
            ))
            .hint("rename the column, or specify another --namespace"));
        }
        let target = schema.get(self.target.as_str()).filter(|target| is_key(target));
        target.cloned().ok_or_else(|| {
            let (column, target) = (&self.column, &self.target);
            let hint = match likely_target(schema, column, None) {
                Some(likely) => format!("did you mean {}?", likely.as_str()),
                None => "import the table that it refers to first, with --key".to_owned(),
            };
            invalid(format!("the column {column:?} refers to {target}, which is not a unique attribute"))
                .hint(hint)
        })
    }
}

/// As the value of `--ref`.
impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.column, self.target.as_str())
    }
}

fn is_key(attribute: &Attribute) -> bool {
    attribute.unique.is_some() && !attribute.composite && attribute.value_type != Type::Ref
}

/// The key that a column is named after: `:artist/artist-id` or `:artists/id` for `artist_id`.
pub fn likely_target<'a>(schema: &'a Schema, column: &str, except: Option<&Keyword>) -> Option<&'a Keyword> {
    let column = folded(column);
    let fits = |ident: &&Keyword| {
        let (table, name) = (folded(ident.namespace().unwrap_or_default()), folded(ident.name()));
        Some(*ident) != except && column.strip_suffix(&name).is_some_and(|stem| table.starts_with(stem))
    };
    schema.iter().filter(|attribute| is_key(attribute)).map(|attribute| &attribute.ident).filter(fits).min()
}
