//! A value in the terms that Parquet distinguishes, and its encoding in the spool.
//!
//! ```text
//! cell      tag:u8 payload
//! payload   nothing | a number, little-endian | length:u64 UTF-8 | length:u64 cell*
//! ```

use std::io::{self, Read, Write};

use annals_edn::widened;
use annals_edn::{Edn, Node};

use crate::formats::to_json;

/// One value. The elements of a list are never lists.
#[derive(Debug, PartialEq)]
pub enum Cell {
    Null,
    Boolean(bool),
    Long(i64),
    Instant(i64),
    Float(f32),
    Double(f64),
    Uuid(u128),
    /// A bigint or bigdec, without an exponent.
    Decimal(String),
    Text(String),
    /// In base64.
    Bytes(String),
    /// A map, or a collection within a collection.
    Json(String),
    List(Vec<Cell>),
}

impl Cell {
    pub fn of(value: &Edn) -> Cell {
        match &value.node {
            Node::List(items) | Node::Vector(items) | Node::Set(items) => {
                Cell::List(items.iter().map(Cell::element).collect())
            }
            _ => Cell::element(value),
        }
    }

    fn element(value: &Edn) -> Cell {
        match &value.node {
            Node::Nil => Cell::Null,
            Node::Bool(value) => Cell::Boolean(*value),
            Node::Long(value) => Cell::Long(*value),
            Node::Instant(ms) => Cell::Instant(*ms),
            Node::Double(value) => Cell::Double(*value),
            Node::Uuid(uuid) => Cell::Uuid(uuid.bits()),
            Node::BigInt(value) => Cell::Decimal(value.to_string()),
            Node::BigDec(value) => Cell::Decimal(value.to_plain_string()),
            Node::Char(value) => Cell::Text(value.to_string()),
            Node::Str(text) => Cell::Text(text.to_string()),
            Node::Keyword(keyword) => Cell::Text(keyword.as_str().to_owned()),
            Node::Symbol(symbol) => Cell::Text(symbol.as_str().to_owned()),
            _ => Cell::tagged(value).unwrap_or_else(|| Cell::Json(to_json(value))),
        }
    }

    fn tagged(value: &Edn) -> Option<Cell> {
        let (tag, form) = value.as_tagged()?;
        match (tag, &form.node) {
            // The double represents the float's shortest decimal form. A cast would round a second time.
            ("float", Node::Double(value)) => value.to_string().parse().ok().map(Cell::Float),
            ("uri", Node::Str(text)) => Some(Cell::Text(text.to_string())),
            ("bytes", Node::Str(text)) => Some(Cell::Bytes(text.to_string())),
            _ => None,
        }
    }

    /// The value as `--format json` prints it.
    pub fn into_json(self) -> String {
        let value = match self {
            Cell::Json(text) => return text,
            Cell::List(items) => {
                return format!("[{}]", items.into_iter().map(Cell::into_json).collect::<Vec<_>>().join(","));
            }
            Cell::Null => Edn::nil(),
            Cell::Boolean(value) => Edn::bool(value),
            Cell::Long(value) => Edn::long(value),
            Cell::Instant(ms) => Edn::instant(ms),
            Cell::Float(value) => Edn::double(widened(value)),
            Cell::Double(value) => Edn::double(value),
            Cell::Uuid(bits) => Edn::uuid(bits),
            Cell::Decimal(text) | Cell::Text(text) | Cell::Bytes(text) => Edn::string(text),
        };
        to_json(&value)
    }

    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let length = |length: usize| (length as u64).to_le_bytes();
        let mut put = |tag: u8, head: &[u8], rest: &str| {
            [&[tag][..], head, rest.as_bytes()].into_iter().try_for_each(|part| out.write_all(part))
        };
        match self {
            Cell::Null => put(b'n', &[], ""),
            Cell::Boolean(value) => put(if *value { b'1' } else { b'0' }, &[], ""),
            Cell::Long(value) => put(b'l', &value.to_le_bytes(), ""),
            Cell::Instant(ms) => put(b'i', &ms.to_le_bytes(), ""),
            Cell::Float(value) => put(b'f', &value.to_le_bytes(), ""),
            Cell::Double(value) => put(b'd', &value.to_le_bytes(), ""),
            Cell::Uuid(bits) => put(b'u', &bits.to_le_bytes(), ""),
            Cell::Decimal(text) => put(b'M', &length(text.len()), text),
            Cell::Text(text) => put(b'T', &length(text.len()), text),
            Cell::Bytes(text) => put(b'B', &length(text.len()), text),
            Cell::Json(text) => put(b'J', &length(text.len()), text),
            Cell::List(items) => {
                put(b'L', &length(items.len()), "")?;
                items.iter().try_for_each(|item| item.write(out))
            }
        }
    }

    pub fn read(input: &mut impl Read) -> io::Result<Cell> {
        let [tag] = read_array(input)?;
        Ok(match tag {
            b'n' => Cell::Null,
            b'0' | b'1' => Cell::Boolean(tag == b'1'),
            b'l' => Cell::Long(i64::from_le_bytes(read_array(input)?)),
            b'i' => Cell::Instant(i64::from_le_bytes(read_array(input)?)),
            b'f' => Cell::Float(f32::from_le_bytes(read_array(input)?)),
            b'd' => Cell::Double(f64::from_le_bytes(read_array(input)?)),
            b'u' => Cell::Uuid(u128::from_le_bytes(read_array(input)?)),
            b'M' => Cell::Decimal(read_text(input)?),
            b'T' => Cell::Text(read_text(input)?),
            b'B' => Cell::Bytes(read_text(input)?),
            b'J' => Cell::Json(read_text(input)?),
            b'L' => {
                let length = u64::from_le_bytes(read_array(input)?);
                Cell::List((0..length).map(|_| Cell::read(input)).collect::<io::Result<_>>()?)
            }
            _ => return Err(io::Error::other("the temporary file is corrupt")),
        })
    }
}

/// Reads exactly `N` bytes.
pub fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_text(input: &mut impl Read) -> io::Result<String> {
    let mut bytes = vec![0; u64::from_le_bytes(read_array(input)?) as usize];
    input.read_exact(&mut bytes)?;
    String::from_utf8(bytes).map_err(io::Error::other)
}
