//! The cache of repeated strings, which the writer and the reader build in step.
//!
//! Keywords, symbols, tags and map keys of more than three UTF-16 code units, as written, are numbered in order. A
//! repetition is written as `^` and the number in one or two digits of base 44. A new entry empties a full cache.

use std::collections::HashMap;

use annals_edn::Error;

use crate::syntax::{invalid, too_large};

const BASE: u8 = 44;
const ZERO: u8 = b'0';
const CAPACITY: usize = BASE as usize * BASE as usize;

/// References may expand to this many times the size of the input, plus [`EXPANSION_ALLOWANCE_BYTES`]. A reference
/// takes at least three bytes, so names of up to 96 bytes are never limited by this factor.
const EXPANSION_FACTOR: usize = 32;
const EXPANSION_ALLOWANCE_BYTES: usize = 1 << 20;
/// The maximum expansion of any input.
const EXPANSION_LIMIT_BYTES: usize = 128 << 20;

/// Whether a string, as written, is entered in the cache.
pub(super) fn is_cacheable(text: &str, is_key: bool) -> bool {
    (is_key || matches!(text.as_bytes(), [b'~', b':' | b'$' | b'#', ..]))
        && text.encode_utf16().nth(3).is_some()
}

#[derive(Default)]
pub(super) struct WriteCache {
    references: HashMap<Box<str>, Box<str>>,
}

impl WriteCache {
    /// Calls `write` with the reference to `text` if there is one. Otherwise calls it with `text`, and enters that.
    pub(super) fn write(&mut self, text: &str, write: impl FnOnce(&str)) {
        if let Some(reference) = self.references.get(text) {
            return write(reference);
        }
        write(text);
        if self.references.len() == CAPACITY {
            self.clear();
        }
        let (index, base) = (self.references.len(), usize::from(BASE));
        let digit = |value: usize| char::from(ZERO + value as u8);
        let reference = match index / base {
            0 => String::from_iter(['^', digit(index)]),
            high => String::from_iter(['^', digit(high), digit(index % base)]),
        };
        self.references.insert(text.into(), reference.into());
    }

    pub(super) fn clear(&mut self) {
        self.references.clear();
    }
}

/// Decoded entries. They share their strings with the forms that refer to them, but later stages copy and hash each
/// occurrence, so the total size of the occurrences is limited.
pub(super) struct ReadCache<T> {
    /// Each entry with the length of its text.
    entries: Vec<(T, usize)>,
    expanded_bytes: usize,
    limit_bytes: usize,
}

impl<T: Clone> ReadCache<T> {
    pub(super) fn new(input_bytes: usize) -> ReadCache<T> {
        let relative = input_bytes.saturating_mul(EXPANSION_FACTOR).saturating_add(EXPANSION_ALLOWANCE_BYTES);
        ReadCache { entries: Vec::new(), expanded_bytes: 0, limit_bytes: relative.min(EXPANSION_LIMIT_BYTES) }
    }

    pub(super) fn insert(&mut self, text: &str, decoded: T) {
        if self.entries.len() == CAPACITY {
            self.entries.clear();
        }
        self.entries.push((decoded, text.len()));
    }

    /// The entry for a reference such as `^1`.
    pub(super) fn get(&mut self, reference: &str) -> Result<T, Error> {
        let digit = |byte: u8| byte.checked_sub(ZERO).filter(|&digit| digit < BASE).map(usize::from);
        let index = match *reference.as_bytes() {
            [_, low] => digit(low),
            [_, high, low] => digit(high).zip(digit(low)).map(|(high, low)| high * usize::from(BASE) + low),
            _ => None,
        };
        let Some((entry, length)) = index.and_then(|index| self.entries.get(index)) else {
            return Err(invalid("transit cache reference", reference)
                .hint("a string that begins with ^ must be written with the prefix ~"));
        };
        self.expanded_bytes += length;
        if self.expanded_bytes > self.limit_bytes {
            let message = format!("transit cache references expand to more than {} bytes", self.limit_bytes);
            return Err(too_large(message, self.limit_bytes));
        }
        Ok(entry.clone())
    }
}
