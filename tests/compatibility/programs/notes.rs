//! Adds a note and lists all notes. The argument is a directory, the URL of a store, `cluster:` or `peer:`.

use std::io::Write;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = annalsdb::connect(&std::env::args().nth(1).unwrap_or("data".into())).await?;
    client.create_database("notes", Default::default(), true).await?;
    let schema = "[{:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
    client.declare("notes", schema).await?;
    client.transact("notes", r#"[{:note/text "Hello"}]"#).await?;
    let db = client.db("notes").await?;
    let notes = db.query("[:find [(pull ?note [:note/text]) ...] :where [?note :note/text]]", &[]).await?;
    Ok(writeln!(std::io::stdout(), "{notes}")?)
}
