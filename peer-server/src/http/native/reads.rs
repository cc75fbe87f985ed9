//! Serves the reads of a database value. A matching `If-None-Match` ends a read before it runs.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, read_one};
use annals_server::Caller;
use annals_server::front_end::{Exchange, Response};
use annals_wire::v1;
use annals_wire::v1::ResultShape;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::operations::{Read, TEXT};
use super::request::argument::Argument;
use super::request::parameters::Parameters;
use super::request::places::Places;
use super::request::routing::Target;
use super::request::{Translated, is_get, messages, translated};
use super::response::format::Format;
use super::response::rows::ResultEncoder;
use super::response::{Basis, NEXT_HEADER, count, set_header};
use crate::Result;
use crate::api::read::stream::{Event, Events};
use crate::api::read::{AnyRead, Prepared};
use crate::http::Shared;
use crate::http::buffering::{Encoder, respond, whole};
use crate::http::caching::Validator;

/// A page is held in memory, because its headers name the next one. It ends early at this size.
const PAGE_BYTES: usize = 8 << 20;

/// A read in the terms of the `api` layer.
enum Request {
    Rows(AnyRead),
    Page(AnyRead),
    /// With the shape of the result: one map or several.
    Pull(v1::PullRequest, ResultShape),
    Entity(v1::EntityRequest, ResultShape),
    Explain(v1::ExplainRequest),
    Stats(v1::DbStatsRequest),
}

/// One read in progress.
struct Reading<'a> {
    shared: &'a Shared,
    exchange: &'a Exchange,
    caller: &'a Caller,
    read: Read,
    format: Format,
    places: Arc<Places>,
}

pub(super) async fn serve(
    shared: &Shared,
    mut exchange: Exchange,
    target: Target,
    read: Read,
) -> Result<Response> {
    let Target { operation, database, .. } = target;
    let Translated { request, format, places } =
        translated(&mut exchange, operation, move |parameters| translate(read, database, parameters)).await?;
    let (caller, places) = (exchange.caller()?, Arc::new(places));
    let reading = Reading { shared, exchange: &exchange, caller, read, format, places };
    reading.serve(request).await.map_err(|error| reading.places.locate(error))
}

fn translate(read: Read, name: String, parameters: &mut Parameters<'_>) -> Result<Request> {
    let rows = if parameters.has("page_rows") { Request::Page } else { Request::Rows };
    let shape = if parameters.has("entity") { ResultShape::Scalar } else { ResultShape::Collection };
    Ok(match read {
        Read::Query => rows(AnyRead::Query(messages::query(name, parameters)?)),
        Read::Datoms => rows(AnyRead::Datoms(messages::datoms(name, parameters)?)),
        Read::IndexPull => rows(AnyRead::IndexPull(messages::index_pull(name, parameters)?)),
        Read::Log => rows(AnyRead::Log(messages::log(name, parameters)?)),
        Read::Pull => Request::Pull(messages::pull(name, parameters)?, shape),
        Read::Entity => Request::Entity(messages::entity(name, parameters)?, shape),
        Read::Explain => Request::Explain(v1::ExplainRequest {
            query: Some(messages::query(name, parameters)?),
            analyze: parameters.take("analyze", Argument::boolean)?.unwrap_or_default(),
        }),
        Read::Stats => Request::Stats(v1::DbStatsRequest {
            database: Some(messages::database(name, parameters)?),
            timeout_ms: messages::timeout_ms(parameters)?,
        }),
    })
}

impl Reading<'_> {
    async fn serve(&self, request: Request) -> Result<Response> {
        let (api, caller) = (&self.shared.api, self.caller);
        match request {
            Request::Rows(request) => {
                self.run(api.prepare_read(caller, request).await?, |events| self.stream(events)).await
            }
            Request::Page(request) => {
                self.run(api.prepare_page(caller, request).await?, |events| self.page(events)).await
            }
            Request::Pull(request, shape) => {
                let write = |v1::PullResponse { incarnation, basis_t, mark, values, transaction_token }| {
                    self.stream(as_events(
                        shape,
                        v1::Position { incarnation, t: basis_t, mark },
                        values,
                        transaction_token,
                    ))
                };
                self.run(api.prepare_pull(caller, request).await?, write).await
            }
            Request::Entity(request, shape) => {
                let write = |v1::EntityResponse { incarnation, basis_t, mark, values, transaction_token }| {
                    self.stream(as_events(
                        shape,
                        v1::Position { incarnation, t: basis_t, mark },
                        values,
                        transaction_token,
                    ))
                };
                self.run(api.prepare_entity(caller, request).await?, write).await
            }
            Request::Explain(request) => {
                let write = |response| std::future::ready(self.explanation(response));
                self.run(api.prepare_explain(caller, request).await?, write).await
            }
            Request::Stats(request) => {
                let write = |response| std::future::ready(Ok(self.statistics(response)));
                self.run(api.prepare_stats(caller, request).await?, write).await
            }
        }
    }

    async fn run<T, F>(&self, prepared: Prepared<'_, T>, write: impl FnOnce(T) -> F) -> Result<Response>
    where
        F: Future<Output = Result<Response>>,
    {
        let head = self.exchange.head();
        let url = head.uri.path_and_query().map_or("", |url| url.as_str());
        let request = [url.as_bytes(), self.format.media_type.as_bytes()];
        let validator = Validator::new(self.shared, self.exchange, &prepared, &request, is_get(head));
        if let Some(response) = validator.not_modified() {
            return Ok(response);
        }
        let result = prepared.run().await?;
        Ok(validator.apply(write(result).await?))
    }

    async fn stream(&self, mut events: Events) -> Result<Response> {
        let (basis, encoder) = self.begin(&mut events).await?;
        Ok(basis.apply(respond(self.format.content_type(), events, encoder).await?))
    }

    async fn page(&self, mut events: Events) -> Result<Response> {
        let (basis, mut encoder) = self.begin(&mut events).await?;
        let (mut out, mut token) = (Vec::new(), None);
        while let Some(event) = events.next().await.transpose()? {
            token = match &event {
                Event::Chunk(_) if out.len() >= PAGE_BYTES => break,
                Event::Chunk(chunk) => Some(chunk.resume_token.clone()),
                Event::Header(_) | Event::Trailer(_) => None,
            };
            encoder.event(event, &mut out)?;
        }
        let next = token.map(|token| URL_SAFE_NO_PAD.encode(token));
        encoder.set_next(next.clone());
        encoder.end(&mut out)?;
        let mut response = basis.apply(whole(self.format.content_type(), out));
        if let Some(next) = next {
            set_header(&mut response, NEXT_HEADER, next);
        }
        Ok(response)
    }

    /// Takes the header of a result.
    async fn begin(&self, events: &mut Events) -> Result<(Basis, ResultEncoder)> {
        let Some(Event::Header(header)) = events.next().await.transpose()? else {
            return Err(Error::new(Code::Internal, "the result does not start with a header"));
        };
        let has_columns = matches!(self.read, Read::Query | Read::Datoms);
        let (places, request_id) = (self.places.clone(), self.caller.request_id());
        let encoder = ResultEncoder::new(self.format, &header, has_columns, places, request_id);
        Ok((Basis::new(header.basis_t, &header.incarnation, header.mark), encoder))
    }

    fn explanation(&self, response: v1::ExplainResponse) -> Result<Response> {
        let v1::ExplainResponse { incarnation, basis_t, mark, text, data } = response;
        let basis = Basis::new(basis_t, &incarnation, mark);
        if self.format.media_type == TEXT {
            let lines = format!("{}\n", text.trim_end());
            return Ok(basis.apply(whole(self.format.content_type(), lines.into_bytes())));
        }
        let result = self.format.syntax.object([("text", Edn::string(text)), ("plan", read_one(&data)?)]);
        Ok(self.document(basis, result))
    }

    fn statistics(&self, response: v1::DbStatsResponse) -> Response {
        let syntax = self.format.syntax;
        let attribute = |counts: v1::AttributeStats| {
            syntax.object([
                ("ident", Edn::keyword(counts.ident)),
                ("datoms", count(counts.datoms)),
                ("current", count(counts.current)),
                ("entities", count(counts.entities)),
                ("values", count(counts.values)),
            ])
        };
        let result = syntax.object([
            ("datoms", count(response.datoms)),
            ("current", count(response.current)),
            ("attributes", Edn::vector(response.attributes.into_iter().map(attribute).collect())),
        ]);
        self.document(Basis::new(response.basis_t, &response.incarnation, response.mark), result)
    }

    fn document(&self, basis: Basis, result: Edn) -> Response {
        let mut fields = basis.fields();
        fields.push(("result", result));
        basis.apply(self.format.document(&fields))
    }
}

/// The maps of entities as a result of one column.
fn as_events(
    shape: ResultShape,
    v1::Position { incarnation, t: basis_t, mark }: v1::Position,
    values: Vec<v1::Value>,
    transaction_token: Bytes,
) -> Events {
    let columns = vec![v1::ColumnInfo { name: "entity".to_owned(), r#type: String::new() }];
    let header =
        v1::ResultHeader { shape: shape.into(), columns, incarnation, basis_t, mark, ..Default::default() };
    let row_count = values.len() as u32;
    let columns = vec![v1::Column { kind: Some(v1::column::Kind::Values(v1::ValueList { values })) }];
    let chunk = v1::Chunk { row_count, columns, ..v1::Chunk::default() };
    let trailer = v1::ResultTrailer { transaction_token, ..Default::default() };
    let events = [Event::Header(header), Event::Chunk(chunk), Event::Trailer(trailer)];
    Box::pin(stream::iter(events.map(Ok)))
}
