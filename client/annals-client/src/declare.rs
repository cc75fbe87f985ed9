//! Declares the attributes that an application needs, without undoing later schema changes.

use annals_edn::{Edn, read_one};

use crate::{Client, Result};

impl Client {
    /// Installs the attributes and enums of `definitions`, an EDN vector of maps, unless their current or former names
    /// exist. Unlike a transaction of these maps, this is safe to call at every start.
    ///
    /// # Errors
    /// `INVALID_ALTER_ATTRIBUTE` if an attribute does not behave as it is declared, and those of [`Client::transact`].
    pub async fn declare(&self, database: &str, definitions: &str) -> Result<()> {
        let form = read_one(definitions)?;
        let maps = form.as_seq().unwrap_or(std::slice::from_ref(&form));
        // The members of a composite must be installed before it.
        let (composites, others): (Vec<&Edn>, _) =
            maps.iter().partition(|map| map.get("db/tupleAttrs").is_some());
        for maps in [others, composites].into_iter().filter(|maps| !maps.is_empty()) {
            let operations: String = maps.iter().map(|map| format!("[:db/declare {map}]")).collect();
            self.transact(database, &format!("[{operations}]")).await.map_err(crate::Error::without_span)?;
        }
        Ok(())
    }
}
