//! Splits JSON text into tokens in one pass. Its errors name the common mistakes.

use std::borrow::Cow;
use std::ops::Range;

use annals_edn::reader::number::DIGITS_LIMIT;
use annals_edn::render::Origin;
use annals_edn::{Code, Edn, Error, Node};

use crate::syntax::{Limits, Open, Token, Tokens, excerpt, malformed, reworded, span};

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The tokens of one JSON document. After a syntax error, its offset is where the error was detected, and it must not
/// be read further.
pub struct Scanner<'a> {
    text: &'a str,
    /// The next byte to read; on a character boundary, except after an error.
    at: usize,
    limits: Limits,
    /// Numbers must be within the limits of the EDN reader.
    limits_numbers: bool,
    /// Strings are discarded, so they may have lone surrogates.
    is_skipping: bool,
}

/// Reads the only value of a document with `read`, and adds the line and the column to the message of any error.
pub(crate) fn scan<'a>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Scanner<'a>) -> Result<Edn, Error>,
) -> Result<Edn, Error> {
    let whole = || {
        let mut scanner = Scanner::new(bytes)?;
        let form = read(&mut scanner)?;
        scanner.finish().map(|()| form)
    };
    whole().map_err(|error| {
        let before = String::from_utf8_lossy(&bytes[..error.span().map_or(0, |span| span.start as usize)]);
        let Origin { lines, columns } = Origin::default().after(before.trim_start_matches(BYTE_ORDER_MARK));
        reworded(&error, format!("{} at line {}, column {}", error.message(), lines + 1, columns + 1))
    })
}

impl<'a> Tokens<'a> for Scanner<'a> {
    fn token(&mut self) -> Result<(Token<'a>, usize), Error> {
        let first = self.peek();
        let start = self.at;
        self.limits.count(start)?;
        let token = match first {
            Some(b'"') => Token::String(self.string()?),
            Some(b'[') => Token::Array(self.open()?),
            Some(b'{') => Token::Map(self.open()?),
            _ => self.word()?,
        };
        Ok((token, start))
    }

    fn has_next(&mut self, open: &mut Open) -> Result<bool, Error> {
        let is_object = self.text.as_bytes()[open.start] == b'{';
        let has_next = self.has_item(is_object, open.started == 0)?;
        match has_next {
            true => open.started += 1,
            false => self.limits.close(),
        }
        Ok(has_next)
    }

    fn after_key(&mut self) -> Result<(), Error> {
        if self.eat(b':') { Ok(()) } else { Err(self.unexpected("`:`")) }
    }

    fn offset(&self) -> usize {
        self.at
    }
}

impl<'a> Scanner<'a> {
    /// Scans a part of a file. Only its nesting is limited.
    #[must_use]
    pub fn of_file(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0, limits: Limits::RECORD, limits_numbers: false, is_skipping: false }
    }

    /// Checks only the grammar of the next value, at any depth, and returns its position.
    pub fn skip(&mut self) -> Result<Range<usize>, Error> {
        self.peek();
        self.is_skipping = true;
        let (start, mut are_objects) = (self.at, Vec::new());
        loop {
            let mut is_first = matches!(self.peek(), Some(b'[' | b'{'));
            if is_first {
                are_objects.push(self.rest().starts_with('{'));
                self.at += 1;
            } else {
                self.token()?;
            }
            while let Some(&is_object) = are_objects.last()
                && !self.has_item(is_object, std::mem::take(&mut is_first))?
            {
                are_objects.pop();
            }
            match are_objects.last() {
                Some(true) => drop(self.key()?),
                Some(false) => {}
                None => break,
            }
        }
        self.is_skipping = false;
        Ok(start..self.at)
    }

    /// Reads the key that [`Tokens::has_next`] has found, and moves to its value.
    pub fn key(&mut self) -> Result<Cow<'a, str>, Error> {
        let key = self.string()?;
        self.after_key().map(|()| key)
    }

    fn new(bytes: &'a [u8]) -> Result<Scanner<'a>, Error> {
        let limits = Limits::new(bytes)?;
        let text = decode(bytes)?;
        let at = if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
        let mut scanner = Scanner { at, limits, limits_numbers: true, ..Scanner::of_file(text) };
        match scanner.peek() {
            Some(_) => Ok(scanner),
            None => {
                Err(syntax_error("the input is empty", 0, text.len()).hint("send a JSON value, such as {}"))
            }
        }
    }

    /// Checks that only whitespace is left.
    pub fn finish(&mut self) -> Result<(), Error> {
        match self.peek() {
            None => Ok(()),
            Some(b'{' | b'[') => {
                Err(self.unexpected("the end of the input").hint("send only one JSON value"))
            }
            Some(_) => Err(self.unexpected("the end of the input")),
        }
    }

    /// Moves to the next element or key of a collection, or consumes its end and returns false.
    fn has_item(&mut self, is_object: bool, is_first: bool) -> Result<bool, Error> {
        let close = if is_object { b'}' } else { b']' };
        if self.eat(close) {
            return Ok(false);
        }
        let comma = self.at;
        if !is_first && !self.eat(b',') {
            return Err(self.unexpected(if is_object { "`,` or `}`" } else { "`,` or `]`" }));
        }
        match self.peek() {
            Some(next) if next == close => {
                Err(syntax_error("trailing comma", comma, comma + 1).hint("remove the comma"))
            }
            next if is_object && next != Some(b'"') => Err(self.unexpected("a key in double quotes")),
            _ => Ok(true),
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Skips whitespace, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                next => return next.copied(),
            }
        }
    }

    fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn open(&mut self) -> Result<Open, Error> {
        self.at += 1;
        self.limits.open(self.at - 1, 0)
    }

    /// The characters at the current position that can be part of a number or a name.
    fn next_word(&self) -> &'a str {
        let rest = self.rest();
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.' | b'_');
        &rest[..rest.bytes().position(|byte| !is_part(byte)).unwrap_or(rest.len())]
    }

    /// Reads a number, `true`, `false` or `null`.
    fn word(&mut self) -> Result<Token<'a>, Error> {
        let word = self.next_word();
        let token = match word {
            "null" => Token::Atom(Node::Nil),
            "true" | "false" => Token::Atom(Node::Bool(word == "true")),
            "NaN" | "Infinity" | "-Infinity" => {
                return Err(self.unknown(word).hint(format!("write {{\"#double\": \"{word}\"}}")));
            }
            _ if word.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '-' | '+' | '.')) => {
                let span = span(self.at, self.at + word.len());
                self.check_number(word).map_err(|error| error.at(span))?;
                Token::Number(word)
            }
            "" => return Err(self.unexpected("a value")),
            _ => {
                let hint = "put strings in double quotes, and write true, false and null in lower case";
                return Err(self.unknown(word).hint(hint));
            }
        };
        self.at += word.len();
        Ok(token)
    }

    /// The error for a word that is not a value. Moves past the part with which a value may begin.
    fn unknown(&mut self, word: &str) -> Error {
        let error = self.unexpected("a value");
        let shared = |value: &str| value.bytes().zip(word.bytes()).take_while(|(a, b)| a == b).count();
        self.at += ["null", "true", "false", "-"].into_iter().map(shared).sum::<usize>();
        error
    }

    /// Checks the grammar of a number, and the limits of the EDN reader on digits and exponents.
    fn check_number(&mut self, word: &str) -> Result<(), Error> {
        let exponent = exponent_of(word).map_err(|rest| {
            self.at += word.len() - rest.len();
            malformed(format!("invalid JSON: invalid number `{}`", excerpt(word))).hint(
                "write a number like 7, -0.5 or 1e9, without leading zeros; put other values in double quotes",
            )
        })?;
        let message = if !self.limits_numbers {
            return Ok(());
        } else if word.len() > DIGITS_LIMIT {
            format!("number exceeds the maximum of {DIGITS_LIMIT} digits")
        } else if !exponent.parse::<usize>().is_ok_and(|exponent| exponent <= DIGITS_LIMIT) {
            format!("the exponent of {} exceeds the maximum magnitude of {DIGITS_LIMIT}", excerpt(word))
        } else {
            return Ok(());
        };
        Err(Error::new(Code::ValueOutOfRange, message).with("limit", DIGITS_LIMIT))
    }

    /// Reads a string, starting at its quote. A string without escapes is borrowed.
    fn string(&mut self) -> Result<Cow<'a, str>, Error> {
        let start = self.at;
        self.at += 1;
        let mut unescaped = String::new();
        loop {
            let rest = self.rest();
            let Some(length) = rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | 0..0x20)) else {
                self.at = self.text.len();
                return Err(
                    syntax_error("unterminated string", start, start + 1).hint("add the closing quote")
                );
            };
            let run = &rest[..length];
            self.at += length + 1;
            match rest.as_bytes()[length] {
                b'"' if unescaped.is_empty() => return Ok(Cow::Borrowed(run)),
                b'"' => return Ok(Cow::Owned(unescaped + run)),
                b'\\' => {
                    unescaped.push_str(run);
                    unescaped.push(self.escape()?);
                }
                control => {
                    self.at -= 1;
                    return Err(control_character(control, self.at));
                }
            }
        }
    }

    /// Reads an escape, starting after its backslash.
    fn escape(&mut self) -> Result<char, Error> {
        let escaped = match self.rest().bytes().next() {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(self.at - 1),
            _ => {
                let error = syntax_error("invalid escape in a string", self.at - 1, self.at);
                return Err(error.hint(r"write a backslash as \\"));
            }
        };
        self.at += 1;
        Ok(escaped)
    }

    /// Reads the `\uXXXX` at `start`, and a second one if they are a surrogate pair.
    fn unicode_escape(&mut self, start: usize) -> Result<char, Error> {
        const LENGTH: usize = r"\uXXXX".len();
        let text = self.text;
        let unit = |at: usize| {
            let digits = text.get(at..at + LENGTH)?.strip_prefix(r"\u")?;
            u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
        };
        self.at = start + LENGTH - 1;
        let Some(first) = unit(start) else {
            let error = syntax_error(r"expected four hexadecimal digits after \u", start, start + 2);
            return Err(error.hint(r"write a backslash as \\"));
        };
        let units = [if self.is_skipping { 0 } else { first }].into_iter().chain(unit(start + LENGTH));
        let Some(Ok(decoded)) = char::decode_utf16(units).next() else {
            // A leading surrogate is lone only once something other than a trailing one has followed.
            self.at += match &text.as_bytes()[start + LENGTH..] {
                _ if first >= 0xdc00 => 0,
                [b'\\', b'u', ..] => LENGTH,
                [b'\\', ..] => 2,
                _ => 1,
            };
            let error =
                syntax_error(&format!(r"lone surrogate \u{first:04x} in a string"), start, start + LENGTH);
            return Err(error.hint("the string was probably cut in the middle of a character"));
        };
        self.at = start + LENGTH * decoded.len_utf16();
        Ok(decoded)
    }

    /// The error for anything but `expected` at the current position.
    fn unexpected(&self, expected: &str) -> Error {
        let rest = self.rest();
        let Some(next) = rest.chars().next() else {
            let cause = format!("expected {expected}, found the end of the input");
            return syntax_error(&cause, self.at, self.at)
                .hint("close all brackets, and send the whole input");
        };
        let error = |found: &str, length: usize| {
            syntax_error(&format!("expected {expected}, found {found}"), self.at, self.at + length)
        };
        match (next, self.next_word()) {
            _ if rest.starts_with("//") || rest.starts_with("/*") => {
                error("a comment", 2).hint("remove it; JSON has no comments")
            }
            ('`', _) => error("a backquote", 1).hint("remove the Markdown formatting around the JSON"),
            ('\'', _) => error("a single quote", 1).hint("JSON strings use double quotes"),
            ('“' | '”' | '„' | '‘' | '’', _) => {
                error("a typographic quote", next.len_utf8()).hint("replace it with a plain double quote")
            }
            (':', _) => error("`:`", 1).hint("if this is EDN, send it with the content type application/edn"),
            (_, "") if next.is_ascii_graphic() => error(&format!("`{next}`"), 1),
            (_, "") => error(&format!("the character U+{:04X}", u32::from(next)), next.len_utf8()),
            (_, word) => error(&format!("`{}`", excerpt(word)), word.len()),
        }
    }
}

fn syntax_error(cause: &str, start: usize, end: usize) -> Error {
    malformed(format!("invalid JSON: {cause}")).at(span(start, end))
}

fn control_character(byte: u8, at: usize) -> Error {
    let (what, escape) = match byte {
        b'\n' | b'\r' => ("line break", r"\n".to_owned()),
        b'\t' => ("tab", r"\t".to_owned()),
        _ => ("control character", format!(r"\u{byte:04x}")),
    };
    syntax_error(&format!("unescaped {what} in a string"), at, at + 1)
        .hint(format!("write it as {escape}, or add the closing quote"))
}

fn decode(bytes: &[u8]) -> Result<&str, Error> {
    const HINT: &str = "save or send the text as UTF-8";
    // JSON begins with an ASCII character, which has a zero byte in the wider encodings.
    let encoding = match bytes {
        [0, 0, _, _, ..] | [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => Some("UTF-32"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] | [1..=0x7f, 0, ..] => Some("UTF-16"),
        _ => None,
    };
    if let Some(encoding) = encoding {
        return Err(syntax_error(&format!("the input is encoded as {encoding}"), 0, 2).hint(HINT));
    }
    std::str::from_utf8(bytes).map_err(|error| {
        let at = error.valid_up_to();
        syntax_error(&format!("invalid UTF-8 byte 0x{:02x}", bytes[at]), at, at + 1).hint(HINT)
    })
}

/// The digits of the exponent of a number, or else the rest of `word` from where it stops being one.
fn exponent_of(word: &str) -> Result<&str, &str> {
    fn after_digits(text: &str) -> Result<&str, &str> {
        let count = text.bytes().take_while(u8::is_ascii_digit).count();
        if count == 0 { Err(text) } else { Ok(&text[count..]) }
    }
    let unsigned = word.strip_prefix('-').unwrap_or(word);
    let rest = unsigned.strip_prefix('0').map_or_else(|| after_digits(unsigned), Ok)?;
    let rest = rest.strip_prefix('.').map_or(Ok(rest), after_digits)?;
    let exponent =
        rest.strip_prefix(['e', 'E']).map(|signed| signed.strip_prefix(['+', '-']).unwrap_or(signed));
    match exponent.map_or(Ok(rest), after_digits)? {
        "" => Ok(exponent.unwrap_or("0")),
        rest => Err(rest),
    }
}
