//! A tolerant EDN lexer for unfinished input. Statement splitting, highlighting and completion share it; the EDN reader
//! validates the text later.

use std::ops::Range;

/// The lexical class of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// An opening bracket, with the bracket that closes it.
    Open(char),
    Close(char),
    String,
    /// A string without its closing quote. It extends to the end of the text.
    OpenString,
    Comment,
    /// A keyword, symbol, number, tag, character or backslash command.
    Word,
}

/// A token and its byte range.
#[derive(Clone, Debug)]
pub struct Token {
    pub class: Class,
    pub range: Range<usize>,
}

/// The tokens of `text`, without whitespace.
pub fn tokens(text: &str) -> impl Iterator<Item = Token> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let rest = text[end..].trim_start_matches(is_blank);
        let start = text.len() - rest.len();
        let (class, length) = match rest.chars().next()? {
            '(' => (Class::Open(')'), 1),
            '[' => (Class::Open(']'), 1),
            '{' => (Class::Open('}'), 1),
            close @ (')' | ']' | '}') => (Class::Close(close), 1),
            ';' => (Class::Comment, rest.find('\n').unwrap_or(rest.len())),
            '"' => string_end(&rest[1..]).map_or((Class::OpenString, rest.len()), |n| (Class::String, n + 1)),
            _ => (Class::Word, word_length(rest)),
        };
        end = start + length;
        Some(Token { class, range: start..end })
    })
}

/// The offset after the closing quote, for text that starts inside a string.
pub fn string_end(text: &str) -> Option<usize> {
    let mut escaped = false;
    let quote = text.bytes().position(|byte| {
        let closes = byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        closes
    })?;
    Some(quote + 1)
}

fn word_length(text: &str) -> usize {
    // The character after a backslash is literal, even a bracket or a quote.
    let literal = if text.starts_with('\\') { 2 } else { 1 };
    let is_delimiter = |c: char| is_blank(c) || "()[]{}\";\\".contains(c);
    text.char_indices().skip(literal).find(|(_, c)| is_delimiter(*c)).map_or(text.len(), |(at, _)| at)
}

fn is_blank(c: char) -> bool {
    c.is_ascii_whitespace() || matches!(c, ',' | '\u{b}')
}
