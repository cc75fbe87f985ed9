//! The EDN parser. It makes one pass over the input and takes linear time.
//!
//! Nesting is limited to [`DEPTH_LIMIT`], so hostile input cannot overflow the stack or increase the cost by more than
//! a constant factor. Number literals are limited to [`number::DIGITS_LIMIT`] digits, because parsing one takes
//! quadratic time. In addition to standard EDN, the parser accepts namespaced maps, `##Inf ##-Inf ##NaN` and some
//! Clojure code syntax (see [`code`]). Tags other than `#inst` and `#uuid` become [`Node::Tagged`], which the caller
//! interprets.

pub mod number;

mod code;
mod collections;
pub(crate) mod names;
mod strings;
#[cfg(test)]
mod tests;

use crate::instant;
use crate::{Code, Edn, Error, Keyword, Node, Span};
use names::NameCache;
pub use names::is_name;

/// The maximum nesting depth of collections, tags and discarded forms.
pub const DEPTH_LIMIT: usize = 128;

/// The maximum size of the input in bytes. A [`Span`] uses 32-bit offsets.
pub const TEXT_LIMIT_BYTES: usize = u32::MAX as usize - 1;

/// Parses exactly one form.
///
/// # Errors
/// An `EDN_*` code with the span of the invalid text, `VALUE_OUT_OF_RANGE` for a number that no type can represent,
/// `EDN_TRAILING` if a second form follows, or `EDN_UNEXPECTED_EOF` if there is no form.
pub fn read_one(text: &str) -> Result<Edn, Error> {
    let mut forms = Forms::new(text);
    let Some(form) = forms.next().transpose()? else {
        return Err(Error::new(Code::EdnUnexpectedEof, "expected a form, found end of input"));
    };
    match forms.next().transpose()? {
        None => Ok(form),
        Some(extra) => Err(Error::new(Code::EdnTrailing, "expected one form, found a second").at(extra.span)),
    }
}

/// Parses all top-level forms of `text`.
///
/// # Errors
/// The same as [`read_one`], except that any number of forms is accepted.
pub fn read_all(text: &str) -> Result<Vec<Edn>, Error> {
    Forms::new(text).collect()
}

/// An iterator over the top-level forms of a string. Each form's `span` is its byte range. Iteration stops at the first
/// error.
pub struct Forms<'a> {
    reader: Reader<'a>,
    ended: bool,
}

impl<'a> Forms<'a> {
    /// Starts at the beginning of `text`, skipping a byte order mark.
    #[must_use]
    pub fn new(text: &'a str) -> Self {
        Self { reader: Reader::new(text), ended: false }
    }

    /// The number of bytes read so far, for progress reporting.
    #[must_use]
    pub fn position(&self) -> usize {
        self.reader.at
    }
}

impl Iterator for Forms<'_> {
    type Item = Result<Edn, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let item = self.reader.top_level().transpose();
        self.ended = !matches!(item, Some(Ok(_)));
        item
    }
}

/// The next item in the input.
enum Next {
    Form(Edn),
    /// A closing bracket, which has been consumed.
    Close(u8),
    End,
}

struct Reader<'a> {
    text: &'a str,
    bytes: &'a [u8],
    /// The next byte to read; always on a character boundary.
    at: usize,
    names: NameCache,
    /// A reusable buffer for the unescaped contents of a string.
    scratch: String,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Self {
        let at = if text.starts_with('\u{feff}') { '\u{feff}'.len_utf8() } else { 0 };
        Self { text, bytes: text.as_bytes(), at, names: NameCache::new(), scratch: String::new() }
    }

    fn top_level(&mut self) -> Result<Option<Edn>, Error> {
        if self.bytes.len() > TEXT_LIMIT_BYTES {
            let message = format!(
                "input of {} bytes exceeds the maximum size of {TEXT_LIMIT_BYTES} bytes",
                self.bytes.len()
            );
            return Err(Error::new(Code::MessageTooLarge, message).with("limit", TEXT_LIMIT_BYTES));
        }
        match self.next(0)? {
            Next::Form(form) => Ok(Some(form)),
            Next::End => Ok(None),
            Next::Close(close) => {
                let message = format!("unmatched closing delimiter `{}`", char::from(close));
                Err(Error::new(Code::EdnUnbalanced, message).at(self.span(self.at - 1)))
            }
        }
    }

    /// The span from `start` to the current position.
    fn span(&self, start: usize) -> Span {
        span(start, self.at)
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    /// Skips whitespace, commas and comments.
    fn skip_blank(&mut self) {
        while let Some(&byte) = self.bytes.get(self.at) {
            match CLASS[usize::from(byte)] {
                Class::Blank => self.at += 1,
                Class::Comment => self.skip_line(),
                _ => return,
            }
        }
    }

    fn skip_line(&mut self) {
        let rest = &self.bytes[self.at..];
        self.at += rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(rest.len());
    }

    /// Reads the next form at nesting `depth`, skipping discarded forms.
    fn next(&mut self, depth: usize) -> Result<Next, Error> {
        loop {
            self.skip_blank();
            let start = self.at;
            let Some(byte) = self.peek() else { return Ok(Next::End) };
            let node = match byte {
                b'(' | b'[' | b'{' => self.collection(start, byte, depth)?,
                b')' | b']' | b'}' => {
                    self.at += 1;
                    return Ok(Next::Close(byte));
                }
                b'"' => Node::Str(self.string()?),
                b'\\' => Node::Char(self.character()?),
                b':' => Node::Keyword(self.keyword()?),
                b'^' | b'\'' => return self.marked(depth).map(Next::Form),
                b'#' if self.bytes.get(start + 1) == Some(&b'^') => {
                    self.at += 1;
                    return self.marked(depth).map(Next::Form);
                }
                b'#' => match self.dispatch(start, depth)? {
                    Some(node) => node,
                    None => continue,
                },
                _ => self.atom(byte)?,
            };
            return Ok(Next::Form(Edn { node, span: self.span(start) }));
        }
    }

    /// Reads the form that must follow a tag or a discard marker.
    fn following(&mut self, start: usize, depth: usize, what: &str) -> Result<Edn, Error> {
        self.check_depth(depth, start)?;
        let opener = self.span(start);
        match self.next(depth + 1)? {
            Next::Form(form) => Ok(form),
            Next::Close(_) => {
                Err(Error::new(Code::EdnBadTagged, format!("expected a form after {what}")).at(opener))
            }
            Next::End => {
                Err(Error::new(Code::EdnUnexpectedEof, format!("expected a form after {what}")).at(opener))
            }
        }
    }

    fn check_depth(&self, depth: usize, start: usize) -> Result<(), Error> {
        if depth < DEPTH_LIMIT {
            return Ok(());
        }
        let message = format!("forms exceed the maximum nesting depth of {DEPTH_LIMIT}");
        Err(Error::new(Code::EdnTooDeep, message).at(span(start, start + 1)).with("limit", DEPTH_LIMIT))
    }

    /// Reads a form that starts with `#`. Returns `None` for a discarded form.
    fn dispatch(&mut self, start: usize, depth: usize) -> Result<Option<Node>, Error> {
        match self.bytes.get(start + 1) {
            Some(b'{') => self.set(start, depth).map(Some),
            Some(b':') => self.namespaced_map(start, depth).map(Some),
            Some(b'#') => self.symbolic_value().map(Some),
            Some(b'"') => self.pattern(start).map(Some),
            Some(b'_') => {
                self.at = start + 2;
                self.following(start, depth, "`#_`").map(|_| None)
            }
            _ => self.tagged(start, depth).map(Some),
        }
    }

    fn tagged(&mut self, start: usize, depth: usize) -> Result<Node, Error> {
        self.at = start + 1;
        let token = self.token();
        if !token.starts_with(char::is_alphabetic) {
            return Err(self.not_a_tag(start));
        }
        let tag = self.names.symbol(token, span(start + 1, self.at))?;
        let form = self.following(start, depth, "the tag")?;
        match tag.as_str() {
            "inst" => instant_node(&form),
            "uuid" => uuid_node(&form),
            _ => Ok(Node::Tagged(tag, Box::new(form))),
        }
    }

    fn not_a_tag(&self, start: usize) -> Error {
        let error = Error::new(Code::EdnInvalidToken, "unexpected character after `#`")
            .at(span(start, self.at.max(start + 1)));
        match self.bytes.get(start + 1) {
            Some(b'(') => error.hint("EDN has no function literals"),
            _ => error.hint("`#` must be followed by `{`, `_`, `:`, `#` or a tag such as inst"),
        }
    }

    /// `##Inf`, `##-Inf`, `##NaN`
    fn symbolic_value(&mut self) -> Result<Node, Error> {
        let start = self.at;
        self.at += 2;
        match self.token() {
            "Inf" => Ok(Node::Double(f64::INFINITY)),
            "-Inf" => Ok(Node::Double(f64::NEG_INFINITY)),
            "NaN" => Ok(Node::Double(f64::NAN)),
            other => Err(Error::new(Code::EdnInvalidToken, format!("unknown symbolic value `##{other}`"))
                .at(self.span(start))
                .hint("use ##Inf, ##-Inf or ##NaN")),
        }
    }

    fn keyword(&mut self) -> Result<Keyword, Error> {
        let start = self.at;
        self.at += 1;
        let token = self.token();
        self.names.keyword(token, span(start, self.at))
    }

    /// A number, a symbol, or `nil`, `true`, `false`.
    fn atom(&mut self, first: u8) -> Result<Node, Error> {
        let start = self.at;
        let token = self.token();
        let span = span(start, self.at);
        let second = token.as_bytes().get(1);
        let signed = matches!(first, b'+' | b'-') && second.is_some_and(u8::is_ascii_digit);
        if first.is_ascii_digit() || signed {
            return number::parse(token).map_err(|error| error.at(span));
        }
        if first == b'.' && second.is_some_and(u8::is_ascii_digit) {
            return Err(Error::new(Code::EdnInvalidNumber, format!("invalid number `{token}`"))
                .at(span)
                .hint(format!("write 0{token}")));
        }
        match token {
            "nil" => Ok(Node::Nil),
            "true" => Ok(Node::Bool(true)),
            "false" => Ok(Node::Bool(false)),
            _ => self.names.symbol(token, span).map(Node::Symbol),
        }
    }

    /// Consumes and returns the input up to the next whitespace, bracket, quote, backslash or comment.
    fn token(&mut self) -> &'a str {
        let start = self.at;
        let rest = &self.bytes[start..];
        let length =
            rest.iter().position(|&byte| CLASS[usize::from(byte)] != Class::Token).unwrap_or(rest.len());
        self.at = start + length;
        &self.text[start..self.at]
    }
}

fn span(start: usize, end: usize) -> Span {
    let narrow = |at: usize| u32::try_from(at).expect("texts are limited to 32 bits of length");
    Span { start: narrow(start), end: narrow(end) }
}

fn instant_node(form: &Edn) -> Result<Node, Error> {
    let Node::Str(text) = &form.node else {
        return Err(Error::new(Code::EdnBadInst, "#inst requires a string").at(form.span));
    };
    instant::parse(text).map(Node::Instant).map_err(|error| error.at(form.span))
}

fn uuid_node(form: &Edn) -> Result<Node, Error> {
    let Node::Str(text) = &form.node else {
        return Err(Error::new(Code::EdnBadUuid, "#uuid requires a string").at(form.span));
    };
    match parse_uuid(text) {
        Some(bits) => Ok(Node::Uuid(bits.into())),
        None => Err(Error::new(Code::EdnBadUuid, format!("invalid UUID {text:?}"))
            .at(form.span)
            .hint("a UUID is 32 hexadecimal digits in groups of 8-4-4-4-12")),
    }
}

/// The 128 bits of a uuid in groups of 8-4-4-4-12 hexadecimal digits.
#[must_use]
pub fn parse_uuid(text: &str) -> Option<u128> {
    if text.len() != 36 {
        return None;
    }
    text.bytes().enumerate().try_fold(0u128, |bits, (at, byte)| match at {
        8 | 13 | 18 | 23 => (byte == b'-').then_some(bits),
        _ => char::from(byte).to_digit(16).map(|digit| bits << 4 | u128::from(digit)),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// Part of a number or name, which is validated later.
    Token,
    Blank,
    Comment,
    /// Begins another form or ends this one.
    Delimiter,
}

const CLASS: [Class; 256] = classes();

const fn classes() -> [Class; 256] {
    let mut classes = [Class::Token; 256];
    let mut byte = 0;
    while byte < 128 {
        classes[byte] = match byte as u8 {
            b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c | b',' => Class::Blank,
            b';' => Class::Comment,
            b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' | b'\\' => Class::Delimiter,
            _ => Class::Token,
        };
        byte += 1;
    }
    classes
}
