//! Estimates how much memory a request will take once it is parsed, from its bytes and without building it.
//!
//! A tree can be a hundred times as large as its encoding, or no larger, so the length of a request says little. The
//! estimates take linear time and accept any input. They stop where a parser would fail.

mod messages;

use std::ops::AddAssign;

use annals_edn::Edn;
use annals_edn::reader::DEPTH_LIMIT;

use crate::v1;
pub use messages::MessageType;

/// The size of a form and of a protobuf value, without what they point to.
const FORM_BYTES: usize = size_of::<Edn>();
const VALUE_BYTES: usize = size_of::<v1::Value>();
/// What a string takes in addition to its characters: its reference counts, and rounding.
const STRING_BYTES: usize = 24;

/// The estimated memory of a request, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Footprint {
    /// What only its parser allocates: a syntax tree, or the spare capacity of vectors.
    pub parsed: usize,
    /// One copy of it as a protobuf message.
    pub message: usize,
    /// One copy of what a read makes of its values, and of the EDN in its strings.
    pub interpreted: usize,
}

impl Footprint {
    /// The footprint of a number, or of a collection without its elements.
    pub const VALUE: Footprint =
        Footprint { parsed: FORM_BYTES, message: VALUE_BYTES, interpreted: VALUE_BYTES };

    /// The footprint of the characters of a string.
    #[must_use]
    pub fn of_string(length: usize) -> Footprint {
        let bytes = STRING_BYTES + length;
        Footprint { parsed: bytes, message: bytes, interpreted: bytes }
    }

    /// The footprint of EDN text.
    #[must_use]
    pub fn of_edn(text: &[u8]) -> Footprint {
        scan(text, Footprint::of_embedded)
    }

    /// What a string adds if it may be an EDN collection, such as a query.
    #[must_use]
    pub fn of_embedded(string: &[u8]) -> Footprint {
        // The string may still have its escapes, so it can begin with `\n`.
        match string.trim_ascii_start() {
            [b'[' | b'(' | b'{' | b'#' | b';' | b',' | b'\\', ..] => Footprint::of_code(string),
            _ => Footprint::default(),
        }
    }

    /// What a string of EDN adds when a read parses it, which keeps both its forms and what they compile to.
    fn of_code(text: &[u8]) -> Footprint {
        let forms = scan(text, |_| Footprint::default());
        Footprint { interpreted: 2 * forms.interpreted, ..Footprint::default() }
    }

    /// The footprint of the same request at a server that only passes it on.
    #[must_use]
    pub fn forwarded(self) -> Footprint {
        Footprint { interpreted: 0, ..self }
    }

    /// The most memory that serving the request takes. The message is copied to forward it or to identify its result,
    /// and the allocator cannot reuse at once what it has outgrown.
    /// A read converts its values to forms, and those to the columns of a query or the datoms of a speculation.
    #[must_use]
    pub fn peak_bytes(self) -> usize {
        // By then the syntax tree is freed, and part of its memory is reused.
        let reading = self.interpreted.saturating_mul(3).saturating_add(self.parsed / 2);
        reading.max(self.parsed).saturating_add(3 * self.message)
    }
}

impl AddAssign for Footprint {
    fn add_assign(&mut self, other: Footprint) {
        self.parsed += other.parsed;
        self.message += other.message;
        self.interpreted = self.interpreted.saturating_add(other.interpreted);
    }
}

/// The memory of the syntax tree of EDN text.
#[must_use]
pub fn edn_bytes(text: &[u8]) -> usize {
    scan(text, |_| Footprint::default()).parsed
}

/// Adds up the forms of `text`, and what `of_contents` returns for each of its strings.
fn scan(text: &[u8], of_contents: fn(&[u8]) -> Footprint) -> Footprint {
    // For each open collection, the forms that it has and the least number that it has room for.
    let mut open: Vec<(usize, usize)> = Vec::new();
    let (mut rest, mut total) = (text, Footprint::default());
    while !rest.is_empty() && open.len() <= DEPTH_LIMIT {
        let token;
        (token, rest) = rest.split_at(token_length(rest).min(rest.len()));
        match token {
            [b' ' | b'\t'..=b'\r' | b',' | b';', ..] => continue,
            [b')' | b']' | b'}'] => {
                if let Some((forms @ 1.., room)) = open.pop() {
                    total.parsed += (forms.next_power_of_two().max(room) - forms) * FORM_BYTES;
                }
                continue;
            }
            [b'"', contents @ ..] => {
                total += Footprint::of_string(contents.len());
                total += of_contents(contents);
            }
            [b'0'..=b'9' | b'-', .., b'M' | b'N'] => total += Footprint::of_string(FORM_BYTES + token.len()),
            [b'0'..=b'9' | b'-' | b'(' | b'[' | b'{', ..] => {}
            // The parser shares the string of a repeated name.
            name => total += Footprint { parsed: name.len(), ..Footprint::of_string(name.len()) },
        }
        total += Footprint::VALUE;
        if let Some((forms, _)) = open.last_mut() {
            *forms += 1;
        }
        match token {
            [b'(' | b'['] => open.push((0, 4)),
            [b'{'] => open.push((0, 8)),
            _ => {}
        }
    }
    total
}

/// The length of the token at the start of `text`, which is not empty. It may exceed that of a truncated text.
fn token_length(text: &[u8]) -> usize {
    let first = text[0];
    if is_delimiter(first) && !matches!(first, b'"' | b';' | b'\\') {
        return 1;
    }
    let mut at = if first == b'\\' { 2 } else { 1 };
    while at < text.len() {
        match (first, text[at]) {
            (b'"', b'"') | (b';', b'\n' | b'\r') => return at + 1,
            (b'"', b'\\') => at += 2,
            (b'"' | b';', _) => at += 1,
            (_, byte) if is_delimiter(byte) => break,
            _ => at += 1,
        }
    }
    at
}

fn is_delimiter(byte: u8) -> bool {
    matches!(
        byte,
        b' ' | b'\t'..=b'\r' | b',' | b';' | b'"' | b'\\' | b'(' | b')' | b'[' | b']' | b'{' | b'}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_structure_and_not_the_length() {
        let numbers = format!("[{}]", "1 ".repeat(1024));
        assert_eq!(edn_bytes(numbers.as_bytes()), 1025 * FORM_BYTES);
        assert_eq!(edn_bytes(b"[[1]] ; [1 2 3]"), 9 * FORM_BYTES);
        let quoted = Footprint::of_edn(format!("{numbers:?}").as_bytes());
        assert!(quoted.parsed < 2 * numbers.len(), "{quoted:?}");
        assert!(quoted.interpreted > 1025 * FORM_BYTES, "{quoted:?}");
    }

    #[test]
    fn a_quote_in_a_character_or_a_comment_hides_no_forms() {
        for prefix in ["\\\" ", "; \"\n", "\"\\\"\" "] {
            assert!(edn_bytes(format!("[{prefix}{}]", "1 ".repeat(100)).as_bytes()) > 100 * FORM_BYTES);
        }
        for truncated in ["\"a\\", "\\", "[[{", "]]", ";"] {
            assert!(edn_bytes(truncated.as_bytes()) <= 3 * FORM_BYTES, "{truncated}");
        }
    }
}
