//! The rules by which a reader finds the newest value of a database among the files of a store.

use std::sync::Arc;

use annals_edn::{Code, Error};
use bytes::Bytes;

use super::{Piece, Position, ROOTS, TAILS, parts};
use crate::segment::port::missing;
use crate::segment::{Hash, Root, Segment, SegmentPort};
use crate::{Db, Incarnation, Lineage, Result, T, TxBody};

/// Reads databases from a store. An implementation supplies the files, and the provided methods interpret them.
///
/// No method ignores an error that could change its result. An implementation that cannot block may therefore fail for
/// a file that it has yet to fetch, and repeat the call later.
pub trait StoreReader {
    /// The content of a file other than a segment; `None` if it does not exist.
    fn file(&self, name: &str) -> Result<Option<String>>;

    /// The relative names of the files in a directory.
    fn file_names(&self, directory: &str) -> Result<Vec<String>>;

    /// The source of segments.
    fn segments(&self) -> &dyn SegmentPort;

    /// The root and tail files of a database that the store once listed and no longer has.
    fn lost_files(&self, incarnation: Incarnation) -> Result<Vec<String>>;

    /// The `DATA_LOSS` error for one of them.
    fn loss_error(&self, file: &str) -> Error;

    /// Announces files that are about to be read.
    fn prefetch_files(&self, _names: Vec<String>) -> Result<()> {
        Ok(())
    }

    /// Among databases of one name, the one that was created or written most recently; `None` if there are none.
    ///
    /// # Errors
    /// If the newest root or tail file of any other cannot be read, because that database may be more recent.
    fn most_recent(&self, databases: &[Incarnation]) -> Result<Option<Incarnation>> {
        if databases.len() < 2 {
            return Ok(databases.first().copied());
        }
        let instants: Vec<_> = databases.iter().map(|one| (*one, self.last_instant(*one))).collect();
        let latest = instants.iter().max_by_key(|(one, instant)| recency(*one, instant.clone().ok()));
        let latest = latest.map_or(databases[0], |(one, _)| *one);
        for (other, instant) in instants.into_iter().filter(|(one, _)| *one != latest) {
            // A database without files has been pruned since the caller listed it.
            if let Err(error) = instant
                && !(self.root_numbers(other)?.is_empty() && self.lost_files(other)?.is_empty())
            {
                return Err(ambiguous(error, other, latest));
            }
        }
        Ok(Some(latest))
    }

    /// The commit time of the last transaction of a database, even if that follows a gap in its tail.
    fn last_instant(&self, incarnation: Incarnation) -> Result<i64> {
        loop {
            let number = self.newest_number(incarnation)?;
            let instant = last_instant_from(self, incarnation, number);
            // A continuous backup removes the files that a newer root replaces.
            if instant.is_ok() || self.newest_number(incarnation)? <= number {
                return instant;
            }
        }
    }

    /// Fails if the store has lost a root or a transaction of a database that is newer than its newest root and `t`.
    fn expect_end(&self, incarnation: Incarnation, t: T) -> Result<()> {
        let lost = self.lost_files(incarnation)?;
        if lost.is_empty() {
            return Ok(());
        }
        let root = self.newest_number(incarnation)?;
        lost.iter().rfind(|file| is_newer(file, root, t)).map_or(Ok(()), |file| Err(self.loss_error(file)))
    }

    /// Advances a database value through the tail, up to the first gap.
    fn apply_tail(&self, db: Db, lineage: Lineage) -> Result<(Db, Lineage)> {
        let (bodies, end) = self.read_tail(db.incarnation(), Position { t: db.basis(), lineage })?;
        Ok((apply(db, &bodies)?, end.lineage))
    }

    /// The encoded transactions that follow `from` up to the first gap, and the position after them.
    ///
    /// # Errors
    /// `DATA_LOSS` if a piece is corrupt; `DIVERGED` if it has a different history.
    fn read_tail(&self, incarnation: Incarnation, from: Position) -> Result<(Vec<Bytes>, Position)> {
        let pieces = Piece::after(self.pieces(incarnation)?, from.t);
        self.prefetch_files(pieces.iter().map(|piece| piece.file(incarnation)).collect())?;
        let (mut tail, mut at) = (Vec::new(), from);
        for piece in pieces {
            let (start, bodies) = self.read_piece(incarnation, piece)?;
            let new = at.unseen(start, &bodies, &piece.file(incarnation))?;
            at = at.after(new);
            tail.extend_from_slice(new);
        }
        Ok((tail, at))
    }

    /// The root numbers of a database, in unspecified order.
    fn root_numbers(&self, incarnation: Incarnation) -> Result<Vec<u64>> {
        let names = self.file_names(&format!("{ROOTS}/{}", incarnation.to_hex()))?;
        Ok(names.iter().filter_map(|number| number.parse().ok()).collect())
    }

    /// The highest root number of a database, or 0 if it has no root.
    fn newest_number(&self, incarnation: Incarnation) -> Result<u64> {
        Ok(self.root_numbers(incarnation)?.into_iter().max().unwrap_or(0))
    }

    /// The hash and content of root `number`; `None` if its root file does not exist.
    fn read_root(&self, incarnation: Incarnation, number: u64) -> Result<Option<(Hash, Root)>> {
        let file = super::root(incarnation, number);
        let Some(text) = self.file(&file)? else { return Ok(None) };
        let hash = super::root_hash(&file, &text)?;
        match &*self.segments().get(&[hash])?.pop().ok_or_else(|| missing(&hash))? {
            Segment::Root(_, root) => Ok(Some((hash, root.clone()))),
            _ => Err(Error::new(Code::DataLoss, format!("{file} refers to a segment that is not a root"))),
        }
    }

    /// The pieces of the tail of a database, in unspecified order.
    fn pieces(&self, incarnation: Incarnation) -> Result<Vec<Piece>> {
        let names = self.file_names(&format!("{TAILS}/{}", incarnation.to_hex()))?;
        Ok(names.iter().filter_map(|name| Piece::named(name)).collect())
    }

    /// The start position and the encoded transactions of a piece.
    fn read_piece(&self, incarnation: Incarnation, piece: Piece) -> Result<(Position, Vec<Bytes>)> {
        let file = piece.file(incarnation);
        let lost = |how: &str| {
            Error::new(Code::DataLoss, format!("{file} is {how}")).hint(
                "run 'annals verify --repair', or delete that file to truncate the backup at that point",
            )
        };
        let text = self.file(&file)?.ok_or_else(|| lost("missing"))?;
        piece.decode(&text).ok_or_else(|| lost("corrupt"))
    }
}

/// Orders the databases of one name by the time of their creation or last transaction, whichever is later.
#[must_use]
pub fn recency(incarnation: Incarnation, last_instant: Option<i64>) -> Option<i64> {
    last_instant.max(incarnation.created())
}

/// Whether `file` is a root with a higher number than `root`, or a piece with a transaction after `t`.
#[must_use]
pub fn is_newer(file: &str, root: u64, t: T) -> bool {
    let name = parts(file).map_or("", |(_, name)| name);
    name.parse().is_ok_and(|number: u64| number > root)
        || Piece::named(name).is_some_and(|piece| piece.last > t.0)
}

/// Applies encoded transactions to a database value.
///
/// # Errors
/// `DATA_LOSS` if one cannot be decoded; errors from [`Db::apply`].
pub fn apply(db: Db, bodies: &[Bytes]) -> Result<Db> {
    bodies.iter().try_fold(db, |db, body| db.apply(&Arc::new(TxBody::decode(body)?)))
}

/// [`StoreReader::last_instant`], given the number of the newest root.
fn last_instant_from(
    store: &(impl StoreReader + ?Sized),
    incarnation: Incarnation,
    number: u64,
) -> Result<i64> {
    let gone = || Error::new(Code::DataLoss, format!("{} is missing", super::root(incarnation, number)));
    let (_, root) = store.read_root(incarnation, number)?.ok_or_else(gone)?;
    let last = store.pieces(incarnation)?.into_iter().max_by_key(|piece| piece.last);
    let Some(last) = last.filter(|last| last.last > root.t.0) else { return Ok(root.last_instant) };
    let (_, bodies) = store.read_piece(incarnation, last)?;
    bodies.last().map_or(Ok(root.last_instant), |body| Ok(TxBody::head(body)?.instant))
}

fn ambiguous(error: Error, other: Incarnation, latest: Incarnation) -> Error {
    if !super::is_lost(&error) {
        return error;
    }
    error.hint(format!(
        "several databases have this name, and {} may be the most recent: run 'annals verify --repair', or restore \
         the most recent of the others by its incarnation, {}",
        other.to_hex(),
        latest.to_hex()
    ))
}
