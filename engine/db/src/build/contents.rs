//! The contents of a database's indexes, as digests and as the first datom in which two databases differ.
//!
//! Both depend only on the datoms, not on how they are divided among levels, leaves and novelty. Each is one scan.

use std::cmp::Ordering;
use std::{fmt, iter};

use super::change_stream::{ChangeStream, Origin, rows_of};
use super::ids;
use super::pace::Pace;
use crate::Result;
use crate::database::Db;
use crate::database::filtered_scan::to_the_end;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Range};
use crate::schema::bootstrap::attr;
use crate::segment::Base;

/// The datoms of one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The facts that are true at the basis.
    Current(Index),
    /// All assertions and retractions that are kept.
    History(Index),
    /// The transaction ids that clients have chosen.
    ClientIds,
}

/// A summary of the datoms of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// Their number.
    pub datoms: u64,
    /// The first 16 bytes of the BLAKE3 hash of their encodings in index order, as a big-endian number.
    pub hash: u128,
}

/// A datom that only one of two databases has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// Only the first database has it.
    First(Datom),
    /// Only the second database has it.
    Second(Datom),
}

type Datoms<'a> = Box<dyn Iterator<Item = Result<Datom>> + 'a>;

impl Contents {
    /// Every index.
    pub const ALL: [Contents; 7] = [
        Contents::Current(Index::Eavt),
        Contents::History(Index::Eavt),
        Contents::Current(Index::Aevt),
        Contents::History(Index::Aevt),
        Contents::Current(Index::Avet),
        Contents::History(Index::Avet),
        Contents::ClientIds,
    ];

    /// The digest of this index of `db`. Word indexes are derived from AEVT, and must be readable for its digest.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` from the store.
    pub fn digest(self, db: &Db) -> Result<Digest> {
        if let Some(words) =
            db.base().and_then(Base::words).filter(|_| self == Contents::Current(Index::Aevt))
        {
            words.0.leaves(&Range::all(Index::Avet)).complete().try_for_each(|leaf| leaf.map(drop))?;
        }
        let db = self.view(db);
        let (mut hasher, mut datoms, mut encoded) = (blake3::Hasher::new(), 0, Vec::new());
        for datom in self.datoms(&db)? {
            let datom = datom?;
            encoded.clear();
            encoded.extend(datom.e.0.to_le_bytes());
            encoded.extend(datom.a.0.to_le_bytes());
            datom.v.as_ref().encode(&mut encoded);
            encoded.extend(datom.t.0.to_le_bytes());
            encoded.push(u8::from(datom.added));
            hasher.update(&encoded);
            datoms += 1;
        }
        let mut hash = [0; 16];
        hasher.finalize_xof().fill(&mut hash);
        Ok(Digest { datoms, hash: u128::from_be_bytes(hash) })
    }

    /// The first datom of this index that only one of the databases has.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` from the store.
    pub fn first_difference(self, first: &Db, second: &Db) -> Result<Option<Difference>> {
        let (first, second) = (self.view(first), self.view(second));
        let (mut first, mut second) = (self.datoms(&first)?, self.datoms(&second)?);
        loop {
            return Ok(Some(match (first.next().transpose()?, second.next().transpose()?) {
                (None, None) => return Ok(None),
                (Some(x), None) => Difference::First(x),
                (None, Some(y)) => Difference::Second(y),
                (Some(x), Some(y)) => match self.order().cmp(&x.as_ref(), &y.as_ref()) {
                    Ordering::Equal => continue,
                    Ordering::Less => Difference::First(x),
                    Ordering::Greater => Difference::Second(y),
                },
            }));
        }
    }

    fn view(self, db: &Db) -> Db {
        if matches!(self, Contents::History(_)) { db.history() } else { db.clone() }
    }

    fn order(self) -> Index {
        match self {
            Contents::Current(index) | Contents::History(index) => index,
            Contents::ClientIds => Index::Avet,
        }
    }

    fn datoms(self, view: &Db) -> Result<Datoms<'_>> {
        if self == Contents::ClientIds { client_ids(view) } else { Ok(scanned(view, self.order())) }
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |index: &Index| ["eavt", "aevt", "avet"][*index as usize];
        match self {
            Contents::Current(index) => f.write_str(name(index)),
            Contents::History(index) => write!(f, "{}-history", name(index)),
            Contents::ClientIds => f.write_str("tx-ids"),
        }
    }
}

fn scanned(db: &Db, index: Index) -> Datoms<'_> {
    let mut scan = to_the_end(db.scan(&Range::all(index), Columns::ALL));
    let (mut batch, mut rows) = (Batch::new(None), 0..0);
    Box::new(iter::from_fn(move || {
        loop {
            if let Some(i) = rows.next() {
                let (e, a, t) = (EntityId(batch.e[i]), AttrId(batch.a[i]), T(batch.t[i]));
                return Some(Ok(Datom { e, a, v: batch.v.get(i).to_value(), t, added: batch.added[i] }));
            }
            match scan.next(&mut batch) {
                Ok(true) => rows = 0..batch.rows,
                Ok(false) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }))
}

/// The rows of the trees of client ids, merged with the ids in novelty. A scan would read the log instead of these trees.
fn client_ids(db: &Db) -> Result<Datoms<'_>> {
    let mut novel = ids::novel(db, &Pace::default())?;
    novel.sort_unstable_by(|x, y| x.v.cmp_index(&y.v));
    let mut origins: Vec<Origin<'_>> = vec![Box::new(novel.into_iter().map(Ok))];
    origins.extend(db.base().into_iter().flat_map(Base::ids).map(rows_of));
    // As a history tree, so that a row which is in two levels shows twice.
    let mut rows = ChangeStream::new(Index::Avet, true, origins)?;
    let rows = iter::from_fn(move || rows.next().transpose());
    Ok(Box::new(rows.map(|row| row.map(|row| Datom { a: attr::TX_ID, ..row.fact().to_datom() }))))
}
