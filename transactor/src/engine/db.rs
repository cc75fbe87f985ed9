//! The production implementation of [`Engine`].

mod batch;
mod evaluation_memory;
mod index_jobs;
mod maintenance;
mod rate_limiter;
mod segment_store;
mod store_marker;

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use annals_db::segment::{Base, Hash};
use annals_db::tx::recorded_principal;
use annals_db::{Db, Functions, Incarnation, Index, Limits, Options, T, TxBody, Upgrade};
use annals_edn::{Code, Error};
use annals_query::policy::Policies;
use annals_server::process::memory::{self, Reservation};
use annals_store::{Probe, RemoteSegments, Store};
use annals_store::{cache_of, carry_over, tidy_among};
use annals_transactions::{Evaluated, Evaluation, Evaluator};
use annals_transport::SegmentSource;
use annals_wire::v1;
use bytes::Bytes;

use super::Receipt;
use super::job_progress::JobProgress;
use super::{Author, CommittedRequest, DatabaseSize, Decision, Engine, IndexJob, Request, SegmentStore};
use crate::config::Config;
use crate::machine::{RootRef, Tx};
use index_jobs::IndexJobs;
use maintenance::Maintenance;
use rate_limiter::RateLimiter;
use segment_store::register_unless_taken;
use store_marker::StoreMarker;

/// A transaction up to this size is not measured.
const SMALL_BYTES: usize = 1 << 10;
/// The memory that evaluating a transaction takes for each of its datoms.
const DATOM_BYTES: usize = 256;

/// Evaluates with an [`Evaluator`] on [`Db`] values.
pub struct DbEngine {
    /// The transaction limits.
    pub limits: Limits,
    /// The runtime for stored functions.
    pub functions: Arc<dyn Functions + Send + Sync>,
    /// The store for indexes. Without one, the log holds all data.
    pub store: Option<Store>,
    /// The source of segments that other nodes store.
    others: Arc<OnceLock<SegmentSource>>,
    marker: StoreMarker,
    probe: Option<Probe>,
    rate_limiter: RateLimiter,
    index_jobs: IndexJobs,
    maintenance: Maintenance,
    policies: Policies,
    upgrade: Upgrade,
    function_timeout: Option<Duration>,
    /// The databases whose names this process has written to the store. Repeating that takes five requests.
    named: Mutex<HashSet<Incarnation>>,
}

annals_db::thread_safe! {
    DbEngine: limits, functions, store, others, marker, probe, rate_limiter, index_jobs, maintenance, policies, upgrade,
    function_timeout, named
}

impl Default for DbEngine {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            functions: Arc::new(annals_query::Datalog::default()),
            store: None,
            others: Arc::default(),
            marker: StoreMarker::default(),
            probe: None,
            rate_limiter: RateLimiter::default(),
            index_jobs: IndexJobs::default(),
            maintenance: Maintenance::default(),
            policies: Policies::default(),
            upgrade: Upgrade::default(),
            named: Mutex::default(),
            function_timeout: None,
        }
    }
}

impl DbEngine {
    /// Creates an engine with the store and the limits of `config`.
    ///
    /// # Errors
    /// Errors of [`Store::open`].
    pub fn of(config: &Config) -> Result<Self, Error> {
        let mut engine = Self {
            limits: config.limits.limits(),
            rate_limiter: RateLimiter::new(config.serve_bytes_per_second),
            function_timeout: Some(Duration::from_millis(config.function_timeout_ms))
                .filter(|it| !it.is_zero()),
            ..Self::default()
        };
        if let Some(dir) = &config.data_dir {
            engine.marker = StoreMarker::of(dir, config.store.as_deref());
        }
        let caches = config.caches();
        config.memory.limit_column_caches();
        annals_query::limit_compiled_caches(config.memory.limit_bytes());
        memory::set_limit(config.memory.limit_bytes());
        engine.store = match (&config.store, &config.data_dir) {
            (Some(url), dir) => {
                let store = Store::shared_with(url, engine.remote_segments(), &caches)?;
                // A snapshot implies that the store had roots, so a missing store is an unmounted one.
                match dir.as_ref().is_some_and(|dir| dir.join("snapshot").exists()) {
                    true => store.expect(url)?,
                    false => store.try_place()?,
                }
                store.refuse_copy().map_err(|error| error.with("store", url))?;
                if store.is_there()? {
                    // If this fails, registering the next root retries it.
                    drop(store.take_for_cluster());
                }
                Some(store)
            }
            (None, Some(dir)) => {
                Some(Store::own_with(&dir.join("store"), engine.remote_segments(), &caches)?)
            }
            (None, None) => None,
        };
        let location = config.store.as_deref().unwrap_or("the data directory");
        engine.probe = engine.store.clone().map(|store| Probe::writing(store, location));
        Ok(engine)
    }

    fn evaluator(&self) -> Evaluator<'_> {
        Evaluator { limits: self.limits, functions: &*self.functions, policies: &self.policies }
    }

    /// Reserves the memory that evaluating `request` takes. Its datoms are about as large as its forms.
    fn reserve(&self, request: &Request) -> Result<Reservation, Error> {
        let parsed = request.parsed_bytes();
        evaluation_memory::reserve(parsed + parsed.min(self.limits.datoms.saturating_mul(DATOM_BYTES)))
    }

    /// Passes on the error of a write to the store, and has the next check of the store test a write.
    fn write_failed(&self, error: Error) -> Error {
        if let Some(probe) = &self.probe {
            probe.retest_writes();
        }
        error
    }

    /// Fetches segments from the other nodes, once they are known.
    fn remote_segments(&self) -> Arc<RemoteSegments> {
        let others = self.others.clone();
        Arc::new(move |names| others.get().map_or(Ok(Vec::new()), |others| others.fetch(names)))
    }

    /// Opens a published root, after fetching any of its segments that the store is missing.
    fn published(&self, incarnation: Incarnation, root: &RootRef) -> Result<Base, Error> {
        let (store, hash) = (self.store()?, Hash(root.hash));
        store.fill(hash, false)?;
        Ok(store.open_root(incarnation, hash)?.0)
    }

    fn named(&self) -> MutexGuard<'_, HashSet<Incarnation>> {
        self.named.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the data that was excised before `base` from the disk cache.
    fn tidy(&self, store: &Store, base: &Base) {
        tidy_among(&cache_of(store), base, &|other| self.named().contains(&other));
    }

    fn store(&self) -> Result<&Store, Error> {
        let none = || {
            Error::new(Code::Unsupported, "this member runs in memory and has no indexes")
                .hint("set data_dir, or run 'annals dev' without --memory")
        };
        self.store.as_ref().ok_or_else(none)
    }
}

impl Engine for DbEngine {
    type Value = Db;

    fn limits(&self) -> Limits {
        self.limits
    }

    fn function_timeout(&self) -> Option<Duration> {
        self.function_timeout
    }

    fn set_cluster_version(&self, version: u32) {
        self.upgrade.set_cluster_version(version);
    }

    fn outdated_functions(&self, value: &Db) -> Result<Vec<String>, Error> {
        Ok(annals_query::outdated_functions(value)?.iter().map(|(name, _)| name.to_string()).collect())
    }

    fn empty(&self, incarnation: Incarnation, options: Options) -> Db {
        Db::empty(incarnation, options).following(&self.upgrade)
    }

    fn open(&self, incarnation: Incarnation, _options: Options, root: &RootRef) -> Result<Db, Error> {
        let store = self.store()?;
        let (base, _) = store.open_root(incarnation, Hash(root.hash))?;
        self.tidy(store, &base);
        Ok(Db::open(base).following(&self.upgrade))
    }

    fn apply(&self, value: &Db, body: &Bytes) -> Result<Db, Error> {
        value.apply(&Arc::new(TxBody::decode(body)?))
    }

    fn evaluate(&self, value: &Db, evaluation: &Evaluation<'_>) -> Result<Decision<Db>, Error> {
        let Evaluation { request, author, .. } = *evaluation;
        self.maintenance.poll(value);
        let _reservation =
            (request.tx_data.len() > SMALL_BYTES).then(|| self.reserve(request)).transpose()?;
        let with_progress = |error| match author.and_then(Author::policy) {
            // The progress of an index job reveals the size of the database.
            Some(_) => error,
            None => self.index_jobs.with_progress(error, value.incarnation()),
        };
        let Evaluated { after, body, encoded } =
            self.evaluator().evaluate(value, evaluation).map_err(with_progress)?;
        let tx = Tx { instant: body.instant, next_counter: body.next_counter, body: encoded };
        // The transaction's instant is a datom too.
        Ok(Decision { after, t: body.t.0, tx, datoms: body.datoms.len() + 1 })
    }

    fn rehearse(&self, value: &Db, evaluation: &Evaluation<'_>) {
        self.evaluator().rehearse(value, evaluation);
    }

    fn recorded_principal(&self, value: &Db, t: u64) -> Result<Option<Arc<str>>, Error> {
        recorded_principal(value, T(t))
    }

    fn find(&self, value: &Db, tx_id: u128) -> Result<Option<CommittedRequest>, Error> {
        CommittedRequest::find(value, tx_id)
    }

    fn indexes(&self) -> bool {
        self.store.is_some()
    }

    fn awaits_index(&self, value: &Db) -> bool {
        annals_transactions::awaits_index(value) || value.lacks_word_index()
    }

    fn novelty_datoms(&self, value: &Db) -> u64 {
        value.novelty_datoms()
    }

    fn size(&self, value: &Db) -> DatabaseSize {
        let mut size = DatabaseSize { stored_bytes: 0, datoms: value.novelty_datoms() };
        let Some(base) = value.base() else { return size };
        size.stored_bytes = base.log.entries().iter().map(|entry| entry.stored).sum();
        size.stored_bytes += base.word_index_bytes();
        for level in base.levels.iter() {
            size.datoms += level.current(Index::Eavt).len() + level.history(Index::Eavt).len();
            for index in Index::ALL {
                size.stored_bytes +=
                    level.current(index).stored_bytes() + level.history(index).stored_bytes();
            }
        }
        size
    }

    fn has_excised(&self, value: &Db) -> bool {
        value.has_excised()
    }

    fn follow_job(&self, incarnation: Incarnation, progress: &Arc<JobProgress>) {
        self.index_jobs.follow(incarnation, progress);
    }

    fn build(&self, value: &Db, job: &IndexJob) -> Result<RootRef, Error> {
        self.build_all(&[(value.clone(), job.clone())]).pop().expect("one result for each job")
    }

    fn build_all(&self, jobs: &[(Db, IndexJob)]) -> Vec<Result<RootRef, Error>> {
        let built = match self.store() {
            Ok(store) => batch::build(store, jobs),
            Err(error) => return vec![Err(error); jobs.len()],
        };
        // This thread may now be idle, and the allocator would keep the buffers of the jobs.
        memory::release_free();
        built.into_iter().map(|root| root.map_err(|error| self.write_failed(error))).collect()
    }

    fn rebase(&self, value: &Db, root: &RootRef, name: &str) -> Result<Db, Error> {
        let base = self.published(value.incarnation(), root)?;
        if value.has_excised() {
            self.tidy(self.store()?, &base);
        }
        let value = value.adopt(base)?;
        if self.named().contains(&value.incarnation()) {
            let (store, id, hash) = (self.store()?, value.incarnation(), Hash(root.hash));
            let register = || store.put_root(id, root.number, &hash);
            register_unless_taken(store, (id, root.number), &hash, register)?;
        } else {
            self.register_root(value.incarnation(), root, name)?;
            self.named().insert(value.incarnation());
        }
        Ok(value)
    }

    fn carry_over(&self, old: &Db, new: &Db) {
        let (Some(store), Some(from), Some(to)) = (&self.store, old.base(), new.base()) else { return };
        carry_over(&cache_of(store), from, to);
        if old.has_excised() {
            // The writer has read the old root meanwhile.
            self.tidy(store, to);
        }
    }

    fn root_to_warm(&self, value: &Db) -> Option<Base> {
        value.base().filter(|_| !value.has_excised()).cloned()
    }

    fn begin_at(
        &self,
        incarnation: Incarnation,
        _: Options,
        root: &RootRef,
        name: &str,
    ) -> Result<Db, Error> {
        let base = self.published(incarnation, root)?;
        self.tidy(self.store()?, &base);
        let value = Db::open(base).following(&self.upgrade);
        self.register_root(incarnation, root, name)?;
        Ok(value)
    }

    fn report(
        &self,
        value: &Db,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error> {
        annals_transactions::report(&self.policies, value, receipt, author, datoms)
    }
}

#[cfg(test)]
mod tests;
