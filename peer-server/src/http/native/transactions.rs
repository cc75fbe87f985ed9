//! Serves transactions: committing them, evaluating them speculatively, and looking up their ids.

use annals_edn::{Code, Edn, Error};
use annals_server::front_end::{Exchange, Head, Response};
use annals_wire::error_location::FIELD;
use annals_wire::{Rows, v1};
use bytes::Bytes;
use uuid::Uuid;

use super::request::argument::Argument;
use super::request::routing::Target;
use super::request::{Translated, messages, translated};
use super::response::format::{Format, Syntax};
use super::response::problem::TX_ID;
use super::response::rows::Items;
use super::response::{Basis, count, or_nil, transaction_field, uuid};
use crate::Result;
use crate::api::Api;
use crate::http::buffering::whole;

const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// A report with more datoms is encoded on a blocking thread.
const INLINE_DATOMS: u64 = 4096;

pub(super) async fn transact(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let id = idempotency_key(exchange.head())?.unwrap_or_else(Uuid::now_v7);
    let Target { operation, database, .. } = target;
    let Translated { request, format, places } = translated(&mut exchange, operation, move |parameters| {
        let mut data = parameters.take("data", Argument::transaction)?;
        if let Some(mut state) = messages::transaction(parameters)? {
            state.writes.extend(data);
            data = Some(v1::TransactionData { data: Some(v1::transaction_data::Data::Transaction(state)) });
        }
        Ok(v1::TransactRequest {
            database,
            incarnation: messages::incarnation(parameters)?,
            tx_id: Bytes::copy_from_slice(id.as_bytes()),
            data,
            timeout_ms: messages::timeout_ms(parameters)?,
            omit_datoms: parameters.take("omit_datoms", Argument::boolean)?.unwrap_or_default(),
            resent: parameters.take("resent", Argument::boolean)?.unwrap_or_default(),
            ..v1::TransactRequest::default()
        })
    })
    .await?;
    let committed = async {
        let response = api.transact_whole(exchange.caller()?, request).await?;
        let fields = vec![(TX_ID, Edn::uuid(id.as_u128())), ("replayed", Edn::bool(response.replayed))];
        respond(format, response.report.unwrap_or_default(), fields).await
    };
    committed.await.map_err(|error| places.locate(error).with(TX_ID, id))
}

pub(super) async fn speculate(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database, .. } = target;
    let Translated { request: (request, omit_datoms), format, places } =
        translated(&mut exchange, operation, move |parameters| {
            let mut database = messages::database(database, parameters)?;
            let earlier =
                database.transaction.as_mut().map_or(&mut database.speculated, |state| &mut state.writes);
            earlier.extend(parameters.take("data", Argument::transaction)?);
            let timeout_ms = messages::timeout_ms(parameters)?;
            let request = v1::SpeculateRequest { database: Some(database), timeout_ms, answer_bytes: 0 };
            let omit_datoms = parameters.take("omit_datoms", Argument::boolean)?.unwrap_or_default();
            Ok((request, omit_datoms))
        })
        .await?;
    let response = api.speculate_whole(exchange.caller()?, request).await;
    let mut response = response.map_err(|error| places.locate(error))?;
    let mut report = response.reports.pop().unwrap_or_default();
    report.datoms.take_if(|_| omit_datoms);
    let fields = transaction_field(&response.transaction_token).into_iter().collect();
    respond(format, report, fields).await
}

pub(super) async fn status(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database, item } = target;
    let tx_id = Bytes::copy_from_slice(parse_id(&item, TX_ID)?.as_bytes());
    let Translated { request: incarnation, format, .. } =
        translated(&mut exchange, operation, messages::incarnation).await?;
    let request = v1::TxStatusRequest { database, incarnation, tx_id: tx_id.clone() };
    let response = api.tx_status(exchange.caller()?, request).await?;
    Ok(format.document(&[
        (TX_ID, uuid(&tx_id)),
        ("committed", Edn::bool(response.t.is_some())),
        ("t", or_nil(response.t.map(count))),
        ("incarnation", uuid(&response.incarnation)),
    ]))
}

/// The transaction id of a request: a UUID of any version, with or without quotes.
pub(super) fn idempotency_key(head: &Head) -> Result<Option<Uuid>> {
    let mut values = head.headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let text = value.to_str().ok().filter(|_| values.next().is_none()).unwrap_or_default().trim();
    let bare = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    parse_id(bare, IDEMPOTENCY_KEY).map(Some)
}

fn parse_id(text: &str, field: &str) -> Result<Uuid> {
    Uuid::try_parse(text).map_err(|_| {
        Error::new(Code::TransactionIdInvalid, format!("{field} must be one UUID"))
            .hint("generate the id with uuidgen or crypto.randomUUID(), and reuse it only to retry")
            .with(FIELD, field)
    })
}

/// The response for a report, with further `fields`.
async fn respond(
    format: Format,
    report: v1::TransactionReport,
    fields: Vec<(&'static str, Edn)>,
) -> Result<Response> {
    let (basis, is_small) =
        (Basis::new(report.t, &report.incarnation, report.mark), report.datom_count <= INLINE_DATOMS);
    let encode = move || encode(format.syntax, &report, fields);
    let body = match is_small {
        true => encode()?,
        false => (tokio::task::spawn_blocking(encode).await)
            .map_err(|_| Error::new(Code::Internal, "the report could not be encoded"))??,
    };
    Ok(basis.apply(whole(format.content_type(), body)))
}

fn encode(
    syntax: Syntax,
    report: &v1::TransactionReport,
    further: Vec<(&'static str, Edn)>,
) -> Result<Vec<u8>> {
    let mut fields = Basis::new(report.t, &report.incarnation, report.mark).fields();
    fields.extend([("tx", count(report.tx)), ("instant", Edn::instant(report.instant_ms))]);
    fields.extend(further);
    fields.push(("datom_count", count(report.datom_count)));
    let mut out = Vec::new();
    syntax.open(&mut out, &fields);
    // Not a map value, whose JSON form depends on its keys.
    syntax.field(&mut out, "tempids");
    out.push(b'{');
    for (at, tempid) in report.tempids.iter().enumerate() {
        out.extend((at > 0).then_some(syntax.separator()));
        syntax.key(&mut out, &Edn::string(tempid.name.as_str()));
        syntax.plain(&mut out, &count(tempid.entity));
    }
    out.push(b'}');
    if let Some(datoms) = &report.datoms {
        syntax.field(&mut out, "datoms");
        out.push(b'[');
        Items::datoms(syntax).write(&mut out, &Rows::new(datoms)?)?;
        out.push(b']');
    }
    out.extend_from_slice(b"}\n");
    Ok(out)
}
