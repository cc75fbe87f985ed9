//! Turns off the foreign keys that an earlier import has left on empty attributes, because rows arrive in any order.
//!
//! The *suspension* is a transaction with a known id, so a resumed run reads from the log what it must restore.

use std::collections::HashSet;

use annals_client::{DEFAULT_TIMEOUT, TxId};
use annals_edn::{Edn, Error, Keyword};

use super::TIMEOUT;
use crate::export::constraints::{self, ALWAYS, CHECKED, Constraint, ON_DELETE, TARGET};
use crate::export::idents::resolve;
use crate::export::reader::Reader;
use crate::history::log::{Datom, Log, at};

/// The specs that an import defines for key columns have this in their names. Other specs stay on.
const KEY_CHECK: &str = "-check";

/// Retracts the rules of the foreign keys on `attributes` in the transaction `id`, unless that is committed.
pub async fn suspend(reader: &Reader<'_>, attributes: &[Keyword], id: TxId) -> Result<(), Error> {
    let (client, database) = (reader.client, reader.database);
    if client.transaction_status(database, id).await?.is_some() {
        return Ok(());
    }
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let entities = HashSet::<i64>::from_iter(resolve(reader, attributes).await?.iter().map(|it| it.entity));
    let is_imported = |value: &Edn| {
        value.as_long().is_some_and(|it| entities.contains(&it))
            || value.as_keyword().is_some_and(|it| attributes.contains(it))
    };
    let (key_checks, mut forms) = (key_checks(reader).await?, Vec::new());
    for Constraint { entity, attribute, values } in constraints::read(reader).await? {
        let is_suspended = |value: &&Edn| match attribute.as_str() {
            TARGET | ON_DELETE => entities.contains(&entity),
            ALWAYS => key_checks.contains(&entity) && is_imported(value),
            _ => false,
        };
        forms.extend(
            values.iter().filter(is_suspended).map(|it| format!("[:db/retract {entity} {attribute} {it}]")),
        );
    }
    if !forms.is_empty() {
        let tx_data = format!("[{}]", forms.concat());
        client.transact_as(database, &tx_data, id, TIMEOUT).await.map_err(Error::without_span)?;
    }
    Ok(())
}

/// Adds the rules of `suspension` that have not been replaced in the transaction `id`, unless that is committed. Returns the
/// number of its datoms.
pub async fn restore(reader: &Reader<'_>, suspension: TxId, id: TxId) -> Result<u64, Error> {
    let (client, database) = (reader.client, reader.database);
    let Some(t) = client.transaction_status(database, suspension).await? else { return Ok(0) };
    if client.transaction_status(database, id).await?.is_some() {
        return Ok(0);
    }
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let stated = HashSet::<_>::from_iter(
        constraints::read(reader).await?.into_iter().map(|it| (it.entity, it.attribute)),
    );
    let t = t.cast_signed();
    let logged = Log::open(reader, Some(at(t)), Some(at(t + 1))).await?.next().await?;
    let retracted = logged.iter().flat_map(|it| &it.datoms).filter(|datom| !datom.added);
    let off =
        retracted.filter(|datom| datom.a.as_str() == ALWAYS || !stated.contains(&(datom.e, datom.a.clone())));
    let forms = String::from_iter(off.map(|Datom { e, a, v, .. }| format!("[:db/add {e} {a} {v}]")));
    // As when they were first added, the checks of key columns tolerate imported rows with orphan keys.
    let tx_data = format!("[{forms}{CHECKED}]");
    let report = client.transact_as(database, &tx_data, id, TIMEOUT).await.map_err(|error| {
        error.without_span().hint(format!(
            "the rows are imported, but the foreign keys that t {t} turned off are still off; correct the data, and run the \
             command again"
        ))
    })?;
    Ok(report.datom_count)
}

/// The entities of the specs that check key columns.
async fn key_checks(reader: &Reader<'_>) -> Result<HashSet<i64>, Error> {
    let idents = reader.rows("[:find ?e ?ident :where [?e :db/ident ?ident]]", &[]).await?;
    let checks =
        idents.iter().filter(|row| row[1].as_keyword().is_some_and(|it| it.name().contains(KEY_CHECK)));
    Ok(checks.filter_map(|row| row[0].as_long()).collect())
}
