//! Serves the catalog of databases, and the description of the caller.

use annals_edn::{Edn, read_one};
use annals_server::front_end::{Exchange, Response};
use annals_wire::v1;
use annals_wire::v1::{AccessRole, SchemaFlexibility};
use http::StatusCode;

use super::request::argument::Argument;
use super::request::messages::timeout_ms;
use super::request::routing::Target;
use super::request::{Translated, translated};
use super::response::format::Syntax;
use super::response::{Basis, or_nil, text_or_nil, uuid};
use crate::Result;
use crate::api::Api;

pub(super) async fn list(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Translated { request: timeout_ms, format, .. } =
        translated(&mut exchange, target.operation, timeout_ms).await?;
    let listed = api.list_databases_synced(exchange.caller()?, timeout_ms).await?;
    let databases = listed.databases.iter().map(|info| format.syntax.object(fields(info))).collect();
    Ok(format.document(&[("databases", Edn::vector(databases))]))
}

pub(super) async fn describe(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database, .. } = target;
    let Translated { request: timeout_ms, format, .. } =
        translated(&mut exchange, operation, timeout_ms).await?;
    let caller = exchange.caller()?;
    api.sync(caller, v1::SyncRequest { database: database.clone(), t: None, timeout_ms }).await?;
    let info = api.basis(caller, &v1::BasisRequest { database })?.database.unwrap_or_default();
    Ok(Basis::new(info.t, &info.incarnation, 0).apply(format.document(&fields(&info))))
}

pub(super) async fn create(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database: name, .. } = target;
    let Translated { request, format, .. } = translated(&mut exchange, operation, move |parameters| {
        let flexibility = match parameters.take("schema_flexibility", Argument::choice)? {
            Some("read") => SchemaFlexibility::Read,
            _ => SchemaFlexibility::Write,
        };
        let keep_history = parameters.take("keep_history", Argument::boolean)?;
        let options = Some(v1::DatabaseOptions { schema_flexibility: flexibility.into(), keep_history });
        Ok(v1::CreateDatabaseRequest {
            name,
            options,
            timeout_ms: timeout_ms(parameters)?,
            if_not_exists: true,
        })
    })
    .await?;
    let outcome = api.create_database(exchange.caller()?, request).await?;
    let mut fields = fields(&outcome.database.unwrap_or_default());
    fields.push(("created", Edn::bool(outcome.created)));
    let mut response = format.document(&fields);
    *response.status_mut() = if outcome.created { StatusCode::CREATED } else { StatusCode::OK };
    Ok(response)
}

pub(super) async fn delete(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Target { operation, database: name, .. } = target;
    let Translated { request: timeout_ms, format, .. } =
        translated(&mut exchange, operation, timeout_ms).await?;
    let request = v1::DeleteDatabaseRequest { name: name.clone(), timeout_ms };
    let deleted = api.delete_database(exchange.caller()?, request).await?;
    Ok(format.document(&[("name", Edn::string(name)), ("incarnation", uuid(&deleted.incarnation))]))
}

pub(super) async fn who_am_i(api: &Api, mut exchange: Exchange, target: Target) -> Result<Response> {
    let Translated { format, .. } = translated(&mut exchange, target.operation, |_| Ok(())).await?;
    let v1::WhoAmIResponse { principal, credential, expires_ms, claims, grants } =
        api.who_am_i(exchange.caller()?);
    let claim = |claim: v1::Claim| Ok((Edn::string(claim.name), read_one(&claim.edn)?));
    Ok(format.document(&[
        ("principal", Edn::string(principal)),
        ("credential", Edn::string(credential)),
        ("expires", or_nil((expires_ms != 0).then(|| Edn::instant(expires_ms)))),
        ("claims", Edn::map(claims.into_iter().map(claim).collect::<Result<_>>()?)),
        ("grants", Edn::vector(grants.into_iter().map(|one| grant(format.syntax, one)).collect())),
    ]))
}

fn fields(info: &v1::DatabaseInfo) -> Vec<(&'static str, Edn)> {
    let options = info.options.unwrap_or_default();
    let flexibility = if options.schema_flexibility() == SchemaFlexibility::Read { "read" } else { "write" };
    let mut fields = vec![("name", Edn::string(info.name.as_str()))];
    fields.extend(Basis::new(info.t, &info.incarnation, 0).fields());
    fields.push(("schema_flexibility", Edn::keyword(flexibility)));
    fields.push(("keep_history", Edn::bool(options.keep_history.unwrap_or(true))));
    fields
}

fn grant(syntax: Syntax, grant: v1::Grant) -> Edn {
    let strings = |texts: Vec<String>| Edn::vector(texts.into_iter().map(Edn::string).collect());
    let role = match grant.role() {
        AccessRole::Reader => Edn::keyword("reader"),
        AccessRole::Writer => Edn::keyword("writer"),
        AccessRole::Admin => Edn::keyword("admin"),
        AccessRole::Unspecified => Edn::keyword("none"),
    };
    let policy = grant.policy.map(|policy| {
        syntax.object([
            ("read", text_or_nil(&policy.read)),
            ("write", text_or_nil(&policy.write)),
            ("functions", strings(policy.functions)),
        ])
    });
    syntax.object([
        ("name", text_or_nil(&grant.name)),
        ("role", role),
        ("databases", strings(grant.databases)),
        ("policy", or_nil(policy)),
    ])
}
