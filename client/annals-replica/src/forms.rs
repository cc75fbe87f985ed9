//! Transaction data as messages. It stays in that form, because only the writer's schema can settle untyped values.

use annals_db::{EntityId, T};
use annals_edn::{Code, Error, read_one};
use annals_wire::error_location::in_field;
use annals_wire::v1::transaction_data::Data;
use annals_wire::v1::value::Kind;
use annals_wire::v1::{TaggedValue, TransactionData, Value, ValueList, ValueMap};
use annals_wire::value::{from_edn, requested, to_edn};
use bytes::Bytes;

use crate::Result;

/// The tag of a reference to an entity that an earlier transaction creates.
const TEMPID_TAG: &str = "annals/tempid";

/// The forms of `data`, in which every entity map has a `:db/id`.
///
/// # Errors
/// If `data` is malformed whatever the database holds.
pub(crate) fn parse(data: Option<TransactionData>) -> Result<Vec<Value>> {
    parse_with_prefix(data, "annals/")
}

/// As [`parse`], where the tempids that it adds start with `prefix`.
pub(crate) fn parse_with_prefix(data: Option<TransactionData>, prefix: &str) -> Result<Vec<Value>> {
    let not_forms =
        || Error::new(Code::NotTransactionData, "transaction data must be a vector of maps and vectors");
    let mut forms = match data.and_then(|data| data.data).ok_or_else(not_forms)? {
        Data::Edn(text) => {
            let form = read_one(&text).map_err(|error| in_field(error, "tx_data", Some(&text)))?;
            form.as_seq().ok_or_else(not_forms)?.iter().map(from_edn).collect()
        }
        Data::Forms(list) => list.values,
        Data::Transaction(_) => return Err(not_forms()),
    };
    let mut unnamed = (1..).map(|number: u64| string(format!("{prefix}{number}")));
    for (at, form) in forms.iter_mut().enumerate() {
        requested(form).map_err(|error| error.with("form", at))?;
        match &mut form.kind {
            Some(Kind::MapValue(map)) => name_entities(map, &mut unnamed),
            Some(Kind::VectorValue(list) | Kind::ListValue(list) | Kind::TupleValue(list)) => {
                if let [operation, _, Value { kind: Some(Kind::MapValue(patch)) }] = &mut list.values[..]
                    && name(operation) == "db/patch"
                {
                    // Only the maps within it are new entities.
                    let entries = patch.keys.len();
                    name_entities(patch, &mut unnamed);
                    patch.keys.truncate(entries);
                    patch.values.truncate(entries);
                }
            }
            _ => return Err(not_forms().with("form", at)),
        }
    }
    Ok(forms)
}

/// Gives a tempid to `map` and the maps within it, so that the outcome reports their ids.
fn name_entities(map: &mut ValueMap, unnamed: &mut dyn Iterator<Item = Value>) {
    let keys: Vec<String> = map.keys.iter().map(name).collect();
    // The values of these are maps of tempids, and not entities.
    if keys.iter().any(|key| key == "db/force-partition" || key == "db/match-partition") {
        return;
    }
    // The definition of a function is a map too.
    for (value, _) in map.values.iter_mut().zip(&keys).filter(|(_, key)| *key != "db/fn") {
        let nested = match &mut value.kind {
            Some(Kind::VectorValue(list) | Kind::ListValue(list) | Kind::SetValue(list)) => {
                &mut list.values[..]
            }
            _ => std::slice::from_mut(value),
        };
        for item in nested {
            if let Some(Kind::MapValue(map)) = &mut item.kind {
                name_entities(map, unnamed);
            }
        }
    }
    if !keys.is_empty() && !keys.iter().any(|key| key == "db/id") {
        map.keys.push(keyword("db/id"));
        map.values.extend(unnamed.next());
    }
}

/// The name of a keyword, in any of its spellings.
pub(crate) fn name(key: &Value) -> String {
    match &key.kind {
        Some(Kind::KeywordValue(name) | Kind::TextValue(name) | Kind::StringValue(name)) => {
            name.trim_start_matches(':').to_owned()
        }
        _ => String::new(),
    }
}

/// The content of a string.
pub(crate) fn text(value: &Value) -> Option<&str> {
    if let Some(Kind::TextValue(text) | Kind::StringValue(text)) = &value.kind { Some(text) } else { None }
}

/// The value of the keyword `key` in a map.
pub(crate) fn get<'a>(map: &'a Value, key: &str) -> Option<&'a Value> {
    let Some(Kind::MapValue(map)) = &map.kind else { return None };
    map.values.get(map.keys.iter().position(|it| name(it) == key)?)
}

/// Whether two values are equal, although one can have a reference as a number, and a tuple as a vector.
pub(crate) fn is_same(x: Option<&Value>, y: Option<&Value>) -> bool {
    let text = |value: Option<&Value>| Some(to_edn(value?).ok()?.to_string());
    text(x) == text(y)
}

/// The forms of data that [`data`] has made.
pub(crate) fn of_data(data: Option<&TransactionData>) -> &[Value] {
    if let Some(Data::Forms(list)) = data.and_then(|it| it.data.as_ref()) { &list.values } else { &[] }
}

/// Calls `replace` with `value` and, unless it returns a replacement, with the values within it.
pub(crate) fn rewrite(
    value: &mut Value,
    replace: &mut impl FnMut(&Value) -> Result<Option<Value>>,
) -> Result<()> {
    if let Some(replacement) = replace(value)? {
        *value = replacement;
        return Ok(());
    }
    match &mut value.kind {
        Some(
            Kind::VectorValue(list) | Kind::ListValue(list) | Kind::SetValue(list) | Kind::TupleValue(list),
        ) => list.values.iter_mut().try_for_each(|item| rewrite(item, replace)),
        Some(Kind::MapValue(map)) => map.values.iter_mut().try_for_each(|item| rewrite(item, replace)),
        _ => Ok(()),
    }
}

/// The entity that a value may stand for.
pub(crate) fn entity_of(value: &Value) -> Option<EntityId> {
    EntityId::from_long(match value.kind.as_ref()? {
        Kind::RefValue(id) => id.cast_signed(),
        Kind::LongValue(id) => *id,
        Kind::NumberValue(id) if id.fract() == 0.0 => *id as i64,
        Kind::DecimalValue(id) => id.parse().ok()?,
        _ => return None,
    })
}

/// The transaction that `value` may name by its t, if it is a `:db/revert`.
pub(crate) fn reverted_by(value: &Value) -> Option<EntityId> {
    let Some(Kind::VectorValue(list) | Kind::ListValue(list) | Kind::TupleValue(list)) = &value.kind else {
        return None;
    };
    let [operation, t, ..] = &list.values[..] else { return None };
    let t = match &t.kind {
        _ if name(operation) != "db/revert" => return None,
        Some(Kind::TextValue(digits) | Kind::StringValue(digits)) => digits.parse().ok()?,
        _ => entity_of(t)?.0,
    };
    Some(EntityId::of_tx(T(t)))
}

/// `#annals/tempid [tx "name"]`
pub(crate) fn tempid(tx: u128, name: &str) -> Value {
    let value = Some(Box::new(vector(vec![uuid(tx), string(name.to_owned())])));
    of(Kind::TaggedValue(Box::new(TaggedValue { tag: TEMPID_TAG.to_owned(), value })))
}

/// The parts of a value from [`tempid`].
pub(crate) fn tempid_of(value: &Value) -> Option<(u128, &str)> {
    let Some(Kind::TaggedValue(tagged)) = &value.kind else { return None };
    match items(tagged.value.as_ref().filter(|_| tagged.tag == TEMPID_TAG)?) {
        [Value { kind: Some(Kind::UuidValue(tx)) }, Value { kind: Some(Kind::StringValue(name)) }] => {
            Some((tx_id(tx).ok()?, name))
        }
        _ => None,
    }
}

/// The elements of a vector; none for another value.
pub(crate) fn items(value: &Value) -> &[Value] {
    if let Some(Kind::VectorValue(list)) = &value.kind { &list.values } else { &[] }
}

pub(crate) fn tx_id(bytes: &[u8]) -> Result<u128> {
    let invalid = |_| Error::new(Code::TransactionIdInvalid, "a transaction id must have 16 bytes");
    bytes.try_into().map(u128::from_be_bytes).map_err(invalid)
}

pub(crate) fn id_bytes(id: u128) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

pub(crate) fn data(values: Vec<Value>) -> TransactionData {
    TransactionData { data: Some(Data::Forms(ValueList { values })) }
}

pub(crate) fn entity(e: EntityId) -> Value {
    of(Kind::LongValue(e.as_long()))
}

pub(crate) fn keyword(name: &str) -> Value {
    of(Kind::KeywordValue(name.to_owned()))
}

pub(crate) fn string(text: String) -> Value {
    of(Kind::StringValue(text))
}

pub(crate) fn uuid(id: u128) -> Value {
    of(Kind::UuidValue(id_bytes(id)))
}

pub(crate) fn vector(values: Vec<Value>) -> Value {
    of(Kind::VectorValue(ValueList { values }))
}

pub(crate) fn map(entries: Vec<(&str, Value)>) -> Value {
    let (keys, values) = entries.into_iter().map(|(key, value)| (keyword(key), value)).unzip();
    of(Kind::MapValue(ValueMap { keys, values }))
}

fn of(kind: Kind) -> Value {
    Value { kind: Some(kind) }
}
