//! An evaluated transaction, as bytes in the log and as a row of the transaction table.
//!
//! The encoding is frozen as format 1. Numbers are LEB128 varints, and signed ones are zigzag-encoded first:
//!
//! ```text
//! u8        format: 1; 2 if it contains an excision, 4 if data was excised from it later, 8 if it introduces
//!           checked references
//! varint    t
//! zigzag    instant, milliseconds since 1970
//! u8        1 when a client id follows, else 0
//! [16]      client id, little-endian (only if announced)
//! [8]       hash of the request bytes, little-endian
//! varint    next entity counter
//! varint    number of named tempids, each:
//!   varint    length of the name, and its UTF-8 bytes
//!   varint    entity id
//! varint    number of datoms, each:
//!   varint    attribute * 4 + (2 when the entity is that of the datom before) + (1 when asserted)
//!   zigzag    entity id minus that of the previous datom, 0 before the first (only if it differs)
//!   value     type tag and value, as in segments
//! ```
//!
//! No bytes may follow. The digest of a transaction is the BLAKE3 hash of these bytes as they were committed.

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::Result;
use crate::datoms::codec::{Reader, put_blob, put_value, put_zigzag};
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::value::Value;
use crate::varint::put_varint;

/// An evaluated transaction: its row of the transaction table and its datoms. Its `:db/txInstant` is `instant`, and is
/// not among the datoms.
#[derive(Clone, Debug, PartialEq)]
pub struct TxBody {
    /// its number
    pub t: T,
    /// `:db/txInstant`, milliseconds since 1970
    pub instant: i64,
    /// the transaction id that the client chose
    pub client_id: Option<u128>,
    /// 64-bit hash of the request bytes, which distinguishes a retry from a reuse of the id
    pub request_hash: u64,
    /// the database's entity counter after this transaction
    pub next_counter: u64,
    /// named tempids and their entity ids
    pub tempids: Vec<(Arc<str>, EntityId)>,
    /// the datoms, retractions before assertions within an `[e a]`
    pub datoms: Vec<Datom>,
}

/// A transaction without its datoms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxHead {
    /// its number
    pub t: T,
    /// `:db/txInstant`, milliseconds since 1970
    pub instant: i64,
    /// the transaction id that the client chose
    pub client_id: Option<u128>,
    /// 64-bit hash of the request bytes
    pub request_hash: u64,
    /// the database's entity counter after this transaction
    pub next_counter: u64,
    /// named tempids and their entity ids
    pub tempids: Vec<(Arc<str>, EntityId)>,
    /// how many datoms follow
    pub datom_count: usize,
}

/// The base format, which every version can read.
const FORMAT: u8 = 1;
/// The transaction contains an excision: a version that does not support excision must fail instead of ignoring it.
const EXCISING: u8 = 2;
/// Part of the transaction was excised. Used only in log leaves.
const EXCISED: u8 = 4;

/// The start of a tempid in the remainder of a transaction that has lost only annotations and tempids. Its number of
/// changes follows, because an earlier release keeps the tempid when it excises more.
const CHANGE_COUNT: &str = "annals.changes/";

/// The transaction installs a property of checked references. A version that would not enforce them must stop here.
const REFERENCING: u8 = 8;

/// The idents of those properties.
pub(crate) const REFERENCE_PROPERTIES: [&str; 2] = ["db.ref/target", "db.ref/onDelete"];

/// `:db/ident`
const IDENT: AttrId = AttrId(10);
/// `:db/excise`
const EXCISE: AttrId = AttrId(31);

/// An upper bound on attribute ids, which are schema elements.
const MAX_ATTR: u64 = 1 << 28;

impl TxBody {
    /// Encodes the transaction in the frozen format used by the Raft log, the feed and log leaves. The digest and the
    /// lineage are computed over these bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.encode_as(match () {
            () if self.datoms.iter().any(installs_reference_property) => REFERENCING,
            () if self.excises() => EXCISING,
            () => FORMAT,
        })
    }

    /// Encodes the remainder of a partly excised transaction, which keeps its original digest.
    pub(crate) fn encode_rest(&self) -> Vec<u8> {
        if !self.tempids.iter().any(|tempid| is_change_count(tempid, self.t)) {
            return self.encode_as(EXCISED);
        }
        // A tempid of the request must not be taken for the count.
        let mut rest = self.clone();
        rest.tempids.retain(|tempid| !is_change_count(tempid, self.t));
        rest.encode_as(EXCISED)
    }

    /// Like [`TxBody::encode_rest`], for a remainder that still has all changes.
    pub(crate) fn encode_intact_rest(mut self) -> Vec<u8> {
        let name = format!("{CHANGE_COUNT}{}", self.change_count());
        self.tempids.push((name.into(), EntityId::of_tx(self.t)));
        self.encode_as(EXCISED)
    }

    /// True for the remainder of a transaction, unless it is known to have all changes.
    pub(crate) fn may_have_lost_changes(bytes: &[u8]) -> Result<bool> {
        if bytes.first() != Some(&EXCISED) {
            return Ok(false);
        }
        let TxHead { t, tempids, .. } = read_head(&mut Reader::new(bytes), None)?;
        let last = tempids.last().filter(|tempid| is_change_count(tempid, t));
        let count = last.and_then(|(name, _)| name.strip_prefix(CHANGE_COUNT)?.parse().ok());
        Ok(count.is_none() || count != Some(TxBody::decode(bytes)?.change_count()))
    }

    /// The number of datoms that are not annotations of the transaction itself.
    pub(crate) fn change_count(&self) -> usize {
        self.datoms.iter().filter(|datom| datom.e != EntityId::of_tx(self.t)).count()
    }

    /// True if it requests an excision.
    #[must_use]
    pub fn excises(&self) -> bool {
        self.datoms.iter().any(|datom| datom.added && datom.a == EXCISE)
    }

    fn encode_as(&self, format: u8) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + 24 * self.datoms.len());
        out.push(format);
        put_varint(&mut out, self.t.0);
        put_zigzag(&mut out, self.instant);
        out.push(u8::from(self.client_id.is_some()));
        if let Some(id) = self.client_id {
            out.extend_from_slice(&id.to_le_bytes());
        }
        out.extend_from_slice(&self.request_hash.to_le_bytes());
        put_varint(&mut out, self.next_counter);
        put_varint(&mut out, self.tempids.len() as u64);
        for (name, e) in &self.tempids {
            put_blob(&mut out, name.as_bytes());
            put_varint(&mut out, e.0);
        }
        put_varint(&mut out, self.datoms.len() as u64);
        let mut before = EntityId(0);
        for (i, datom) in self.datoms.iter().enumerate() {
            let same = i > 0 && datom.e == before;
            put_varint(&mut out, u64::from(datom.a.0) << 2 | u64::from(same) << 1 | u64::from(datom.added));
            if !same {
                put_zigzag(&mut out, datom.e.0.wrapping_sub(before.0) as i64);
            }
            put_value(&mut out, datom.v.as_ref());
            before = datom.e;
        }
        out
    }

    /// Reads what [`TxBody::encode`] wrote.
    ///
    /// # Errors
    /// `FORMAT_UNSUPPORTED` for another format, `DATA_LOSS` on any other bytes.
    pub fn decode(bytes: &[u8]) -> Result<TxBody> {
        let mut reader = Reader::new(bytes);
        let TxHead { t, instant, client_id, request_hash, next_counter, tempids, datom_count } =
            without_change_count(bytes, read_head(&mut reader, None)?);
        let datoms = read_datoms(&mut reader, t, datom_count)?;
        if reader.left() > 0 {
            return Err(damaged("trailing bytes after the datoms"));
        }
        Ok(TxBody { t, instant, client_id, request_hash, next_counter, tempids, datoms })
    }

    /// Decodes the fields before the datoms. O(tempids).
    ///
    /// # Errors
    /// As [`TxBody::decode`], except that corruption in the datoms is not detected.
    pub fn head(bytes: &[u8]) -> Result<TxHead> {
        Ok(without_change_count(bytes, read_head(&mut Reader::new(bytes), None)?))
    }

    /// BLAKE3 of [`TxBody::encode`].
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        *blake3::hash(&self.encode()).as_bytes()
    }
}

/// The head of the transaction `bytes`, with only the tempids of its request.
fn without_change_count(bytes: &[u8], mut head: TxHead) -> TxHead {
    if bytes.first() == Some(&EXCISED) {
        let t = head.t;
        head.tempids.pop_if(|tempid| is_change_count(tempid, t));
    }
    head
}

fn is_change_count((name, e): &(Arc<str>, EntityId), t: T) -> bool {
    name.starts_with(CHANGE_COUNT) && e.as_t() == Some(t)
}

/// A position among the datoms of an encoded transaction, for a reader that decodes only some of their values.
pub(crate) struct EncodedDatoms {
    /// the number of datoms that have not been read
    left: usize,
    /// the entity of the previous datom
    before: Option<EntityId>,
}

impl EncodedDatoms {
    /// Moves `reader` from the start of a transaction to its first datom.
    pub(crate) fn open(reader: &mut Reader<'_>) -> Result<EncodedDatoms> {
        EncodedDatoms::after_tempids(reader, |_| {})
    }

    /// As [`EncodedDatoms::open`], and calls `visit` with the entity of each tempid.
    pub(crate) fn after_tempids(
        reader: &mut Reader<'_>,
        mut visit: impl FnMut(EntityId),
    ) -> Result<EncodedDatoms> {
        Ok(EncodedDatoms { left: read_head(reader, Some(&mut visit))?.datom_count, before: None })
    }

    /// The entity and the attribute of the next datom, and whether it is asserted. Its value follows in `reader`.
    #[inline]
    pub(crate) fn next(&mut self, reader: &mut Reader<'_>) -> Result<Option<(EntityId, AttrId, bool)>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        let head = reader.varint()?;
        let (a, same, added) = (head >> 2, head & 2 != 0, head & 1 != 0);
        if a >= MAX_ATTR {
            return Err(damaged("attribute id is out of range"));
        }
        let e = match self.before {
            Some(e) if same => e,
            None if same => return Err(damaged("first datom has no entity")),
            before => entity(before.map_or(0, |e| e.0).wrapping_add(reader.zigzag()? as u64))?,
        };
        (self.left, self.before) = (left, Some(e));
        Ok(Some((e, AttrId(a as u32), added)))
    }
}

/// With `skipped`, the entities of the tempids are passed to it instead of returned.
fn read_head(reader: &mut Reader<'_>, mut skipped: Option<&mut dyn FnMut(EntityId)>) -> Result<TxHead> {
    let format = reader.u8()?;
    if ![FORMAT, EXCISING, EXCISED, REFERENCING].contains(&format) {
        let message = format!("transaction format {format} is not supported");
        return Err(Error::new(Code::FormatUnsupported, message).with("format", format));
    }
    let t = T(reader.varint()?);
    let instant = reader.zigzag()?;
    let client_id = match reader.u8()? {
        0 => None,
        1 => Some(reader.u128()?),
        _ => return Err(damaged("invalid client id flag")),
    };
    let (request_hash, next_counter) = (reader.u64()?, reader.varint()?);
    let mut tempids = Vec::new();
    for _ in 0..reader.count(2)? {
        match &mut skipped {
            Some(visit) => visit(EntityId(reader.blob().and_then(|_| reader.varint())?)),
            None => tempids.push((reader.text()?.into(), entity(reader.varint()?)?)),
        }
    }
    let datom_count = reader.count(3)?;
    Ok(TxHead { t, instant, client_id, request_hash, next_counter, tempids, datom_count })
}

fn installs_reference_property(datom: &Datom) -> bool {
    datom.a == IDENT
        && matches!(&datom.v, Value::Keyword(ident) if REFERENCE_PROPERTIES.contains(&ident.as_str()))
}

fn read_datoms(reader: &mut Reader<'_>, t: T, count: usize) -> Result<Vec<Datom>> {
    let (mut datoms, mut encoded) = (Vec::with_capacity(count), EncodedDatoms { left: count, before: None });
    while let Some((e, a, added)) = encoded.next(reader)? {
        datoms.push(Datom { e, a, v: reader.value()?, t, added });
    }
    Ok(datoms)
}

fn entity(id: u64) -> Result<EntityId> {
    if id > EntityId::MAX.0 {
        return Err(damaged("entity id is out of range"));
    }
    Ok(EntityId(id))
}

#[cold]
fn damaged(what: &str) -> Error {
    Error::new(Code::DataLoss, format!("transaction is corrupt: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::value::Value;
    use annals_edn::Keyword;

    fn body() -> TxBody {
        let datom = |e, a, v, added| Datom { e: EntityId(e), a: AttrId(a), v, t: T(7), added };
        TxBody {
            t: T(7),
            instant: -5,
            client_id: Some(u128::MAX - 3),
            request_hash: 42,
            next_counter: 1 << 40,
            tempids: vec![("alice".into(), EntityId(9)), ("".into(), EntityId::MAX)],
            datoms: vec![
                datom(0, 10, Value::String("ü".into()), true),
                datom(EntityId::MAX.0, 11, Value::Long(i64::MIN), false),
                datom(EntityId::MAX.0, 11, Value::Keyword(Keyword::new("a/b")), true),
                datom(3, 12, Value::Tuple([None, Some(Value::Uuid(5.into()))].into()), true),
            ],
        }
    }

    #[test]
    fn a_transaction_comes_back_from_its_bytes() {
        for body in [body(), TxBody { client_id: None, tempids: vec![], datoms: vec![], ..body() }] {
            assert_eq!(TxBody::decode(&body.encode()).unwrap(), body);
            let head = TxBody::head(&body.encode()).unwrap();
            assert_eq!((head.t, head.instant, head.client_id), (body.t, body.instant, body.client_id));
            assert_eq!((head.tempids, head.datom_count), (body.tempids, body.datoms.len()));
        }
    }

    #[test]
    fn what_excises_and_what_was_excised_has_a_format_of_its_own() {
        assert_eq!(EXCISE, crate::schema::bootstrap::attr::EXCISE);
        let excises = Datom { e: EntityId(1), a: EXCISE, v: Value::Ref(EntityId(2)), t: T(7), added: true };
        let excising = TxBody { datoms: vec![excises], ..body() };
        let formats = [body().encode(), excising.encode(), excising.encode_rest()];
        assert_eq!(formats.each_ref().map(|bytes| bytes[0]), [1, 2, 4]);
        assert_eq!(TxBody::decode(&formats[1]).unwrap(), excising);
        assert_eq!(TxBody::decode(&formats[2]).unwrap(), excising);
    }

    #[test]
    fn the_bytes_of_format_1_do_not_change() {
        let digest = blake3::Hash::from_bytes(body().digest()).to_hex();
        assert_eq!(&digest[..16], "30f7f3ddfef94027");
    }

    #[test]
    fn other_bytes_are_refused_without_panic() {
        let bytes = body().encode();
        for cut in 0..bytes.len() {
            assert_eq!(TxBody::decode(&bytes[..cut]).unwrap_err().code(), Code::DataLoss, "cut at {cut}");
        }
        let mut long = bytes.clone();
        long.push(0);
        assert_eq!(TxBody::decode(&long).unwrap_err().code(), Code::DataLoss);
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                // Whatever decodes has bytes of its own; what matters here is that nothing panics.
                if let Ok(other) = TxBody::decode(&flipped) {
                    assert_ne!(other, body());
                }
            }
        }
    }
}
