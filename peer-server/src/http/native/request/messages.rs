//! Builds the `v1` requests of reads from their parameters.

use annals_edn::{Code, Edn, Error, Node};
use annals_formats::{edn, json};
use annals_peer::query::ast::Input;
use annals_peer::query::parse_inputs;
use annals_wire::v1;
use annals_wire::v1::query_input::Input as Given;
use annals_wire::v1::read_level::Level;
use annals_wire::value::nil;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use super::argument::Argument;
use super::invalid;
use super::parameters::Parameters;
use crate::Result;
use crate::http::native::operations::DATABASE_INPUT;

/// The newest row format.
pub const ROW_FORMAT: u32 = 3;
/// The maximum size of a pull or an entity response, which is not streamed.
const RESPONSE_BYTES: u32 = 16 << 20;

/// The database value that the parameters select. It is linearizable unless they give a read level.
pub fn database(name: String, parameters: &mut Parameters<'_>) -> Result<v1::DatabaseValue> {
    parameters.check_at_most_one(&["t", "min_t", "max_staleness_ms"])?;
    let level = (parameters.take("t", Argument::integer)?.map(Level::ExactlyT))
        .or(parameters.take("min_t", Argument::integer)?.map(Level::AtLeastT))
        .or(parameters.take("max_staleness_ms", Argument::integer)?.map(Level::MaxStalenessMs))
        .unwrap_or(Level::Linearizable(v1::LinearizableRead {}));
    let view = v1::View {
        as_of: parameters.take("as_of", Argument::time)?,
        since: parameters.take("since", Argument::time)?,
        history: parameters.take("history", Argument::boolean)?.unwrap_or_default(),
    };
    Ok(v1::DatabaseValue {
        name,
        incarnation: incarnation(parameters)?,
        view: Some(view),
        read_level: Some(v1::ReadLevel { level: Some(level) }),
        speculated: parameters.take_list("with", Argument::transaction)?,
        with_instant_ms: parameters.take("with_instant", Argument::instant)?,
        transaction: transaction(parameters)?,
        filters: parameters.take_list("filters", Argument::edn)?,
        ..v1::DatabaseValue::default()
    })
}

/// The state of the serializable transaction that the request is part of, if any.
pub fn transaction(parameters: &mut Parameters<'_>) -> Result<Option<v1::TransactionState>> {
    const HINT: &str = "set transaction to \"new\", or to its value in the previous response";
    parameters.check_at_most_one(&["transaction", "page_rows"])?;
    let token = parameters.take("transaction", |argument| match argument.form.as_str() {
        Some("new") => Ok(Bytes::new()),
        Some(text)
            if let Ok(token) = URL_SAFE_NO_PAD.decode(text)
                && !token.is_empty() =>
        {
            Ok(token.into())
        }
        _ => Err(argument.locate(invalid("transaction is not a transaction token").hint(HINT))),
    })?;
    if token.is_none() && parameters.has("writes") {
        return Err(invalid("writes needs the parameter transaction").hint(HINT).with("field", "writes"));
    }
    let writes = parameters.take_list("writes", Argument::transaction)?;
    Ok(token.map(|token| v1::TransactionState { token, writes }))
}

/// Empty for any incarnation.
pub fn incarnation(parameters: &mut Parameters<'_>) -> Result<Bytes> {
    Ok(parameters.take("incarnation", Argument::uuid)?.unwrap_or_default())
}

/// 0 for the default.
pub fn timeout_ms(parameters: &mut Parameters<'_>) -> Result<u32> {
    Ok(parameters.take("timeout_ms", Argument::integer)?.unwrap_or_default())
}

pub fn query(name: String, parameters: &mut Parameters<'_>) -> Result<v1::QueryRequest> {
    let query = parameters.take("query", Argument::edn)?.unwrap_or_default();
    let mut inputs = inputs(&query, parameters.take("inputs", Argument::items)?.unwrap_or_default())?;
    let (database, options) = (database(name, parameters)?, Some(options(parameters)?));
    for input in &mut inputs {
        if let Some(Given::Database(other)) = &mut input.input {
            other.transaction.clone_from(&database.transaction);
        }
    }
    Ok(v1::QueryRequest { database: Some(database), query, inputs, options, ..v1::QueryRequest::default() })
}

pub fn pull(name: String, parameters: &mut Parameters<'_>) -> Result<v1::PullRequest> {
    Ok(v1::PullRequest {
        database: Some(database(name, parameters)?),
        pattern: parameters.take("pattern", Argument::edn)?.unwrap_or_default(),
        entity_refs: entities(parameters)?,
        timeout_ms: timeout_ms(parameters)?,
        answer_bytes: RESPONSE_BYTES,
        entities: Vec::new(),
    })
}

pub fn entity(name: String, parameters: &mut Parameters<'_>) -> Result<v1::EntityRequest> {
    Ok(v1::EntityRequest {
        database: Some(database(name, parameters)?),
        keys: parameters.take_list("keys", key)?,
        entity_refs: entities(parameters)?,
        timeout_ms: timeout_ms(parameters)?,
        answer_bytes: RESPONSE_BYTES,
        entities: Vec::new(),
    })
}

pub fn datoms(name: String, parameters: &mut Parameters<'_>) -> Result<v1::DatomsRequest> {
    let index = parameters.take("index", Argument::choice)?.unwrap_or_default();
    let mode = match parameters.take("mode", Argument::choice)? {
        Some("seek") => v1::DatomsMode::Seek,
        Some("reverse-seek") => v1::DatomsMode::ReverseSeek,
        Some("range") if index == "avet" => v1::DatomsMode::Range,
        Some("range") => return Err(invalid("a range needs the index avet").with("field", "index")),
        _ => v1::DatomsMode::Datoms,
    };
    let is_range = mode == v1::DatomsMode::Range;
    let mut component_values = components(parameters, "components", if is_range { "avv" } else { index })?;
    if is_range && (1..3).contains(&component_values.len()) {
        component_values.resize(3, nil());
    }
    Ok(v1::DatomsRequest {
        database: Some(database(name, parameters)?),
        index: index_kind(index).into(),
        mode: mode.into(),
        component_values,
        options: Some(options(parameters)?),
        components: Vec::new(),
    })
}

pub fn index_pull(name: String, parameters: &mut Parameters<'_>) -> Result<v1::IndexPullRequest> {
    let index = parameters.take("index", Argument::choice)?.unwrap_or_default();
    Ok(v1::IndexPullRequest {
        database: Some(database(name, parameters)?),
        index: index_kind(index).into(),
        selector: parameters.take("pattern", Argument::edn)?.unwrap_or_default(),
        start_values: components(parameters, "start", index)?,
        reverse: parameters.take("reverse", Argument::boolean)?.unwrap_or_default(),
        options: Some(options(parameters)?),
        start: Vec::new(),
    })
}

pub fn log(name: String, parameters: &mut Parameters<'_>) -> Result<v1::LogRequest> {
    Ok(v1::LogRequest {
        database: Some(database(name, parameters)?),
        start: parameters.take("start", Argument::time)?,
        end: parameters.take("end", Argument::time)?,
        options: Some(options(parameters)?),
        ..v1::LogRequest::default()
    })
}

fn options(parameters: &mut Parameters<'_>) -> Result<v1::StreamOptions> {
    Ok(v1::StreamOptions {
        timeout_ms: timeout_ms(parameters)?,
        offset: parameters.take("offset", Argument::integer)?.unwrap_or_default(),
        limit: parameters.take("limit", Argument::integer)?,
        chunk_rows: parameters.take("page_rows", Argument::integer)?.unwrap_or_default(),
        resume_token: parameters.take("resume", token)?.unwrap_or_default(),
        row_format: ROW_FORMAT,
        ..v1::StreamOptions::default()
    })
}

fn token(argument: Argument<'_>) -> Result<Bytes> {
    let token = argument.form.as_str().and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    token.map(Bytes::from).ok_or_else(|| {
        let error = Error::new(Code::CursorInvalid, "resume is not a resume token");
        argument.locate(error.hint("pass the value of next from the previous page, unchanged"))
    })
}

/// The position of an input in `:in` determines whether it is a database, EDN text or a value.
fn inputs(query: &str, given: Vec<Argument<'_>>) -> Result<Vec<v1::QueryInput>> {
    let is_ambiguous =
        |argument: &Argument<'_>| argument.form.as_str().is_some() || is_object(&argument.form);
    let declared = if given.iter().any(is_ambiguous) { declared_inputs(query) } else { Vec::new() };
    let convert = |(at, argument): (usize, Argument<'_>)| {
        let input = match declared.get(at) {
            Some(Input::Source(..)) if is_object(&argument.form) => {
                Given::Database(database_input(argument)?)
            }
            Some(Input::Rules(_) | Input::Pull(..)) => Given::Edn(argument.edn()?),
            _ if argument.source.is_edn => Given::Edn(argument.written()),
            _ => Given::Value(argument.value(json::input)?),
        };
        Ok(v1::QueryInput { input: Some(input) })
    };
    given.into_iter().enumerate().map(convert).collect()
}

/// The elements of `:in` other than `$`. Empty for an invalid query, whose error the `api` layer reports.
fn declared_inputs(query: &str) -> Vec<Input> {
    let Ok(mut query) = edn::read(query).and_then(|form| parse_inputs(&form)) else { return Vec::new() };
    if let Some(main) = query.sources.iter().find(|source| source.name.as_str() == "$") {
        query.inputs.remove(main.input);
    }
    query.inputs
}

/// Whether a form is a map, other than the JSON spelling of a typed value, or is tagged as a database.
fn is_object(form: &Edn) -> bool {
    match &form.node {
        Node::Map(entries) => {
            !entries.iter().any(|(key, _)| key.as_str().is_some_and(|key| key.starts_with('#')))
        }
        Node::Tagged(tag, _) => tag.as_str() == "annals/db",
        _ => false,
    }
}

fn database_input(mut argument: Argument<'_>) -> Result<v1::DatabaseValue> {
    if let Node::Tagged(_, map) = argument.form.node {
        argument.form = *map;
    }
    let mut parameters = Parameters::within(argument, DATABASE_INPUT)?;
    let name = parameters.take("name", Argument::text)?.unwrap_or_default();
    database(name, &mut parameters)
}

fn entities(parameters: &mut Parameters<'_>) -> Result<Vec<v1::EntityRef>> {
    parameters.check_at_most_one(&["entity", "entities"])?;
    match parameters.take("entity", Argument::entity)? {
        Some(entity) => Ok(vec![entity]),
        None if parameters.has("entities") => parameters.take_list("entities", Argument::entity),
        None => Err(invalid("the parameter entity is missing")
            .hint("set entity to an id, an ident or a lookup ref, or entities to an array of them")
            .with("field", "entity")),
    }
}

fn key(argument: Argument<'_>) -> Result<String> {
    let name = argument.form.as_str().map(|text| text.strip_prefix(':').unwrap_or(text));
    if name.is_some_and(|name| !annals_edn::is_name(name)) {
        let error =
            Error::new(Code::NotAKeyword, format!("{} is not the name of an attribute", argument.field));
        return Err(argument.locate(error.hint("use a name such as book/title or book/_author")));
    }
    argument.text()
}

/// Converts index components. `roles` has a letter for each, of which `v` is an attribute's value.
fn components(parameters: &mut Parameters<'_>, name: &str, roles: &str) -> Result<Vec<v1::Value>> {
    // The values in vaet are entities.
    let mut are_values = roles.bytes().map(|role| role == b'v' && roles != "vaet");
    parameters.take_list(name, |argument| match are_values.next() {
        Some(true) => argument.value(json::attribute_value),
        _ => argument.value(json::entity),
    })
}

fn index_kind(index: &str) -> v1::IndexKind {
    match index {
        "eavt" => v1::IndexKind::Eavt,
        "aevt" => v1::IndexKind::Aevt,
        "avet" => v1::IndexKind::Avet,
        "vaet" => v1::IndexKind::Vaet,
        _ => v1::IndexKind::Unspecified,
    }
}
