//! Registers a function.

use annalsdb::{Db, Edn};

async fn fragment(db: Db) -> Result<(), Box<dyn std::error::Error>> {
    annalsdb::register_function("app/initial", 1, |args| {
        let name = args[0].as_str().ok_or("a string was expected")?;
        Ok::<_, &str>(Edn::string(name.chars().take(1).collect::<String>()))
    })?;
    let initials =
        db.query("[:find [?i ...] :where [_ :note/text ?text] [(app/initial ?text) ?i]]", &[]).await?;
    Ok(())
}
