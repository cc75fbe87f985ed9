//! Decides what a record replaces.
//!
//! The writer does the replacing, in a transaction that ends with [`REPLACE`]. Only the transactions that need that operation
//! have it, so a file of single values is sent as plain upserts.

use std::collections::HashSet;

use annals_edn::{Code, Edn, Error, Keyword, Node};
use annals_files::plan::ID;
use annals_files::{Schema, Type, Unique};

use super::effect::entries;
use super::stages::{has_name, name_in};

/// The operation that makes the maps of its transaction replace the attributes that they name.
pub const REPLACE: &str = "annals.import/replace";

/// The attributes by the properties that matter for a replacement. The default merges.
#[derive(Default)]
pub struct Replacement {
    /// False if records only add to what the database has.
    pub is_on: bool,
    identities: HashSet<Keyword>,
    lists: HashSet<Keyword>,
    components: HashSet<Keyword>,
    references: HashSet<Keyword>,
    /// Those that have the exact text of another attribute.
    exact_texts: HashSet<Keyword>,
    /// The file has the records that an import has rejected.
    is_retry: bool,
}

impl Replacement {
    /// `schema` has the attributes of the database and those of the file.
    pub fn of(schema: &Schema, is_on: bool, is_retry: bool) -> Replacement {
        let mut identities = schema.idents(|attribute| attribute.unique == Some(Unique::Identity));
        identities.insert(Keyword::new("db/ident"));
        Replacement {
            is_on,
            identities,
            lists: schema.idents(|attribute| attribute.many),
            components: schema.idents(|attribute| attribute.component),
            references: schema.idents(|attribute| attribute.value_type == Type::Ref),
            exact_texts: schema.idents(|attribute| schema.is_exact_text(&attribute.ident)),
            is_retry,
        }
    }

    /// The attributes whose nested objects are replaced, so that they need no key.
    pub fn owners(&self) -> Option<&HashSet<Keyword>> {
        self.is_on.then_some(&self.components)
    }

    /// Whether an attribute has cardinality many.
    pub fn is_list(&self, ident: &Keyword) -> bool {
        self.lists.contains(ident)
    }

    /// The attributes and values by which an entity map identifies its entity. A lookup ref counts as its parts.
    pub fn keys<'a>(&self, map: &'a Edn) -> impl Iterator<Item = (&'a Keyword, &'a Edn)> {
        entries(map).filter_map(|(ident, value)| match (ident.as_str(), &value.node) {
            (ID, Node::Str(_) | Node::Long(..0)) => None,
            (ID, Node::Tagged(..)) => name_in(value).map(|_| (ident, value)),
            (ID, Node::Vector(parts) | Node::List(parts)) => {
                Some((parts.first()?.as_keyword()?, parts.get(1)?))
            }
            (ID, _) => Some((ident, value)),
            _ => self.identities.contains(ident).then_some((ident, value)),
        })
    }

    /// Whether a record is the rest of an imported one, as it is saved for a retry: an entity id, and references that could
    /// not be written, unless the user has removed them.
    pub fn is_partial(&self, record: &Edn) -> bool {
        let is_link = |(ident, value): (&Keyword, &Edn)| self.references.contains(ident) || has_name(value);
        record.get(ID).is_some_and(|id| id.as_long().is_some())
            && (self.is_retry || has_name(record))
            && entries(record)
                .all(|entry| entry.0.as_str() == ID || is_link(entry) || self.is_list_text(entry.0))
    }

    /// Whether `ident` is the attribute with the exact text of a list.
    fn is_list_text(&self, ident: &Keyword) -> bool {
        self.exact_texts.contains(ident)
            && ident.as_str().strip_suffix("-exact").is_some_and(|list| self.is_list(&Keyword::new(list)))
    }

    /// Removes the nils of a record that cannot remove a value, and returns whether it had any.
    pub fn drop_idle_nils(&self, record: &mut Edn) -> bool {
        let is_partial = self.is_partial(record);
        if is_partial && let Node::Map(entries) = &mut record.node {
            // The text of the whole list was imported with the record.
            entries.retain(|(key, _)| !key.as_keyword().is_some_and(|key| self.is_list_text(key)));
        }
        self.drop_nils(record, is_partial || !self.is_on)
    }

    fn drop_nils(&self, form: &mut Edn, merges: bool) -> bool {
        let has_nil = form.as_map().is_some_and(|entries| entries.iter().any(|(_, value)| value.is_nil()));
        let drops = has_nil && (merges || !self.may_exist(form));
        let inner = |dropped: bool, form: &mut Edn| self.drop_nils(form, merges) || dropped;
        match &mut form.node {
            Node::Map(entries) => {
                let count = entries.len();
                // An exported table has the columns of the schema in every row, where they remove nothing.
                let is_idle = |key: &Edn| drops || key.as_keyword().is_some_and(is_built_in);
                entries.retain(|(key, value)| !(value.is_nil() && is_idle(key)));
                let has_dropped = entries.len() < count;
                let values = entries.iter_mut().filter(|(key, _)| !is_code(key)).map(|(_, value)| value);
                values.fold(has_dropped, inner)
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => items.iter_mut().fold(false, inner),
            _ => false,
        }
    }

    /// Whether `form`, as it is sent, may have another effect with [`REPLACE`] than without.
    pub fn is_needed(&self, form: &Edn) -> bool {
        let has_several = |(ident, value): (&Keyword, &Edn)| {
            // The file may change the cardinality, so this does not rely on the schema alone.
            let is_list = match value.as_seq() {
                Some([first, _]) if first.as_keyword().is_some() => false,
                items => (items.is_some() || value.as_set().is_some()) && !self.identities.contains(ident),
            };
            !is_built_in(ident) && (is_list || self.lists.contains(ident) || self.components.contains(ident))
        };
        match &form.node {
            Node::Map(all) => {
                (entries(form).any(has_several) && self.may_exist(form))
                    || all
                        .iter()
                        .any(|(key, value)| value.is_nil() || (!is_code(key) && self.is_needed(value)))
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                items.iter().any(|it| self.is_needed(it))
            }
            _ => false,
        }
    }

    /// Whether an entity map may identify an entity of the database.
    fn may_exist(&self, map: &Edn) -> bool {
        self.keys(map).any(|(ident, value)| ident.as_str() != ID || name_in(value).is_none())
    }
}

/// `tx_data`, the text of a vector, with [`REPLACE`] at its end.
pub fn replacing(tx_data: &str) -> String {
    format!("{}\n[:{REPLACE}]]", tx_data.strip_suffix(']').unwrap_or(tx_data))
}

/// Explains the rejection of a transaction by a server that does not have [`REPLACE`]; `None` for any other error.
pub fn unsupported(error: &Error) -> Option<Error> {
    (error.code() == Code::NotADataFunction && error.message().contains(REPLACE)).then(|| {
        Error::new(Code::Unsupported, "the server is too old to replace lists, nested objects and nulls")
            .hint("upgrade it and run the same command, or specify --merge to add to them")
    })
}

/// True for the attributes of the schema.
pub fn is_built_in(ident: &Keyword) -> bool {
    ident.namespace().is_some_and(|it| it == "db" || it.starts_with("db."))
}

/// The entity maps of a record, at any depth.
pub fn maps_in(record: &Edn) -> impl Iterator<Item = &Edn> {
    let mut forms = vec![record];
    std::iter::from_fn(move || {
        while let Some(form) = forms.pop() {
            match &form.node {
                Node::Map(entries) => {
                    forms.extend(entries.iter().filter(|(key, _)| !is_code(key)).map(|(_, value)| value));
                    return Some(form);
                }
                Node::Vector(items) | Node::List(items) | Node::Set(items) => forms.extend(items),
                _ => {}
            }
        }
        None
    })
}

/// The maps in a stored function are not entities.
pub fn is_code(key: &Edn) -> bool {
    key.as_keyword().is_some_and(|key| key.as_str() == "db/fn")
}
