//! Watches the names of all users, and signs one up on the same stream.

use std::io::Write;

use annals_client::{Client, LiveOptions, Profile};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::new(&Profile::find(None)?)?;
    let session = client.live("shop", LiveOptions::default());
    let mut names = session.subscribe("[:find [?name ...] :where [_ :user/name ?name]]", &[]);
    let first = names.next().await?;
    writeln!(std::io::stdout(), "t {}: {}", first.t, first.result.answer())?;

    session.transact(r#"[{:user/email "eve@example.com" :user/name "Eve"}]"#).await?;
    loop {
        let snapshot = names.next().await?;
        if let Some(error) = snapshot.error {
            writeln!(std::io::stderr(), "t {}: {error}", snapshot.t)?;
        }
        for row in snapshot.change.added {
            writeln!(std::io::stdout(), "t {}: welcome, {}", snapshot.t, row[0])?;
        }
    }
}
