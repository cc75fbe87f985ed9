//! Keeps all users in a local directory, and signs one up whether or not a server is reachable.

use std::io::Write;
use std::time::Duration;

use annals_client::{Client, Profile};
use annals_replica_native::{Options, Replica};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::new(&Profile::find(None)?)?;
    let replica = Replica::open(&client, "shop", "shop-replica", &Options::default())?;
    let users = replica.scope("[:find ?user :where [?user :user/email]]", &[], None)?;
    // Only the first run needs a server for this.
    users.loaded().await?;

    let pending = replica.transact(r#"[{:user/email "fay@example.com" :user/name "Fay"}]"#)?;
    let names = replica.query("[:find [?name ...] :where [_ :user/name ?name]]", &[])?;
    writeln!(std::io::stdout(), "{} (pending: {})", names.answer(), names.pending)?;

    match tokio::time::timeout(Duration::from_secs(2), pending.outcome()).await {
        Ok(outcome) => writeln!(std::io::stdout(), "committed at t {}", outcome?.t)?,
        Err(_) => writeln!(std::io::stdout(), "queued for the next run")?,
    }
    Ok(())
}
