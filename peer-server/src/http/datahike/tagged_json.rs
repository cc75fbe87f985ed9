//! Datahike's JSON: the keys of objects are keywords, and other non-JSON types are arrays `["!tag", value]`.

use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol, instant, is_name};
use annals_formats::json::{self, write_string};
use annals_formats::uuid_text;
use annals_wire::value::untyped_literal;

use crate::Result;

/// Parses JSON and applies its tags. Numbers remain untyped.
pub fn read(bytes: &[u8]) -> Result<Edn> {
    let mut form = json::read(bytes)?;
    untag(&mut form)?;
    Ok(form)
}

/// The reader limits the depth.
fn untag(form: &mut Edn) -> Result<()> {
    match &mut form.node {
        Node::Map(entries) => entries.iter_mut().try_for_each(|(key, value)| {
            key.node = keyword(key).ok_or_else(|| invalid(key, "a key must be the name of a keyword"))?;
            untag(value)
        }),
        Node::Vector(items) => {
            items.iter_mut().try_for_each(untag)?;
            if let [tag, value] = &mut items[..]
                && let Some(tag) = tag.as_str().and_then(|tag| tag.strip_prefix('!'))
                && let Some(node) = tagged(tag, value)?
            {
                form.node = node;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Takes the value of a tag. `None` if the array is ordinary data.
fn tagged(tag: &str, value: &mut Edn) -> Result<Option<Node>> {
    let text = value.as_str();
    let (node, expected) = match tag {
        "kw" => (keyword(value), "the name of a keyword"),
        "sym" => {
            let is_symbol = |text: &&str| is_name(text) || *text == "/";
            (text.filter(is_symbol).map(|text| Node::Symbol(Symbol::new(text))), "the name of a symbol")
        }
        "uuid" => (text.and_then(parse_uuid).map(|bits| Node::Uuid(bits.into())), "a UUID"),
        "date" => {
            let millis = |text: &str| text.parse().ok().or_else(|| instant::parse(text).ok());
            (text.or(untyped_literal(value)).and_then(millis).map(Node::Instant), "milliseconds since 1970")
        }
        "set" => match &mut value.node {
            Node::Vector(items) => (Some(Node::Set(std::mem::take(items))), ""),
            _ => (None, "an array"),
        },
        _ if tag.starts_with("datahike/") && is_name(tag) => {
            (Some(Node::Tagged(Symbol::new(tag), Box::new(std::mem::replace(value, Edn::nil())))), "")
        }
        _ => return Ok(None),
    };
    node.map(Some).ok_or_else(|| invalid(value, &format!("the tag !{tag} requires {expected}")))
}

fn keyword(form: &Edn) -> Option<Node> {
    let text = form.as_str()?;
    let name = text.strip_prefix(':').unwrap_or(text);
    is_name(name).then(|| Node::Keyword(Keyword::new(name)))
}

fn invalid(form: &Edn, message: &str) -> Error {
    Error::new(Code::InvalidArgument, message).at(form.span)
}

/// Appends a form.
pub fn write(out: &mut Vec<u8>, form: &Edn) {
    match &form.node {
        Node::Nil => out.extend_from_slice(b"null"),
        Node::Str(text) => write_string(out, text),
        Node::Char(value) => write_string(out, value.encode_utf8(&mut [0; 4])),
        Node::Double(value) if value.is_nan() => write_string(out, "NaN"),
        Node::Double(f64::INFINITY) => write_string(out, "Infinity"),
        Node::Double(f64::NEG_INFINITY) => write_string(out, "-Infinity"),
        Node::Bool(_) | Node::Long(_) | Node::Double(_) | Node::BigInt(_) | Node::BigDec(_) => {
            out.extend_from_slice(form.to_string().trim_end_matches(['N', 'M']).as_bytes());
        }
        Node::Keyword(name) => write_tagged(out, "kw", |out| write_string(out, name.as_str())),
        Node::Symbol(name) => write_tagged(out, "sym", |out| write_string(out, name.as_str())),
        Node::Instant(millis) => write_tagged(out, "date", |out| write_string(out, &millis.to_string())),
        Node::Uuid(uuid) => write_tagged(out, "uuid", |out| write_string(out, &uuid_text(uuid.bits()))),
        Node::List(items) | Node::Vector(items) => write_items(out, items),
        Node::Set(items) => write_tagged(out, "set", |out| write_items(out, items)),
        Node::Map(entries) => write_entries(out, entries),
        Node::Tagged(tag, inner) if tag.namespace() == Some("datahike") => {
            write_tagged(out, tag.as_str(), |out| write(out, inner));
        }
        // Floats, URIs and bytes have no tag in Datahike.
        Node::Tagged(_, inner) => write(out, inner),
    }
}

/// Appends the key of an object.
pub fn write_key(out: &mut Vec<u8>, key: &Edn) {
    match &key.node {
        Node::Str(text) => write_string(out, text),
        Node::Keyword(name) => write_string(out, name.as_str()),
        other => write_string(out, &other.to_string()),
    }
}

fn write_tagged(out: &mut Vec<u8>, tag: &str, value: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(b"[\"!");
    out.extend_from_slice(tag.as_bytes());
    out.extend_from_slice(b"\",");
    value(out);
    out.push(b']');
}

fn write_items(out: &mut Vec<u8>, items: &[Edn]) {
    out.push(b'[');
    for (at, item) in items.iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        write(out, item);
    }
    out.push(b']');
}

fn write_entries(out: &mut Vec<u8>, entries: &[(Edn, Edn)]) {
    out.push(b'{');
    for (at, (key, value)) in entries.iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        write_key(out, key);
        out.push(b':');
        write(out, value);
    }
    out.push(b'}');
}
