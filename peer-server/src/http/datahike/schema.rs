//! The schema as Datahike shows it, and the functions that describe it.
//!
//! Datahike stores only what users declare, with keywords as values. Annals also stores its built-in schema and the
//! attributes that it creates on first use, and refers to types by entity id.

use std::collections::BTreeMap;

use annals_edn::{Edn, Keyword, Node};
use annals_peer::db::bootstrap::{FIRST_ELEMENT, is_reserved};
use annals_peer::db::{Attribute, Cardinality, EntityId, Schema};
use annals_server::front_end::Response;
use annals_wire::{Rows, v1};
use futures_util::StreamExt;

use super::arguments::{Arguments, name_of};
use super::call::{Call, cached};
use super::pointers;
use super::writer::map_of;
use crate::Result;
use crate::api::read::AnyRead;
use crate::api::read::stream::{Event, Events};

/// The attributes whose values are keywords in Datahike, and references in Annals.
pub const KEYWORD_PROPERTIES: [&str; 3] = ["db/valueType", "db/cardinality", "db/unique"];

const DEFINITIONS: &str = "[:find (pull ?e [:db/id :db/ident :db/doc :db/index :db/isComponent :db/noHistory \
    :db/tupleAttrs :db/tupleTypes :db/tupleType \
    {:db/valueType [:db/ident]} {:db/cardinality [:db/ident]} {:db/unique [:db/ident]}]) :where [?e :db/ident]]";

/// Whether an entity is built in, or an attribute that looks as if it was created on first use. The latter counts as
/// declared if it has a `:db/doc`, which a [`Schema`] does not record.
pub fn is_hidden(schema: &Schema, e: EntityId) -> bool {
    is_built_in(e) || e.as_attr().and_then(|a| schema.attribute(a)).is_some_and(|a| is_implied(a))
}

/// Whether an entity is in the range of the built-in schema.
pub fn is_built_in(e: EntityId) -> bool {
    e.as_attr().is_some_and(|a| a.0 < FIRST_ELEMENT)
}

fn is_implied(attribute: &Attribute) -> bool {
    attribute.value_type.is_none()
        && attribute.cardinality == Cardinality::One
        && !attribute.indexed
        && !attribute.no_history
}

/// `schema`
pub async fn definitions(call: Call) -> Result<Response> {
    describe(call, Edn::map).await
}

/// `reverse-schema`
pub async fn by_property(call: Call) -> Result<Response> {
    describe(call, |definitions| {
        let mut idents: BTreeMap<&str, Vec<Edn>> = BTreeMap::new();
        for (ident, definition) in &definitions {
            properties(definition)
                .for_each(|property| idents.entry(property).or_default().push(ident.clone()));
        }
        map_of(idents.into_iter().map(|(property, idents)| (property, Edn::set(idents))))
    })
    .await
}

/// `metrics`
pub async fn metrics(mut call: Call) -> Result<Response> {
    let database = call.arguments(without_view).await?;
    let schema = call.api().describe(&call.caller, &database).await?.schema;
    let request = v1::DbStatsRequest { database: Some(database), timeout_ms: 0 };
    let (prepared, format) = (call.api().prepare_stats(&call.caller, request).await?, call.format);
    let validator = call.validator(&prepared);
    cached(validator, async move { Ok(format.respond(&counts(prepared.run().await?.attributes, &schema))) })
        .await
}

/// Responds with a function of the idents and their definitions.
async fn describe(mut call: Call, form_of: fn(Vec<(Edn, Edn)>) -> Edn) -> Result<Response> {
    let database = call.arguments(without_view).await?;
    let schema = call.api().describe(&call.caller, &database).await?.schema;
    let request =
        v1::QueryRequest { database: Some(database), query: DEFINITIONS.to_owned(), ..Default::default() };
    let (prepared, format) =
        (call.api().prepare_read(&call.caller, AnyRead::Query(request)).await?, call.format);
    let validator = call.validator(&prepared);
    let read = async move { Ok(format.respond(&form_of(collect(prepared.run().await?, &schema).await?))) };
    cached(validator, read).await
}

/// A view has the schema of the value that it was created from.
fn without_view(arguments: &mut Arguments) -> Result<v1::DatabaseValue> {
    Ok(v1::DatabaseValue { view: None, ..pointers::database(&arguments.take("a database value")?)? })
}

async fn collect(mut events: Events, schema: &Schema) -> Result<Vec<(Edn, Edn)>> {
    let mut definitions = Vec::new();
    while let Some(event) = events.next().await {
        let Event::Chunk(chunk) = event? else { continue };
        let rows = Rows::new(&chunk)?;
        for row in 0..rows.len() {
            definitions.extend(definition(rows.edn(row, 0)?, schema));
        }
    }
    Ok(definitions)
}

/// The ident and the definition of a pulled entity, unless it is hidden.
fn definition(mut pulled: Edn, schema: &Schema) -> Option<(Edn, Edn)> {
    let e = EntityId::from_long(pulled.get("db/id")?.as_long()?)?;
    let is_documented = !is_built_in(e) && pulled.get("db/doc").is_some();
    let ident = pulled.get("db/ident").filter(|_| is_documented || !is_hidden(schema, e))?.clone();
    let Node::Map(entries) = &mut pulled.node else { return None };
    for (_, value) in entries {
        if let Some(keyword) = value.get("db/ident") {
            *value = keyword.clone();
        }
    }
    Some((ident, pulled))
}

/// The keys of the reverse schema under which a definition is listed.
fn properties(definition: &Edn) -> impl Iterator<Item = &str> {
    let [ty, cardinality, unique] = KEYWORD_PROPERTIES.map(|key| definition.get(key).and_then(name_of));
    let flag =
        |key: &'static str| definition.get(key).and_then(Edn::as_bool).filter(|is_set| *is_set).map(|_| key);
    let is_indexed = unique.is_some() || ty == Some("db.type/ref") || flag("db/index").is_some();
    let properties = [
        Some("db/ident"),
        ty.filter(|ty| matches!(*ty, "db.type/ref" | "db.type/tuple")),
        cardinality.filter(|cardinality| *cardinality == "db.cardinality/many"),
        unique,
        unique.map(|_| "db/unique"),
        is_indexed.then_some("db/index"),
        flag("db/isComponent"),
        flag("db/noHistory"),
    ];
    properties.into_iter().flatten()
}

/// Counts the datoms of users' attributes and the instants of transactions.
fn counts(attributes: Vec<v1::AttributeStats>, schema: &Schema) -> Edn {
    let (mut totals, mut by_attribute) = ([0; 4], Vec::new());
    for stats in attributes {
        let ident = Keyword::new(stats.ident.as_str());
        if is_reserved(&ident) && ident.as_str() != "db/txInstant" {
            continue;
        }
        let in_avet =
            u64::from(schema.attribute_of(&ident).is_some_and(|attribute| attribute.kept_in_avet()));
        let parts = [stats.current, stats.current * in_avet, stats.datoms, stats.datoms * in_avet];
        totals.iter_mut().zip(parts).for_each(|(total, part)| *total += part.cast_signed());
        by_attribute.push((Edn::new(Node::Keyword(ident)), Edn::long(stats.current.cast_signed())));
    }
    let names = ["count", "avet-count", "temporal-count", "temporal-avet-count"];
    map_of(names.into_iter().zip(totals.map(Edn::long)).chain([("per-attr-counts", Edn::map(by_attribute))]))
}
