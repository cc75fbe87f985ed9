//! The tokens that JSON and MessagePack have in common, and the limits and checks that all readers share.

use std::borrow::Cow;
use std::collections::HashSet;

use annals_edn::reader::{DEPTH_LIMIT, TEXT_LIMIT_BYTES};
use annals_edn::widened;
use annals_edn::{Code, Edn, Error, Keyword, Node, Span, Symbol, instant, is_name, read_one, reader};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The maximum number of values in one document, including collections and map keys. It bounds the memory of the forms.
pub const VALUES_LIMIT: usize = 2_000_000;

/// The maximum number of scalars that are compared pairwise to find a duplicate. More use a hash table.
const PAIRWISE_LIMIT: usize = 8;
/// The maximum depth of sets and map keys inside each other.
const KEY_NESTING_LIMIT: usize = 8;

/// The maximum number of characters of the input that a message quotes.
const EXCERPT_CHARS: usize = 60;

/// The start of a value.
#[non_exhaustive]
pub enum Token<'a> {
    /// Nil, a boolean, or a binary value.
    Atom(Node),
    /// A number in JSON's notation. In a request, it is within the limits of the EDN reader.
    Number(&'a str),
    /// A string, without its escapes.
    String(Cow<'a, str>),
    /// An array, whose elements follow.
    Array(Open),
    /// A map, whose keys and values follow.
    Map(Open),
}

/// An array or a map whose end has not been read.
pub struct Open {
    /// The offset of its first byte.
    pub(crate) start: usize,
    /// The number of elements or entries that it declares. JSON declares none.
    pub(crate) declared: u32,
    /// The number of elements or entries that have been started.
    pub(crate) started: u32,
}

/// A sequence of tokens. It limits their nesting, so its readers can recurse.
pub trait Tokens<'a> {
    /// Reads the start of a value, and returns it with its offset.
    fn token(&mut self) -> Result<(Token<'a>, usize), Error>;
    /// Moves to the next element of an array or the next key of a map, or consumes the end and returns false.
    fn has_next(&mut self, open: &mut Open) -> Result<bool, Error>;
    /// Moves from a key to its value.
    fn after_key(&mut self) -> Result<(), Error>;
    /// The offset after the last token.
    fn offset(&self) -> usize;
}

/// Counts the values and the nesting of a document.
pub(crate) struct Limits {
    values: usize,
    depth: usize,
    max_values: usize,
    max_depth: usize,
}

impl Limits {
    /// A record of a file may have any size. It is sent inside a vector, which takes one level.
    pub(crate) const RECORD: Limits =
        Limits { values: 0, depth: 0, max_values: usize::MAX, max_depth: DEPTH_LIMIT - 1 };

    /// Rejects input whose offsets do not fit a span.
    pub(crate) fn new(input: &[u8]) -> Result<Limits, Error> {
        match input.len() <= TEXT_LIMIT_BYTES {
            true => Ok(Limits { values: 0, depth: 0, max_values: VALUES_LIMIT, max_depth: DEPTH_LIMIT }),
            false => Err(too_large(format!("the input exceeds {TEXT_LIMIT_BYTES} bytes"), TEXT_LIMIT_BYTES)),
        }
    }

    /// Counts the value at `start`.
    pub(crate) fn count(&mut self, start: usize) -> Result<(), Error> {
        self.values += 1;
        if self.values <= self.max_values {
            return Ok(());
        }
        let message = format!("the input exceeds the maximum of {VALUES_LIMIT} values");
        Err(too_large(message, VALUES_LIMIT).at(span(start, start + 1)))
    }

    /// Enters the collection at `start`.
    pub(crate) fn open(&mut self, start: usize, declared: u32) -> Result<Open, Error> {
        self.depth += 1;
        if self.depth <= self.max_depth {
            return Ok(Open { start, declared, started: 0 });
        }
        let message = format!("the input exceeds the maximum nesting depth of {}", self.max_depth);
        Err(malformed(message).at(span(start, start + 1)).with("limit", self.max_depth))
    }

    /// Leaves a collection.
    pub(crate) fn close(&mut self) {
        self.depth -= 1;
    }
}

pub(crate) fn malformed(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message)
}

pub(crate) fn too_large(message: String, limit: usize) -> Error {
    Error::new(Code::MessageTooLarge, message)
        .with("limit", limit)
        .hint("split the data into several requests")
}

pub(crate) fn span(start: usize, end: usize) -> Span {
    let narrow = |offset: usize| u32::try_from(offset).unwrap_or(u32::MAX);
    Span { start: narrow(start), end: narrow(end) }
}

/// Replaces the message of an error.
pub(crate) fn reworded(error: &Error, message: String) -> Error {
    let reworded = Error::new(error.code(), message).at(error.span().unwrap_or(Span::NONE));
    let reworded = error.details().iter().fold(reworded, |all, (name, value)| all.with(name.clone(), value));
    error.hint_text().into_iter().fold(reworded, Error::hint)
}

/// The start of `text`, for a message.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(EXCERPT_CHARS) {
        Some((cut, _)) => Cow::Owned(format!("{}…", &text[..cut])),
        None => Cow::Borrowed(text),
    }
}

/// The error for text that is not a valid `what`.
pub(crate) fn invalid(what: &str, text: &str) -> Error {
    malformed(format!("invalid {what} {:?}", excerpt(text)))
}

/// Whether `form` has more than `levels` of sets and map keys inside each other.
fn nests_keys_beyond(form: &Edn, levels: usize) -> bool {
    let in_key = |key: &Edn| levels.checked_sub(1).is_none_or(|levels| nests_keys_beyond(key, levels));
    match &form.node {
        Node::Set(items) => items.iter().any(in_key),
        Node::Map(entries) => {
            entries.iter().any(|(key, value)| in_key(key) || nests_keys_beyond(value, levels))
        }
        Node::Vector(items) | Node::List(items) => items.iter().any(|item| nests_keys_beyond(item, levels)),
        Node::Tagged(_, inner) => nests_keys_beyond(inner, levels),
        _ => false,
    }
}

/// Rejects a duplicate among the keys of a map or the elements of a set. Each level of nested sets and keys hashes its
/// contents again, so their depth is limited.
pub(crate) fn check_distinct<'a>(
    forms: impl ExactSizeIterator<Item = &'a Edn> + Clone,
    what: &str,
) -> Result<(), Error> {
    if let Some(form) = forms.clone().find(|form| nests_keys_beyond(form, KEY_NESTING_LIMIT - 1)) {
        let message = format!("sets and map keys are nested more than {KEY_NESTING_LIMIT} levels deep");
        return Err(malformed(message).at(form.span));
    }
    let count = forms.len();
    let repeated = if count < 2 || count <= PAIRWISE_LIMIT && forms.clone().all(|form| !form.is_collection())
    {
        let is_repeated = |at: usize, form: &Edn| forms.clone().take(at).any(|earlier| earlier == form);
        forms.clone().enumerate().find(|(at, form)| is_repeated(*at, form)).map(|(_, form)| form)
    } else {
        let mut seen = HashSet::with_capacity(count);
        forms.clone().find(|form| !seen.insert(*form))
    };
    let Some(form) = repeated else { return Ok(()) };
    let shown = annals_wire::value::untyped_literal(form).map_or_else(|| form.to_string(), str::to_owned);
    Err(malformed(format!("duplicate {what} {}", excerpt(&shown))).at(form.span))
}

pub(crate) fn map(mut entries: Vec<(Edn, Edn)>) -> Result<Node, Error> {
    check_distinct(entries.iter().map(|(key, _)| key), "key")?;
    entries.shrink_to_fit();
    Ok(Node::Map(entries))
}

pub(crate) fn set(items: Vec<Edn>) -> Result<Node, Error> {
    check_distinct(items.iter(), "set element")?;
    Ok(Node::Set(items))
}

/// Whether `name` is a keyword without its colon that can be printed and parsed again.
pub(crate) fn is_keyword(name: &str) -> bool {
    is_name(name) && !name.starts_with(':')
}

pub(crate) fn keyword(name: &str) -> Result<Node, Error> {
    match is_keyword(name) {
        true => Ok(Node::Keyword(Keyword::new(name))),
        false => Err(invalid("keyword", name).hint("a keyword is a name such as book/title, without spaces")),
    }
}

/// A symbol that can be printed and parsed again, so not `nil` or `1`.
pub(crate) fn symbol(name: &str) -> Result<Symbol, Error> {
    match is_name(name).then(|| read_one(name)) {
        Some(Ok(Edn { node: Node::Symbol(symbol), .. })) if symbol.as_str() == name => Ok(symbol),
        _ => Err(invalid("symbol", name)),
    }
}

/// A tag that can be printed and parsed again, and that accepts any content.
pub(crate) fn tag(name: &str) -> Result<Symbol, Error> {
    let is_custom =
        name.starts_with(char::is_alphabetic) && !matches!(name, "inst" | "uuid" | "float" | "bytes");
    match is_custom && is_name(name) {
        true => Ok(Symbol::new(name)),
        false => Err(invalid("tag", name)),
    }
}

pub(crate) fn character(text: &str) -> Result<Node, Error> {
    text.parse().map(Node::Char).map_err(|_| invalid("character", text).hint("write exactly one character"))
}

pub(crate) fn instant(text: &str) -> Result<Node, Error> {
    let hint = "write an existing date and time in the form 2030-01-31T12:00:00.000Z";
    // RFC 3339 also allows lower case, and a space between the date and the time.
    let millis =
        instant::parse(text).or_else(|_| instant::parse(&text.to_ascii_uppercase().replacen(' ', "T", 1)));
    millis.map(Node::Instant).map_err(|_| invalid("instant", text).hint(hint))
}

pub(crate) fn uuid(text: &str) -> Result<Node, Error> {
    let hint = "a UUID is 32 hexadecimal digits in groups of 8-4-4-4-12";
    let bits = reader::parse_uuid(text).ok_or_else(|| invalid("UUID", text).hint(hint))?;
    Ok(Node::Uuid(bits.into()))
}

pub(crate) fn uri(text: &str) -> Node {
    Edn::tagged("uri", Edn::string(text)).node
}

pub(crate) fn base64(text: &str) -> Result<Node, Error> {
    match STANDARD.decode(text) {
        Ok(_) => Ok(Edn::tagged("bytes", Edn::string(text)).node),
        Err(_) => Err(invalid("base64", text).hint("use the standard alphabet, with padding")),
    }
}

pub(crate) fn bytes(bytes: &[u8]) -> Node {
    Edn::tagged("bytes", Edn::string(STANDARD.encode(bytes))).node
}

/// A long or a bigint, or a double if the literal has a fraction or an exponent.
pub(crate) fn number(literal: &str) -> Result<Node, Error> {
    suffixed(literal, "", "number")
}

pub(crate) fn long(literal: &str) -> Result<Node, Error> {
    let hint = "a long is an integer of at most 64 bits, without a fraction or an exponent";
    literal.parse().map(Node::Long).map_err(|_| invalid("long", literal).hint(hint))
}

pub(crate) fn bigint(literal: &str) -> Result<Node, Error> {
    suffixed(literal, "N", "bigint")
}

pub(crate) fn bigdec(literal: &str) -> Result<Node, Error> {
    suffixed(literal, "M", "bigdec")
}

/// Parses a number as the EDN reader does with `suffix`, so that the same limits apply.
fn suffixed(literal: &str, suffix: &str, what: &str) -> Result<Node, Error> {
    if !literal.ends_with(|c: char| c.is_ascii_digit()) {
        return Err(invalid(what, literal));
    }
    let token =
        if suffix.is_empty() { Cow::Borrowed(literal) } else { Cow::Owned([literal, suffix].concat()) };
    // The hints of that reader are about EDN syntax.
    reader::number::parse(&token).map_err(|error| match error.code() {
        Code::ValueOutOfRange => Error::new(error.code(), error.message()),
        _ => invalid(what, literal),
    })
}

/// A decimal literal, `NaN`, `Infinity` or `-Infinity`.
pub(crate) fn double(literal: &str) -> Result<Node, Error> {
    let value = literal.parse::<f64>().map_err(|_| invalid("double", literal))?;
    check_range(literal, value.is_infinite(), "double")?;
    Ok(Node::Double(value))
}

/// Like [`double`].
pub(crate) fn float(literal: &str) -> Result<Node, Error> {
    let value = literal.parse::<f32>().map_err(|_| invalid("float", literal))?;
    check_range(literal, value.is_infinite(), "float")?;
    Ok(Edn::tagged("float", Edn::double(widened(value))).node)
}

/// Rejects digits that overflowed to infinity.
fn check_range(literal: &str, is_infinite: bool, what: &str) -> Result<(), Error> {
    match is_infinite && literal.bytes().any(|byte| byte.is_ascii_digit()) {
        true => Err(Error::new(
            Code::ValueOutOfRange,
            format!("{} is out of range for a {what}", excerpt(literal)),
        )),
        false => Ok(()),
    }
}
