//! The tail of a database in a backup: the transactions after its newest root, which let a continuous backup advance
//! without an index job for every change.
//!
//! ```text
//! tails/<32 hex>/<first t>-<last t>    lines of base64: the lineage before, each transaction, the lineage after
//! ```
//! The lineages prove that a piece is intact and continues from the root. Pieces may arrive in any order, and overlap
//! if two processes copy concurrently; a reader applies them up to the first gap. They are removed once a root covers
//! them.

use std::collections::{HashMap, HashSet};

use annals_db::layout::{Piece, ROOTS, StoreReader};
use annals_db::segment::Hash;
use annals_db::{Db, Incarnation, Lineage, T, TxBody, TxHead};
use annals_edn::{Code, Error};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::Result;
use crate::backend;
use crate::listing::Point;
use crate::store::Store;

pub use annals_db::layout::Position;
pub(crate) use annals_db::layout::TAILS as FOLDER;

/// The most recent state of a database in a store.
#[derive(Clone, Copy, Debug)]
pub struct End {
    /// its newest root
    pub root: Point,
    /// the number of tail pieces after that root
    pub pieces: usize,
    /// the position after those pieces
    pub position: Position,
}

impl Store {
    /// Opens the newest value of a database, with its lineage: the newest root plus the tail. `None` if it has no root
    /// here.
    ///
    /// # Errors
    /// Errors from [`Store::expect_complete`] and [`Store::open_remaining`].
    pub fn open_newest(&self, incarnation: Incarnation) -> Result<Option<(Db, Lineage)>> {
        self.expect_complete(incarnation)?;
        self.open_remaining(incarnation)
    }

    /// Like [`Store::open_newest`], but ignores lost files, so the value may be older than one that the store had. This
    /// is for a caller that needs only the transactions up to a known t.
    ///
    /// # Errors
    /// Errors from [`Store::expect_newest`], [`Store::open_root`] and [`Store::tail`].
    pub fn open_remaining(&self, incarnation: Incarnation) -> Result<Option<(Db, Lineage)>> {
        self.expect_newest(incarnation)?;
        self.at_newest_root(incarnation, |root| {
            let (base, lineage) = self.open_root(incarnation, root.root)?;
            self.apply_tail(Db::open(base), lineage)
        })
    }

    /// Finds the most recent state of a database. Reads at most one piece.
    ///
    /// # Errors
    /// `DATA_LOSS` if that piece is corrupt; errors from [`Store::open_root`].
    pub fn end(&self, incarnation: Incarnation) -> Result<Option<End>> {
        self.at_newest_root(incarnation, |root| {
            let pieces = self.pieces_after(incarnation, root.t)?;
            let last = pieces.last().map(|last| self.read_piece(incarnation, *last)).transpose()?;
            let position = match last {
                Some((start, bodies)) => start.after(&bodies),
                None => self.position(incarnation, &root)?,
            };
            Ok(End { root, pieces: pieces.len(), position })
        })
    }

    /// The last t of the tail that continues from `t`, according to the file names of its pieces.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn last_t(&self, incarnation: Incarnation, t: T) -> Result<T> {
        Ok(self.pieces_after(incarnation, t)?.last().map_or(t, |piece| T(piece.last)))
    }

    /// The current last t of a database, including its tail; `None` if it has no root. Reads no other database, except
    /// in a standalone store.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn newest_t(&self, incarnation: Incarnation) -> Result<Option<T>> {
        if self.backend.is_standalone() {
            // This brings its view up to date.
            self.backend.names(ROOTS)?;
        }
        self.at_newest_root(incarnation, |root| self.last_t(incarnation, root.t))
    }

    /// The log position of a root.
    fn position(&self, incarnation: Incarnation, root: &Point) -> Result<Position> {
        Ok(Position { t: root.t, lineage: self.open_root(incarnation, root.root)?.1 })
    }

    /// The encoded transactions that follow `from`, up to the first gap.
    ///
    /// # Errors
    /// `DATA_LOSS` if a piece is corrupt; `DIVERGED` if it has a different history; backend errors.
    pub fn tail(&self, incarnation: Incarnation, from: Position) -> Result<Vec<Bytes>> {
        Ok(self.read_tail(incarnation, from)?.0)
    }

    /// Durably appends the encoded transactions that follow `from`. Returns the size of the new piece in bytes.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn append(&self, incarnation: Incarnation, from: Position, bodies: &[Bytes]) -> Result<u64> {
        let bytes = self.put_piece(incarnation, from, bodies)?;
        if bytes > 0 {
            self.put_listing()?;
        }
        Ok(bytes)
    }

    /// Like [`Store::append`], but leaves the listing to the caller, who writes it once for many databases.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn put_piece(&self, incarnation: Incarnation, from: Position, bodies: &[Bytes]) -> Result<u64> {
        if bodies.is_empty() {
            return Ok(0);
        }
        let (piece, text) = encode(from, bodies);
        self.backend.put_text(&piece.file(incarnation), &text)?;
        Ok(text.len() as u64)
    }

    /// Records root `number` of a backup, which replaces the tail up to `t`.
    ///
    /// # Errors
    /// Errors from [`Store::put_root`].
    pub fn name_copied_root(
        &self,
        incarnation: Incarnation,
        name: &str,
        number: u64,
        root: &Hash,
        t: T,
    ) -> Result<()> {
        self.refuse_published(Some(incarnation))?;
        self.put_named_root(incarnation, name, number, root)?;
        self.list_and_trim(&HashMap::from([(incarnation, t)]))
    }

    /// Writes the listing, and then removes the pieces that new roots cover. `roots` has the t of each.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn list_and_trim(&self, roots: &HashMap<Incarnation, T>) -> Result<()> {
        // A reader that finds a piece missing must be able to find the root.
        self.put_listing()?;
        self.trim(roots)
    }

    /// Removes the pieces that a root covers, which an interrupted copy leaves behind, and all pieces of databases
    /// whose roots have been pruned.
    pub(crate) fn trim_tails(&self) -> Result<()> {
        let covered = self.overlap(&self.databases_with_tail()?, |&incarnation| {
            let t = match self.newest_state(incarnation)? {
                (_, Some(newest)) => newest.t,
                (0, None) => T(u64::MAX),
                (_, None) => T(0),
            };
            Ok((incarnation, t))
        });
        self.trim(&covered.into_iter().collect::<Result<HashMap<_, _>>>()?)
    }

    /// Removes the pieces that end at or before the t of their database in `covered`.
    fn trim(&self, covered: &HashMap<Incarnation, T>) -> Result<()> {
        if covered.is_empty() {
            return Ok(());
        }
        let is_covered = |(incarnation, name): (Incarnation, &str)| {
            Piece::named(name).zip(covered.get(&incarnation)).is_some_and(|(piece, t)| piece.last <= t.0)
        };
        let mut files = backend::list_files(&*self.backend, FOLDER)?;
        files.retain(|file| backend::parts(file).is_some_and(is_covered));
        if files.is_empty() { Ok(()) } else { self.backend.remove(files) }
    }

    /// The databases that have any piece, in unspecified order.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn databases_with_tail(&self) -> Result<Vec<Incarnation>> {
        let files = backend::list_files(&*self.backend, FOLDER)?;
        let all: HashSet<_> = files.iter().filter_map(|file| Some(backend::parts(file)?.0)).collect();
        Ok(Vec::from_iter(all))
    }

    /// Reads the tail of a database, and returns its last t.
    ///
    /// # Errors
    /// Errors from [`Store::tail`]; `DATA_LOSS` if there are pieces after a gap.
    pub fn verify_tail(&self, incarnation: Incarnation) -> Result<T> {
        let verified = self.at_newest_root(incarnation, |root| {
            // List before reading the tail, so that a concurrently added piece is not mistaken for a gap.
            let last = self.pieces(incarnation)?.into_iter().max_by_key(|piece| piece.last);
            let Some(last) = last.filter(|last| last.last > root.t.0) else { return Ok(root.t) };
            let reached = root.t.0 + self.tail(incarnation, self.position(incarnation, &root)?)?.len() as u64;
            if reached >= last.last {
                return Ok(T(reached));
            }
            let message = format!("t {} is missing before {}", reached + 1, last.file(incarnation));
            Err(Error::new(Code::DataLoss, message))
        });
        Ok(verified?.unwrap_or(T(0)))
    }

    /// The files of the corrupt pieces that a root or other pieces cover, which [`Store::verify_tail`] does not read.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn corrupt_covered_pieces(&self) -> Result<Vec<String>> {
        let found = self.read_each(&self.databases_with_tail()?, |store, &incarnation| {
            // The check of the roots reports one that cannot be read.
            let Ok((_, Some(root))) = store.newest_state(incarnation) else { return Ok(Vec::new()) };
            let all = store.pieces(incarnation)?;
            let needed = Piece::after(all.clone(), root.t);
            let (end, mut corrupt) = (needed.last().map_or(root.t.0, |piece| piece.last), Vec::new());
            for piece in all.into_iter().filter(|piece| piece.last <= end && !needed.contains(piece)) {
                let file = piece.file(incarnation);
                // A copy may have removed it since it was listed.
                if store.backend.text(&file)?.is_some_and(|text| piece.decode(&text).is_none()) {
                    corrupt.push(file);
                }
            }
            Ok(corrupt)
        })?;
        Ok(found.into_iter().collect::<Result<Vec<Vec<String>>>>()?.concat())
    }

    /// Removes the [corrupt covered pieces](Store::corrupt_covered_pieces), which needs no other copy. A piece stays if
    /// the files that cover it cannot be read either, because it may be the one that is intact.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn remove_corrupt_covered_pieces(&self) -> Result<()> {
        let mut files = self.corrupt_covered_pieces()?;
        files.retain(|file| self.has_readable_cover(file));
        if files.is_empty() { Ok(()) } else { self.backend.remove(files).and_then(|()| self.put_listing()) }
    }

    /// Whether the newest root and the pieces that continue it can be read up to the end of the piece in `file`.
    fn has_readable_cover(&self, file: &str) -> bool {
        let Some((incarnation, name)) = backend::parts(file) else { return false };
        let (Some(piece), Ok((_, Some(root)))) = (Piece::named(name), self.newest_state(incarnation)) else {
            return false;
        };
        let needed = self.pieces_after(incarnation, root.t).unwrap_or_default();
        let mut reached = root.t.0;
        for next in needed {
            if reached >= piece.last || self.read_piece(incarnation, next).is_err() {
                break;
            }
            reached = next.last;
        }
        reached >= piece.last
    }

    /// Replaces corrupt or missing pieces with the transactions that `other` has after this store's newest root.
    ///
    /// # Errors
    /// Errors from [`Store::tail`] on `other`; backend errors.
    pub fn mend_tail(&self, incarnation: Incarnation, other: &Store) -> Result<()> {
        let (_, Some(root)) = self.newest_state(incarnation)? else { return Ok(()) };
        let start = self.position(incarnation, &root)?;
        let bodies = other.tail(incarnation, start)?;
        let is_damaged =
            |piece| self.read_piece(incarnation, piece).is_err_and(|why| why.code() == Code::DataLoss);
        let (end, pieces) = (start.t.0 + bodies.len() as u64, self.pieces(incarnation)?);
        let (corrupt, kept): (Vec<_>, Vec<_>) =
            pieces.into_iter().partition(|piece| piece.last <= end && is_damaged(*piece));
        // The fault may be in the read, so a piece leaves only once its transactions have been written again.
        for piece in corrupt.into_iter().filter(|piece| piece.last > start.t.0) {
            let skipped = (piece.first - 1).saturating_sub(start.t.0) as usize;
            let (before, own) = bodies[..(piece.last - start.t.0) as usize].split_at(skipped);
            let (intact, text) = encode(start.after(before), own);
            self.backend.replace_text(&intact.file(incarnation), &text)?;
            if intact != piece {
                self.backend.remove(vec![piece.file(incarnation)])?;
            }
        }
        // Only the gaps are filled, because a piece that another one covers is of no use to readers.
        let mut t = self.last_t(incarnation, start.t)?.0;
        while t < end {
            let next = kept.iter().map(|piece| piece.first - 1).filter(|next| *next > t).fold(end, u64::min);
            let (before, gap) = bodies[..(next - start.t.0) as usize].split_at((t - start.t.0) as usize);
            self.append(incarnation, start.after(before), gap)?;
            t = self.last_t(incarnation, T(next))?.0;
        }
        self.put_listing()
    }

    /// The last transaction after `after` and up to `until` in any intact piece.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn last_in_tail(&self, incarnation: Incarnation, after: T, until: T) -> Result<Option<TxHead>> {
        let mut pieces = self.pieces(incarnation)?;
        pieces.retain(|piece| piece.first <= until.0 && piece.last.min(until.0) > after.0);
        pieces.sort_unstable_by_key(|piece| piece.last);
        for piece in pieces.into_iter().rev() {
            match self.read_piece(incarnation, piece) {
                Err(error) if error.code() == Code::DataLoss => {}
                read => {
                    return TxBody::head(&read?.1[(piece.last.min(until.0) - piece.first) as usize])
                        .map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Calls `read` with the newest root, and retries if a newer root appeared meanwhile, since that removes pieces.
    fn at_newest_root<R>(
        &self,
        incarnation: Incarnation,
        read: impl Fn(Point) -> Result<R>,
    ) -> Result<Option<R>> {
        loop {
            let (number, Some(root)) = self.newest_state(incarnation)? else { return Ok(None) };
            let found = read(root);
            if self.newest_number(incarnation)? <= number {
                return found.map(Some);
            }
        }
    }

    /// The contiguous pieces that continue from `t`, in order.
    fn pieces_after(&self, incarnation: Incarnation, t: T) -> Result<Vec<Piece>> {
        Ok(Piece::after(self.pieces(incarnation)?, t))
    }
}

/// The name and content of the piece with the encoded transactions that follow `from`.
pub(crate) fn encode(from: Position, bodies: &[Bytes]) -> (Piece, String) {
    let (to, mut text) = (from.after(bodies), String::new());
    let between = bodies.iter().map(Bytes::as_ref);
    for line in [&from.lineage.0[..]].into_iter().chain(between).chain([&to.lineage.0[..]]) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    (Piece { first: from.t.0 + 1, last: to.t.0 }, text)
}

#[cfg(test)]
mod tests;
