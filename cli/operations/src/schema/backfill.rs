//! Gives a composite to the entities that existed before it.
//!
//! Any assertion of a member recomputes the composite. A compare-and-swap to the same value does that without undoing a
//! concurrent update, and that update has then computed the composite itself.

use annals_client::Client;
use annals_edn::{Code, Edn, Error};
use annals_wire::v1::{DatomsMode, IndexKind};

use super::definition::{Definition, MEMBERS};
use crate::export::reader::Reader;
use crate::failure::prefixed;

/// The maximum number of entities that are examined at a time.
const PAGE: i64 = 5000;
/// The size from which the rest of a page is left to the next transaction.
const MAX_TRANSACTION_BYTES: usize = 1 << 20;

/// Whether an entity has a member of `composite`, but not the composite.
///
/// # Errors
/// A query fails.
pub async fn is_needed(reader: &Reader<'_>, composite: &Definition) -> Result<bool, Error> {
    for member in composite.items(MEMBERS) {
        let query = format!("[:find ?e :where [?e {member}] (not [?e {}]) :limit 1]", composite.ident);
        if !reader.rows(&query, &[]).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Backfills `composite`, and calls `counted` with the number of entities of each transaction.
///
/// # Errors
/// A request fails, or a constraint rejects an entity.
pub async fn run(
    client: &Client,
    database: &str,
    composite: &Definition,
    counted: impl Fn(u64),
) -> Result<(), Error> {
    let reader = Reader::latest(client, database);
    for member in composite.items(MEMBERS) {
        let query =
            format!("[:find ?e ?v :in $ [?e ...] :where [?e {member} ?v] (not [?e {}])]", composite.ident);
        let mut start = 0;
        loop {
            let entities = page(client, database, member, start).await?;
            let Some(last) = entities.last().and_then(Edn::as_long) else { break };
            let entities = [Edn::vector(entities).to_string()];
            while let Some((tx_data, count)) = transaction(member, &reader.rows(&query, &entities).await?) {
                match client.transact(database, &tx_data).await {
                    Err(error) if error.code() == Code::CasFailed => {
                        client.sync(database, None, annals_client::DEFAULT_TIMEOUT).await?;
                    }
                    Err(error)
                        if matches!(
                            error.code(),
                            Code::AttrPred | Code::EntityPred | Code::EntityAttr | Code::ReferenceNotFound
                        ) =>
                    {
                        let hint = "correct the entity, or first apply a file that removes this constraint";
                        return Err(
                            prefixed(format_args!("the backfill of {}", composite.ident), &error).hint(hint)
                        );
                    }
                    committed => committed.map(|_| counted(count))?,
                }
            }
            start = last + 1;
        }
    }
    Ok(())
}

/// The next entities with the attribute `member`, from the id `start` on.
async fn page(client: &Client, database: &str, member: &Edn, start: i64) -> Result<Vec<Edn>, Error> {
    let mut read = annals_client::Read::default();
    read.options.limit = Some(PAGE);
    let components = [member.to_string(), start.to_string()];
    let mut datoms = client.datoms(database, IndexKind::Aevt, DatomsMode::Seek, &components, &read).await?;
    let mut entities = Vec::new();
    while let Some(mut datom) = datoms.next().await? {
        if datom[1] == *member {
            entities.push(datom.swap_remove(0));
        }
    }
    Ok(entities)
}

/// The transaction for the first of `rows`, and their number.
fn transaction(member: &Edn, rows: &[Vec<Edn>]) -> Option<(String, u64)> {
    let (mut tx_data, mut count) = (String::from("["), 0);
    for row in rows {
        if tx_data.len() < MAX_TRANSACTION_BYTES {
            tx_data.push_str(&format!("[:db/cas {0} {member} {1} {1}]", row[0], row[1]));
            count += 1;
        }
    }
    (count > 0).then(|| (tx_data + "]", count))
}
