//! Validation of keywords and symbols, and a small cache that allocates each frequently used name only once.

use std::sync::Arc;

use crate::{Code, Error, Keyword, Span, Symbol};

/// Slots of the cache; a power of two.
const SLOTS: usize = 256;

/// A direct-mapped table of recently read names.
pub(super) struct NameCache {
    slots: Vec<Option<Arc<str>>>,
}

impl NameCache {
    pub(super) fn new() -> Self {
        Self { slots: Vec::new() }
    }

    /// The keyword whose text after the colon is `token`; `span` covers the colon too.
    pub(super) fn keyword(&mut self, token: &str, span: Span) -> Result<Keyword, Error> {
        if token.starts_with(':') {
            return Err(
                invalid(':', token, span).hint("EDN has no auto-resolved keywords; write the full namespace")
            );
        }
        self.name(token).map(Keyword::new).ok_or_else(|| invalid(':', token, span))
    }

    pub(super) fn symbol(&mut self, token: &str, span: Span) -> Result<Symbol, Error> {
        match token.as_bytes().first() {
            Some(b'0'..=b'9') => Err(invalid(' ', token, span)),
            _ => self.name(token).map(Symbol::new).ok_or_else(|| invalid(' ', token, span)),
        }
    }

    fn name(&mut self, token: &str) -> Option<Arc<str>> {
        if self.slots.is_empty() {
            self.slots.resize(SLOTS, None);
        }
        let slot = &mut self.slots[slot_of(token)];
        match slot {
            Some(name) if &**name == token => Some(Arc::clone(name)),
            _ if is_name(token) => {
                let name: Arc<str> = token.into();
                *slot = Some(Arc::clone(&name));
                Some(name)
            }
            _ => None,
        }
    }
}

fn slot_of(token: &str) -> usize {
    let hash =
        token.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (hash ^ hash >> 16) as usize % SLOTS
}

fn invalid(sigil: char, token: &str, span: Span) -> Error {
    let shown: String = token.chars().take(80).flat_map(char::escape_debug).collect();
    let name = format!("{sigil}{shown}");
    let kind = if sigil == ':' { "keyword" } else { "symbol" };
    Error::new(Code::EdnInvalidToken, format!("invalid {kind} `{}`", name.trim_start())).at(span)
}

/// Whether a string parses as the name of a single keyword or symbol. A name consists of letters, digits and `. * + ! -
/// _ ? $ % & = < > | ' # :`, with at most one namespace before a slash. Control, format and bidirectional characters
/// are not allowed, because names that look the same must be equal.
#[must_use]
pub fn is_name(text: &str) -> bool {
    match text.bytes().map(|byte| u64::from(CLASSES[usize::from(byte)])).sum() {
        0 => !text.is_empty(),
        1 => text == "/" || !text.starts_with('/') && !text.ends_with('/'),
        _ => is_unusual_name(text),
    }
}

fn is_unusual_name(text: &str) -> bool {
    let (mut slashes, mut before) = (0, 0);
    for byte in text.bytes() {
        if CLASSES[usize::from(byte)] == INVALID || byte == b':' && before == b':' {
            return false;
        }
        (slashes, before) = (slashes + usize::from(byte == b'/'), byte);
    }
    let has_parts = match slashes {
        0 => !text.is_empty(),
        1 => text == "/" || !text.starts_with('/') && before != b'/',
        2 => text.ends_with("//") && !text.starts_with('/'),
        _ => false,
    };
    has_parts && before != b':' && (text.is_ascii() || text.chars().all(|c| c.is_ascii() || !is_invisible(c)))
}

/// The class of a byte that no name has.
const INVALID: u8 = 3;

/// The class of each byte: 0 if it can be anywhere in a name, 1 for the slash, 2 if other rules apply to it, or [`INVALID`].
static CLASSES: [u8; 256] = {
    let (mut classes, mut at) = ([0; 256], 0);
    while at < classes.len() {
        classes[at] = match at as u8 {
            b'/' => 1,
            b':' | 0x80.. => 2,
            b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-'..=b'9' | b'<'..=b'?' => 0,
            b'A'..=b'Z' | b'_' | b'a'..=b'z' | b'|' => 0,
            _ => INVALID,
        };
        at += 1;
    }
    classes
};

/// Whether a character is invisible, renders as a space, or changes the direction of the surrounding text.
pub(crate) fn is_invisible(c: char) -> bool {
    c.is_control()
        || c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}
