//! Splits MessagePack into tokens. Strings are borrowed, and a declared length never causes an allocation.

use std::borrow::Cow;

use annals_edn::{Edn, Error, Node};
use rmp::Marker;

use crate::syntax::{self, Limits, Open, Token, Tokens, malformed, reworded, span};

/// The tokens of one MessagePack value.
pub(super) struct Unpacker<'a> {
    bytes: &'a [u8],
    at: usize,
    limits: Limits,
}

/// Reads the only value of the input with `read`, and adds the offset to the message of any error.
pub(super) fn scan<'a>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Unpacker<'a>) -> Result<Edn, Error>,
) -> Result<Edn, Error> {
    let whole = || {
        let mut unpacker = Unpacker { bytes, at: 0, limits: Limits::new(bytes)? };
        let form = read(&mut unpacker)?;
        match unpacker.at == bytes.len() {
            true => Ok(form),
            false => Err(syntax_error("unexpected data after the value").at(span(unpacker.at, bytes.len()))),
        }
    };
    whole().map_err(|error| {
        reworded(&error, format!("{} at byte {}", error.message(), error.span().map_or(0, |span| span.start)))
    })
}

impl<'a> Tokens<'a> for Unpacker<'a> {
    fn token(&mut self) -> Result<(Token<'a>, usize), Error> {
        let start = self.at;
        self.limits.count(start)?;
        let token = self.unpack(start).map_err(|error| error.at(span(start, self.at)))?;
        Ok((token, start))
    }

    fn has_next(&mut self, open: &mut Open) -> Result<bool, Error> {
        let has_next = open.started < open.declared;
        match has_next {
            true => open.started += 1,
            false => self.limits.close(),
        }
        Ok(has_next)
    }

    fn after_key(&mut self) -> Result<(), Error> {
        Ok(())
    }

    fn offset(&self) -> usize {
        self.at
    }
}

impl<'a> Unpacker<'a> {
    fn unpack(&mut self, start: usize) -> Result<Token<'a>, Error> {
        let [first] = self.array()?;
        let marker = Marker::from_u8(first);
        let length = self.length(marker)?;
        Ok(match marker {
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
                let text = std::str::from_utf8(self.take(length as usize)?);
                Token::String(Cow::Borrowed(text.map_err(|_| syntax_error("a string is not valid UTF-8"))?))
            }
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
                Token::Atom(syntax::bytes(self.take(length as usize)?))
            }
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
                Token::Array(self.open(start, length)?)
            }
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => Token::Map(self.open(start, length)?),
            _ => Token::Atom(self.atom(marker)?),
        })
    }

    /// Reads the length that follows a marker, or returns zero if its type has none.
    fn length(&mut self, marker: Marker) -> Result<u32, Error> {
        Ok(match marker {
            Marker::FixStr(length) | Marker::FixArray(length) | Marker::FixMap(length) => length.into(),
            Marker::Str8 | Marker::Bin8 => u8::from_be_bytes(self.array()?).into(),
            Marker::Str16 | Marker::Bin16 | Marker::Array16 | Marker::Map16 => {
                u16::from_be_bytes(self.array()?).into()
            }
            Marker::Str32 | Marker::Bin32 | Marker::Array32 | Marker::Map32 => {
                u32::from_be_bytes(self.array()?)
            }
            _ => 0,
        })
    }

    fn atom(&mut self, marker: Marker) -> Result<Node, Error> {
        Ok(match marker {
            Marker::Null => Node::Nil,
            Marker::True => Node::Bool(true),
            Marker::False => Node::Bool(false),
            Marker::FixPos(value) => Node::Long(value.into()),
            Marker::FixNeg(value) => Node::Long(value.into()),
            Marker::U8 => Node::Long(u8::from_be_bytes(self.array()?).into()),
            Marker::U16 => Node::Long(u16::from_be_bytes(self.array()?).into()),
            Marker::U32 => Node::Long(u32::from_be_bytes(self.array()?).into()),
            Marker::U64 => {
                let value = u64::from_be_bytes(self.array()?);
                i64::try_from(value).map_or_else(|_| Edn::bigint(value.into()).node, Node::Long)
            }
            Marker::I8 => Node::Long(i8::from_be_bytes(self.array()?).into()),
            Marker::I16 => Node::Long(i16::from_be_bytes(self.array()?).into()),
            Marker::I32 => Node::Long(i32::from_be_bytes(self.array()?).into()),
            Marker::I64 => Node::Long(i64::from_be_bytes(self.array()?)),
            Marker::F32 => Node::Double(f32::from_be_bytes(self.array()?).into()),
            Marker::F64 => Node::Double(f64::from_be_bytes(self.array()?)),
            _ => {
                return Err(syntax_error(&format!("transit does not use the type 0x{:02x}", marker.to_u8())));
            }
        })
    }

    fn open(&mut self, start: usize, declared: u32) -> Result<Open, Error> {
        // Every element takes at least one byte.
        self.check_available(declared as usize)?;
        self.limits.open(start, declared)
    }

    fn check_available(&self, count: usize) -> Result<(), Error> {
        match count <= self.bytes.len() - self.at {
            true => Ok(()),
            false if self.bytes.is_empty() => Err(syntax_error("the input is empty")),
            false => Err(syntax_error("the input ends in the middle of a value")),
        }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        self.check_available(count)?;
        self.at += count;
        Ok(&self.bytes[self.at - count..self.at])
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        Ok(self.take(N)?.try_into().expect("the slice has N bytes"))
    }
}

fn syntax_error(cause: &str) -> Error {
    malformed(format!("invalid MessagePack: {cause}"))
}
