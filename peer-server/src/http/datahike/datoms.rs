//! The functions that return datoms, which are streamed.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, is_name};
use annals_peer::db::{EntityId, Schema};
use annals_server::front_end::Response;
use annals_wire::v1::query_input::Input;
use annals_wire::v1::{DatomsMode, IndexKind};
use annals_wire::{Rows, v1};

use super::arguments::{Arguments, Strings, expected, items, name_of, remove};
use super::call::{Call, cached};
use super::pointers::{self, DATOM_TAG};
use super::schema::{KEYWORD_PROPERTIES, is_hidden};
use super::writer::{Collection, Writer};
use crate::Result;
use crate::api::read::AnyRead;
use crate::api::read::stream::Event;
use crate::http::buffering::{Encoder, respond};

/// `datoms`
pub async fn matching(call: Call) -> Result<Response> {
    scan(call, DatomsMode::Datoms).await
}

/// `seek-datoms`
pub async fn seek(call: Call) -> Result<Response> {
    scan(call, DatomsMode::Seek).await
}

/// `rseek-datoms`
pub async fn reverse_seek(call: Call) -> Result<Response> {
    scan(call, DatomsMode::ReverseSeek).await
}

/// `index-range`. Its end is inclusive, which an index scan does not offer, so it is a query.
pub async fn range(mut call: Call) -> Result<Response> {
    let request = call.arguments(range_query).await?;
    let database = request.database.clone().unwrap_or_default();
    let schema = call.api().describe(&call.caller, &database).await?.schema;
    stream(call, AnyRead::Query(request), schema).await
}

/// A row of the columns e, a, v, tx and added as a datom, unless Datahike would not have it.
pub fn datom(rows: &Rows<'_>, row: usize, schema: &Schema) -> Result<Option<Edn>> {
    let mut parts = rows.row(row)?;
    let entity = |form: &Edn| form.as_long().and_then(EntityId::from_long);
    if let [e, a, v, ..] = &mut parts[..] {
        if entity(e).is_some_and(|e| is_hidden(schema, e)) {
            return Ok(None);
        }
        if name_of(a).is_some_and(|a| KEYWORD_PROPERTIES.contains(&a))
            && let Some(ident) = entity(v).and_then(|v| schema.ident(v))
        {
            *v = Edn::keyword(ident.shared().clone());
        }
    }
    Ok(Some(Edn::tagged(DATOM_TAG, Edn::vector(parts))))
}

async fn scan(mut call: Call, mode: DatomsMode) -> Result<Response> {
    let (database, mut request, attribute) =
        call.arguments(move |arguments| scan_request(arguments, mode)).await?;
    let schema = call.api().describe(&call.caller, &database).await?.schema;
    // Datahike has every reference in AVET, and Annals in VAET. For one attribute and value, the order is the same.
    if (request.index(), mode) == (IndexKind::Avet, DatomsMode::Datoms)
        && request.component_values.len() >= 2
        && attribute.and_then(|ident| schema.attribute_of(&ident)).is_some_and(|attribute| attribute.is_ref())
    {
        request.set_index(IndexKind::Vaet);
        request.component_values.swap(0, 1);
    }
    request.database = Some(database);
    stream(call, AnyRead::Datoms(request), schema).await
}

async fn stream(call: Call, request: AnyRead, schema: Arc<Schema>) -> Result<Response> {
    let (prepared, format) = (call.api().prepare_read(&call.caller, request).await?, call.format);
    let mut writer = Writer::new(format);
    writer.begin(Collection::Vector);
    let validator = call.validator(&prepared);
    cached(validator, async move {
        respond(format.media_type(), prepared.run().await?, Datoms { writer, schema }).await
    })
    .await
}

/// The database value, the request without it, and the first component if that can be an attribute.
fn scan_request(
    arguments: &mut Arguments,
    mode: DatomsMode,
) -> Result<(v1::DatabaseValue, v1::DatomsRequest, Option<Keyword>)> {
    let database = pointers::database(&arguments.take("a database value")?)?;
    let mut index = arguments.take("an index")?;
    let mut components = arguments.take_rest();
    if index.as_map().is_some() && components.is_empty() {
        components =
            items(remove(&mut index, "components").unwrap_or_else(Edn::nil), "a vector of components")?;
        index = remove(&mut index, "index").unwrap_or_else(Edn::nil);
    }
    let index = match name_of(&index) {
        Some("eavt") => IndexKind::Eavt,
        Some("aevt") => IndexKind::Aevt,
        Some("avet") => IndexKind::Avet,
        _ => return Err(Error::new(Code::InvalidArgument, "the index must be :eavt, :aevt or :avet")),
    };
    while components.pop_if(|last| last.is_nil()).is_some() {}
    let first = components.first().and_then(name_of).map(Keyword::new);
    let values = components.into_iter().map(|form| arguments.strings.value(form)).collect::<Result<_>>()?;
    let request = v1::DatomsRequest {
        index: index.into(),
        mode: mode.into(),
        component_values: values,
        ..Default::default()
    };
    Ok((database, request, first))
}

fn range_query(arguments: &mut Arguments) -> Result<v1::QueryRequest> {
    let database = Some(pointers::database(&arguments.take("a database value")?)?);
    let mut range = arguments.take("a map with :attrid, :start and :end")?;
    let attribute = remove(&mut range, "attrid").unwrap_or_else(Edn::nil);
    let name = name_of(&attribute).filter(|name| is_name(name));
    let name = name.ok_or_else(|| expected("a keyword as :attrid", &attribute))?;
    let (mut variables, mut tests, mut inputs) = (String::new(), String::new(), Vec::new());
    for (bound, test) in [("start", ">="), ("end", "<=")] {
        let Some(form) = remove(&mut range, bound) else { continue };
        variables.push_str(&format!(" ?{bound}"));
        tests.push_str(&format!(" [({test} ?v ?{bound})]"));
        inputs.push(v1::QueryInput { input: Some(Input::Value(Strings::Literal.value(form)?)) });
    }
    let query = format!(
        "[:find ?e ?a ?v ?tx ?added :in ${variables} \
         :where [?e :{name} ?v ?tx ?added] [(ground :{name}) ?a]{tests} :order-by [?v ?e ?tx]]"
    );
    Ok(v1::QueryRequest { database, query, inputs, ..Default::default() })
}

/// Writes the elements of an open vector.
struct Datoms {
    writer: Writer,
    schema: Arc<Schema>,
}

impl Encoder for Datoms {
    fn event(&mut self, event: Event, out: &mut Vec<u8>) -> Result<()> {
        let Event::Chunk(chunk) = event else { return Ok(()) };
        let rows = Rows::new(&chunk)?;
        for row in 0..rows.len() {
            if let Some(datom) = datom(&rows, row, &self.schema)? {
                self.writer.form(&datom);
            }
        }
        out.append(&mut self.writer.take());
        Ok(())
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<()> {
        self.writer.end();
        out.append(&mut self.writer.take());
        Ok(())
    }
}
