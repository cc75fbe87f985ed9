//! Reads that are answered in one message: pulls, entities, counts, speculation.

use annals_wire::db::incarnation_to_wire;
use bytes::Bytes;
use std::time::Instant;

use annals_edn::{Code, Error, Node, read_one};
use annals_peer::db::{Db, Keyword};
use annals_peer::query;
use annals_transport::Scope;
use annals_wire::sizes::{checked, fitted, limit};
use annals_wire::value::from_edn;
use annals_wire::{Message, v1};

use crate::Result;
use crate::api::Shared;
use crate::api::read::cursor::places::Texts;
use crate::api::read::cursor::query::entities as entities_of;
use crate::api::read::request::{Resolver, deadline};
use crate::api::read::stream::Cancel;

/// What every answer says of its database.
struct Basis {
    incarnation: Bytes,
    basis_t: u64,
}

/// Pulls each entity of a request.
pub(crate) async fn pull(
    shared: &Shared,
    scope: Scope,
    request: v1::PullRequest,
) -> Result<v1::PullResponse> {
    let (database, timeout_ms) = (request.database.clone(), request.timeout_ms);
    let most = limit(request.answer_bytes);
    let run = move |db: &Db, cancel: &Cancel| crate::api::read::cursor::query::pull(db, &request, cancel);
    let (Basis { incarnation, basis_t }, values) =
        read((shared, scope), "pull", database, timeout_ms, run).await?;
    let answer = v1::PullResponse { incarnation, basis_t, values };
    checked(answer, most, "pull fewer entities at once, or in a query, which is answered in parts")
}

/// Shows each entity of a request.
pub(crate) async fn entities(
    shared: &Shared,
    scope: Scope,
    request: v1::EntityRequest,
) -> Result<v1::EntityResponse> {
    let (database, timeout_ms) = (request.database.clone(), request.timeout_ms);
    let most = limit(request.answer_bytes);
    let run = move |db: &Db, _: &Cancel| {
        let (identifiers, texts) =
            entities_of(db, Texts::default(), &request.entities, &request.entity_refs)?;
        let keys = request.keys.iter().map(|text| key(text)).collect::<Result<Vec<Keyword>>>()?;
        let found = query::entities(db, &identifiers, &keys).map_err(|error| texts.told(error))?;
        Ok(found.iter().map(from_edn).collect())
    };
    let (Basis { incarnation, basis_t }, values) =
        read((shared, scope), "entity", database, timeout_ms, run).await?;
    let answer = v1::EntityResponse { incarnation, basis_t, values };
    checked(answer, most, "ask for fewer entities at once, or name keys")
}

fn key(text: &str) -> Result<Keyword> {
    match read_one(text)?.node {
        Node::Keyword(key) => Ok(key),
        Node::Symbol(key) => Ok(Keyword::new(key.shared().clone())),
        _ => Err(Error::new(Code::NotAKeyword, format!("{text} is no key of an entity"))
            .hint("keys are attributes, as p/name, or backwards, as p/_friend")),
    }
}

/// Counts datoms.
pub(crate) async fn db_stats(
    shared: &Shared,
    scope: Scope,
    request: v1::DbStatsRequest,
) -> Result<v1::DbStatsResponse> {
    let run = |db: &Db, cancel: &Cancel| {
        let tally = db.tally(&|| !cancel.is_set())?;
        tally.map(|tally| (db.clone(), tally)).ok_or_else(|| Error::new(Code::Cancelled, "nobody waits"))
    };
    let counted = read((shared, scope), "count", request.database, request.timeout_ms, run).await?;
    let (Basis { incarnation, basis_t }, (db, tally)) = counted;
    let attribute = |held: &annals_peer::db::database::AttributeTally| v1::AttributeStats {
        ident: crate::api::read::cursor::datoms::ident(&db, held.a),
        datoms: held.datoms,
        current: held.current,
        entities: held.entities,
        values: held.values,
    };
    let mut attributes: Vec<v1::AttributeStats> = tally.attributes.iter().map(attribute).collect();
    attributes.sort_by(|x, y| x.ident.cmp(&y.ident));
    let (datoms, current) = (tally.datoms, tally.current);
    Ok(v1::DbStatsResponse { incarnation, basis_t, datoms, current, attributes })
}

/// Sets the flag when the caller is gone or out of time.
struct Waiting(Cancel);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Runs `work` on a database value, on a thread that may block, until the deadline.
async fn read<X, W>(
    (shared, scope): (&Shared, Scope),
    what: &str,
    database: Option<v1::DatabaseValue>,
    timeout_ms: u32,
    work: W,
) -> Result<(Basis, X)>
where
    X: Send + 'static,
    W: FnOnce(&Db, &Cancel) -> Result<X> + Send + 'static,
{
    let deadline = deadline(timeout_ms);
    let mut resolver = Resolver::new(shared, scope, deadline, None);
    let db = resolver.database(database.as_ref()).await?;
    let basis = Basis { incarnation: incarnation_to_wire(db.incarnation()), basis_t: db.basis().0 };
    let waiting = Waiting(Cancel::default());
    let cancel = waiting.0.clone();
    let run = tokio::task::spawn_blocking(move || work(&db, &cancel));
    let found = tokio::time::timeout(deadline.saturating_duration_since(Instant::now()), run)
        .await
        .map_err(|_| Error::new(Code::DeadlineExceeded, format!("the time for this {what} has passed")))?
        .map_err(|_| Error::new(Code::Internal, format!("the {what} ended without an answer")))??;
    Ok((basis, found))
}

/// Answers what the transactions of a speculation would do.
pub(crate) async fn speculate(
    shared: &Shared,
    scope: Scope,
    request: v1::SpeculateRequest,
) -> Result<v1::SpeculateResponse> {
    let mut resolver =
        Resolver::new(shared, scope, crate::api::read::request::deadline(request.timeout_ms), None);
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
