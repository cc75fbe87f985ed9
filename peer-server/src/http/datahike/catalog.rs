//! The functions that create, delete and connect to the database that a configuration names.

use annals_edn::{Code, Edn, Error, Kind};
use annals_formats::uuid_text;
use annals_server::Caller;
use annals_server::front_end::Response;
use annals_wire::v1;
use annals_wire::v1::SchemaFlexibility;
use annals_wire::value::without_schema;

use super::arguments::{Arguments, Strings, expected, is_keyword, name_of, remove};
use super::call::Call;
use super::pointers::{self, Commit};
use super::transact::Transaction;
use super::views::derive;
use crate::Result;
use crate::api::Api;

/// The arguments of `create-database`.
struct Creation {
    request: v1::CreateDatabaseRequest,
    /// The `:initial-tx`.
    transactions: Vec<Transaction>,
    /// The response.
    config: Edn,
}

/// `create-database`
pub async fn create(mut call: Call) -> Result<Response> {
    let Creation { request, transactions, config } = call.arguments(Creation::read).await?;
    let (api, caller, name) = (call.api(), &call.caller, request.name.clone());
    api.create_database(caller, request).await?;
    for transaction in transactions {
        let Err(error) = transaction.commit(api, caller, &name, false).await else { continue };
        // Otherwise the corrected call would find that the database exists.
        if matches!(error.kind(), Kind::Incorrect | Kind::Conflict) {
            delete_if_exists(api, caller, name).await?;
        }
        return Err(error);
    }
    Ok(call.format.respond(&config))
}

/// `delete-database`
pub async fn delete(mut call: Call) -> Result<Response> {
    let name = call.arguments(configured_name).await?;
    delete_if_exists(call.api(), &call.caller, name).await?;
    Ok(call.format.respond(&Edn::nil()))
}

/// `database-exists?`
pub async fn exists(mut call: Call) -> Result<Response> {
    let database = pointers::current(&call.arguments(configured_name).await?);
    let exists = is_found(call.api().describe(&call.caller, &database).await)?;
    Ok(call.format.respond(&Edn::bool(exists)))
}

/// `connect`
pub async fn connect(mut call: Call) -> Result<Response> {
    let name =
        call.arguments(|arguments| configured_name(arguments).inspect(|_| skip_options(arguments))).await?;
    call.api().describe(&call.caller, &pointers::current(&name)).await?;
    Ok(call.format.respond(&pointers::connection(&name)))
}

/// `release`
pub async fn release(call: Call) -> Result<Response> {
    derive(call, |arguments| {
        pointers::connected(&arguments.take("a connection")?)?;
        skip_options(arguments);
        Ok(Edn::nil())
    })
    .await
}

/// `db`
pub async fn db(mut call: Call) -> Result<Response> {
    let name = call.arguments(|arguments| pointers::connected(&arguments.take("a connection")?)).await?;
    let current = call.api().describe(&call.caller, &pointers::current(&name)).await?;
    Ok(call.format.respond(&Commit::new(&name, &current.incarnation, current.t).form(current.max_entity)))
}

impl Creation {
    fn read(arguments: &mut Arguments) -> Result<Creation> {
        let (mut config, strings) = configuration(arguments)?;
        let name = name_in(&config)?.unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        let flexibility = match remove(&mut config, "schema-flexibility").as_ref().map(name_of) {
            None | Some(Some("write")) => SchemaFlexibility::Write,
            Some(Some("read")) => SchemaFlexibility::Read,
            Some(_) => {
                return Err(Error::new(Code::InvalidArgument, ":schema-flexibility must be :read or :write"));
            }
        };
        let keep_history = match remove(&mut config, "keep-history?") {
            Some(form) => form.as_bool().ok_or_else(|| expected("a boolean as :keep-history?", &form))?,
            None => true,
        };
        let initial = remove(&mut config, "initial-tx").unwrap_or_else(Edn::nil);
        let options =
            v1::DatabaseOptions { schema_flexibility: flexibility.into(), keep_history: Some(keep_history) };
        Ok(Creation {
            transactions: Transaction::initial(initial, strings)?,
            config: created(config, &name, options),
            request: v1::CreateDatabaseRequest { name, options: Some(options), ..Default::default() },
        })
    }
}

/// The caller's configuration, completed with the name and the defaults. It can contain the caller's token, which the
/// client needs in order to connect with it, so it must never be logged.
fn created(mut given: Edn, name: &str, options: v1::DatabaseOptions) -> Edn {
    let store = remove(&mut given, "store").unwrap_or_else(Edn::nil);
    let is_read = options.schema_flexibility() == SchemaFlexibility::Read;
    let entries = vec![
        ("store", with_entries(store, vec![("id", pointers::id_of(name))])),
        ("branch", Edn::keyword("db")),
        ("schema-flexibility", Edn::keyword(if is_read { "read" } else { "write" })),
        ("keep-history?", Edn::bool(options.keep_history())),
        ("attribute-refs?", remove(&mut given, "attribute-refs?").unwrap_or_else(|| Edn::bool(false))),
        ("remote-peer", remove(&mut given, "remote-peer").unwrap_or_else(Edn::nil)),
    ];
    let mut config = with_entries(given, entries);
    without_schema(&mut config);
    config
}

/// A map with these entries added or replaced.
fn with_entries(map: Edn, entries: Vec<(&str, Edn)>) -> Edn {
    let mut all = map.as_map().unwrap_or_default().to_vec();
    all.retain(|(key, _)| !entries.iter().any(|(name, _)| is_keyword(key, name)));
    all.extend(entries.into_iter().map(|(name, value)| (Edn::keyword(name), value)));
    Edn::map(all)
}

/// The first argument as a map.
fn configuration(arguments: &mut Arguments) -> Result<(Edn, Strings)> {
    let given = arguments.take("a configuration")?;
    let (config, strings) = arguments.strings.or_edn(given, "configuration")?;
    config.as_map().ok_or_else(|| expected("a configuration map", &config))?;
    config.get("branch").map_or(Ok(()), pointers::check_branch)?;
    Ok((config, strings))
}

fn configured_name(arguments: &mut Arguments) -> Result<String> {
    name_in(&configuration(arguments)?.0)?.ok_or_else(|| {
        Error::new(Code::InvalidArgument, "the configuration does not name a database")
            .hint("add {:store {:id \"NAME\"}}, or pass the result of create-database")
    })
}

/// The name of the database. Older configurations identify a file store by its path alone, which is never opened.
fn name_in(config: &Edn) -> Result<Option<String>> {
    let entry = |key: &str| config.get("store")?.get(key).filter(|value| !value.is_nil());
    if let Some(id) = entry("id") {
        return pointers::name_of_id(id).map(Some);
    }
    Ok(entry("path").and_then(Edn::as_str).map(|path| {
        let mut bits = [0; 16];
        blake3::Hasher::new().update(path.as_bytes()).finalize_xof().fill(&mut bits);
        uuid_text(u128::from_be_bytes(bits))
    }))
}

/// The options of `connect` and `release` concern state that Annals does not keep.
fn skip_options(arguments: &mut Arguments) {
    arguments.take_rest();
}

async fn delete_if_exists(api: &Api, caller: &Caller, name: String) -> Result<()> {
    let request = v1::DeleteDatabaseRequest { name, timeout_ms: 0 };
    is_found(api.delete_database(caller, request).await).map(drop)
}

fn is_found<T>(outcome: Result<T>) -> Result<bool> {
    match outcome {
        Err(error) if error.code() == Code::DbNotFound => Ok(false),
        outcome => outcome.map(|_| true),
    }
}
