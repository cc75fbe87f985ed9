//! Parses EDN into a pull pattern.

use std::sync::Arc;

use annals_edn::{Code, Dialect, Edn, Error, Keyword, Node, Symbol};

use super::{Ignored, Limit, Order, Pattern, Spec, Sub, Wildcard, Xform};
use crate::syntax::ast::At;
use crate::syntax::parse::order::{is_sort_option, sort_keys};

impl Pattern {
    /// Parses a pattern from a vector, or from a string that contains one.
    ///
    /// # Errors
    /// `INVALID_PULL`, `INVALID_ATTR_SPEC`, `INVALID_RECUR_LIMIT`, `PULL_DUPLICATE_ATTRIBUTE` or `XFORM_NOT_ALLOWED`,
    /// with a span. A string can also cause an `EDN_…` error.
    pub fn parse(form: &Edn) -> Result<Pattern, Error> {
        match &form.node {
            Node::Str(text) => {
                Ok(Pattern { quoted: Some(At(form.span)), ..pattern(&annals_edn::read_one(text)?)? })
            }
            _ => pattern(form),
        }
    }
}

fn pattern(form: &Edn) -> Result<Pattern, Error> {
    let items = match &form.node {
        Node::Vector(items) | Node::List(items) => items.as_slice(),
        // A bare map selects nothing, as in Datomic: its entries are not attributes.
        Node::Map(_) => &[],
        _ => return Err(Error::new(Code::InvalidPull, "a pull pattern must be a vector").at(form.span)),
    };
    let mut pattern = Pattern {
        wildcard: None,
        id: None,
        specs: Vec::with_capacity(items.len()),
        ignored: Vec::new(),
        quoted: None,
        dialect: Dialect::Native,
    };
    if form.as_map().is_some_and(|entries| !entries.is_empty()) {
        pattern.ignored.push(Ignored::Map(At(form.span)));
    }
    for item in items {
        element(item, &mut pattern)?;
    }
    Ok(pattern)
}

fn element(form: &Edn, pattern: &mut Pattern) -> Result<(), Error> {
    match &form.node {
        Node::Symbol(name) if name.as_str() == "*" => pattern.wildcard = Some(Wildcard::Symbol),
        Node::Keyword(name) if name.as_str() == "*" => pattern.wildcard = Some(Wildcard::Symbol),
        Node::Str(text) if matches!(&**text, "*" | ":*") => pattern.wildcard = Some(Wildcard::Text),
        Node::Map(entries) => {
            for (attribute, sub) in entries {
                let mut spec = attribute_spec(attribute, pattern)?.ok_or_else(|| invalid(attribute))?;
                spec.sub = Some(sub_pattern(sub)?);
                add(spec, attribute, pattern)?;
            }
        }
        _ => {
            if let Some(spec) = attribute_spec(form, pattern)? {
                add(spec, form, pattern)?;
            }
        }
    }
    Ok(())
}

fn add(spec: Spec, form: &Edn, pattern: &mut Pattern) -> Result<(), Error> {
    let twice = |known: &Spec| known.attr == spec.attr && known.reverse == spec.reverse;
    if pattern.specs.iter().any(twice) {
        let message = format!("duplicate attribute {} in pull pattern", spec.attr);
        return Err(Error::new(Code::PullDuplicateAttribute, message)
            .at(form.span)
            .with("attribute", &spec.attr)
            .hint("combine the two entries"));
    }
    pattern.specs.push(spec);
    Ok(())
}

fn invalid(form: &Edn) -> Error {
    Error::new(Code::InvalidAttrSpec, "invalid attribute in pull pattern")
        .at(form.span)
        .hint("use a keyword, or a vector of a keyword and its options")
}

/// An attribute with or without options; `None` for `:db/id`, which is noted in the pattern.
fn attribute_spec(form: &Edn, pattern: &mut Pattern) -> Result<Option<Spec>, Error> {
    match &form.node {
        Node::Keyword(_) | Node::Str(_) => named(form, pattern),
        Node::Vector(items) | Node::List(items) => match items.as_slice() {
            [head, rest @ ..] => match legacy(head, matches!(form.node, Node::List(_))) {
                Some(name) => legacy_spec(form, name, rest, pattern),
                None => with_options(form, head, rest, pattern),
            },
            [] => Err(invalid(form)),
        },
        _ => Err(invalid(form)),
    }
}

fn named(form: &Edn, pattern: &mut Pattern) -> Result<Option<Spec>, Error> {
    let name = match &form.node {
        Node::Keyword(name) => name.clone(),
        Node::Str(text) => match text.strip_prefix(':') {
            Some(name) if !name.is_empty() => Keyword::new(name),
            _ => return Err(invalid(form)),
        },
        _ => return Err(invalid(form)),
    };
    let key = Edn::new(form.node.clone());
    if name.as_str() == "db/id" {
        pattern.id = Some(key);
        return Ok(None);
    }
    let (attr, reverse) = match reversed(&name) {
        Some(attr) => (attr, true),
        None => (name, false),
    };
    Ok(Some(Spec {
        attr,
        reverse,
        key,
        limit: Limit::Default,
        order: Order::default(),
        default: None,
        xform: None,
        sub: None,
        at: At(form.span),
    }))
}

/// The attribute that `:ns/_name` reverses.
fn reversed(name: &Keyword) -> Option<Keyword> {
    let plain = name.name().strip_prefix('_').filter(|plain| !plain.is_empty())?;
    Some(match name.namespace() {
        Some(namespace) => Keyword::new(format!("{namespace}/{plain}")),
        None => Keyword::new(plain),
    })
}

/// The head of the legacy forms `(limit :a 5)` and `(default :a 0)`. In a list, it can also be a string.
fn legacy(head: &Edn, in_list: bool) -> Option<&str> {
    let name = match &head.node {
        Node::Symbol(name) => name.as_str(),
        Node::Str(text) if in_list => text,
        _ => return None,
    };
    matches!(name, "limit" | "default").then_some(name)
}

fn legacy_spec(form: &Edn, name: &str, rest: &[Edn], pattern: &mut Pattern) -> Result<Option<Spec>, Error> {
    let [attribute, value] = rest else { return Err(invalid(form)) };
    let Some(mut spec) = attribute_spec(attribute, pattern)? else { return Ok(None) };
    match name {
        "limit" => spec.limit = limit(value)?,
        _ => spec.default = default(value),
    }
    Ok(Some(spec))
}

fn with_options(
    form: &Edn,
    head: &Edn,
    options: &[Edn],
    pattern: &mut Pattern,
) -> Result<Option<Spec>, Error> {
    let Some(mut spec) = attribute_spec(head, pattern)? else { return Ok(None) };
    if let Some(misplaced) =
        options.iter().step_by(2).find(|it| it.as_keyword().is_some_and(|it| is_sort_option(it.as_str())))
        && options.len() % 2 == 1
    {
        return Err(
            invalid(misplaced).hint("enclose the keys in a vector: :order-by [:some/attribute :desc]")
        );
    }
    if options.len() % 2 == 1 {
        return Err(invalid(form));
    }
    for pair in options.chunks(2) {
        let option = match &pair[0].node {
            Node::Keyword(name) => name.as_str(),
            Node::Str(text) => text.trim_start_matches(':'),
            _ => return Err(invalid(&pair[0])),
        };
        match option {
            "as" if !pair[1].is_nil() => spec.key.node = pair[1].node.clone(),
            "limit" => spec.limit = limit(&pair[1])?,
            "default" => spec.default = default(&pair[1]),
            "xform" => spec.xform = Some(xform(&pair[1])?),
            "as" => {}
            "order-by" => spec.order = order(&pair[1])?,
            unknown => pattern.ignored.push(Ignored::Option(unknown.to_owned(), At(pair[0].span))),
        }
    }
    Ok(Some(spec))
}

fn order(form: &Edn) -> Result<Order, Error> {
    let keyword = |form: &Edn| match form.as_str().and_then(|text| text.strip_prefix(':')) {
        Some(name) => Edn { node: Node::Keyword(Keyword::new(name)), span: form.span },
        None => form.clone(),
    };
    let forms = Vec::from_iter(form.as_seq().unwrap_or(std::slice::from_ref(form)).iter().map(keyword));
    let mut attributes = Vec::new();
    let keys = sort_keys(&forms, &mut |key| match key.as_keyword() {
        Some(name) if !is_sort_option(name.as_str()) && reversed(name).is_none() => {
            attributes.push((name.clone(), At(key.span)));
            Ok(attributes.len() - 1)
        }
        _ => Err(Error::new(
            Code::InvalidAttrSpec,
            "a pull is ordered by attributes of the referenced entities",
        )
        .at(key.span)
        .hint("write :order-by :some/attribute, or :order-by [:some/attribute :desc :other/attribute]")),
    })?;
    Ok(Order { attributes, keys })
}

fn limit(form: &Edn) -> Result<Limit, Error> {
    match form.node {
        Node::Nil => Ok(Limit::Unlimited),
        Node::Long(n) if n >= 0 => Ok(Limit::At(n)),
        _ => Err(Error::new(Code::InvalidAttrSpec, "a pull limit must be a non-negative integer or nil")
            .at(form.span)
            .hint("write :limit nil to return all values")),
    }
}

fn default(form: &Edn) -> Option<Edn> {
    (!form.is_nil()).then(|| form.clone())
}

fn xform(form: &Edn) -> Result<Xform, Error> {
    let name: Option<&Symbol> = form.as_symbol();
    name.and_then(|name| Xform::resolve(name.as_str())).ok_or_else(|| {
        Error::new(Code::XformNotAllowed, format!("function {form} is not allowed in :xform"))
            .at(form.span)
            .hint(
                "the allowed functions are str, keyword, symbol, name, namespace and clojure.edn/read-string",
            )
    })
}

fn sub_pattern(form: &Edn) -> Result<Sub, Error> {
    match &form.node {
        Node::Vector(_) | Node::List(_) | Node::Map(_) => Ok(Sub::Pattern(Arc::new(pattern(form)?))),
        Node::Symbol(name) if name.as_str() == "..." => Ok(Sub::Recur(None)),
        Node::Str(text) if &**text == "..." => Ok(Sub::Recur(None)),
        Node::Long(n) if *n > 0 => Ok(Sub::Recur(Some(*n as u64))),
        _ => Err(Error::new(Code::InvalidRecurLimit, "invalid subpattern")
            .at(form.span)
            .hint("use a vector, a recursion depth of at least 1, or ...")),
    }
}
