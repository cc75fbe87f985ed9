//! Writes a response in any format, in parts, so that a large result can be streamed.

use annals_edn::{Edn, Node, Symbol};
use annals_formats::transit::{self, Encoding};

use super::format::Format;
use super::tagged_json;

/// The tag of a transaction report. EDN names the class of its record instead.
pub const REPORT_TAG: &str = "datahike/TxReport";
const REPORT_CLASS: &str = "datahike.db.TxReport";

/// A collection that is written in parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Collection {
    /// A vector.
    Vector,
    /// A set.
    Set,
    /// A map with this number of entries, whose keys are keywords.
    Map(usize),
}

/// The writer of one response.
pub struct Writer {
    /// The encoder, if the format is transit.
    transit: Option<transit::Writer>,
    is_json: bool,
    /// The output of the other formats.
    out: Vec<u8>,
    /// The collections that have begun, each with the number of forms in it so far.
    open: Vec<(Collection, usize)>,
}

impl Writer {
    /// Starts a response.
    pub fn new(format: Format) -> Writer {
        let transit = (format == Format::Transit).then(|| transit::Writer::new(Encoding::Json));
        Writer { transit, is_json: format == Format::Json, out: Vec::new(), open: Vec::new() }
    }

    /// Writes the whole response, or the next element, key or value of the open collection.
    pub fn form(&mut self, form: &Edn) {
        if let Some(transit) = &mut self.transit {
            return transit.form(form);
        }
        match (self.separate(), self.is_json) {
            (true, true) => tagged_json::write_key(&mut self.out, form),
            (false, true) => tagged_json::write(&mut self.out, form),
            (_, false) => {
                let mut form = form.clone();
                for_clojure(&mut form);
                self.out.extend_from_slice(form.to_string().as_bytes());
            }
        }
    }

    /// Opens a collection.
    pub fn begin(&mut self, collection: Collection) {
        match (&mut self.transit, collection) {
            (Some(transit), Collection::Vector) => transit.begin_array(None),
            (Some(transit), Collection::Map(entries)) => transit.begin_map(entries),
            (Some(transit), Collection::Set) => {
                transit.begin_tagged("set");
                transit.begin_array(None);
            }
            (None, _) => {
                self.separate();
                let (opening, _) = self.brackets(collection);
                self.out.extend_from_slice(opening.as_bytes());
            }
        }
        self.open.push((collection, 0));
    }

    /// Closes the innermost collection.
    pub fn end(&mut self) {
        let Some((collection, _)) = self.open.pop() else { return };
        let (_, closing) = self.brackets(collection);
        let Some(transit) = &mut self.transit else { return self.out.extend_from_slice(closing.as_bytes()) };
        transit.end();
        if collection == Collection::Set {
            transit.end();
        }
    }

    /// The bytes since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        self.transit.as_mut().map_or_else(|| std::mem::take(&mut self.out), transit::Writer::take)
    }

    /// Writes what precedes the next form of the open collection. Returns whether that form is a key.
    fn separate(&mut self) -> bool {
        let Some((collection, count)) = self.open.last_mut() else { return false };
        let is_map = matches!(collection, Collection::Map(_));
        let is_value = is_map && *count % 2 == 1;
        let separator = match (self.is_json, is_value) {
            (false, _) => b' ',
            (true, true) => b':',
            (true, false) => b',',
        };
        self.out.extend((*count > 0).then_some(separator));
        *count += 1;
        is_map && !is_value
    }

    fn brackets(&self, collection: Collection) -> (&'static str, &'static str) {
        match collection {
            Collection::Vector => ("[", "]"),
            Collection::Map(_) => ("{", "}"),
            Collection::Set if self.is_json => ("[\"!set\",[", "]]"),
            Collection::Set => ("#{", "}"),
        }
    }
}

/// A map whose keys are keywords.
pub fn map_of<'a>(entries: impl IntoIterator<Item = (&'a str, Edn)>) -> Edn {
    Edn::map(entries.into_iter().map(|(key, value)| (Edn::keyword(key), value)).collect())
}

/// Replaces the tags that the EDN reader of Datahike's client does not know.
fn for_clojure(form: &mut Edn) {
    match &mut form.node {
        Node::List(items) | Node::Vector(items) | Node::Set(items) => items.iter_mut().for_each(for_clojure),
        Node::Map(entries) => entries.iter_mut().for_each(|(key, value)| {
            for_clojure(key);
            for_clojure(value);
        }),
        Node::Tagged(tag, inner) => {
            for_clojure(inner);
            if tag.as_str() == REPORT_TAG {
                *tag = Symbol::new(REPORT_CLASS);
            } else if tag.namespace() != Some("datahike") {
                form.node = std::mem::replace(&mut inner.node, Node::Nil);
            }
        }
        _ => {}
    }
}
