//! Connections and database values as the tagged values that Datahike's clients hold.
//!
//! A connection is the name of a database. A database value adds a t and an incarnation: `:max-tx` is the entity id of
//! the transaction, and `:commit-id` is the incarnation mixed with t, which gives every value its own id and can be
//! reversed. A pointer grants nothing, since each call is authorized.

use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Node, instant};
use annals_formats::uuid_text;
use annals_peer::db::{EntityId, T};
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use annals_wire::v1::time_point::Point;
use bytes::Bytes;

use super::arguments::{expected, integer, name_of};
use super::writer::map_of;
use crate::Result;
use crate::api::at_level;

/// The tag of a datom.
pub const DATOM_TAG: &str = "datahike/Datom";
/// The tag of an entity.
pub const ENTITY_TAG: &str = "datahike/Entity";
/// The tag of a database value without a view.
pub const DB_TAG: &str = "datahike/DB";
/// The tag of a history view.
pub const HISTORY_TAG: &str = "datahike/HistoricalDB";
/// The tag of an as-of view.
pub const AS_OF_TAG: &str = "datahike/AsOfDB";
/// The tag of a since view.
pub const SINCE_TAG: &str = "datahike/SinceDB";
const CONNECTION_TAG: &str = "datahike/Connection";

/// The id of t 0 in Datahike, which numbers its transactions from there.
const DATAHIKE_TX0: u64 = 1 << 29;
/// An arbitrary odd number, so that different values of t have different products.
const COMMIT_FACTOR: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

/// A committed state of a database.
#[derive(Clone)]
pub struct Commit {
    /// The name of the database.
    pub name: String,
    /// Its incarnation.
    pub incarnation: u128,
    /// The basis.
    pub t: u64,
}

/// A database value.
pub struct Pointer {
    /// The state that it is a view of.
    pub commit: Commit,
    view: v1::View,
}

impl Commit {
    /// The state of a database that a response names.
    pub fn new(name: &str, incarnation: &[u8], t: u64) -> Commit {
        let incarnation = incarnation.try_into().map_or(0, u128::from_be_bytes);
        Commit { name: name.to_owned(), incarnation, t }
    }

    /// The `:commit-id`.
    pub fn id(&self) -> Edn {
        Edn::uuid(self.incarnation ^ mask(self.t))
    }

    /// The state before the last transaction.
    pub fn parent(&self) -> Option<Commit> {
        Some(Commit { t: self.t.checked_sub(1)?, ..self.clone() })
    }

    /// The pointer to this state.
    pub fn form(&self, max_entity: u64) -> Edn {
        let entries = [
            ("store-id", store_id(&self.name)),
            ("commit-id", self.id()),
            ("max-tx", Edn::long(EntityId::of_tx(T(self.t)).as_long())),
            ("max-eid", Edn::long(max_entity.cast_signed())),
        ];
        Edn::tagged(DB_TAG, map_of(entries))
    }

    /// The request for exactly this state.
    pub fn value(&self) -> v1::DatabaseValue {
        let incarnation = Bytes::copy_from_slice(&self.incarnation.to_be_bytes());
        v1::DatabaseValue { incarnation, ..at_level(&self.name, Level::ExactlyT(self.t)) }
    }

    fn read(map: &Edn) -> Result<Commit> {
        let name = name_in(map.get("store-id").ok_or_else(foreign)?)?;
        let tx = map.get("max-tx").and_then(integer).and_then(EntityId::from_long);
        let (Some(T(t)), Some(Node::Uuid(id))) =
            (tx.and_then(EntityId::as_t), map.get("commit-id").map(|id| &id.node))
        else {
            return Err(foreign());
        };
        Ok(Commit { name, incarnation: id.bits() ^ mask(t), t })
    }
}

impl Pointer {
    /// Reads a database value with its views. The readers limit the depth.
    pub fn read(form: &Edn) -> Result<Pointer> {
        let (tag, map) = match form.as_tagged() {
            Some((DB_TAG, map)) => {
                return Ok(Pointer { commit: Commit::read(map)?, view: v1::View::default() });
            }
            Some((tag @ (HISTORY_TAG | AS_OF_TAG | SINCE_TAG), map)) => (tag, map),
            _ => {
                return Err(
                    expected("a database value", form).hint("pass the result of db, history, as-of or since")
                );
            }
        };
        let mut pointer = Pointer::read(map.get("origin").ok_or_else(foreign)?)?;
        if tag == HISTORY_TAG {
            pointer.view.history = true;
            return Ok(pointer);
        }
        let point = time_point(map.get("time-point").ok_or_else(foreign)?, pointer.commit.t)?;
        match tag {
            AS_OF_TAG => narrow(&mut pointer.view.as_of, point, i64::min)?,
            _ => narrow(&mut pointer.view.since, point, i64::max)?,
        }
        Ok(pointer)
    }

    /// The request for this value.
    pub fn value(&self) -> v1::DatabaseValue {
        v1::DatabaseValue { view: Some(self.view), ..self.commit.value() }
    }
}

/// Whether a form is a connection or a database value.
pub fn is_database(form: &Edn) -> bool {
    matches!(form.as_tagged(), Some((CONNECTION_TAG | DB_TAG | HISTORY_TAG | AS_OF_TAG | SINCE_TAG, _)))
}

/// The request for a database value. For a connection, that is its current value.
pub fn database(form: &Edn) -> Result<v1::DatabaseValue> {
    match form.as_tagged() {
        Some((CONNECTION_TAG, id)) => Ok(current(&name_in(id)?)),
        _ => Ok(Pointer::read(form)?.value()),
    }
}

/// The request for a value that includes every acknowledged transaction.
pub fn current(name: &str) -> v1::DatabaseValue {
    at_level(name, Level::Linearizable(v1::LinearizableRead {}))
}

/// The connection to a database.
pub fn connection(name: &str) -> Edn {
    Edn::tagged(CONNECTION_TAG, store_id(name))
}

/// The name of the database that a connection refers to.
pub fn connected(form: &Edn) -> Result<String> {
    match form.as_tagged() {
        Some((CONNECTION_TAG, id)) => name_in(id),
        _ => Err(expected("a connection", form).hint("pass the result of connect")),
    }
}

/// The `:id` of the store that has this name.
pub fn id_of(name: &str) -> Edn {
    parse_uuid(name).filter(|bits| uuid_text(*bits) == name).map_or_else(|| Edn::string(name), Edn::uuid)
}

/// The name of the database whose store has this `:id`.
pub fn name_of_id(id: &Edn) -> Result<String> {
    match &id.node {
        Node::Uuid(id) => Ok(uuid_text(id.bits())),
        Node::Str(name) => Ok(name.to_string()),
        _ => Err(expected("a UUID or a string as the :id of a store", id)),
    }
}

/// Rejects every branch but the default.
pub fn check_branch(branch: &Edn) -> Result<()> {
    if branch.is_nil() || name_of(branch) == Some("db") {
        return Ok(());
    }
    Err(Error::new(Code::Unsupported, "Annals does not support Datahike's branches")
        .hint("omit :branch, or set it to :db"))
}

fn store_id(name: &str) -> Edn {
    Edn::vector(vec![id_of(name), Edn::keyword("db")])
}

fn name_in(store_id: &Edn) -> Result<String> {
    let Some([id, branch]) = store_id.as_seq() else { return Err(foreign()) };
    check_branch(branch)?;
    name_of_id(id)
}

fn mask(t: u64) -> u128 {
    u128::from(t).wrapping_mul(COMMIT_FACTOR)
}

/// Reads an instant, or a transaction id in the numbering of either system. As in Datahike, a transaction after `basis`
/// is treated as `basis`.
fn time_point(form: &Edn, basis: u64) -> Result<Point> {
    let t = match (&form.node, integer(form).and_then(EntityId::from_long)) {
        (Node::Instant(millis), _) => return Ok(Point::InstantMs(*millis)),
        (Node::Str(text), _) => return Ok(Point::InstantMs(instant::parse(text)?)),
        (_, Some(id)) if id.0 <= EntityId::MAX_COUNTER => id.0.checked_sub(DATAHIKE_TX0),
        (_, id) => id.and_then(EntityId::as_t).map(|t| t.0),
    };
    let t = t.ok_or_else(|| {
        Error::new(Code::InvalidArgument, "the time point is neither a date nor a transaction id")
            .hint("pass a date, the :max-tx of a database value or the :tx of a datom")
    })?;
    Ok(Point::TOrTx(t.min(basis).cast_signed()))
}

/// Sets a bound of a view, or the tighter of two.
fn narrow(bound: &mut Option<v1::TimePoint>, point: Point, tighter: fn(i64, i64) -> i64) -> Result<()> {
    let point = match (bound.and_then(|bound| bound.point), point) {
        (None, point) => point,
        (Some(Point::TOrTx(held)), Point::TOrTx(t)) => Point::TOrTx(tighter(held, t)),
        (Some(Point::InstantMs(held)), Point::InstantMs(ms)) => Point::InstantMs(tighter(held, ms)),
        _ => {
            let message = "one bound of a view cannot be both a date and a transaction";
            return Err(Error::new(Code::InvalidView, message)
                .hint("create the view from the original database value"));
        }
    };
    *bound = Some(v1::TimePoint { point: Some(point) });
    Ok(())
}

fn foreign() -> Error {
    Error::new(Code::InvalidArgument, "the pointer is corrupt, or does not come from an Annals server")
        .hint("get a new one with connect or db")
}
