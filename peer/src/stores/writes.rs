//! The operations that the transactors perform in a cluster: transactions, the catalog, indexing and garbage collection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_store::Collected;
use annals_store::is_outage;
use annals_store::standalone::Standalone;
use annals_transactions::catalog::{check_name, incarnation_of, options_of};
use annals_transactions::errors::{exists, unknown_outcome};
use annals_transactions::{Author, request_of, tx_id_of};
use annals_transactions::{is_fence, resending};
use annals_wire::db::{incarnation_to_wire, not_found};
use annals_wire::sizes::limit;
use annals_wire::v1;

use super::group::{Pending, Terms};
use super::names::Alias;
use super::open_log::{Freshness, OpenLog};
use super::source::Contents;
use super::worker::Command;
use super::{Entry, Mode, Stores, lock, too_slow};
use crate::Result;
use crate::database::Database;

impl Stores {
    /// Commits a transaction, and returns once it is durable in the store.
    ///
    /// # Errors
    /// The reason for its rejection; `UNSUPPORTED` if the store is read-only; `UNKNOWN_OUTCOME` after `timeout`; store
    /// errors.
    pub async fn transact(
        &self,
        caller: &Caller,
        call: v1::TransactRequest,
        timeout: Duration,
    ) -> Result<v1::TransactResponse> {
        let author = Author::of(caller, &call.database)?;
        let terms = Terms {
            incarnation: incarnation_of(&call.incarnation)?,
            with_datoms: !call.omit_datoms,
            response_bytes: limit(call.answer_bytes),
            chain: None,
        };
        let request = request_of(&call.tx_id, call.tx_data, call.data.as_ref())?;
        let (author, bytes) = (resending(author, &request, call.resent), request.tx_data.len());
        let (pending, outcome) = Pending::new(request, author, terms)?;
        let committed = async {
            let log = self.writable(&call.database).await.map_err(not_attempted)?;
            let _reservation = log.reserve(bytes)?;
            log.submit(pending);
            outcome.await.unwrap_or_else(|_| Err(unknown_outcome()))
        };
        tokio::time::timeout(timeout, committed).await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// Reports whether any process has committed a transaction id.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `TX_ID_INVALID`; store errors.
    pub async fn tx_status(
        &self,
        caller: &Caller,
        call: &v1::TxStatusRequest,
        timeout: Duration,
    ) -> Result<v1::TxStatusResponse> {
        let (author, tx_id) = (Author::of(caller, &call.database)?, tx_id_of(&call.tx_id)?);
        let database = self.current_as(&call.database, &call.incarnation, timeout).await?;
        let db = database.db();
        let known = self.blocking(move |_| author.find_in(&db, tx_id)).await?;
        let t = known.filter(|known| !is_fence(known)).map(|known| known.t);
        // The caller will not send it again, and its writer may have died before it was durable.
        if let (Some(_), Some(Entry::Log(log))) = (t, self.opened(&call.database)) {
            tokio::time::timeout(timeout, log.call(Command::Sync)).await.map_err(|_| too_slow(timeout))??;
        }
        Ok(v1::TxStatusResponse {
            t,
            incarnation: incarnation_to_wire(database.incarnation),
            in_flight: false,
        })
    }

    /// Creates a database in the first store, and that store if necessary. Also returns whether the database is new.
    ///
    /// # Errors
    /// `DB_NAME`, `DB_EXISTS`; `UNSUPPORTED` if the store is read-only; store errors.
    pub async fn create_database(
        &self,
        call: &v1::CreateDatabaseRequest,
        timeout: Duration,
    ) -> Result<(Arc<Database>, bool)> {
        check_name(&call.name)?;
        self.check_mode()?;
        let (name, options) = (call.name.clone(), options_of(call.options.as_ref()));
        let created = async {
            let log = self.blocking(move |stores| stores.log_to_create(&name)).await?;
            log.call(|reply| Command::Create(options, reply)).await
        };
        let is_new = tokio::time::timeout(timeout, created).await.map_err(|_| unfinished("created"))??;
        if !is_new && !call.if_not_exists {
            return Err(exists(&call.name));
        }
        let database = self.0.catalog.get(&call.name)?;
        if database.db().options() != options {
            return Err(exists(&call.name).hint("the existing database has different options"));
        }
        Ok((database, is_new))
    }

    /// Deletes a database. Garbage collection removes its data.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `UNSUPPORTED` if the store is read-only; store errors.
    pub async fn delete_database(&self, name: &str, timeout: Duration) -> Result<Incarnation> {
        let deleted = async { self.writable(name).await?.call(Command::Delete).await };
        tokio::time::timeout(timeout, deleted).await.map_err(|_| unfinished("deleted"))?
    }

    /// Indexes every transaction of a database that has been acknowledged.
    ///
    /// # Errors
    /// As [`Stores::delete_database`].
    pub async fn index(&self, name: &str, timeout: Duration) -> Result<Arc<Database>> {
        let indexed = async { self.writable(name).await?.call(Command::Index).await };
        tokio::time::timeout(timeout, indexed).await.map_err(|_| too_slow(timeout))??;
        self.0.catalog.get(name)
    }

    /// Indexes the databases of every standalone store, and deletes what has been unused for `retention`, or for the
    /// store's default. The result has one entry for each store.
    ///
    /// # Errors
    /// `UNSUPPORTED` if no store is standalone; store errors.
    pub async fn collect_garbage(
        &self,
        retention: Option<Duration>,
        dry_run: bool,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        self.collect_each(move |store| store.collect(retention, dry_run)).await
    }

    /// Like [`Stores::collect_garbage`], but also deletes the segments of databases whose logs are missing.
    ///
    /// # Errors
    /// As [`Stores::collect_garbage`].
    pub async fn collect_unowned(
        &self,
        retention: Option<Duration>,
        dry_run: bool,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        self.collect_each(move |store| store.collect_unowned(retention, dry_run)).await
    }

    async fn collect_each(
        &self,
        collect: impl Fn(&Standalone) -> Result<Collected> + Send + 'static,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        self.check_mode()?;
        let collect_all = move |stores: &Stores| {
            let mut results = Vec::new();
            for source in &stores.0.sources {
                if let Contents::Standalone(store) = &*source.existing()? {
                    results.push(collected(source.location.to_string(), collect(store)?));
                }
            }
            if results.is_empty() { Err(stores.0.sources[0].not_standalone()) } else { Ok(results) }
        };
        let results = self.blocking(collect_all).await?;
        // The published values must move to the new roots.
        self.refresh_opened(Instant::now()).await?;
        Ok(results)
    }

    /// The current database of that name, if it has the given incarnation or none is given.
    pub(super) async fn current_as(
        &self,
        name: &str,
        incarnation: &[u8],
        timeout: Duration,
    ) -> Result<Arc<Database>> {
        let wanted = incarnation_of(incarnation)?;
        let database = self.database(name, Freshness::Current, timeout).await?;
        if wanted.is_none_or(|it| it == database.incarnation) { Ok(database) } else { Err(not_found(name)) }
    }

    pub(super) async fn writable(&self, name: &str) -> Result<Arc<OpenLog>> {
        self.check_mode()?;
        self.log_of(self.entry(name).await?)
    }

    fn log_of(&self, entry: Entry) -> Result<Arc<OpenLog>> {
        match entry {
            Entry::Log(log) => Ok(log),
            Entry::Copy(copy) => Err(self.0.sources[copy.source].not_standalone()),
            Entry::Intact(error) => Err(error),
        }
    }

    /// The log of `name` if a store has it, and otherwise an empty log in the first store. Blocks.
    fn log_to_create(&self, name: &str) -> Result<Arc<OpenLog>> {
        let (_opening, first) = (lock(&self.0.opening), &self.0.sources[0]);
        if matches!(*first.contents()?, Contents::Copy(_)) {
            return Err(first.not_standalone());
        }
        let known = match self.0.sources.len() > 1 && first.existing().is_ok() {
            true => self.find(name)?,
            false => self.opened(name),
        };
        let alias = Alias { source: 0, name: name.to_owned() };
        let entry = if known.is_some() { known } else { self.0.open(name, &alias, true)? };
        self.log_of(entry.ok_or_else(|| not_found(name))?)
    }

    fn check_mode(&self) -> Result<()> {
        let message = match self.0.mode {
            Mode::Standalone => return Ok(()),
            Mode::ReadOnly => {
                "these databases are read-only: they are served from a store, without a transactor"
            }
            Mode::WithCluster(_) => "this database is read-only: it is in a store, not in the cluster",
        };
        Err(Error::new(Code::Unsupported, message)
            .hint("to write to a standalone store, connect to it directly"))
    }
}

fn collected(id: String, collected: Collected) -> v1::CollectedGarbage {
    v1::CollectedGarbage {
        id,
        kept_segments: collected.kept,
        kept_bytes: collected.kept_bytes,
        removed_segments: collected.removed,
        removed_bytes: collected.removed_bytes,
        refusal: String::new(),
    }
}

/// The error for a transaction that fails before it is evaluated. An outage is not final, so that the client continues
/// to resend it, and learns the outcome of an earlier attempt.
pub(super) fn not_attempted(error: Error) -> Error {
    if !is_outage(&error) {
        return error;
    }
    let unreachable = Error::new(Code::Unreachable, error.message());
    error.hint_text().into_iter().fold(unreachable, Error::hint)
}

fn unfinished(action: &str) -> Error {
    let message =
        format!("the store did not respond in time, and the database may or may not have been {action}");
    Error::new(Code::UnknownOutcome, message).hint("list the databases to find out")
}
