//! Foreign keys: columns whose values are the keys of other entities.

use std::fmt;

use annals_edn::{Code, Edn, Error, Keyword};

use super::{Attribute, Field, Plan, Schema, Source, Type, Unique};
use crate::names::folded;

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

impl Plan {
    /// The link that the column of the reference `ident` probably needs, if an attribute is named like its target.
    #[must_use]
    pub fn likely_link(&self, ident: &Keyword) -> Option<Link> {
        let mut columns = self.columns.iter();
        let described =
            columns.find(|column| column.attribute.as_ref().is_some_and(|own| own.ident == *ident))?;
        let target = likely_target(&self.schema, &described.column, Some(ident))?;
        Some(Link::new(&described.column, target.clone()))
    }

    /// Collects the keys that the file both has and links to.
    pub(super) fn find_own_keys(&mut self, source: &Source) {
        let fields = || self.fields.values().flatten();
        let is_linked = |key: &&Field| {
            key.attribute.unique == Some(Unique::Identity)
                && fields().any(|field| field.target.as_ref() == Some(&key.attribute))
        };
        if !fields().any(|field| is_linked(&field)) {
            return;
        }
        let (mut keys, mut records) = (Vec::new(), source.records());
        for at in 0..source.len() {
            for (name, datum) in records.read(at).ok().flatten().unwrap_or_default() {
                if let Some(field) = self.fields.get(&name).and_then(Option::as_ref).filter(is_linked)
                    && let Ok(key) = self.single(field, &datum)
                {
                    keys.push((field.attribute.ident.clone(), key.to_string()));
                }
            }
        }
        self.own_keys.extend(keys);
    }

    /// A reference to the entity that has `key`. A lookup ref fails if there is none. A key of the same file becomes a
    /// map instead, which creates the entity if its record comes later.
    pub(super) fn by_key(&self, target: &Keyword, key: Edn) -> Edn {
        let attribute = Edn::keyword(target.shared().clone());
        if !self.own_keys.is_empty() && self.own_keys.contains(&(target.clone(), key.to_string())) {
            Edn::map(vec![(attribute, key)])
        } else {
            Edn::vector(vec![attribute, key])
        }
    }
}

fn is_key(attribute: &Attribute) -> bool {
    attribute.unique.is_some() && !attribute.composite && attribute.value_type != Type::Ref
}

/// The key that a column is named after: `:artist/artist-id` or `:artists/id` for `artist_id`.
fn likely_target<'a>(schema: &'a Schema, column: &str, except: Option<&Keyword>) -> Option<&'a Keyword> {
    let column = folded(column);
    let fits = |ident: &&Keyword| {
        let (table, name) = (folded(ident.namespace().unwrap_or_default()), folded(ident.name()));
        Some(*ident) != except && column.strip_suffix(&name).is_some_and(|stem| table.starts_with(stem))
    };
    schema.iter().filter(|attribute| is_key(attribute)).map(|attribute| &attribute.ident).filter(fits).min()
}
