//! Texts and byte strings of one column: offsets and bytes, by row or through a dictionary.
//!
//! ```text
//! 1       form: 0 a text per row, 1 dictionary
//! form 0: packed offsets (rows + 1), bytes
//! form 1: 4 entries, packed offsets (entries + 1), bytes, packed codes (rows)
//! bytes:  4 length, then the bytes of all texts, one after the other
//! ```

use std::ops::Range;
use std::sync::Arc;

use super::packed::{PackedIntegers, put_packed};
use super::selection::Selection;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::column::{TextColumn, TextView};

/// The locations of a column's strings in its buffer.
#[derive(Debug)]
pub(crate) enum TextPlaces {
    /// the offset of each row, then the end
    Rows(PackedIntegers),
    /// the offset of each entry, then the end; the entry of each row
    Dictionary { offsets: Box<[u32]>, codes: PackedIntegers },
}

impl TextPlaces {
    /// The bytes of row `i` as a range of the buffer. O(1).
    #[inline]
    pub(crate) fn range(&self, i: usize) -> Range<usize> {
        match self {
            TextPlaces::Rows(offsets) => offsets.get(i) as usize..offsets.get(i + 1) as usize,
            TextPlaces::Dictionary { offsets, codes } => {
                let entry = codes.get(i) as usize;
                offsets[entry] as usize..offsets[entry + 1] as usize
            }
        }
    }

    /// Appends the strings of `rows` to `out` as views of `text`, which is the buffer.
    pub(crate) fn share(&self, text: &Arc<str>, rows: &Selection<'_>, out: &mut TextColumn) {
        let (buffer, views) = out.share_text(text);
        let view = move |start: u32, end: u32| TextView { buffer, start, len: end - start };
        match (self, rows) {
            (TextPlaces::Dictionary { offsets, codes }, _) => {
                let offsets = &**offsets;
                codes.map_into(rows, views, move |code| {
                    view(offsets[code as usize], offsets[code as usize + 1])
                });
            }
            (TextPlaces::Rows(offsets), Selection::Range(rows)) if rows.len() > 1 => {
                let mut start = offsets.get(rows.start) as u32;
                views.reserve(rows.len());
                offsets.chunks(rows.start + 1..rows.end + 1, |ends| {
                    views.push(view(start, ends[0] as u32));
                    views.extend(ends.windows(2).map(|pair| view(pair[0] as u32, pair[1] as u32)));
                    start = ends[ends.len() - 1] as u32;
                });
            }
            (TextPlaces::Rows(offsets), _) => {
                rows.map_into(views, |row| view(offsets.get(row) as u32, offsets.get(row + 1) as u32));
            }
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            TextPlaces::Rows(offsets) => offsets.heap_bytes(),
            TextPlaces::Dictionary { offsets, codes } => size_of_val(&**offsets) + codes.heap_bytes(),
        }
    }

    /// Reads the strings of `rows` rows, and returns their buffer too. With `utf8`, no string may start inside a
    /// character; the caller validates the buffer as a whole.
    pub(crate) fn read<'a>(
        reader: &mut Reader<'a>,
        rows: usize,
        utf8: bool,
    ) -> Result<(TextPlaces, &'a [u8])> {
        let dictionary = match reader.u8()? {
            0 => None,
            1 => Some(reader.u32()? as usize),
            _ => return Err(damaged("unknown string column encoding")),
        };
        let entries = dictionary.unwrap_or(rows);
        if entries > rows {
            return Err(damaged("dictionary is larger than its column"));
        }
        let packed = PackedIntegers::read(reader, entries + 1)?;
        let len = reader.u32()? as usize;
        let bytes = reader.take(len)?;
        let is_border = |offset: usize| !utf8 || bytes.get(offset).is_none_or(|byte| byte & 0xc0 != 0x80);
        if !packed.are_offsets(entries + 1, len, is_border) {
            return Err(damaged("string offset is outside its column"));
        }
        if dictionary.is_none() {
            return Ok((TextPlaces::Rows(packed), bytes));
        }
        let codes = PackedIntegers::read(reader, rows)?;
        check_codes(&codes, rows, entries)?;
        let mut offsets = Vec::with_capacity(entries + 1);
        packed.map_into(&Selection::Range(0..entries + 1), &mut offsets, |offset| offset as u32);
        Ok((TextPlaces::Dictionary { offsets: offsets.into(), codes }, bytes))
    }
}

/// Every code must name an entry, or lookups would panic later.
pub(crate) fn check_codes(codes: &PackedIntegers, rows: usize, entries: usize) -> Result<()> {
    // The sign bit is set by a code that is negative or too large.
    let (last, mut signs) = (entries as i64 - 1, 0);
    codes.chunks(0..rows, |codes| {
        signs |= codes.iter().fold(0, |all, code| all | code | last.wrapping_sub(*code))
    });
    if signs >= 0 { Ok(()) } else { Err(damaged("dictionary code is out of range")) }
}

/// Writes what [`TextPlaces::read`] reads. Uses a dictionary, in order of first use, if at least half the rows repeat.
pub(crate) fn put_texts(out: &mut Vec<u8>, texts: &[&[u8]]) {
    let mut seen =
        rustc_hash::FxHashMap::with_capacity_and_hasher(texts.len() / 2 + 1, rustc_hash::FxBuildHasher);
    let mut entries: Vec<&[u8]> = Vec::new();
    let mut codes = Vec::with_capacity(texts.len());
    for text in texts {
        let code = *seen.entry(*text).or_insert_with(|| {
            entries.push(text);
            entries.len() as i64 - 1
        });
        codes.push(code);
        if entries.len() * 2 >= texts.len() {
            break;
        }
    }
    if entries.len() * 2 >= texts.len() {
        out.push(0);
        put_entries(out, texts);
        return;
    }
    out.push(1);
    out.extend_from_slice(&(entries.len() as u32).to_le_bytes());
    put_entries(out, &entries);
    put_packed(out, &codes);
}

fn put_entries(out: &mut Vec<u8>, entries: &[&[u8]]) {
    let mut offsets = vec![0];
    offsets.extend(entries.iter().scan(0, |end, entry| {
        *end += entry.len() as i64;
        Some(*end)
    }));
    put_packed(out, &offsets);
    let total = offsets.last().copied().unwrap_or(0);
    out.extend_from_slice(&(total as u32).to_le_bytes());
    entries.iter().for_each(|entry| out.extend_from_slice(entry));
}

#[cfg(test)]
mod tests {
    use super::super::packed::PADDING;
    use super::*;

    fn there_and_back(texts: &[&str]) -> usize {
        let mut out = Vec::new();
        put_texts(&mut out, &texts.iter().map(|text| text.as_bytes()).collect::<Vec<_>>());
        let len = out.len();
        out.extend_from_slice(&[0; PADDING]);
        let (read, bytes) = TextPlaces::read(&mut Reader::new(&out), texts.len(), true).unwrap();
        for (i, text) in texts.iter().enumerate() {
            assert_eq!(&bytes[read.range(i)], text.as_bytes());
        }
        len
    }

    #[test]
    fn texts_come_back_plain_and_through_a_dictionary() {
        there_and_back(&[]);
        there_and_back(&["", "é", "a longer text", ""]);
        let repeated: Vec<&str> = (0..1000).map(|i| ["male", "female", "other"][i % 3]).collect();
        assert!(there_and_back(&repeated) < 500);
    }

    #[test]
    fn a_border_inside_a_character_is_damage() {
        let mut out = vec![0];
        put_packed(&mut out, &[0, 1, 2]);
        out.extend_from_slice(&2_u32.to_le_bytes());
        out.extend_from_slice("é".as_bytes());
        out.extend_from_slice(&[0; PADDING]);
        assert!(TextPlaces::read(&mut Reader::new(&out), 2, true).is_err());
    }
}
