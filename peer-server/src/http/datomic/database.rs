//! Database values, which the client sends as maps of `:database-id`, `:t`, and optionally a view and a `:next-token`.
//!
//! A database id is the name, a slash and the incarnation in hexadecimal, so a connection never reads a later database
//! of the same name.

use annals_edn::{Code, Edn, Error, Kind};
use annals_peer::db::{EntityId, T};
use annals_server::Caller;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use annals_wire::v1::time_point::Point;
use bytes::Bytes;
use uuid::Uuid;

use super::{fields, token};
use crate::Result;
use crate::api::{Api, at_level, recreated};

/// How long a read waits for the transactors before it uses this server's state.
pub(super) const SYNC_TIMEOUT_MS: u32 = 2000;

/// Whether an argument of a query is a database value.
pub(super) fn is_database(form: &Edn) -> bool {
    form.get("database-id").is_some_and(|id| id.as_str().is_some()) && form.get("t").is_some()
}

/// The database of a connection, at the t that the connection has seen.
pub(super) fn of_connection(map: &Edn) -> Result<v1::DatabaseValue> {
    let id = fields::string(map, "database-id")?.rsplit_once('/');
    let id = id.and_then(|(name, incarnation)| Some((name, Uuid::try_parse(incarnation).ok()?)));
    let (name, incarnation) = id.ok_or_else(|| {
        Error::new(Code::DbNotFound, "the :database-id was not issued by Annals").hint("connect again")
    })?;
    let t = fields::integer(map, "t", 0)?.unwrap_or(0).cast_unsigned();
    let incarnation = Bytes::copy_from_slice(incarnation.as_bytes());
    Ok(v1::DatabaseValue { incarnation, ..at_level(name, Level::ExactlyT(t)) })
}

/// The database value that a map describes.
pub(super) fn value(map: &Edn) -> Result<v1::DatabaseValue> {
    fields::required(map, "t")?;
    let mut database = of_connection(map)?;
    if let Some(token) = fields::optional(map, "next-token") {
        let speculation = token::read_speculation(token)?;
        database.read_level = level(Level::ExactlyT(speculation.basis));
        database.with_instant_ms = Some(speculation.instant_ms);
        database.with = speculation.transactions;
    }
    let t = t_of(&database);
    database.view = Some(v1::View {
        // In Datomic, a view as of the future is the value itself.
        as_of: fields::time_point(map, "as-of")?.map(|point| if is_after(&point, t) { at(t) } else { point }),
        since: fields::time_point(map, "since")?,
        history: map.get("history").and_then(Edn::as_bool) == Some(true),
    });
    Ok(database)
}

pub(super) fn id_of(database: &v1::DatabaseValue) -> String {
    format!("{}/{}", database.name, Uuid::from_slice(&database.incarnation).unwrap_or_default().simple())
}

/// The committed t that a value requires.
pub(super) fn basis_of(database: &v1::DatabaseValue) -> u64 {
    match database.read_level.as_ref().and_then(|level| level.level.as_ref()) {
        Some(Level::ExactlyT(t) | Level::AtLeastT(t)) => *t,
        _ => 0,
    }
}

/// The t of a value, including its speculative transactions.
pub(super) fn t_of(database: &v1::DatabaseValue) -> u64 {
    basis_of(database) + database.with.len() as u64
}

/// The same database at `t` or later, without a view.
pub(super) fn at_least(name: &str, incarnation: &Bytes, t: u64) -> v1::DatabaseValue {
    v1::DatabaseValue { incarnation: incarnation.clone(), ..at_level(name, Level::AtLeastT(t)) }
}

pub(super) fn at(t: u64) -> v1::TimePoint {
    v1::TimePoint { point: Some(Point::TOrTx(t.cast_signed())) }
}

/// The database after every acknowledged transaction. Without a transactor it is the latest value that this server has,
/// because Datomic's clients expect to keep reading during an outage.
pub(super) async fn latest(
    api: &Api,
    caller: &Caller,
    known: &v1::DatabaseValue,
) -> Result<v1::DatabaseValue> {
    let name = &known.name;
    let request = v1::SyncRequest { database: name.clone(), t: None, timeout_ms: SYNC_TIMEOUT_MS };
    let (incarnation, t) = match api.sync(caller, request).await {
        Ok(synced) => (synced.incarnation, synced.t),
        Err(error) if is_outage(&error) => {
            let local = api.basis(caller, &v1::BasisRequest { database: name.clone() });
            let local = local.ok().and_then(|response| response.database).ok_or(error)?;
            (local.incarnation, local.t)
        }
        Err(error) => return Err(error),
    };
    if !known.incarnation.is_empty() && known.incarnation != incarnation {
        return Err(recreated(name).hint("connect again"));
    }
    Ok(at_least(name, &incarnation, t.max(basis_of(known))))
}

/// Whether a request to the transactors failed because none responded.
pub(super) fn is_outage(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Interrupted)
}

/// Runs a read. If the exact state at its t is no longer stored, runs it again after `relax` has changed it, and
/// returns true as well. The client keeps a t for seconds or longer, in which an index job can drop values that have
/// no history.
pub(super) async fn or_as_of<R: Clone, A, F: Future<Output = Result<A>>>(
    request: &mut R,
    relax: impl FnOnce(&mut R) -> bool,
    run: impl Fn(R) -> F,
) -> Result<(A, bool)> {
    match run(request.clone()).await {
        Ok(response) => return Ok((response, false)),
        Err(error) if error.code() == Code::BasisCollected && relax(request) => {}
        Err(error) => return Err(error),
    }
    Ok((run(request.clone()).await?, true))
}

/// Changes a value to the present state as of its t. Returns false if a view cannot express that.
pub(super) fn read_as_of(database: &mut v1::DatabaseValue) -> bool {
    let t = basis_of(database);
    let view = database.view.get_or_insert_default();
    let is_instant = matches!(view.as_of, Some(v1::TimePoint { point: Some(Point::InstantMs(_)) }));
    if is_instant || !database.with.is_empty() {
        return false;
    }
    view.as_of.get_or_insert(at(t));
    database.read_level = level(Level::AtLeastT(t));
    true
}

fn level(level: Level) -> Option<v1::ReadLevel> {
    Some(v1::ReadLevel { level: Some(level) })
}

/// Whether a point is a t or a transaction after `t`.
fn is_after(point: &v1::TimePoint, t: u64) -> bool {
    let Some(Point::TOrTx(number)) = point.point else { return false };
    EntityId::from_long(number).is_some_and(|id| id.as_t().unwrap_or(T(id.0)) > T(t))
}
