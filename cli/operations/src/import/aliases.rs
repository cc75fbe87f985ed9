//! Restores the former names that an export lists, on which its functions and the policies of its users may depend.
//!
//! A name becomes a former name only by a rename, so the entity is given the alias in one transaction and its ident
//! again in the next. Both have derived ids, which let a later run complete an interrupted pair. An alias that already
//! resolves is never taken from its entity.

use annals_client::{Client, DEFAULT_TIMEOUT, Edn};
use annals_edn::{Code, Error, Keyword};
use annals_files::plan::ALIAS;
use annals_files::schema::Spelling;
use annals_files::{Format, Type};

use super::file::{ImportFile, id_of_parts};
use super::plan::map_in;
use crate::export::idents::resolve;
use crate::export::reader::Reader;
use crate::report::note;

/// A former name of the entity `ident`.
pub struct Alias {
    name: Keyword,
    ident: Keyword,
}

/// The aliases that `file` states.
///
/// # Errors
/// `INVALID_ARGUMENT` for a record with an alias that does not consist of it and an ident.
pub fn read(file: &ImportFile) -> Result<Vec<Alias>, Error> {
    let (mut aliases, mut records) = (Vec::new(), file.source.records());
    let count = if file.source.holds(ALIAS) { file.len() } else { 0 };
    for at in
        (0..count).filter(|at| file.source.format == Format::Csv || file.source.piece(*at).contains(ALIAS))
    {
        let form = match file.source.format {
            Format::Edn => map_in(file.source.piece(at)).ok().flatten(),
            _ => records.read(at).ok().flatten().map(|record| {
                let name = |datum| Type::Keyword.read(datum, Spelling::default()).unwrap_or_else(Edn::nil);
                Edn::map(record.iter().map(|(key, datum)| (Edn::keyword(&**key), name(datum))).collect())
            }),
        };
        let Some(form) = form.filter(|form| form.get(ALIAS).is_some()) else { continue };
        let name = |key| form.get(key).and_then(Edn::as_keyword).cloned();
        let (Some(name), Some(ident), Some([_, _])) = (name(ALIAS), name("db/ident"), form.as_map()) else {
            let message = format!("{}:{}: the alias is not valid", file.path.display(), file.source.line(at));
            return Err(Error::new(Code::InvalidArgument, message).hint(format!(
                "such a record has only db/ident, the current name, and {ALIAS}, a former one"
            )));
        };
        aliases.push(Alias { name, ident });
    }
    Ok(aliases)
}

/// Makes `alias` resolve. An attribute must be declared already; any other entity is created if necessary.
///
/// # Errors
/// A request fails.
pub async fn restore(client: &Client, database: &str, alias: &Alias) -> Result<(), Error> {
    let Alias { name, ident } = alias;
    let found = resolve(&Reader::latest(client, database), &[name.clone(), ident.clone()]).await?;
    let current =
        |wanted: &Keyword| found.iter().find(|found| found.name == *wanted).map(|found| &found.current);
    let [begun, ended] = ["begun", "ended"].map(|step| {
        id_of_parts(
            &["annals import alias", database, name.as_str(), ident.as_str(), step].map(str::as_bytes),
        )
    });
    let is_begun = client.transaction_status(database, begun).await?.is_some();
    let restored = match (current(name), current(ident)) {
        (None, target) if !is_begun => {
            let id = target.map(|target| format!(":db/id {target} ")).unwrap_or_default();
            client
                .transact_as(database, &format!("[{{{id}:db/ident {name}}}]"), begun, DEFAULT_TIMEOUT)
                .await?;
            target.unwrap_or(ident)
        }
        (Some(holder), _)
            if holder == name && is_begun && client.transaction_status(database, ended).await?.is_none() =>
        {
            ident
        }
        (holder, target) => {
            if holder != target {
                note(format_args!(
                    "warning: {name}, a former name of {ident}, names another entity in this database"
                ));
            }
            return Ok(());
        }
    };
    let rename = format!("[{{:db/id {name} :db/ident {restored}}}]");
    client.transact_as(database, &rename, ended, DEFAULT_TIMEOUT).await.map(drop)
}
