//! Reads that return a single message: pulls, entities, statistics and speculative transactions.

use annals_edn::{Code, Error, Node, read_one};
use annals_peer::db::database::AttributeTally;
use annals_peer::db::{Db, Keyword};
use annals_peer::query::{self, Governor};
use annals_transport::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::sizes::{checked, fitted, limit};
use annals_wire::value::from_edn;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::cursor::places::Texts;
use super::cursor::{self, datoms};
use super::request::{Resolver, deadline};
use crate::Result;
use crate::api::Api;
use crate::scheduler::Job;

/// The approximate memory of a value for each byte of its encoding.
const DECODED_BYTES: usize = 8;

/// The database value that a response was computed from.
struct Basis {
    incarnation: Bytes,
    basis_t: u64,
}

impl Api {
    /// Pulls a pattern for each entity of the request.
    ///
    /// # Errors
    /// An error in the database value, the pattern or an entity identifier; `MESSAGE_TOO_LARGE`.
    pub async fn pull(&self, caller: &Caller, mut request: v1::PullRequest) -> Result<v1::PullResponse> {
        let (database, timeout_ms) = (request.database.take(), request.timeout_ms);
        let max_bytes = limit(request.answer_bytes);
        let pattern = request.pattern.clone();
        let run = move |db: &Db, job: &Job| cursor::query::pull(db, &request, job);
        let (Basis { incarnation, basis_t }, values) =
            self.run_blocking(caller, ("pull", pattern), database, timeout_ms, run).await?;
        let response = v1::PullResponse { incarnation, basis_t, values };
        checked(
            response,
            max_bytes,
            "pull fewer entities at once, or pull in a query, whose result is streamed",
        )
    }

    /// Returns the attributes of each entity of the request.
    ///
    /// # Errors
    /// An error in the database value, a key or an entity identifier; `MESSAGE_TOO_LARGE`.
    pub async fn entity(
        &self,
        caller: &Caller,
        mut request: v1::EntityRequest,
    ) -> Result<v1::EntityResponse> {
        let (database, timeout_ms) = (request.database.take(), request.timeout_ms);
        let max_bytes = limit(request.answer_bytes);
        let run = move |db: &Db, job: &Job| {
            let (identifiers, texts) =
                cursor::query::entities(db, Texts::default(), &request.entities, &request.entity_refs)?;
            let keys = request.keys.iter().map(|text| key(text)).collect::<Result<Vec<Keyword>>>()?;
            let (mut values, mut bytes) = (Vec::with_capacity(identifiers.len()), 0);
            for one in identifiers.chunks(1).take_while(|_| !job.is_set()) {
                let found = query::entities(db, one, &keys).map_err(|error| texts.told(error))?;
                values.extend(found.iter().map(from_edn).inspect(|value| bytes += value.encoded_len()));
                job.reserve(bytes * DECODED_BYTES);
            }
            Ok(values)
        };
        let (Basis { incarnation, basis_t }, values) =
            self.run_blocking(caller, ("entity", String::new()), database, timeout_ms, run).await?;
        let response = v1::EntityResponse { incarnation, basis_t, values };
        checked(response, max_bytes, "request fewer entities at once, or list the keys that you need")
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
        let run = |db: &Db, job: &Job| {
            let tally = db.tally(&|| {
                job.pace(0);
                !job.is_set()
            })?;
            tally
                .map(|tally| (db.clone(), tally))
                .ok_or_else(|| Error::new(Code::Cancelled, "the request was cancelled"))
        };
        let counted = self
            .run_blocking(caller, ("db-stats", String::new()), request.database, request.timeout_ms, run)
            .await?;
        let (Basis { incarnation, basis_t }, (db, tally)) = counted;
        let attribute = |counts: &AttributeTally| v1::AttributeStats {
            ident: datoms::ident(&db, counts.a),
            datoms: counts.datoms,
            current: counts.current,
            entities: counts.entities,
            values: counts.values,
        };
        let mut attributes: Vec<v1::AttributeStats> = tally.attributes.iter().map(attribute).collect();
        attributes.sort_by(|x, y| x.ident.cmp(&y.ident));
        let (datoms, current) = (tally.datoms, tally.current);
        Ok(v1::DbStatsResponse { incarnation, basis_t, datoms, current, attributes })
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
        let (basis, speculation) = resolver.with(request.database.as_ref()).await?;
        let mut left = limit(request.answer_bytes);
        let fit = |report| {
            let report = fitted(report, left);
            left = left.saturating_sub(report.encoded_len());
            report
        };
        Ok(v1::SpeculateResponse {
            incarnation: incarnation_to_wire(speculation.db.incarnation()),
            basis_t: basis.0,
            reports: speculation.reports().into_iter().map(fit).collect(),
        })
    }

    /// Runs `work` on a database value, as a job. It is cancelled on timeout or when the client leaves.
    async fn run_blocking<X, W>(
        &self,
        caller: &Caller,
        (operation, text): (&'static str, String),
        database: Option<v1::DatabaseValue>,
        timeout_ms: u32,
        work: W,
    ) -> Result<(Basis, X)>
    where
        X: Send + 'static,
        W: FnOnce(&Db, &Job) -> Result<X> + Send + 'static,
    {
        let deadline = deadline(timeout_ms);
        let mut resolver = Resolver::for_caller(self, caller, deadline, None);
        let db = resolver.database(database.as_ref()).await?;
        let basis = Basis { incarnation: incarnation_to_wire(db.incarnation()), basis_t: db.basis().0 };
        let job = resolver.job(operation, text);
        let found = self.workers.call(job.clone(), deadline, move || work(&db, &job)).await?;
        Ok((basis, found))
    }
}

fn key(text: &str) -> Result<Keyword> {
    match read_one(text)?.node {
        Node::Keyword(key) => Ok(key),
        Node::Symbol(key) => Ok(Keyword::new(key.shared().clone())),
        _ => Err(Error::new(Code::NotAKeyword, format!("{text} is not a valid entity key"))
            .hint("use an attribute such as p/name, or a reverse attribute such as p/_friend")),
    }
}
