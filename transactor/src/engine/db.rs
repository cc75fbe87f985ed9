//! The production implementation of [`Engine`].

mod index_jobs;
mod rate_limiter;
mod segment_store;
mod store_marker;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use annals_db::schema::built_in::attr;
use annals_db::segment::{Base, Build, Hash};
use annals_db::tx::recorded_principal;
use annals_db::{
    AttrId, Attribute, Context, Db, EntityId, Functions, Incarnation, Limits, Options, T, TxBody, transact,
};
use annals_edn::{Code, Edn, Error};
use annals_query::policy::Policies;
use annals_store::{Probe, RemoteSegments, Store};
use annals_transport::SegmentSource;
use annals_wire::db::{datoms_of, incarnation_to_wire};
use annals_wire::error_location::in_field;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::Receipt;
use super::job_progress::JobProgress;
use super::{Author, CommittedRequest, DataFormat, Decision, Engine, IndexJob, Request, SegmentStore};
use crate::config::{Config, MAX_BODY_BYTES};
use crate::machine::{RootRef, Tx};
use index_jobs::{IndexJobs, ProgressSink};
use rate_limiter::RateLimiter;
use store_marker::StoreMarker;

/// Removing excised data from a cache is best effort, so a failure is only logged.
fn log_purge_failure(done: Result<(), Error>) {
    if let Err(error) = done {
        tracing::warn!(%error, "could not remove excised data from the disk cache");
    }
}

/// Evaluates with [`transact`] on [`Db`] values.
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
    policies: Policies,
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
            policies: Policies::default(),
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
            ..Self::default()
        };
        if let Some(dir) = &config.data_dir {
            engine.marker = StoreMarker::of(dir, config.store.as_deref());
        }
        let caches = config.caches();
        config.memory.limit_column_caches();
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

    /// Evaluates a request, under the policy of its author if it has one.
    fn decide(
        &self,
        value: &Db,
        request: &Request,
        author: Option<&Author>,
        now_ms: i64,
    ) -> Result<Decision<Db>, Error> {
        let policy = author.and_then(Author::policy);
        let place = |error| match policy {
            // The progress of an index job reveals the size of the database.
            Some(_) => locate(error, request),
            None => self.index_jobs.with_progress(locate(error, request), value.incarnation()),
        };
        let tx_data = tx_data(value, request).map_err(place)?;
        let context = Context {
            now: now_ms,
            limits: self.limits,
            functions: &*self.functions,
            client_id: Some(request.tx_id),
            request_hash: request.request_hash,
        };
        let body = match author {
            Some(author) => {
                self.policies.transact(value, value, &tx_data, &context, author.actor(), policy, false)
            }
            None => transact(value, &tx_data, &context),
        };
        let body = body.map_err(place)?;
        let encoded = body.encode();
        if encoded.len() > MAX_BODY_BYTES {
            return Err(too_large(encoded.len()));
        }
        let after = value.apply(&body)?;
        let tx = Tx { instant: body.instant, next_counter: body.next_counter, body: encoded.into() };
        // The transaction's instant is a datom too.
        Ok(Decision { after, t: body.t.0, tx, datoms: body.datoms.len() + 1 })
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

    fn segment_store(&self) -> &dyn SegmentStore {
        self
    }

    fn empty(&self, incarnation: Incarnation, options: Options) -> Db {
        Db::empty(incarnation, options)
    }

    fn open(&self, incarnation: Incarnation, _options: Options, root: &RootRef) -> Result<Db, Error> {
        let store = self.store()?;
        let (base, _) = store.open_root(incarnation, Hash(root.hash))?;
        log_purge_failure(store.tidy(&base));
        Ok(Db::open(base))
    }

    fn apply(&self, value: &Db, body: &Bytes) -> Result<Db, Error> {
        value.apply(&Arc::new(TxBody::decode(body)?))
    }

    fn evaluate(&self, value: &Db, request: &Request, now_ms: i64) -> Result<Decision<Db>, Error> {
        self.decide(value, request, None, now_ms)
    }

    fn evaluate_as(
        &self,
        value: &Db,
        request: &Request,
        author: &Author,
        now_ms: i64,
    ) -> Result<Decision<Db>, Error> {
        self.decide(value, request, Some(author), now_ms)
    }

    fn recorded_principal(&self, value: &Db, t: u64) -> Result<Option<Arc<str>>, Error> {
        recorded_principal(value, T(t))
    }

    fn find(&self, value: &Db, tx_id: u128) -> Result<Option<CommittedRequest>, Error> {
        let found = value.transaction_by_client_id(tx_id)?;
        Ok(found.map(|body| CommittedRequest {
            t: body.t.0,
            request_hash: body.request_hash,
            body: body.encode().into(),
        }))
    }

    fn indexes(&self) -> bool {
        self.store.is_some()
    }

    fn awaits_index(&self, value: &Db) -> bool {
        // Client ids have their own table and are not in AVET.
        let waits = |attribute: &Arc<Attribute>| {
            attribute.in_avet() && attribute.id != attr::TX_ID && !value.avet_is_whole(attribute.id)
        };
        self.has_excised(value) || value.schema().attributes().any(waits)
    }

    fn novelty_datoms(&self, value: &Db) -> u64 {
        value.novelty_datoms()
    }

    fn has_excised(&self, value: &Db) -> bool {
        value.has_excised()
    }

    fn follow_job(&self, incarnation: Incarnation, progress: &Arc<JobProgress>) {
        self.index_jobs.follow(incarnation, progress);
    }

    fn build(&self, value: &Db, job: &IndexJob) -> Result<RootRef, Error> {
        let store = self.store()?;
        if let Some(base) = value.base() {
            // The new root reuses segments of the old one, which a newly configured store may not have yet.
            store.fill(base.hash, false)?;
        }
        let build = Build { incarnation: job.incarnation, raft_index: job.build };
        let mut sink = store.sink();
        let mut followed = ProgressSink { sink: &mut sink, progress: &job.progress };
        let built = annals_db::build::build(value, build, job.lineage, &mut followed);
        // This thread may now be idle, and the allocator would keep the buffers of the job.
        annals_transport::process::memory::release_free();
        let hash = built.map_err(|error| self.write_failed(error))?;
        store.claim(hash);
        Ok(RootRef { number: job.number, hash: hash.0, covers_t: value.basis().0, lineage: job.lineage })
    }

    fn rebase(&self, value: &Db, root: &RootRef, name: &str) -> Result<Db, Error> {
        let base = self.published(value.incarnation(), root)?;
        if value.has_excised() {
            log_purge_failure(self.store()?.tidy(&base));
        }
        let value = value.adopt(base)?;
        self.register_root(value.incarnation(), root, name)?;
        Ok(value)
    }

    fn begin_at(
        &self,
        incarnation: Incarnation,
        _: Options,
        root: &RootRef,
        name: &str,
    ) -> Result<Db, Error> {
        let value = Db::open(self.published(incarnation, root)?);
        self.register_root(incarnation, root, name)?;
        Ok(value)
    }

    fn report(&self, value: &Db, receipt: &Receipt, datoms: bool) -> Result<v1::TransactionReport, Error> {
        let spared = match value.has_excised() {
            true => Some(value.told(TxBody::decode(&receipt.body)?)?.encode().into()),
            false => None,
        };
        let body: &Bytes = spared.as_ref().unwrap_or(&receipt.body);
        let head = TxBody::head(body)?;
        let tempid = |(name, e): &(Arc<str>, EntityId)| v1::Tempid { name: name.to_string(), entity: e.0 };
        Ok(v1::TransactionReport {
            incarnation: incarnation_to_wire(receipt.incarnation),
            t: head.t.0,
            tx: EntityId::of_tx(head.t).0,
            instant_ms: head.instant,
            tempids: head.tempids.iter().map(tempid).collect(),
            datoms: datoms.then(|| datom_chunk(value, body)).transpose()?,
            lineage: receipt.lineage.map_or_else(Bytes::new, |lineage| Bytes::copy_from_slice(&lineage.0)),
            // The transaction's instant is a datom too.
            datom_count: head.datom_count as u64 + 1,
            ..v1::TransactionReport::default()
        })
    }

    fn report_as(
        &self,
        value: &Db,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error> {
        let Some(policy) = author.policy() else { return self.report(value, receipt, datoms) };
        let body = TxBody::decode(&receipt.body)?;
        let readable = self.policies.report(value, value, &body, policy.read, author.actor())?;
        // The lineage is a hash over hidden data.
        self.report(value, &Receipt { body: readable.encode().into(), lineage: None, ..*receipt }, datoms)
    }
}

fn too_large(bytes: usize) -> Error {
    let message =
        format!("the transaction is too large: {bytes} bytes, including the values that it replaces");
    Error::new(Code::TransactionTooLarge, message)
        .hint("split it into several transactions")
        .with("limit", MAX_BODY_BYTES)
        .with("seen", bytes)
}

fn tx_data(value: &Db, request: &Request) -> Result<Edn, Error> {
    match request.format {
        DataFormat::Text => {
            let text = std::str::from_utf8(&request.tx_data);
            let no_text = |_| Error::new(Code::EdnInvalidToken, "transaction data is not valid UTF-8");
            annals_edn::read_one(text.map_err(no_text)?)
        }
        DataFormat::Values => {
            let forms = v1::ValueList::decode(request.tx_data.clone());
            let forms = forms.map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))?;
            annals_wire::db::tx_data(value, &v1::TransactionData { data: Some(Data::Forms(forms)) })
        }
    }
}

/// Adds the request field that caused the error.
fn locate(error: Error, request: &Request) -> Error {
    let form = error.details().iter().find(|(name, _)| name == "form").map(|(_, form)| form.clone());
    match (request.format, form) {
        (DataFormat::Text, _) => in_field(error, "tx_data", std::str::from_utf8(&request.tx_data).ok()),
        (DataFormat::Values, Some(form)) => in_field(error, format_args!("data.forms.values[{form}]"), None),
        (DataFormat::Values, None) => in_field(error, "data", None),
    }
}

/// A transaction's datoms as columns.
fn datom_chunk(value: &Db, body: &Bytes) -> Result<v1::Chunk, Error> {
    let body = TxBody::decode(body)?;
    let names = names_at(value, &body)?;
    Ok(datoms_of(&body, |a| names.get(&a).cloned().unwrap_or_default()))
}

/// Returns the attribute names as of the transaction, so that a resend gets the same report as the original.
fn names_at(value: &Db, body: &TxBody) -> Result<HashMap<AttrId, String>, Error> {
    let mut names = HashMap::new();
    for datom in &body.datoms {
        if names.contains_key(&datom.a) {
            continue;
        }
        let e = datom.a.entity();
        let name = value.ident_at(e, body.t)?;
        names.insert(datom.a, name.map_or_else(|| e.to_string(), |ident| ident.as_str().to_owned()));
    }
    Ok(names)
}

#[cfg(test)]
mod tests;
