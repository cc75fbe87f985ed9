//! Reads that return a single message: pulls, entities, statistics, descriptions and speculative transactions.

use std::sync::Arc;

use annals_edn::{Code, Error, Node, read_one};
use annals_peer::db::database::AttributeTally;
use annals_peer::db::{Db, EntityId, Keyword, Options, Partition, Schema};
use annals_peer::query::{self, Governor};
use annals_server::Caller;
use annals_wire::sizes::{checked, fitted, limit};
use annals_wire::value::from_edn;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::Prepared;
use super::cursor::places::Texts;
use super::cursor::{self, datoms};
use super::request::{NextToken, Resolver, deadline};
use super::workers::Thread;
use crate::Result;
use crate::api::Api;
use crate::api::position::position_of;
use crate::scheduler::Job;

/// The approximate memory of a value for each byte of its encoding.
const DECODED_BYTES: usize = 8;

/// The properties of a database value, after its speculative transactions. No policy hides any of them.
#[derive(Clone)]
pub struct Description {
    /// The incarnation of the database.
    pub incarnation: Bytes,
    /// The basis. A view does not change it.
    pub t: u64,
    /// The highest id that has been allocated in the default partition. It is 0 if a policy restricts the value,
    /// because it would reveal the number of hidden entities.
    pub max_entity: u64,
    /// The attributes and idents.
    pub schema: Arc<Schema>,
    /// The options that the database was created with.
    pub options: Options,
}

impl Api {
    /// Pulls a pattern for each entity of the request.
    ///
    /// # Errors
    /// An error in the database value, the pattern or an entity identifier; `MESSAGE_TOO_LARGE`.
    pub async fn pull(&self, caller: &Caller, request: v1::PullRequest) -> Result<v1::PullResponse> {
        if self.workers.favors_inline(&request.pattern, request.encoded_len()) {
            let (job, attempt) = self.pull_on(Thread::Inline, caller, request.clone()).await?;
            let attempt = attempt.run().await;
            if !job.is_abandoned() {
                return attempt;
            }
        }
        self.prepare_pull(caller, request).await?.run().await
    }

    /// Prepares [`Api::pull`].
    ///
    /// # Errors
    /// An error in the database value.
    pub async fn prepare_pull<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::PullRequest,
    ) -> Result<Prepared<'a, v1::PullResponse>> {
        Ok(self.pull_on(Thread::Worker, caller, request).await?.1)
    }

    async fn pull_on<'a>(
        &'a self,
        thread: Thread,
        caller: &'a Caller,
        mut request: v1::PullRequest,
    ) -> Result<(Job, Prepared<'a, v1::PullResponse>)> {
        let (database, timeout_ms) = (request.database.take(), request.timeout_ms);
        let (pattern, max_bytes) = (request.pattern.clone(), limit(request.answer_bytes));
        let (plans, dialect) = (self.plans.clone(), caller.dialect());
        let work = move |db: &Db, job: &Job, token: NextToken| {
            let parsed = plans.pattern(&request.pattern, dialect);
            let values = cursor::query::pull(db, &request, parsed, job)?;
            let v1::Position { incarnation, t: basis_t, mark } = position_of(db);
            Ok(v1::PullResponse { incarnation, basis_t, mark, values, transaction_token: token.issue()? })
        };
        let hint = "pull fewer entities at once, or pull in a query, whose result is streamed";
        self.prepare_unary(caller, ("pull", pattern, thread), database, (timeout_ms, max_bytes, hint), work)
            .await
    }

    /// Returns the attributes of each entity of the request.
    ///
    /// # Errors
    /// An error in the database value, a key or an entity identifier; `MESSAGE_TOO_LARGE`.
    pub async fn entity(&self, caller: &Caller, request: v1::EntityRequest) -> Result<v1::EntityResponse> {
        self.prepare_entity(caller, request).await?.run().await
    }

    /// Prepares [`Api::entity`].
    ///
    /// # Errors
    /// An error in the database value.
    pub async fn prepare_entity<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: v1::EntityRequest,
    ) -> Result<Prepared<'a, v1::EntityResponse>> {
        let hint = "request fewer entities at once, or list the keys that you need";
        let (database, limits) =
            (request.database.take(), (request.timeout_ms, limit(request.answer_bytes), hint));
        let work = move |db: &Db, job: &Job, token| entities(db, &request, job, token);
        Ok(self
            .prepare_unary(caller, ("entity", String::new(), Thread::Worker), database, limits, work)
            .await?
            .1)
    }

    /// Counts the datoms of a database value, in total and by attribute.
    ///
    /// # Errors
    /// An error in the database value; `DEADLINE_EXCEEDED`.
    pub async fn db_stats(
        &self,
        caller: &Caller,
        request: v1::DbStatsRequest,
    ) -> Result<v1::DbStatsResponse> {
        self.prepare_stats(caller, request).await?.run().await
    }

    /// Prepares [`Api::db_stats`].
    ///
    /// # Errors
    /// An error in the database value.
    pub async fn prepare_stats<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::DbStatsRequest,
    ) -> Result<Prepared<'a, v1::DbStatsResponse>> {
        let limits = (request.timeout_ms, usize::MAX, "");
        let operation = ("db-stats", String::new(), Thread::Worker);
        Ok(self.prepare_unary(caller, operation, request.database, limits, stats).await?.1)
    }

    /// Describes a database value.
    ///
    /// # Errors
    /// An error in the database value.
    pub async fn describe(&self, caller: &Caller, database: &v1::DatabaseValue) -> Result<Description> {
        let db = Resolver::for_caller(self, caller, deadline(0), None).database(Some(database)).await?;
        let (v1::Position { incarnation, t, .. }, options) = (position_of(&db), db.options());
        let partition = if options.schema_on_write { Partition::USER } else { Partition::EXPLICIT };
        let last = EntityId::new(partition, db.next_counter().saturating_sub(1));
        let max_entity = if db.is_restricted() { 0 } else { last.0 };
        Ok(Description { incarnation, t, max_entity, schema: db.schema().clone(), options })
    }

    /// Returns the reports that the request's speculative transactions would produce. Nothing is committed.
    ///
    /// # Errors
    /// An error in the database value, or the error of the first transaction that fails.
    pub async fn speculate(
        &self,
        caller: &Caller,
        request: v1::SpeculateRequest,
    ) -> Result<v1::SpeculateResponse> {
        let mut resolver = Resolver::for_caller(self, caller, deadline(request.timeout_ms), None);
        let token = resolver.join(request.database.as_ref(), true).await?;
        let (v1::Position { incarnation, t: basis_t, mark }, speculation) =
            resolver.with(request.database.as_ref()).await?;
        let mut left = limit(request.answer_bytes);
        let fit = |report| {
            let report = fitted(report, left);
            left = left.saturating_sub(report.encoded_len());
            report
        };
        Ok(v1::SpeculateResponse {
            incarnation,
            basis_t,
            mark,
            reports: speculation.reports().into_iter().map(fit).collect(),
            transaction_token: token.issue()?,
        })
    }

    /// As [`Api::speculate`], but no report is truncated.
    ///
    /// # Errors
    /// As for [`Api::speculate`].
    pub async fn speculate_whole(
        &self,
        caller: &Caller,
        request: v1::SpeculateRequest,
    ) -> Result<v1::SpeculateResponse> {
        self.speculate(caller, v1::SpeculateRequest { answer_bytes: u32::MAX, ..request }).await
    }

    /// Prepares a job that runs `work` on a database value. It is cancelled on timeout or when the client disconnects.
    /// A response over `max_bytes` is an error with `hint`.
    async fn prepare_unary<'a, R, W>(
        &'a self,
        caller: &'a Caller,
        (operation, text, thread): (&'static str, String, Thread),
        database: Option<v1::DatabaseValue>,
        (timeout_ms, max_bytes, hint): (u32, usize, &'static str),
        work: W,
    ) -> Result<(Job, Prepared<'a, R>)>
    where
        R: Message + 'static,
        W: FnOnce(&Db, &Job, NextToken) -> Result<R> + Send + 'static,
    {
        let deadline = deadline(timeout_ms);
        let mut resolver = Resolver::for_caller(self, caller, deadline, None);
        let token = resolver.join(database.as_ref(), false).await?;
        let db = resolver.database(database.as_ref()).await?;
        let job = resolver.job(operation, text);
        let thread = if resolver.allows_inline() { thread } else { Thread::Worker };
        let (running, working) = (job.clone(), job.clone());
        let run = async move {
            let response =
                self.workers.call_on(thread, running, deadline, move || work(&db, &working, token));
            checked(response.await?, max_bytes, hint)
        };
        Ok((job, Prepared::new(caller, resolver.take_dependencies(), run)))
    }
}

fn entities(db: &Db, request: &v1::EntityRequest, job: &Job, token: NextToken) -> Result<v1::EntityResponse> {
    let (identifiers, texts) =
        cursor::query::entities(db, Texts::default(), &request.entities, &request.entity_refs)?;
    let keys = request.keys.iter().map(|text| key(text)).collect::<Result<Vec<Keyword>>>()?;
    let (mut values, mut bytes) = (Vec::with_capacity(identifiers.len()), 0);
    for one in identifiers.chunks(1).take_while(|_| !job.is_set()) {
        let found = query::entities(db, one, &keys, job.flag());
        let found = found.map_err(|error| texts.told(error))?;
        values.extend(found.iter().map(from_edn).inspect(|value| bytes += value.encoded_len()));
        job.reserve(bytes * DECODED_BYTES);
    }
    let v1::Position { incarnation, t: basis_t, mark } = position_of(db);
    Ok(v1::EntityResponse { incarnation, basis_t, mark, values, transaction_token: token.issue()? })
}

fn stats(db: &Db, job: &Job, token: NextToken) -> Result<v1::DbStatsResponse> {
    if token.is_needed() {
        return Err(Error::new(
            Code::InvalidArgument,
            "statistics cannot be read in a serializable transaction",
        ));
    }
    let tally = db.tally(&|| {
        job.pace(0);
        !job.is_set()
    })?;
    let tally = tally.ok_or_else(|| Error::new(Code::Cancelled, "the request was cancelled"))?;
    let attribute = |counts: &AttributeTally| v1::AttributeStats {
        ident: datoms::ident(db, counts.a),
        datoms: counts.datoms,
        current: counts.current,
        entities: counts.entities,
        values: counts.values,
    };
    let mut attributes: Vec<v1::AttributeStats> = tally.attributes.iter().map(attribute).collect();
    attributes.sort_by(|x, y| x.ident.cmp(&y.ident));
    let v1::Position { incarnation, t: basis_t, mark } = position_of(db);
    Ok(v1::DbStatsResponse {
        incarnation,
        basis_t,
        mark,
        datoms: tally.datoms,
        current: tally.current,
        attributes,
    })
}

fn key(text: &str) -> Result<Keyword> {
    match read_one(text)?.node {
        Node::Keyword(key) => Ok(key),
        Node::Symbol(key) => Ok(Keyword::new(key.shared().clone())),
        _ => Err(Error::new(Code::NotAKeyword, format!("{text} is not a valid entity key"))
            .hint("use an attribute such as p/name, or a reverse attribute such as p/_friend")),
    }
}
