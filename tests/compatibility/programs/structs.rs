//! Reads a pull into a struct.

use annals_client::{Db, Edn, from_edn};

async fn fragment(db: Db, id: Edn) -> Result<(), Box<dyn std::error::Error>> {
    #[derive(serde::Deserialize)]
    struct User {
        name: String,
        bio: Option<String>,
        #[serde(default, rename = "user/_manager")]
        reports: Vec<User>,
    }

    let user: User = from_edn(&db.pull("[:user/name :user/bio {:user/_manager 1}]", &id).await?)?;

    Ok(())
}
