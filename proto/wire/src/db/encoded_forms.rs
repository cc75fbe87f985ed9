//! Converts an encoded `ValueList` to transaction data, without building its messages first.
//!
//! It reads only what [`encode_values`](crate::encode::encode_values) writes for valid values. Anything else, and so every
//! error, takes the path through prost.

use annals_db::Db;
use annals_db::varint::take_varint;
use annals_edn::{Code, Edn, Error, Keyword, Node};
use prost::Message;

use super::{Untyped, tx_data};
use crate::v1;
use crate::v1::transaction_data::Data;
use crate::value::{NESTING_MAX, check_keyword, requested};

/// The key of the field `edn_value`.
const EDN_KEY: [u8; 2] = [0xb2, 0x01];

/// [`tx_data`] for the forms in an encoded `ValueList`.
///
/// # Errors
/// As [`tx_data`]; `INVALID_ARGUMENT` if `encoded` is malformed.
pub fn decode_tx_data(db: &Db, encoded: &[u8]) -> Result<Edn, Error> {
    let Some(mut forms) = list(encoded, 0) else {
        let forms =
            v1::ValueList::decode(encoded).map_err(|it| Error::new(Code::InvalidArgument, it.to_string()))?;
        return tx_data(db, &v1::TransactionData { data: Some(Data::Forms(forms)) });
    };
    let mut rest = encoded;
    let has_literal = std::iter::from_fn(|| field(1, &mut rest)).any(|value| value.starts_with(&EDN_KEY));
    Untyped::of(db).converting(!has_literal).in_forms(&mut forms)?;
    Ok(Edn::vector(forms))
}

fn list(mut bytes: &[u8], depth: usize) -> Option<Vec<Edn>> {
    let mut items = Vec::with_capacity(count(bytes));
    while let Some(item) = field(1, &mut bytes) {
        items.push(form(item, depth)?);
    }
    bytes.is_empty().then_some(items)
}

fn map(mut bytes: &[u8], depth: usize) -> Option<Vec<(Edn, Edn)>> {
    let mut entries = Vec::with_capacity(count(bytes));
    while let Some(key) = field(1, &mut bytes) {
        entries.push((form(key, depth)?, Edn::nil()));
    }
    for (_, value) in &mut entries {
        *value = form(field(2, &mut bytes)?, depth)?;
    }
    bytes.is_empty().then_some(entries)
}

/// The form of an encoded `Value`.
fn form(value: &[u8], depth: usize) -> Option<Edn> {
    let mut rest = value;
    let key = take_varint(&mut rest).filter(|_| depth < NESTING_MAX)?;
    let node = match (key >> 3, key & 7) {
        (1, 2) => Node::Str(str::from_utf8(contents(&mut rest)?).ok()?.into()),
        (2, 2) => {
            let name = str::from_utf8(contents(&mut rest)?).ok()?;
            check_keyword(name).ok()?;
            Node::Keyword(Keyword::new(name))
        }
        (5, 0) => {
            Node::Long(take_varint(&mut rest).map(|n| (n >> 1).cast_signed() ^ -(n & 1).cast_signed())?)
        }
        (15 | 18, 2) => Node::Vector(list(contents(&mut rest)?, depth + 1)?),
        (17, 2) => Node::List(list(contents(&mut rest)?, depth + 1)?),
        (19, 2) => Node::Set(list(contents(&mut rest)?, depth + 1)?),
        (20, 2) => Node::Map(map(contents(&mut rest)?, depth + 1)?),
        _ => return requested(&v1::Value::decode(value).ok()?).ok(),
    };
    rest.is_empty().then(|| node.into())
}

/// The number of items with which a list or a map starts.
fn count(mut bytes: &[u8]) -> usize {
    std::iter::from_fn(|| field(1, &mut bytes)).count()
}

/// Takes the next field if it is a message with the number `tag`.
#[inline]
fn field<'a>(tag: u8, bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (_, mut rest) = bytes.split_first().filter(|(key, _)| **key == tag << 3 | 2)?;
    let contents = contents(&mut rest)?;
    *bytes = rest;
    Some(contents)
}

/// Takes a length, and as many bytes.
#[inline]
fn contents<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(bytes)?).ok()?;
    bytes.split_off(..length)
}

#[cfg(test)]
mod tests {
    use annals_db::{Incarnation, Options};

    use super::*;
    use crate::encode::tests::value;

    #[test]
    fn intact_and_corrupt_lists_give_the_same_outcome_as_their_messages() {
        let (db, mut direct) = (Db::empty(Incarnation(1), Options::default()), 0);
        for seed in annals_seeds::seeds(0..2000) {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut bytes = v1::ValueList { values: (0..seed % 3).map(|_| value(&mut random, 3)).collect() }
                .encode_to_vec();
            if let Some(byte) = bytes.get_mut(random.usize(..100)) {
                *byte ^= 1 << random.u8(..8);
            }
            let through_messages = v1::ValueList::decode(bytes.as_slice())
                .map(|forms| tx_data(&db, &v1::TransactionData { data: Some(Data::Forms(forms)) }));
            let (decoded, shown) = (decode_tx_data(&db, &bytes), |outcome| format!("{outcome:?}"));
            match through_messages {
                Ok(expected) => assert_eq!(shown(decoded), shown(expected), "seed {seed}"),
                Err(_) => assert_eq!(decoded.unwrap_err().code(), Code::InvalidArgument, "seed {seed}"),
            }
            direct += usize::from(list(&bytes, 0).is_some_and(|forms| !forms.is_empty()));
        }
        assert!(direct > 200, "{direct}");
    }
}
