//! Finds the position of each record in JSON and EDN text, without parsing it: a malformed record must not hide the
//! ones after it.

use std::ops::Range;

use annals_edn::reader::Forms;

use crate::json;

/// Every line, including blank ones, without its last byte. LF, CRLF and CR each end a line.
pub fn lines(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut next = 0;
    // A search for one byte is several times faster.
    let has_cr = text.contains('\r');
    std::iter::from_fn(move || {
        let (start, rest) = (next, text.get(next..).filter(|rest| !rest.is_empty())?);
        let end =
            if has_cr { rest.bytes().position(is_break) } else { rest.find('\n') }.unwrap_or(rest.len());
        let end = start + end + usize::from(rest[end..].starts_with("\r\n"));
        next = end + 1;
        Some(start..end)
    })
}

/// True if the first non-blank line is a complete object.
pub fn is_json_by_lines(text: &str) -> bool {
    let first = text.split(['\n', '\r']).find(|line| !line.trim().is_empty()).unwrap_or_default();
    first.trim_start().starts_with('{') && json::syntax_error(first).is_none()
}

/// True if the first line with content is a complete form other than a vector of maps.
pub fn is_edn_by_lines(text: &str) -> bool {
    let firsts = text.split(['\n', '\r']).map(|line| Forms::new(line).next());
    match firsts.flatten().next() {
        Some(Ok(form)) => {
            !form.as_vector().is_some_and(|items| items.iter().all(|item| item.as_map().is_some()))
        }
        Some(Err(_)) => false,
        None => true,
    }
}

/// Passes each map of a text, or of its enclosing vector or array, to `take`. Anything else between the maps is passed
/// too, for the parser to reject. Takes linear time on any input. Returns false if the text ends between two maps of an
/// unclosed vector, so that no piece shows that it was truncated.
pub fn maps(text: &str, has_comments: bool, mut take: impl FnMut(Range<usize>)) -> bool {
    let bytes = text.as_bytes();
    let (mut depth, mut base, mut at) = (0_usize, 0, 0);
    let mut start = None;
    while at < bytes.len() {
        let byte = bytes[at];
        // The bracket that closes the records also ends a scalar before it.
        if let Some(begun) = start.take_if(|_| byte == b']' && (depth, base) == (1, 1)) {
            take(begun..at);
        }
        if depth == base && start.is_none() {
            match byte {
                b'[' if base == 0 && holds_maps(&text[at + 1..]) => {
                    (depth, base, at) = (1, 1, at + 1);
                    continue;
                }
                b']' if base == 1 => (depth, base) = (0, 0),
                b';' if has_comments => at = end_of_line(bytes, at),
                b',' => {}
                _ if byte.is_ascii_whitespace() => {}
                _ => start = Some(at),
            }
        }
        if let Some(begun) = start {
            match byte {
                b'"' => at = end_of_string(bytes, at),
                b'\\' => at += 1,
                b';' if has_comments => at = end_of_line(bytes, at),
                b'[' | b'{' | b'(' => depth += 1,
                b']' | b'}' | b')' if depth > base => depth -= 1,
                _ => {}
            }
            let closed = matches!(byte, b']' | b'}' | b')') && depth <= base;
            let ended = depth == base && (byte == b',' || is_break(byte));
            if closed || ended {
                take(begun..(at + usize::from(closed)).min(bytes.len()));
                start = None;
            }
        }
        at += 1;
    }
    if let Some(begun) = start {
        take(begun..bytes.len());
    }
    base == 0 || depth > base
}

/// Whether a bracket opens the sequence of records: a map, or nothing, comes next.
fn holds_maps(rest: &str) -> bool {
    let next = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
    next.starts_with(['{', ']', ';', '#'])
}

/// The last byte of the string that begins at `at`.
fn end_of_string(bytes: &[u8], mut at: usize) -> usize {
    at += 1;
    while at < bytes.len() && bytes[at] != b'"' {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    at
}

/// The last byte before the end of the line.
fn end_of_line(bytes: &[u8], at: usize) -> usize {
    bytes[at..].iter().position(|byte| is_break(*byte)).map_or(bytes.len(), |length| at + length - 1)
}

fn is_break(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Vec<&str> {
        let mut found = Vec::new();
        maps(text, true, |piece| found.push(&text[piece]));
        found
    }

    #[test]
    fn lines_keep_their_numbers() {
        let lines = |text| Vec::from_iter(lines(text));
        assert_eq!(lines("a\n\nb"), [0..1, 2..2, 3..4]);
        assert_eq!(lines("a\n"), std::slice::from_ref(&(0..1)));
        assert_eq!(lines("a\r\nb\r\rc"), [0..2, 3..4, 5..5, 6..7]);
        assert!(lines("").is_empty());
    }

    #[test]
    fn brackets_in_texts_and_comments_do_not_count() {
        assert_eq!(found("[{:a \"]}\\\"\"} ; }\n {:b \\}}]"), ["{:a \"]}\\\"\"}", "{:b \\}}"]);
        assert_eq!(found("{:a {:b [1]}}{:c 1}"), ["{:a {:b [1]}}", "{:c 1}"]);
    }

    #[test]
    fn what_is_no_map_is_handed_over() {
        assert_eq!(found("[{}, 5, {}]"), ["{}", "5", "{}"]);
        assert_eq!(found("[{}, 5]"), ["{}", "5"]);
        assert_eq!(found("[{}, \"]\"] {}"), ["{}", "\"]\"", "{}"]);
        assert_eq!(found("[[:db/add 1 :a 2]]"), ["[[:db/add 1 :a 2]]"]);
        assert_eq!(found("[{:a 1} {:a"), ["{:a 1}", "{:a"]);
        assert_eq!(found("{:a \"open"), ["{:a \"open"]);
    }
}
