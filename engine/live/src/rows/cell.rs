//! The encoding of one cell of a row. Equal bytes mean equal cells.
//!
//! ```text
//! 1..=14  a stored value, as in segments
//! 15      a tuple: a count, and that many cells that are values or nil
//! 32      nil
//! 33      a character: its code point
//! 34..=36 a list, vector or set: a count, and that many cells
//! 37      a map: a count, and twice that many cells
//! 38      a tagged form: a symbol and a cell
//! ```
//!
//! Counts and code points have four bytes. The bytes never leave the process, except as a digest.
//!
//! In a query, an entity id equals the long of the same value, and the plan decides which of the two a join keeps. Results
//! therefore encode both [in one way](usual_type), and list the offsets of the values that had the other type.

use annals_db::{EntityId, Value, ValueRef, ValueType};
use annals_edn::{Edn, Node};
use annals_query::datum::value_to_edn;

const TUPLE: u8 = ValueType::Tuple as u8;
const NIL: u8 = 32;
const CHAR: u8 = 33;
const LIST: u8 = 34;
const VECTOR: u8 = 35;
const SET: u8 = 36;
const MAP: u8 = 37;
const TAGGED: u8 = 38;

/// Most ids, including imported ones, are at least this, and most longs are smaller. The digests in tokens depend on it.
pub(super) const FIRST_USUAL_ID: u64 = 1 << 41;

const ENCODED_HERE: &str = "the bytes were written by this module";

/// One value of a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    /// A value that can be stored.
    Value(Value),
    /// Any other value, such as nil or the result of a pull.
    Form(Edn),
}

impl Cell {
    /// The cell as EDN.
    #[must_use]
    pub fn into_form(self) -> Edn {
        match self {
            Cell::Value(value) => value_to_edn(&value.as_ref()),
            Cell::Form(form) => form,
        }
    }
}

/// Appends the value of a datom.
pub(super) fn put_value(out: &mut Vec<u8>, value: ValueRef<'_>) {
    put_with(out, value, &mut |out, scalar| scalar.encode(out));
}

/// Appends a value of a query result, and adds to `retyped` the offset of each id or long whose type it changes.
pub(super) fn put_result(out: &mut Vec<u8>, value: ValueRef<'_>, retyped: &mut Vec<u32>) {
    put_with(out, value, &mut |out, scalar| match usual_type(&scalar) {
        Some(usual) => {
            retyped.push(out.len() as u32);
            usual.encode(out);
        }
        None => scalar.encode(out),
    });
}

/// The equal value of the likelier type, if `value` has the other.
fn usual_type(value: &ValueRef<'_>) -> Option<ValueRef<'static>> {
    match *value {
        ValueRef::Ref(e) if e.0 < FIRST_USUAL_ID => Some(ValueRef::Long(e.0.cast_signed())),
        ValueRef::Long(n) => EntityId::from_long(n).filter(|e| e.0 >= FIRST_USUAL_ID).map(ValueRef::Ref),
        _ => None,
    }
}

fn put_with(out: &mut Vec<u8>, value: ValueRef<'_>, put_scalar: &mut impl FnMut(&mut Vec<u8>, ValueRef<'_>)) {
    // A computed tuple can be nested more deeply than the stored format allows.
    let ValueRef::Tuple(slots) = value else { return put_scalar(out, value) };
    put_head(out, TUPLE, slots.len());
    for slot in slots {
        match slot {
            Some(value) => put_with(out, value.as_ref(), put_scalar),
            None => out.push(NIL),
        }
    }
}

pub(super) fn put_form(out: &mut Vec<u8>, form: &Edn) {
    let value = match &form.node {
        Node::Nil => return out.push(NIL),
        Node::Char(char) => return put_head(out, CHAR, *char as usize),
        Node::List(items) => return put_items(out, LIST, items),
        Node::Vector(items) => return put_items(out, VECTOR, items),
        Node::Set(items) => return put_items(out, SET, items),
        Node::Map(entries) => {
            put_head(out, MAP, entries.len());
            return entries.iter().flat_map(|(key, value)| [key, value]).for_each(|form| put_form(out, form));
        }
        Node::Tagged(tag, inner) => {
            out.push(TAGGED);
            ValueRef::Symbol(tag.as_str()).encode(out);
            return put_form(out, inner);
        }
        Node::Bool(x) => ValueRef::Boolean(*x),
        Node::Long(x) => ValueRef::Long(*x),
        Node::BigInt(x) => ValueRef::BigInt(x),
        Node::Double(x) => ValueRef::Double(*x),
        Node::BigDec(x) => ValueRef::BigDec(x),
        Node::Str(x) => ValueRef::String(x),
        Node::Keyword(x) => ValueRef::Keyword(x.as_str()),
        Node::Symbol(x) => ValueRef::Symbol(x.as_str()),
        Node::Instant(x) => ValueRef::Instant(*x),
        Node::Uuid(x) => ValueRef::Uuid(*x),
    };
    value.encode(out);
}

fn put_items(out: &mut Vec<u8>, tag: u8, items: &[Edn]) {
    put_head(out, tag, items.len());
    items.iter().for_each(|item| put_form(out, item));
}

fn put_head(out: &mut Vec<u8>, tag: u8, number: usize) {
    out.push(tag);
    out.extend((number as u32).to_le_bytes());
}

/// Reads the cell at the front of `bytes`. `is_retyped` tells whether [`put_result`] changed the type of the value at the
/// front of its argument.
pub(super) fn take(bytes: &mut &[u8], is_retyped: &impl Fn(&[u8]) -> bool) -> Cell {
    let (tag, start) = (bytes[0], *bytes);
    if tag < TUPLE {
        return Cell::Value(match Value::decode(bytes).expect(ENCODED_HERE) {
            Value::Ref(e) if is_retyped(start) => Value::Long(e.0.cast_signed()),
            Value::Long(n) if is_retyped(start) => Value::Ref(EntityId(n.cast_unsigned())),
            value => value,
        });
    }
    *bytes = &bytes[1..];
    let form = |bytes: &mut &[u8]| take(bytes, is_retyped).into_form();
    let take_value = |bytes: &mut &[u8]| match take(bytes, is_retyped) {
        Cell::Value(value) => Some(value),
        Cell::Form(_) => None,
    };
    let items = |bytes: &mut &[u8]| (0..take_number(bytes)).map(|_| form(bytes)).collect();
    Cell::Form(Edn::new(match tag {
        TUPLE => {
            return Cell::Value(Value::Tuple((0..take_number(bytes)).map(|_| take_value(bytes)).collect()));
        }
        CHAR => Node::Char(char::from_u32(take_number(bytes)).expect(ENCODED_HERE)),
        LIST => Node::List(items(bytes)),
        VECTOR => Node::Vector(items(bytes)),
        SET => Node::Set(items(bytes)),
        MAP => Node::Map((0..take_number(bytes)).map(|_| (form(bytes), form(bytes))).collect()),
        TAGGED if let Some(Value::Symbol(tag)) = take_value(bytes) => {
            Node::Tagged(tag, Box::new(form(bytes)))
        }
        _ => Node::Nil,
    }))
}

fn take_number(bytes: &mut &[u8]) -> u32 {
    let (number, rest) = bytes.split_first_chunk().expect(ENCODED_HERE);
    *bytes = rest;
    u32::from_le_bytes(*number)
}
