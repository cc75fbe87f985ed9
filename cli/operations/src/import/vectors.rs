//! Converts the lists of numbers in EDN records to vectors. For other formats, the column mapping does that.

use std::collections::HashSet;

use annals_edn::{Edn, Error, Keyword, Node};
use annals_files::{Schema, Type};
use annals_wire::convert_vectors;

/// The current and former idents of the attributes that can hold vectors.
#[derive(Default)]
pub struct Vectors(HashSet<Keyword>);

impl Vectors {
    /// The bytes attributes of `schema`.
    pub fn of(schema: &Schema) -> Vectors {
        Vectors(schema.idents(|attribute| attribute.value_type == Type::Bytes))
    }

    /// Replaces the vectors in the entity maps of `form`, and returns whether it had any.
    ///
    /// # Errors
    /// An element of a vector is not a number, or is not finite as a 32-bit float.
    pub fn convert(&self, form: &mut Edn) -> Result<bool, Error> {
        let mut has_vectors = false;
        match &mut form.node {
            _ if self.0.is_empty() => {}
            Node::Map(entries) => {
                for (key, value) in entries {
                    has_vectors |= self.convert_entry(key, value)?;
                }
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                for item in items {
                    has_vectors |= self.convert(item)?;
                }
            }
            _ => {}
        }
        Ok(has_vectors)
    }

    fn convert_entry(&self, key: &Edn, value: &mut Edn) -> Result<bool, Error> {
        let span = value.span;
        match key.as_keyword() {
            Some(ident) if self.0.contains(ident) => {
                convert_vectors(ident, value).map_err(|error| error.at(span))
            }
            // The maps in a stored function are code.
            Some(ident) if ident.as_str() == "db/fn" => Ok(false),
            _ => self.convert(value),
        }
    }
}
