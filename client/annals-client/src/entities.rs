//! Reading entities by index or by identifier, and database statistics.

use annals_wire::v1;
use annals_wire::value::to_edn;

use crate::client::{Client, MESSAGE_BYTES, Read, millis, options_of, queries, timeout_of};
use crate::results::{Results, Source};
use crate::session_basis::position;
use crate::{Edn, Result};

/// A scan along one attribute: the pattern to pull and the starting point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Walk {
    /// AVET returns entities in value order. AEVT returns the targets of a cardinality-many reference attribute.
    pub index: v1::IndexKind,
    /// The pull pattern, in EDN.
    pub selector: String,
    /// The attribute, optionally followed by the first value or entity (inclusive), in EDN.
    pub start: Vec<String>,
    /// Whether to scan in descending order.
    pub reverse: bool,
}

impl Client {
    /// Pulls a pattern for each entity along an index, and returns rows with one column. The offset and limit in
    /// `read.options` apply in the direction of the scan.
    ///
    /// # Errors
    /// `INVALID_PULL`, `ATTRIBUTE_NOT_INDEXED`, `INVALID_VIEW`, and the errors of [`Client::query`].
    pub async fn index_pull(&self, database: &str, walk: &Walk, read: &Read) -> Result<Results> {
        let floor = self.floor_of(database, read);
        let request = v1::IndexPullRequest {
            database: Some(self.value(database, read)),
            index: walk.index.into(),
            selector: walk.selector.clone(),
            start: walk.start.clone(),
            reverse: walk.reverse,
            options: Some(options_of(read)),
            ..v1::IndexPullRequest::default()
        };
        Results::open(self.clone(), database, Source::IndexPull(request), floor).await
    }

    /// Returns a map for each of `entities`, which are EDN strings, or nil for a lookup ref that finds nothing. The map
    /// has all attributes, including components, or only those in `keys`. Keys are EDN keywords, and `:p/_friend`
    /// selects incoming references. Unlike [`Db::entity`](crate::Db::entity), it returns `{:db/id …}` for any id.
    ///
    /// # Errors
    /// `INVALID_VIEW` for a history view, and the errors of [`Client::query`].
    pub async fn entity(
        &self,
        database: &str,
        entities: &[String],
        keys: &[String],
        read: &Read,
    ) -> Result<Vec<Edn>> {
        let floor = self.floor_of(database, read);
        let timeout = timeout_of(&read.options);
        let request = v1::EntityRequest {
            database: Some(self.value(database, read)),
            entities: entities.to_vec(),
            keys: keys.to_vec(),
            timeout_ms: millis(timeout),
            answer_bytes: MESSAGE_BYTES as u32,
            ..v1::EntityRequest::default()
        };
        let response = self
            .retry_read(database, timeout, &request, |channel, request| async move {
                queries(channel).entity(request).await
            })
            .await
            .map_err(|error| self.note_failure(database, error))?;
        if read.with.is_empty() {
            self.note_read(database, position(&response.incarnation, response.basis_t, response.mark), floor);
        }
        self.note_token(&response.transaction_token);
        response.values.iter().map(to_edn).collect()
    }

    /// All attributes of one entity, or nil if it has none.
    pub(crate) async fn existing_entity(&self, database: &str, entity: &Edn, read: &Read) -> Result<Edn> {
        let has_facts =
            |found: &Edn| found.as_map().is_some_and(|map| map.len() > 1 || found.get("db/id").is_none());
        let found = self.entity(database, &[entity.to_string()], &[], read).await?;
        Ok(found.into_iter().find(has_facts).unwrap_or_else(Edn::nil))
    }

    /// Counts the datoms of `database` by attribute. Reads the entire index.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn db_stats(&self, database: &str, read: &Read) -> Result<v1::DbStatsResponse> {
        let floor = self.floor_of(database, read);
        let timeout = timeout_of(&read.options);
        let request =
            v1::DbStatsRequest { database: Some(self.value(database, read)), timeout_ms: millis(timeout) };
        let response = self
            .retry_read(database, timeout, &request, |channel, request| async move {
                queries(channel).db_stats(request).await
            })
            .await
            .map_err(|error| self.note_failure(database, error))?;
        if read.with.is_empty() {
            self.note_read(database, position(&response.incarnation, response.basis_t, response.mark), floor);
        }
        Ok(response)
    }
}
