//! The functions `q` and `query-stats`. `patterns` and `comparisons` adapt the query, and `results` streams its result.

mod comparisons;
mod patterns;
mod results;

use annals_edn::{Code, Edn, Error};
use annals_formats::edn;
use annals_server::front_end::Response;
use annals_wire::error_location::FIELD;
use annals_wire::v1;
use annals_wire::v1::query_input::Input;
use annals_wire::value::without_schema;

use self::patterns::Rewrite;
use self::results::Results;
use super::arguments::{Arguments, Strings, expected, integer, items, remove, text_of};
use super::call::{Call, cached};
use super::pointers;
use crate::Result;
use crate::api::read::{AnyRead, QUERY_BYTES};
use crate::http::buffering::respond;

/// `q`
pub async fn q(mut call: Call) -> Result<Response> {
    let (request, original) = request(&mut call, false).await?;
    let response = async move {
        let prepared = call.api().prepare_read(&call.caller, AnyRead::Query(request)).await?;
        let (validator, format) = (call.validator(&prepared), call.format);
        let read =
            async move { respond(format.media_type(), prepared.run().await?, Results::new(format)).await };
        cached(validator, read).await
    };
    response.await.map_err(|error| for_caller(error, original.is_some()))
}

/// `query-stats`. Its timings differ between runs, so it is never cached.
pub async fn stats(mut call: Call) -> Result<Response> {
    let (request, original) = request(&mut call, true).await?;
    let query = edn::read(original.as_ref().unwrap_or(&request.query)).unwrap_or_else(|_| Edn::nil());
    let (api, caller, format) = (call.api(), &call.caller, call.format);
    let response = async move {
        let events = api.query(caller, request).await?;
        respond(format.media_type(), events, Results::with_stats(format, query)).await
    };
    response.await.map_err(|error| for_caller(error, original.is_some()))
}

/// Drops a position in a rewritten query, whose text the caller has never seen.
fn for_caller(error: Error, is_rewritten: bool) -> Error {
    if !is_rewritten || !error.details().iter().any(|(name, value)| name == FIELD && value == "query") {
        return error;
    }
    let bare = error.hint_text().into_iter().fold(Error::new(error.code(), error.message()), Error::hint);
    let details = error.details().iter().filter(|(name, _)| !matches!(&**name, "bytes" | "line" | "column"));
    details.fold(bare, |bare, (name, value)| bare.with(name.clone(), value))
}

/// The request, and the caller's query if the request has a rewritten one.
async fn request(call: &mut Call, want_stats: bool) -> Result<(v1::QueryRequest, Option<String>)> {
    let ReadQuery { mut request, rewrite, original } = call.arguments(read).await?;
    request.options.get_or_insert_default().want_stats = want_stats;
    call.is_in_url &= request.inputs.iter().any(|input| database_of(input).is_some());
    let Some(rewrite) = rewrite else { return Ok((request, original)) };
    let mut schemas = Vec::new();
    for at in rewrite.sources() {
        let Some(database) = request.inputs.get(at).and_then(database_of) else { continue };
        schemas.push((at, call.api().describe(&call.caller, database).await?.schema));
    }
    if schemas.is_empty() {
        return Ok((request, original));
    }
    let replaced = std::mem::replace(&mut request.query, rewrite.apply(&schemas).to_string());
    Ok((request, original.or(Some(replaced))))
}

/// The arguments of a call.
struct ReadQuery {
    request: v1::QueryRequest,
    /// What remains to be rewritten once the schemas are known.
    rewrite: Option<Rewrite>,
    /// The caller's query, if that of the request is another.
    original: Option<String>,
}

fn read(arguments: &mut Arguments) -> Result<ReadQuery> {
    let mut first = arguments.take("a query")?;
    if first.as_str().is_some_and(|text| text.trim_start().starts_with('{')) {
        first = arguments.strings.or_edn(first, "query")?.0;
    }
    // The client finds the server of a call in this entry if no other argument is a pointer.
    remove(&mut first, "remote-peer");
    let mut inputs = match remove(&mut first, "args") {
        Some(inputs) => items(inputs, "a vector as :args")?,
        None => arguments.take_rest(),
    };
    let (mut query, options) = match remove(&mut first, "query") {
        Some(query) => (query, Some(options(first)?)),
        None => (first, None),
    };
    // An invalid query can be quoted and logged, which must not happen to a configuration.
    if query.as_map().is_some() && query.get("find").is_none() {
        return Err(expected("a query, or a map with :query", &query));
    }
    without_schema(&mut query);
    // The server reports syntax errors, with their position.
    let mut parsed = query.as_str().and_then(|text| edn::read(text).ok()).unwrap_or_else(|| query.clone());
    let (query, original) = match comparisons::compare_idents(&mut parsed, &mut inputs) {
        true => (parsed.to_string(), Some(text_of(query))),
        false => (text_of(query), None),
    };
    let rewrite = Rewrite::of(&parsed);
    if query.len() > QUERY_BYTES {
        let message = format!("the query exceeds the maximum of {QUERY_BYTES} bytes");
        return Err(Error::new(Code::MessageTooLarge, message).hint("pass large collections as inputs"));
    }
    let inputs = inputs.into_iter().map(input).collect::<Result<_>>()?;
    let request = v1::QueryRequest { query, inputs, options, positional: true, ..Default::default() };
    Ok(ReadQuery { request, rewrite, original })
}

/// Reads the other entries of the map that has `:query`.
fn options(mut map: Edn) -> Result<v1::StreamOptions> {
    let mut number = |key: &str| {
        let wrong = |form: &Edn| expected(&format!("an integer as :{key}"), form);
        remove(&mut map, key).map(|form| integer(&form).ok_or_else(|| wrong(&form))).transpose()
    };
    let options = v1::StreamOptions {
        offset: number("offset")?.unwrap_or(0),
        limit: number("limit")?.filter(|limit| *limit >= 0),
        timeout_ms: number("timeout")?.map_or(0, |ms| u32::try_from(ms.max(1)).unwrap_or(u32::MAX)),
        ..v1::StreamOptions::default()
    };
    if remove(&mut map, "stats?").is_some_and(|wanted| wanted.as_bool() != Some(false)) {
        return Err(
            Error::new(Code::InvalidArgument, ":stats? must be false").hint("call query-stats instead")
        );
    }
    if remove(&mut map, "order-by").is_some() {
        return Err(Error::new(Code::InvalidArgument, ":order-by is not supported next to :query")
            .hint("put it in the query, as in [:find ?n :where [_ :name ?n] :order-by ?n :desc]"));
    }
    let Some((key, _)) = map.as_map().and_then(<[_]>::first) else { return Ok(options) };
    let name = key.as_keyword().map_or_else(|| key.kind_name().to_owned(), ToString::to_string);
    Err(Error::new(Code::InvalidArgument, format!("{name} is not supported next to :query"))
        .hint("use :args, :offset, :limit and :timeout"))
}

/// An input has no attribute, so a string is always a string.
fn input(form: Edn) -> Result<v1::QueryInput> {
    let input = match pointers::is_database(&form) {
        true => Input::Database(pointers::database(&form)?),
        false => Input::Value(Strings::Literal.value(form)?),
    };
    Ok(v1::QueryInput { input: Some(input) })
}

fn database_of(input: &v1::QueryInput) -> Option<&v1::DatabaseValue> {
    match &input.input {
        Some(Input::Database(database)) => Some(database),
        _ => None,
    }
}
