//! Interprets parsed JSON: applies the tags, converts keys to keywords, and assigns types by position.
//!
//! Forms keep their spans, and every error has one. A keyword may be written with or without its colon.

use annals_edn::suggest::nearest;
use annals_edn::{Edn, Error, Keyword, Node};
use annals_wire::value::{untyped_literal, untyped_text, without_schema};

use crate::syntax::{self, excerpt, is_keyword, malformed};

/// Converts a part of a document.
type Convert = fn(Edn) -> Result<Edn, Error>;

/// Parses the text of a tag's string or number.
type Parse = fn(&str) -> Result<Node, Error>;

/// The tags of scalars. Each takes a string.
const SCALAR_TAGS: [(&str, Parse); 7] = [
    ("#keyword", |name| syntax::keyword(name.strip_prefix(':').unwrap_or(name))),
    ("#symbol", |name| syntax::symbol(name).map(Node::Symbol)),
    ("#uri", |text| Ok(syntax::uri(text))),
    ("#char", syntax::character),
    ("#inst", syntax::instant),
    ("#uuid", syntax::uuid),
    ("#bytes", syntax::base64),
];

/// The tags of numbers. Each takes a string or a number.
const NUMBER_TAGS: [(&str, Parse); 5] = [
    ("#long", syntax::long),
    ("#double", syntax::double),
    ("#float", syntax::float),
    ("#bigint", syntax::bigint),
    ("#bigdec", syntax::bigdec),
];

/// The tags that take an array.
const ARRAY_TAGS: [&str; 5] = ["#set", "#list", "#map", "#lookup", "#tagged"];

/// Converts a value that has no attribute. Strings stay strings, and numbers get their natural type:
/// see [`without_schema`].
///
/// # Errors
/// For an unknown or invalid tag, and for a key that is not a keyword.
pub fn value(mut form: Edn) -> Result<Edn, Error> {
    if untyped_literal(&form).is_some() {
        without_schema(&mut form);
    }
    nested(form, value, |_| value)
}

/// Converts a query input. As [`value`], but bare numbers stay untyped, because JavaScript cannot write `2.0`.
///
/// # Errors
/// As [`value`].
pub fn input(form: Edn) -> Result<Edn, Error> {
    nested(form, input, |_| value)
}

/// Converts a value of an attribute, an index component or the value of a lookup ref. Strings and numbers without a tag
/// are untyped, so the schema determines their type. An object is an entity.
///
/// # Errors
/// As [`value`].
pub fn attribute_value(form: Edn) -> Result<Edn, Error> {
    match form.as_str() {
        Some(text) => replacing(&form, Ok(untyped_text(text).node)),
        None => nested(form, attribute_value, |_| attribute_value),
    }
}

/// Converts an entity identifier: an id, an ident as a string, `["attribute", value]`, or one of those with its tag.
///
/// # Errors
/// If the form is not an identifier, and as [`value`].
pub fn entity(form: Edn) -> Result<Edn, Error> {
    match &form.node {
        Node::Str(text) if text.parse::<u64>().is_ok() => replacing(&form, syntax::long(text)),
        Node::Map(entries)
            if let Some((_, id)) = entries.iter().find(|(key, _)| key.as_str() == Some("db/id")) =>
        {
            entity(id.clone())
        }
        Node::Str(_) => name(form),
        Node::Vector(_) => lookup_ref(form),
        _ => {
            let form = value(form)?;
            match form.node {
                Node::Long(_) | Node::Keyword(_) | Node::Vector(_) => Ok(form),
                _ => Err(malformed(format!("{} is not a valid entity identifier", form.kind_name()))
                    .at(form.span)
                    .hint("identify an entity by its id, its ident or a lookup ref [\"attribute\", value]")),
            }
        }
    }
}

/// Converts one transaction form: an entity as an object, or an array such as `["db/add", entity, "attribute", value]`.
///
/// # Errors
/// If the form is neither, and as [`value`].
pub fn transaction_form(form: Edn) -> Result<Edn, Error> {
    match form.node {
        Node::Map(_) => in_entity(form),
        Node::Vector(parts) => Ok(Edn { node: Node::Vector(operation(parts)?), span: form.span }),
        _ => Err(malformed(format!(
            "a transaction form must be an object or an array, not {}",
            kind_name(&form)
        ))
        .at(form.span)
        .hint("write [{\"book/title\": \"Salt Roads\"}] or [[\"db/add\", entity, \"attribute\", value]]")),
    }
}

fn operation(parts: Vec<Edn>) -> Result<Vec<Edn>, Error> {
    let mut parts = parts.into_iter();
    let Some(operation) = parts.next().map(name).transpose()? else { return Ok(Vec::new()) };
    let has_attribute = matches!(
        operation.as_keyword().map(Keyword::as_str),
        Some("db/add" | "db/retract" | "db/cas" | "db.fn/cas")
    );
    let map_at = match operation.as_keyword().map(Keyword::as_str) {
        Some("db/declare") => Some(0),
        Some("db/patch") => Some(1),
        _ => None,
    };
    let arguments = parts.enumerate().map(|(at, part)| match at {
        _ if map_at == Some(at) => in_entity(part),
        1 if has_attribute => name(part),
        _ => attribute_value(part),
    });
    std::iter::once(Ok(operation)).chain(arguments).collect()
}

/// An entity map of a transaction, or a part of one.
fn in_entity(form: Edn) -> Result<Edn, Error> {
    if form.as_str().is_some() {
        return attribute_value(form);
    }
    nested(form, in_entity, |key| match key {
        "db/force-partition" | "db/match-partition" => by_tempid,
        _ if key == "db/id" || key.starts_with('_') || key.contains("/_") => in_entity,
        _ => entry_value,
    })
}

/// The value of an attribute in an entity map. An attribute with cardinality many would read a lookup ref as two
/// values, so a tagged one is put in a set, which attributes of both cardinalities accept.
fn entry_value(form: Edn) -> Result<Edn, Error> {
    let is_lookup_ref = matches!(form.as_map(), Some([(key, _)]) if key.as_str() == Some("#lookup"));
    let form = in_entity(form)?;
    Ok(if is_lookup_ref { Edn { span: form.span, node: Node::Set(vec![form]) } } else { form })
}

/// An object whose keys are tempids, which stay strings.
fn by_tempid(form: Edn) -> Result<Edn, Error> {
    match form.node {
        Node::Map(entries) if !entries.iter().any(|(key, _)| tag_of(key).is_some()) => {
            let entries = entries.into_iter().map(|(tempid, value)| Ok((tempid, attribute_value(value)?)));
            Ok(Edn { node: Node::Map(entries.collect::<Result<_, Error>>()?), span: form.span })
        }
        node => attribute_value(Edn { node, span: form.span }),
    }
}

/// A position where a string is a keyword.
fn name(form: Edn) -> Result<Edn, Error> {
    match &form.node {
        // The keyword shares the string.
        Node::Str(text) if is_keyword(text) => {
            replacing(&form, Ok(Node::Keyword(Keyword::new(text.clone()))))
        }
        Node::Str(text) => replacing(&form, syntax::keyword(text.strip_prefix(':').unwrap_or(text))),
        _ => value(form),
    }
}

fn lookup_ref(form: Edn) -> Result<Edn, Error> {
    let span = form.span;
    let [attribute, value] = pair(form, "a lookup ref must be an array of a unique attribute and a value")?;
    Ok(Edn { node: Node::Vector(vec![name(attribute)?, attribute_value(value)?]), span })
}

/// Converts the contents of an array or an object, and returns any other form unchanged. `of_key` selects the
/// conversion of the value of a key.
fn nested(form: Edn, element: Convert, of_key: fn(&str) -> Convert) -> Result<Edn, Error> {
    let node = match form.node {
        Node::Vector(items) => Node::Vector(all(items, element)?),
        Node::Map(entries) if entries.iter().any(|(key, _)| tag_of(key).is_some()) => {
            tagged(entries, element)?
        }
        Node::Map(entries) => object(entries, of_key)?,
        node => node,
    };
    Ok(Edn { node, span: form.span })
}

fn all(items: Vec<Edn>, convert: Convert) -> Result<Vec<Edn>, Error> {
    items.into_iter().map(convert).collect()
}

fn object(entries: Vec<(Edn, Edn)>, of_key: fn(&str) -> Convert) -> Result<Node, Error> {
    const HINT: &str =
        "the keys of an object are keywords; for other keys, write {\"#map\": [[key, value], …]}";
    let entry = |(key, value): (Edn, Edn)| {
        let key = name(key).map_err(|error| error.hint(HINT))?;
        let convert = of_key(key.as_keyword().map_or("", Keyword::as_str));
        Ok((key, convert(value)?))
    };
    syntax::map(entries.into_iter().map(entry).collect::<Result<_, Error>>()?)
}

fn tag_of(key: &Edn) -> Option<&str> {
    key.as_str().filter(|key| key.starts_with('#'))
}

/// Converts an object in which a key is a tag.
fn tagged(entries: Vec<(Edn, Edn)>, element: Convert) -> Result<Node, Error> {
    let [(key, content)] = <[_; 1]>::try_from(entries).map_err(|entries| beside_other_keys(&entries))?;
    let tag = key.as_str().unwrap_or_default();
    let requires = |what: &str| {
        malformed(format!("{tag} requires {what}, not {}", kind_name(&content))).at(content.span)
    };
    let find = |tags: &[(&str, Parse)]| tags.iter().find(|(name, _)| *name == tag).map(|(_, parse)| *parse);
    let (parse, text) = if let Some(parse) = find(&SCALAR_TAGS) {
        (parse, content.as_str().ok_or_else(|| requires("a string"))?)
    } else if let Some(parse) = find(&NUMBER_TAGS) {
        (
            parse,
            content.as_str().or(untyped_literal(&content)).ok_or_else(|| requires("a string or a number"))?,
        )
    } else if !ARRAY_TAGS.contains(&tag) {
        return Err(unknown_tag(tag).at(key.span));
    } else if content.as_vector().is_none() {
        return Err(requires("an array"));
    } else {
        return tagged_array(tag, content, element);
    };
    parse(text).map_err(|error| error.at(content.span))
}

fn tagged_array(tag: &str, content: Edn, element: Convert) -> Result<Node, Error> {
    match (tag, content.node) {
        ("#set", Node::Vector(items)) => syntax::set(all(items, element)?),
        ("#list", Node::Vector(items)) => all(items, element).map(Node::List),
        ("#map", Node::Vector(items)) => {
            let entry = |item: Edn| {
                let [key, content] = pair(item, "an entry of #map must be an array of a key and a value")?;
                Ok((value(key)?, element(content)?))
            };
            syntax::map(items.into_iter().map(entry).collect::<Result<_, Error>>()?)
        }
        ("#lookup", node) => Ok(lookup_ref(Edn { node, span: content.span })?.node),
        (_, node) => {
            let [name, inner] = pair(Edn { node, span: content.span }, "#tagged requires a tag and a value")?;
            let name = syntax::tag(name.as_str().unwrap_or_default()).map_err(|error| error.at(name.span))?;
            Ok(Node::Tagged(name, Box::new(value(inner)?)))
        }
    }
}

fn pair(form: Edn, requirement: &str) -> Result<[Edn; 2], Error> {
    let items = if let Node::Vector(items) = form.node { items } else { Vec::new() };
    items.try_into().map_err(|_| malformed(requirement).at(form.span))
}

/// The result of converting `form`, with the span of `form`.
fn replacing(form: &Edn, node: Result<Node, Error>) -> Result<Edn, Error> {
    node.map(|node| Edn { node, span: form.span }).map_err(|error| error.at(form.span))
}

fn beside_other_keys(entries: &[(Edn, Edn)]) -> Error {
    let found = entries.iter().find_map(|(key, _)| Some((tag_of(key)?, key.span)));
    let (tag, span) = found.unwrap_or_default();
    malformed(format!("the tag {:?} must be the only key of its object", excerpt(tag)))
        .at(span)
        .hint("for a key that begins with #, write {\"#map\": [[key, value], …]}")
}

fn unknown_tag(tag: &str) -> Error {
    let known = || SCALAR_TAGS.iter().chain(&NUMBER_TAGS).map(|(name, _)| *name).chain(ARRAY_TAGS);
    let lower = excerpt(tag).to_lowercase();
    let near = nearest(&lower, known()).or_else(|| known().find(|name| lower.starts_with(name)));
    malformed(format!("unknown tag {:?}", excerpt(tag))).hint(match near {
        Some(near) => format!("did you mean \"{near}\"?"),
        None => format!("the tags are {}", known().collect::<Vec<_>>().join(", ")),
    })
}

/// The JSON type of a form that has not been converted, for a message.
fn kind_name(form: &Edn) -> &'static str {
    match form.node {
        Node::Nil => "null",
        Node::Vector(_) => "an array",
        Node::Map(_) => "an object",
        Node::Tagged(..) => "a number",
        _ => form.kind_name(),
    }
}
