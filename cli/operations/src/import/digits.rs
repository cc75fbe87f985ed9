//! Rejects the EDN values whose digits the database would drop. For other formats, the column mapping does that.

use std::collections::HashSet;

use annals_edn::{Code, Edn, Error, Keyword, Node};
use annals_files::schema::Spelling;
use annals_files::spelling::{Zone, has_offset, is_below_millis};
use annals_files::{Datum, Schema, Type};

use super::replacement::is_code;
use crate::history::log::TX_INSTANT;

/// What the literals of an EDN file are checked against.
#[derive(Default)]
pub struct Digits {
    /// The current and former idents of the attributes whose numbers are all floats.
    floats: HashSet<Keyword>,
    zone: Zone,
}

impl Digits {
    /// For the attributes of `schema`, and instants without an offset in `zone`.
    pub fn of(schema: &Schema, zone: Zone) -> Digits {
        let is_float = |it: &Type| match it {
            Type::Tuple(slots) => slots.contains(&Type::Float) && !slots.contains(&Type::Double),
            other => *other == Type::Float,
        };
        Digits { floats: schema.idents(|attribute| is_float(&attribute.value_type)), zone }
    }

    /// Checks `form`, which was read from `text`, and applies the zone. Returns whether that has changed it.
    ///
    /// # Errors
    /// `VALUE_OUT_OF_RANGE` for the first literal that would be rounded.
    pub fn check(&self, form: &mut Edn, text: &str) -> Result<bool, Error> {
        self.check_value(form, text, None)
    }

    fn check_value(&self, form: &mut Edn, text: &str, attribute: Option<&Keyword>) -> Result<bool, Error> {
        let (span, mut is_changed) = (form.span, false);
        let literal = || text.get(span.start as usize..span.end as usize).unwrap_or_default();
        let rounded = |value_type: &str, hint: &str| {
            let error = Error::new(
                Code::ValueOutOfRange,
                format!("{value_type} cannot hold all digits of {}", literal()),
            );
            attribute.into_iter().fold(error.at(span).hint(hint), |error, it| error.with("attribute", it))
        };
        match &mut form.node {
            Node::Instant(_) if attribute.is_some_and(|it| it.as_str() == TX_INSTANT) => {}
            Node::Instant(_) if is_below_millis(literal()) => {
                return Err(rounded(
                    "an instant",
                    "round it to milliseconds, and keep its text in a string attribute",
                ));
            }
            Node::Instant(millis) if !self.zone.is_utc() && !has_offset(literal().trim_end_matches('"')) => {
                (*millis, is_changed) = (self.zone.instant(*millis), true);
            }
            Node::Double(_) => {
                let is_float = attribute.is_some_and(|it| self.floats.contains(it));
                let value_type = if is_float { Type::Float } else { Type::Double };
                if value_type.rounds(&Datum::Cell(literal().to_owned()), Spelling::default()) {
                    return Err(rounded(&format!("a {value_type}"), "round it, or use a bigdec attribute"));
                }
            }
            Node::Map(entries) => {
                for (key, value) in entries.iter_mut().filter(|(key, _)| !is_code(key)) {
                    is_changed |= self.check_value(value, text, key.as_keyword())?;
                }
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                // The attribute of an operation such as `:db/add` precedes its value.
                let mut attribute = attribute.cloned();
                let is_operation = attribute.is_none();
                for item in items {
                    is_changed |= self.check_value(item, text, attribute.as_ref())?;
                    attribute = item.as_keyword().filter(|_| is_operation).cloned().or(attribute);
                }
            }
            _ => {}
        }
        Ok(is_changed)
    }
}
