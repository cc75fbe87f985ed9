//! The text and the inputs of a query, and the text of a pull selector.

use annals_edn::{Edn, Node};
use annals_formats::edn;
use annals_wire::v1;
use annals_wire::v1::query_input::Input;
use annals_wire::value::literal;

use super::{database, fields};
use crate::Result;

/// The request of `:q`. Each database among the arguments has its own t; the t of the request is the connection's.
pub(super) fn request(map: &Edn, mut options: v1::StreamOptions) -> Result<v1::QueryRequest> {
    let (query, timeout_ms) = text(fields::required(map, "query")?)?;
    options.timeout_ms = [options.timeout_ms, timeout_ms].into_iter().filter(|ms| *ms > 0).min().unwrap_or(0);
    let inputs = fields::elements(map, "args")?.iter().map(input).collect::<Result<_>>()?;
    Ok(v1::QueryRequest { query, inputs, positional: true, options: Some(options), ..Default::default() })
}

/// The text of `:selector`, which is given as data or as a string.
pub(super) fn selector(map: &Edn) -> Result<String> {
    let selector = fields::required(map, "selector")?;
    Ok(selector.as_str().map_or_else(|| selector.to_string(), str::to_owned))
}

/// Whether `:selector` includes the id of the entity itself.
pub(super) fn selects_id(map: &Edn) -> bool {
    let is_id = |element: &Edn| match &element.node {
        Node::Symbol(symbol) => symbol.as_str() == "*",
        Node::Str(text) => &**text == "*",
        Node::Keyword(keyword) => keyword.as_str() == "db/id",
        _ => false,
    };
    let Some(selector) = map.get("selector") else { return false };
    let parsed = selector.as_str().and_then(|text| edn::read(text).ok());
    parsed.as_ref().unwrap_or(selector).as_seq().is_some_and(|elements| elements.iter().any(is_id))
}

/// The query as text, and the value of its `:timeout` section or 0. The engine does not have that section.
fn text(query: &Edn) -> Result<(String, u32)> {
    let parsed;
    let form = match query.as_str() {
        Some(text) if !text.contains(":timeout") => return Ok((text.to_owned(), 0)),
        Some(text) => {
            parsed = edn::read(text)?;
            &parsed
        }
        None => query,
    };
    let Some(mut items) = flattened(form) else { return Ok((form.to_string(), 0)) };
    let mut timeout_ms = 0;
    let is_timeout = |item: &&Edn| item.as_keyword().is_some_and(|keyword| keyword.as_str() == "timeout");
    if let Some(at) = items.iter().position(is_timeout) {
        let ms = items.get(at + 1).and_then(|ms| u32::try_from(ms.as_long()?).ok());
        timeout_ms = ms.ok_or_else(|| fields::expected("timeout", "a number of milliseconds"))?;
        items.drain(at..=at + 1);
    }
    let mut text = String::from("[");
    for (at, item) in items.into_iter().enumerate() {
        text.push_str(if at == 0 { "" } else { " " });
        annals_edn::write(&mut text, item);
    }
    text.push(']');
    Ok((text, timeout_ms))
}

/// The elements of the query in vector form. For `:keys`, the client converts a vector to a map, and leaves a section
/// that it does not know, such as `:order-by`, inside the preceding one. Flattening the map undoes that.
fn flattened(query: &Edn) -> Option<Vec<&Edn>> {
    let Some(sections) = query.as_map() else { return Some(query.as_seq()?.iter().collect()) };
    let mut items = Vec::new();
    for (name, section) in sections.iter().filter(|(_, section)| !section.is_nil()) {
        items.push(name);
        items.extend(section.as_seq().unwrap_or(std::slice::from_ref(section)));
    }
    Some(items)
}

fn input(argument: &Edn) -> Result<v1::QueryInput> {
    let input = match database::is_database(argument) {
        true => Input::Database(database::value(argument)?),
        false => Input::Value(literal(argument)),
    };
    Ok(v1::QueryInput { input: Some(input) })
}
