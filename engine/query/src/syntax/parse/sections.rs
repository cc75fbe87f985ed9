//! Splits a query in list or map form into its sections.

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Node, Span};

use super::order::is_sort_option;
use super::{invalid, sql};

/// The forms of one section, and the span of its keyword.
#[derive(Clone, Copy)]
pub(crate) struct Section<'a> {
    pub(crate) forms: &'a [Edn],
    pub(crate) span: Span,
}

/// The sections of a query.
#[derive(Default)]
pub(crate) struct Sections<'a> {
    pub(crate) find: Option<Section<'a>>,
    pub(crate) keys: Option<Section<'a>>,
    pub(crate) syms: Option<Section<'a>>,
    pub(crate) strs: Option<Section<'a>>,
    pub(crate) with: Option<Section<'a>>,
    pub(crate) in_: Option<Section<'a>>,
    pub(crate) where_: Option<Section<'a>>,
    pub(crate) order_by: Option<Section<'a>>,
    pub(crate) limit: Option<Section<'a>>,
    pub(crate) offset: Option<Section<'a>>,
}

const NAMES: [&str; 10] =
    ["find", "keys", "syms", "strs", "with", "in", "where", "order-by", "limit", "offset"];

impl<'a> Sections<'a> {
    /// Splits a query in either form, and checks that the required sections are present.
    pub(crate) fn of(form: &'a Edn) -> Result<Sections<'a>, Error> {
        let sections = match &form.node {
            Node::Vector(items) | Node::List(items) => Sections::of_list(items)?,
            Node::Map(entries) => Sections::of_map(entries)?,
            _ => {
                return Err(invalid(
                    form.span,
                    "a query must be a vector, a map, or a string that contains one",
                ));
            }
        };
        sections.complete(form.span)?;
        Ok(sections)
    }

    fn of_list(items: &'a [Edn]) -> Result<Sections<'a>, Error> {
        let mut sections = Sections::default();
        let mut at = 0;
        while at < items.len() {
            let Node::Keyword(name) = &items[at].node else {
                return Err(invalid(
                    items[at].span,
                    "a query must start with a section keyword such as :find",
                ));
            };
            let rest = &items[at + 1..];
            let inside = |item: &Edn| match &item.node {
                Node::Keyword(word) => name.as_str() == "order-by" && is_sort_option(word.as_str()),
                _ => true,
            };
            let len = rest.iter().take_while(|item| inside(item)).count();
            sections.put(name.as_str(), Section { forms: &rest[..len], span: items[at].span })?;
            at += 1 + len;
        }
        Ok(sections)
    }

    fn of_map(entries: &'a [(Edn, Edn)]) -> Result<Sections<'a>, Error> {
        let mut sections = Sections::default();
        for (key, value) in entries {
            let Node::Keyword(name) = &key.node else {
                return Err(invalid(key.span, "the keys of a query map must be keywords such as :find"));
            };
            if !NAMES.contains(&name.as_str()) {
                return Err(unknown(name.as_str(), key.span));
            }
            let forms = match &value.node {
                _ if matches!(name.as_str(), "limit" | "offset") => std::slice::from_ref(value),
                // Query builders use nil for an empty section.
                Node::Nil if name.as_str() == "in" => &[],
                Node::Nil => continue,
                Node::Vector(items) | Node::List(items) => items,
                _ => {
                    return Err(invalid(value.span, format!("{name} requires a vector")).hint(
                        "in the map form, write each section as a vector: \
                         {:find [?x] :where [[?x :some/attribute]]}",
                    ));
                }
            };
            sections.put(name.as_str(), Section { forms, span: key.span })?;
        }
        Ok(sections)
    }

    fn put(&mut self, name: &str, part: Section<'a>) -> Result<(), Error> {
        let slot = match name {
            "find" => &mut self.find,
            "keys" => &mut self.keys,
            "syms" => &mut self.syms,
            "strs" => &mut self.strs,
            "with" => &mut self.with,
            "in" => &mut self.in_,
            "where" => &mut self.where_,
            "order-by" => &mut self.order_by,
            "limit" => &mut self.limit,
            "offset" => &mut self.offset,
            _ => return Err(unknown(name, part.span)),
        };
        if slot.replace(part).is_some() {
            return Err(invalid(part.span, format!("duplicate :{name} section")));
        }
        Ok(())
    }

    fn complete(&self, span: Span) -> Result<(), Error> {
        let Some(find) = self.find else {
            return Err(invalid(span, "the query has no :find section")
                .hint("start the query with :find and the variables to return"));
        };
        if find.forms.is_empty() {
            return Err(invalid(find.span, ":find is empty"));
        }
        if self.in_.is_none() && self.where_.is_none_or(|part| part.forms.is_empty()) {
            return Err(invalid(span, "the query has neither :in nor :where")
                .hint("add a :where section with clauses such as [?e :some/attribute ?x]"));
        }
        Ok(())
    }
}

fn unknown(name: &str, span: Span) -> Error {
    let error = Error::new(Code::InvalidQuery, format!("unknown query section :{name}")).at(span);
    if let Some(hint) = sql::keyword_hint(name).filter(|_| !NAMES.contains(&name.to_lowercase().as_str())) {
        return error.hint(hint);
    }
    if name.starts_with("nul") {
        return error.hint("write :nil-first or :nil-last after a key of :order-by");
    }
    match nearest(name, NAMES.iter().copied()) {
        Some(near) => error.hint(format!("did you mean :{near}?")),
        None if name.contains('/') => {
            error.hint(format!("enclose each :where clause in brackets: [?e :{name} ?x]"))
        }
        None => {
            error.hint("valid sections are :find :keys :syms :strs :with :in :where :order-by :limit :offset")
        }
    }
}
