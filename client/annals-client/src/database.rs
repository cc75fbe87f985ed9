//! Database values: immutable states of a database, on which every read sees the same facts.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error};
use annals_wire::v1::{self, time_point::Point};

use crate::client::{Client, DEFAULT_TIMEOUT, Read};
use crate::session_basis::position;
use crate::{Result, Results, With};

/// One state of a database, and a view of it. It holds no resources on a server, and is cheap to clone. Its
/// reads fail with `DIVERGED` once a rollback has lost that state.
#[derive(Clone)]
pub struct Db {
    client: Client,
    name: Arc<str>,
    t: u64,
    read: Read,
}

impl Client {
    /// The current value of a database. It includes every transaction that was acknowledged before the call.
    ///
    /// # Errors
    /// As [`Client::sync`].
    pub async fn db(&self, name: &str) -> Result<Db> {
        let v1::SyncResponse { incarnation, t, mark, .. } = self.synced(name, None, DEFAULT_TIMEOUT).await?;
        Ok(Db::at(self, name, v1::Position { incarnation, t, mark }))
    }
}

/// Like [`Client::db`], but only as recent as the read level of `client` requires.
///
/// # Errors
/// Those of a read.
pub async fn db_at_level(client: &Client, name: &str) -> Result<Db> {
    client.pull(name, "[:db/id]", &["0".to_owned()], &Read::default()).await?;
    let unknown = || Error::new(Code::Internal, "the server has not reported the basis of a read");
    Ok(Db::at(client, name, client.shared.basis.of(name).ok_or_else(unknown)?))
}

impl Db {
    fn at(client: &Client, name: &str, v1::Position { incarnation, t, mark }: v1::Position) -> Db {
        let read = Read { with: With { incarnation, mark, ..With::new().at(t) }, ..Read::default() };
        Db { client: client.clone(), name: name.into(), t, read }
    }

    /// The name of the database.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The latest committed t that this value includes, whatever its view.
    #[must_use]
    pub fn basis_t(&self) -> u64 {
        self.t
    }

    /// The position of that t, for [`Client::follow_from`] or [`Client::at_least`].
    #[must_use]
    pub fn position(&self) -> String {
        position(&self.read.with.incarnation, self.t, self.read.with.mark).to_string()
    }

    /// The options that select this value in any read of [`Client`], such as [`Client::datoms`]. Change their
    /// `options` for paging or another timeout.
    #[must_use]
    pub fn read(&self) -> &Read {
        &self.read
    }

    /// The state after transaction `t`.
    #[must_use]
    pub fn as_of(&self, t: u64) -> Db {
        self.derive(|read| read.view.as_of = after(t))
    }

    /// The state at an instant, in milliseconds since 1970.
    #[must_use]
    pub fn as_of_instant(&self, ms: i64) -> Db {
        self.derive(|read| read.view.as_of = Some(v1::TimePoint { point: Some(Point::InstantMs(ms)) }))
    }

    /// Only the facts that were added after transaction `t`.
    #[must_use]
    pub fn since(&self, t: u64) -> Db {
        self.derive(|read| read.view.since = after(t))
    }

    /// All assertions and retractions.
    #[must_use]
    pub fn history(&self) -> Db {
        self.derive(|read| read.view.history = true)
    }

    /// The value that `tx_data` would produce. Nothing is committed, and an invalid transaction fails the next read.
    #[must_use]
    pub fn with(&self, tx_data: &str) -> Db {
        self.derive(|read| read.with.tx_data.push(tx_data.to_owned()))
    }

    /// Only the datoms that satisfy `predicate`; see [`Read::filters`].
    #[must_use]
    pub fn filter(&self, predicate: &str) -> Db {
        self.derive(|read| read.filters.push(predicate.to_owned()))
    }

    /// Runs a query, and returns the whole result in the shape of its find spec. `args` are in the order of `:in`,
    /// without `$`.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn query(&self, query: &str, args: &[Edn]) -> Result<Edn> {
        self.rows(query, args).await?.answer().await
    }

    /// Runs a query, and streams its rows in constant memory.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn rows(&self, query: &str, args: &[Edn]) -> Result<Results> {
        let args: Vec<String> = args.iter().map(Edn::to_string).collect();
        self.client.query(&self.name, query, &args, &self.read).await
    }

    /// Pulls `pattern` for an entity id, an ident or a lookup ref. The result is nil if the entity has no data.
    ///
    /// # Errors
    /// As [`Client::pull`].
    pub async fn pull(&self, pattern: &str, entity: &Edn) -> Result<Edn> {
        let mut values = self.client.pull(&self.name, pattern, &[entity.to_string()], &self.read).await?;
        values.pop().ok_or_else(|| Error::new(Code::Internal, "the response does not include a value"))
    }

    /// All attributes of an entity, or nil if it does not exist. References to entities with an ident are keywords.
    ///
    /// # Errors
    /// As [`Client::entity`].
    pub async fn entity(&self, entity: &Edn) -> Result<Edn> {
        self.client.existing_entity(&self.name, entity, &self.read).await
    }

    fn derive(&self, change: impl FnOnce(&mut Read)) -> Db {
        let mut derived = self.clone();
        change(&mut derived.read);
        derived
    }
}

fn after(t: u64) -> Option<v1::TimePoint> {
    Some(v1::TimePoint { point: Some(Point::TOrTx(i64::try_from(t).unwrap_or(i64::MAX))) })
}
