//! Keeps what an attribute cannot hold in a second one, as text: the order and the repetitions of a list, and the digits of a
//! time below a millisecond.

use annals_edn::{Edn, Keyword};

use super::fields::Field;
use crate::evidence::Column;
use crate::json;
use crate::record::{Datum, ID, Record, plain_text};
use crate::schema::{Attribute, Type, Unique};

/// The second attribute of `attribute`, as it is declared, if a value of that one can differ from its source.
pub fn attribute_of(attribute: &Attribute) -> Option<Attribute> {
    let ident = || Keyword::new(format!("{}-exact", attribute.ident.as_str()));
    (attribute.many || has_instants(&attribute.value_type)).then(|| Attribute::simple(ident(), Type::String))
}

/// Whether an instant cannot hold a time of `column`.
pub fn loses_digits(field: &Field, column: &Column) -> bool {
    column.below_millis.is_some() && has_instants(&field.attribute.value_type)
}

/// Whether a list of `column` differs from the values of `field` in the order in which the database returns them.
pub fn loses_order(field: &Field, column: &Column) -> bool {
    let order = &column.order;
    match field.attribute.value_type {
        _ if !field.attribute.many => false,
        Type::String | Type::Keyword => order.differs_as_text,
        Type::Long | Type::Bigint | Type::Double | Type::Float | Type::Bigdec => order.differs_as_numbers,
        Type::Ref if order.has_null => true,
        // The ids of components without a key ascend in the order of their objects.
        Type::Ref if field.attribute.component && column.records == column.values && !has_key(field) => false,
        // The text of vectors would be several times their size.
        Type::Bytes => false,
        // One list is one tuple.
        Type::Tuple(_) if column.has_number_lists() && !column.lists.is_nested => false,
        _ => order.has_several,
    }
}

/// The value of the second attribute of `field`, whose column is `name`: a time as it is written, or a list as JSON.
pub fn text(field: &Field, name: &str, record: &Record) -> Edn {
    let mut items = Vec::new();
    for (_, datum) in record.iter().filter(|(other, _)| **other == *name) {
        let listed = if let Datum::Cell(text) = datum { json::list(text) } else { None };
        match listed.as_ref().unwrap_or(datum) {
            Datum::Null => {}
            Datum::Many(list) => items.extend(list.iter().map(|item| literal(field, item.as_ref()))),
            single if field.attribute.many => items.push(literal(field, Some(single))),
            single => return plain_text(single).map_or_else(Edn::nil, |text| Edn::string(text.trim())),
        }
    }
    match (items.is_empty(), field.merges) {
        (true, _) => Edn::nil(),
        // The merged list has no order, and the earlier text no longer describes it.
        (false, true) => Edn::string("null"),
        (false, false) => Edn::string(format!("[{}]", items.join(","))),
    }
}

/// An element of a list as JSON. Of an object with a key, only that is kept.
fn literal(field: &Field, item: Option<&Datum>) -> String {
    match item {
        None | Some(Datum::Null) => "null".to_owned(),
        Some(Datum::Cell(text) | Datum::Text(text)) => json::quoted(text),
        Some(Datum::Many(items)) => {
            format!("[{}]", Vec::from_iter(items.iter().map(|it| literal(field, it.as_ref()))).join(","))
        }
        Some(Datum::Record(record)) => {
            let is_key = |name: &str| field.inner.get(name).and_then(Option::as_ref).is_some_and(is_key);
            let is_whole = !record.iter().any(|(name, _)| is_key(name));
            let entries = record.iter().filter(|(name, _)| is_whole || is_key(name));
            let entries = entries.map(|(name, it)| [json::quoted(name), literal(field, Some(it))].join(":"));
            format!("{{{}}}", Vec::from_iter(entries).join(","))
        }
        Some(plain) => plain_text(plain).unwrap_or_default(),
    }
}

/// Whether the values of a type are instants, or tuples with one.
pub fn has_instants(value_type: &Type) -> bool {
    match value_type {
        Type::Tuple(slots) => slots.contains(&Type::Instant),
        other => *other == Type::Instant,
    }
}

fn has_key(field: &Field) -> bool {
    field.inner.values().flatten().any(is_key)
}

fn is_key(field: &Field) -> bool {
    field.attribute.unique == Some(Unique::Identity) || field.attribute.ident.as_str() == ID
}
