//! The sample databases, loaded through the ordinary client path.

use std::time::Duration;

use annals_client::{Client, Error, TxId};
use annals_edn::read_all;
use annals_wire::v1;

/// The name of the sample database.
pub const NAME: &str = "sample";
const SCHEMA: &str = include_str!("../../../sample/schema.edn");
const COUNTRIES: &str = include_str!("../../../sample/countries.edn");
const CATALOGUE: &str = include_str!("../../../sample/catalogue.edn");
/// The name of the sample that has a history.
const SHOP: &str = "sample-shop";
const SHOP_HISTORY: &str = include_str!("../../../sample/shop.edn");
const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates and loads the sample databases. This is idempotent: the transactions of the first have fixed ids, and the
/// second is loaded only if it is empty.
pub async fn load(client: &Client) -> Result<(), Error> {
    client.create_database(NAME, v1::DatabaseOptions::default(), true).await?;
    client.transact_as(NAME, SCHEMA.trim_start(), id(b"sample schema 1"), TIMEOUT).await?;
    client.transact_as(NAME, &format!("[{COUNTRIES}]"), id(b"sample countries 1"), TIMEOUT).await?;
    client.transact_as(NAME, &format!("[{CATALOGUE}]"), id(b"sample catalogue 1"), TIMEOUT).await?;
    load_shop(client).await
}

/// Its transactions are backdated, which only an empty database accepts.
async fn load_shop(client: &Client) -> Result<(), Error> {
    if client.create_database(SHOP, v1::DatabaseOptions::default(), true).await?.t > 0 {
        return Ok(());
    }
    for (data, t) in read_all(SHOP_HISTORY)?.iter().zip(1..) {
        client.transact_as(SHOP, &data.to_string(), id(format!("{SHOP} {t}").as_bytes()), TIMEOUT).await?;
    }
    Ok(())
}

fn id(of: &[u8]) -> TxId {
    let mut digest = [0; 16];
    digest.copy_from_slice(&blake3::hash(of).as_bytes()[..16]);
    TxId::of_digest(digest)
}
