//! The functions that return entities as maps.

use annals_edn::{Code, Edn, Error, Node, is_name};
use annals_server::front_end::Response;
use annals_wire::v1;
use annals_wire::v1::entity_ref::Ref;
use annals_wire::value::{to_edn, without_schema};

use super::arguments::{Arguments, Strings, expected, integer, is_keyword, items, name_of, remove, text_of};
use super::call::{Call, cached};
use super::format::Format;
use super::pointers::{self, ENTITY_TAG, Pointer};
use super::views::derive;
use crate::Result;

/// `pull`
pub async fn pull(call: Call) -> Result<Response> {
    pull_entities(call, false).await
}

/// `pull-many`
pub async fn pull_many(call: Call) -> Result<Response> {
    pull_entities(call, true).await
}

/// `entity`
pub async fn entity(mut call: Call) -> Result<Response> {
    let (db, request) = call.arguments(entity_request).await?;
    let (prepared, format) = (call.api().prepare_entity(&call.caller, request).await?, call.format);
    let validator = call.validator(&prepared);
    let read = async move {
        let mut entity = prepared.run().await?.values.first().map_or(Ok(Edn::nil()), to_edn)?;
        // The client has no EDN reader for entities.
        if format != Format::Edn {
            tag_entities(&mut entity, &db);
        }
        Ok(format.respond(&entity))
    };
    cached(validator, read).await
}

/// `entity-db`
pub async fn entity_db(call: Call) -> Result<Response> {
    derive(call, |arguments| {
        let entity = arguments.take("an entity")?;
        let db = entity.as_tagged().filter(|(tag, _)| *tag == ENTITY_TAG).and_then(|(_, map)| map.get("db"));
        let db = db.ok_or_else(|| {
            expected("an entity", &entity).hint("in EDN, an entity is a map without its database")
        })?;
        Pointer::read(db)?;
        Ok(db.clone())
    })
    .await
}

async fn pull_entities(mut call: Call, is_many: bool) -> Result<Response> {
    let request = call.arguments(move |arguments| pull_request(arguments, is_many)).await?;
    let (prepared, format) = (call.api().prepare_pull(&call.caller, request).await?, call.format);
    let validator = call.validator(&prepared);
    let read = async move {
        let mut maps = prepared.run().await?.values.iter().map(to_edn).collect::<Result<Vec<Edn>>>()?;
        Ok(format.respond(&if is_many { Edn::vector(maps) } else { maps.pop().unwrap_or_else(Edn::nil) }))
    };
    cached(validator, read).await
}

fn pull_request(arguments: &mut Arguments, is_many: bool) -> Result<v1::PullRequest> {
    let database = Some(pointers::database(&arguments.take("a database value")?)?);
    let mut selector = arguments.take("a selector")?;
    let entities = if selector.as_map().is_some() && arguments.is_empty() {
        let missing = || Error::new(Code::InvalidArgument, "the map requires :selector and :eid");
        let entities = remove(&mut selector, "eid").or_else(|| remove(&mut selector, "eids"));
        selector = remove(&mut selector, "selector").ok_or_else(missing)?;
        entities.ok_or_else(missing)?
    } else {
        arguments.take("an entity id")?
    };
    let entities = if is_many { items(entities, "a vector of entity ids")? } else { vec![entities] };
    let entity_refs =
        entities.into_iter().map(|form| identifier(form, arguments.strings)).collect::<Result<_>>()?;
    translate_selector(&mut selector, arguments.strings);
    Ok(v1::PullRequest {
        database,
        pattern: text_of(selector),
        entity_refs,
        answer_bytes: u32::MAX,
        ..Default::default()
    })
}

/// Replaces the strings of a selector that is given as data. In Annals, they would select strings as the keys of the
/// result. The readers limit the depth.
fn translate_selector(selector: &mut Edn, strings: Strings) {
    let (Node::Vector(elements) | Node::List(elements)) = &mut selector.node else { return };
    for element in elements {
        match &mut element.node {
            Node::Map(entries) => entries.iter_mut().for_each(|(_, nested)| match nested.as_str() {
                Some("...") => *nested = Edn::symbol("..."),
                _ => translate_selector(nested, strings),
            }),
            Node::Str(_) => translate_name(element, strings),
            // An attribute with options, such as `["name", "default", "none"]`.
            Node::Vector(parts)
                if matches!(parts.get(1).and_then(name_of), Some("as" | "default" | "limit")) =>
            {
                translate_name(&mut parts[0], strings);
                parts.iter_mut().skip(1).step_by(2).for_each(|option| translate_name(option, strings));
            }
            _ => {}
        }
    }
}

fn translate_name(form: &mut Edn, strings: Strings) {
    *form = match form.as_str().and(name_of(form)) {
        Some("*") => Edn::symbol("*"),
        Some(name) if strings == Strings::Untyped && is_name(name) => Edn::keyword(name),
        _ => return,
    };
}

/// The database value as it was given, and the request.
fn entity_request(arguments: &mut Arguments) -> Result<(Edn, v1::EntityRequest)> {
    let mut db = arguments.take("a database value")?;
    let database = Some(Pointer::read(&db)?.value());
    let entity_refs = vec![identifier(arguments.take("an entity id")?, arguments.strings)?];
    without_schema(&mut db);
    Ok((db, v1::EntityRequest { database, entity_refs, answer_bytes: u32::MAX, ..Default::default() }))
}

/// Reads an entity id, an ident, a lookup ref or an entity.
fn identifier(form: Edn, strings: Strings) -> Result<v1::EntityRef> {
    let id = form.as_tagged().filter(|(tag, _)| *tag == ENTITY_TAG).and_then(|(_, map)| map.get("eid"));
    let found = if let Some(id) = integer(id.unwrap_or(&form)) {
        // As text, since a negative number is not an id.
        Ref::Edn(id.to_string())
    } else if let Some(ident) = name_of(&form) {
        Ref::Ident(ident.to_owned())
    } else if let Some([attribute, value]) = form.as_seq()
        && let Some(attribute) = name_of(attribute)
    {
        Ref::Lookup(v1::LookupRef {
            attribute: attribute.to_owned(),
            value: Some(strings.value(value.clone())?),
        })
    } else {
        return Err(expected("an entity id, an ident or a lookup ref", &form));
    };
    Ok(v1::EntityRef { r#ref: Some(found) })
}

/// Makes each map an entity of `db`. The engine limits the depth of components.
fn tag_entities(form: &mut Edn, db: &Edn) {
    let id = form.get("db/id").cloned();
    match (&mut form.node, id) {
        (Node::Set(items), _) => items.iter_mut().for_each(|item| tag_entities(item, db)),
        (Node::Map(entries), Some(id)) => {
            entries.retain(|(key, _)| !is_keyword(key, "db") && !is_keyword(key, "eid"));
            entries.iter_mut().for_each(|(_, value)| tag_entities(value, db));
            entries.extend([(Edn::keyword("db"), db.clone()), (Edn::keyword("eid"), id)]);
            *form = Edn::tagged(ENTITY_TAG, std::mem::replace(form, Edn::nil()));
        }
        _ => {}
    }
}
