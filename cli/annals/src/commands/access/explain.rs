//! `annals access whoami` and `check`: describe the rights of a principal.

use std::path::Path;

use annals_client::{Client, Code, Error};
use annals_formats::instant_text;
use annals_operations::access::{Grant, role_name};
use annals_operations::failure::Failure;
use annals_operations::formats::to_json;
use annals_operations::forms::Input;
use annals_wire::error_location::FIELD;
use annals_wire::v1;
use serde_json::{Value, json};

use super::listing::{claims, rights, time};
use crate::args::{CheckArguments, StatusFormat};
use crate::inputs::check_entity;
use crate::output::line;

pub async fn whoami(client: &Client, format: StatusFormat) -> Result<(), Failure> {
    let me = client.who_am_i().await?;
    if format == StatusFormat::Json {
        return Ok(line(format_args!(
            r#"{{"principal":{},"credential":{},"expires":{},"claims":{},"grants":{}}}"#,
            json!(me.principal),
            json!(me.credential),
            to_json(&time(me.expires_ms)),
            to_json(&claims(&me.claims)),
            json!(grants_as_json(me.grants)),
        ))?);
    }
    field("principal", &me.principal)?;
    field("credential", &me.credential)?;
    if me.expires_ms != 0 {
        field("expires", &instant_text(me.expires_ms))?;
    }
    if !me.claims.is_empty() {
        field("claims", &claims(&me.claims).to_string())?;
    }
    Ok(print_grants(&me.grants)?)
}

pub async fn check(client: &Client, arguments: CheckArguments) -> Result<(), Failure> {
    let CheckArguments { principal, database, claim, entity, transact, format } = arguments;
    entity.iter().try_for_each(|text| check_entity(text))?;
    let tx_data = transact.as_deref().map(transaction).transpose()?.unwrap_or_default();
    let request = v1::CheckAccessRequest { principal, claims: claim, database, entities: entity, tx_data };
    let checked = client.check_access(&request).await.map_err(|error| locate(error, &request))?;
    match format {
        StatusFormat::Json => line(checked_as_json(checked))?,
        StatusFormat::Text => print_checked(&checked)?,
    }
    Ok(())
}

/// Shows an error in the text of the field that it refers to.
fn locate(error: Error, request: &v1::CheckAccessRequest) -> Failure {
    let field = error.detail(FIELD).unwrap_or("");
    let entity = field.strip_prefix("entities[").and_then(|at| at.strip_suffix(']')?.parse::<usize>().ok());
    let text =
        entity.and_then(|at| request.entities.get(at)).or((field == "tx_data").then_some(&request.tx_data));
    Failure::in_source(error, text.map_or("", String::as_str))
}

/// The only transaction in `file`.
fn transaction(file: &Path) -> Result<String, Failure> {
    let [text] = <[String; 1]>::try_from(Input::open(file)?.texts()?).map_err(|texts| {
        let message = format!("{} contains {} transactions, not one", file.display(), texts.len());
        Error::new(Code::InvalidArgument, message).hint("put the transaction data into one vector")
    })?;
    Ok(text)
}

fn print_checked(checked: &v1::CheckAccessResponse) -> std::io::Result<()> {
    field("role", role_name(checked.role()).unwrap_or("none"))?;
    print_grants(&checked.grants)?;
    for note in &checked.notes {
        note.strip_prefix("warning: ")
            .map_or_else(|| field("note", note), |warning| field("warning", warning))?;
    }
    for fact in &checked.facts {
        field(if fact.visible { "visible" } else { "hidden" }, &format!("{}  {}", fact.fact, fact.reason))?;
    }
    match &checked.transaction {
        Some(transaction) if transaction.allowed => field("transaction", "allowed"),
        Some(transaction) => field("transaction", &format!("denied: {}", transaction.reason)),
        None => Ok(()),
    }
}

fn checked_as_json(checked: v1::CheckAccessResponse) -> Value {
    let fact =
        |fact: &v1::CheckedFact| json!({"fact": fact.fact, "visible": fact.visible, "reason": fact.reason});
    let (role, transaction) = (role_name(checked.role()), checked.transaction);
    json!({
        "role": role,
        "grants": grants_as_json(checked.grants),
        "notes": checked.notes,
        "facts": checked.facts.iter().map(fact).collect::<Value>(),
        "transaction": transaction.map(|checked| json!({"allowed": checked.allowed, "reason": checked.reason})),
    })
}

fn print_grants(grants: &[v1::Grant]) -> std::io::Result<()> {
    if grants.is_empty() {
        return field("grant", "none");
    }
    grants.iter().try_for_each(|grant| {
        let source = if grant.name.is_empty() { "from the credential" } else { &grant.name };
        field("grant", &format!("{} ({source})", rights(grant)))
    })
}

fn grants_as_json(grants: Vec<v1::Grant>) -> Vec<Grant> {
    grants.into_iter().map(Grant::from).collect()
}

fn field(name: &str, value: &str) -> std::io::Result<()> {
    line(format!("{name:12} {value}").trim_end())
}
