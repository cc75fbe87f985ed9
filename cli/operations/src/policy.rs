//! Whether the caller sees only a part of a database.

use annals_client::Client;
use annals_server::auth::widening::covers;

/// True if a row-level policy restricts what the caller reads in `database`. A grant without one lifts it.
pub async fn has_policy(client: &Client, database: &str) -> bool {
    let mut grants = client.who_am_i().await.map(|caller| caller.grants).unwrap_or_default();
    grants.retain(|grant| covers(grant, database));
    !grants.is_empty() && grants.iter().all(|grant| grant.policy.is_some())
}
