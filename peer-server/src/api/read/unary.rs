//! Reads that return a single message: pulls, entities, statistics and speculative transactions.

use std::time::Instant;

use annals_edn::{Code, Error, Node, read_one};
use annals_peer::db::database::AttributeTally;
use annals_peer::db::{Db, Keyword};
use annals_peer::query;
use annals_transport::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::sizes::{checked, fitted, limit};
use annals_wire::value::from_edn;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::cursor::places::Texts;
use super::cursor::{self, datoms};
use super::request::{Resolver, deadline};
use super::stream::{Cancel, CancelOnDrop};
use crate::Result;
use crate::api::Api;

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
        let run = move |db: &Db, cancel: &Cancel| cursor::query::pull(db, &request, cancel);
        let (Basis { incarnation, basis_t }, values) =
            self.run_blocking(caller, "pull", database, timeout_ms, run).await?;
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
        let run = move |db: &Db, _: &Cancel| {
            let (identifiers, texts) =
                cursor::query::entities(db, Texts::default(), &request.entities, &request.entity_refs)?;
            let keys = request.keys.iter().map(|text| key(text)).collect::<Result<Vec<Keyword>>>()?;
            let found = query::entities(db, &identifiers, &keys).map_err(|error| texts.told(error))?;
            Ok(found.iter().map(from_edn).collect())
        };
        let (Basis { incarnation, basis_t }, values) =
            self.run_blocking(caller, "entity lookup", database, timeout_ms, run).await?;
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
        let run = |db: &Db, cancel: &Cancel| {
            let tally = db.tally(&|| !cancel.is_set())?;
            tally
                .map(|tally| (db.clone(), tally))
                .ok_or_else(|| Error::new(Code::Cancelled, "the request was cancelled"))
        };
        let counted =
            self.run_blocking(caller, "datom count", request.database, request.timeout_ms, run).await?;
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

    /// Runs `work` on a database value, on a thread that may block. It is cancelled on timeout or when the client
    /// leaves.
    async fn run_blocking<X, W>(
        &self,
        caller: &Caller,
        operation: &str,
        database: Option<v1::DatabaseValue>,
        timeout_ms: u32,
        work: W,
    ) -> Result<(Basis, X)>
    where
        X: Send + 'static,
        W: FnOnce(&Db, &Cancel) -> Result<X> + Send + 'static,
    {
        let deadline = deadline(timeout_ms);
        let db = Resolver::for_caller(self, caller, deadline, None).database(database.as_ref()).await?;
        let basis = Basis { incarnation: incarnation_to_wire(db.incarnation()), basis_t: db.basis().0 };
        let cancel = Cancel::default();
        let _guard = CancelOnDrop(cancel.clone());
        let run = tokio::task::spawn_blocking(move || work(&db, &cancel));
        let found = tokio::time::timeout(deadline.saturating_duration_since(Instant::now()), run)
            .await
            .map_err(|_| Error::new(Code::DeadlineExceeded, format!("the {operation} timed out")))?
            .map_err(|_| Error::new(Code::Internal, format!("the {operation} ended unexpectedly")))??;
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
