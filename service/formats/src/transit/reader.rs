//! Converts the tokens of either encoding to a form.

use std::sync::Arc;

use annals_edn::{Edn, Error, Node, Symbol};

use super::cache::{ReadCache, is_cacheable};
use crate::syntax::{self, Open, Token, Tokens, excerpt, invalid, malformed, span};

/// A decoded value, or a marker that determines the meaning of the collection that it begins.
#[derive(Clone)]
enum Item {
    Value(Node),
    /// `"~#name"`
    Tag(Arc<str>),
    /// `"^ "`
    MapMarker,
}

/// An item and the offset of its first byte.
type Placed = (Item, usize);

struct Reader<'t, T> {
    tokens: &'t mut T,
    cache: ReadCache<Item>,
}

/// Reads one value from an input of `input_bytes` bytes.
pub(super) fn read<'a>(tokens: &mut impl Tokens<'a>, input_bytes: usize) -> Result<Edn, Error> {
    Reader { tokens, cache: ReadCache::new(input_bytes) }.form(false)
}

impl<'a, T: Tokens<'a>> Reader<'_, T> {
    fn form(&mut self, is_key: bool) -> Result<Edn, Error> {
        let item = self.item(is_key)?;
        self.to_form(item)
    }

    /// Converts the item that was read last, which must be a value.
    fn to_form(&self, (item, start): Placed) -> Result<Edn, Error> {
        let span = span(start, self.tokens.offset());
        match item {
            Item::Value(node) => Ok(Edn { node, span }),
            Item::Tag(_) => Err(malformed("a transit tag must be the first of two elements").at(span)),
            Item::MapMarker => Err(malformed("the transit map marker must begin an array").at(span)),
        }
    }

    fn item(&mut self, is_key: bool) -> Result<Placed, Error> {
        let (token, start) = self.tokens.token()?;
        let item = match token {
            Token::Atom(node) => Ok(Item::Value(node)),
            Token::Number(literal) => syntax::number(literal).map(Item::Value),
            Token::String(text) => self.string(&text, is_key),
            Token::Array(open) => self.array(open).map(Item::Value),
            Token::Map(open) => self.map(open).map(Item::Value),
        };
        item.map(|item| (item, start)).map_err(|error| error.at(span(start, self.tokens.offset())))
    }

    fn string(&mut self, text: &str, is_key: bool) -> Result<Item, Error> {
        if text.starts_with('^') {
            return if text == "^ " { Ok(Item::MapMarker) } else { self.cache.get(text) };
        }
        let item = match text.as_bytes() {
            [b'~', b'#', ..] => Item::Tag(text[2..].into()),
            [b'~', b'~' | b'^' | b'`', ..] => Item::Value(Node::Str(text[1..].into())),
            [b'~', _, ..] => {
                let (tag, content) = text[1..].split_at(text[1..].ceil_char_boundary(1));
                Item::Value(scalar(tag, content)?)
            }
            _ => Item::Value(Node::Str(text.into())),
        };
        if is_cacheable(text, is_key) {
            self.cache.insert(text, item.clone());
        }
        Ok(item)
    }

    fn array(&mut self, mut open: Open) -> Result<Node, Error> {
        if !self.tokens.has_next(&mut open)? {
            return Ok(Node::Vector(Vec::new()));
        }
        match self.item(false)? {
            (Item::MapMarker, _) => self.map_in_array(open),
            (Item::Tag(tag), _) if self.tokens.has_next(&mut open)? => self.tagged(&tag, open),
            first => {
                let mut items = vec![self.to_form(first)?];
                while self.tokens.has_next(&mut open)? {
                    items.push(self.form(false)?);
                }
                items.shrink_to_fit();
                Ok(Node::Vector(items))
            }
        }
    }

    fn map_in_array(&mut self, mut open: Open) -> Result<Node, Error> {
        let mut entries = Vec::new();
        while self.tokens.has_next(&mut open)? {
            let key = self.form(true)?;
            if !self.tokens.has_next(&mut open)? {
                return Err(without_value(&key));
            }
            entries.push((key, self.form(false)?));
        }
        syntax::map(entries)
    }

    fn map(&mut self, mut open: Open) -> Result<Node, Error> {
        let mut entries = Vec::new();
        while self.tokens.has_next(&mut open)? {
            let key = match self.item(true)? {
                // The verbose form of a tagged value.
                (Item::Tag(tag), _) if entries.is_empty() => {
                    self.tokens.after_key()?;
                    return self.tagged(&tag, open);
                }
                key => self.to_form(key)?,
            };
            self.tokens.after_key()?;
            entries.push((key, self.form(false)?));
        }
        syntax::map(entries)
    }

    /// Reads the content of a tagged value, which must end the collection.
    fn tagged(&mut self, tag: &str, mut open: Open) -> Result<Node, Error> {
        let content = self.form(false)?;
        match self.tokens.has_next(&mut open)? {
            true => Err(malformed(format!("the transit tag {:?} has more than one value", excerpt(tag)))),
            false => composite(tag, content),
        }
    }
}

/// Decodes a string of the form `~` tag content.
fn scalar(tag: &str, content: &str) -> Result<Node, Error> {
    match (tag, content) {
        (":", _) => syntax::keyword(content),
        ("$", _) => syntax::symbol(content).map(Node::Symbol),
        ("_", "") => Ok(Node::Nil),
        ("?", "t" | "f") => Ok(Node::Bool(content == "t")),
        ("i", _) => syntax::long(content).or_else(|_| syntax::bigint(content)),
        ("n", _) => syntax::bigint(content),
        ("d", _) => syntax::double(content),
        ("f", _) => syntax::bigdec(content),
        ("z", "NaN") => Ok(Node::Double(f64::NAN)),
        ("z", "INF") => Ok(Node::Double(f64::INFINITY)),
        ("z", "-INF") => Ok(Node::Double(f64::NEG_INFINITY)),
        ("z", _) => Err(invalid("special number", content)),
        ("m", _) => content.parse().map(Node::Instant).map_err(|_| invalid("instant", content)),
        ("t", _) => syntax::instant(content),
        ("u", _) => syntax::uuid(content),
        ("r", _) => Ok(syntax::uri(content)),
        ("b", _) => syntax::base64(content),
        ("c", _) => syntax::character(content),
        ("s", _) => Ok(Node::Str(content.into())),
        _ => Ok(Node::Tagged(custom(tag)?, Box::new(Edn::string(content)))),
    }
}

/// Decodes `["~#tag", content]`.
fn composite(tag: &str, content: Edn) -> Result<Node, Error> {
    match (tag, content.node) {
        ("'", node) => Ok(node),
        ("set", Node::Vector(items)) => syntax::set(items),
        ("list", Node::Vector(items)) => Ok(Node::List(items)),
        ("cmap", Node::Vector(items)) => paired(items),
        ("m", Node::Long(millis)) => Ok(Node::Instant(millis)),
        (_, Node::Str(text)) if tag.len() == 1 => scalar(tag, &text),
        ("u", Node::Vector(halves)) => {
            uuid(&halves).ok_or_else(|| malformed("a transit UUID must be two longs"))
        }
        ("set" | "list" | "cmap" | "m" | "u", node) => Err(malformed(format!(
            "the transit tag {tag:?} cannot be applied to {}",
            Edn::new(node).kind_name()
        ))),
        (_, node) => Ok(Node::Tagged(custom(tag)?, Box::new(Edn { node, span: content.span }))),
    }
}

fn custom(tag: &str) -> Result<Symbol, Error> {
    syntax::tag(tag)
        .map_err(|error| error.hint("a string that begins with ~ must be written with the prefix ~"))
}

fn uuid(halves: &[Edn]) -> Option<Node> {
    let [high, low] = halves else { return None };
    let bits = |half: &Edn| half.as_long().map(|half| u128::from(half.cast_unsigned()));
    Some(Node::Uuid((bits(high)? << 64 | bits(low)?).into()))
}

/// A map of alternating keys and values.
fn paired(items: Vec<Edn>) -> Result<Node, Error> {
    let mut entries = Vec::with_capacity(items.len() / 2);
    let mut items = items.into_iter();
    while let Some(key) = items.next() {
        let value = items.next().ok_or_else(|| without_value(&key))?;
        entries.push((key, value));
    }
    syntax::map(entries)
}

fn without_value(key: &Edn) -> Error {
    malformed("a key of a transit map has no value").at(key.span)
}
