//! Finds the newest value of a database in a published store: its newest root, and the tail files after it.
//!
//! Every function here can fail for lack of a file, and is then called again. None changes the previous value.

use std::sync::Arc;

use annals_db::layout::{self, Piece, Position};
use annals_db::segment::{Base, Hash, Segment, SegmentPort};
use annals_db::{Db, Incarnation, Lineage, Result, T, TxBody};
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::files::Files;
use super::listing::{self, ListedDatabase};
use super::segments::SegmentCache;

/// A database value, and where it came from.
#[derive(Clone)]
pub(super) struct Published {
    pub(super) db: Db,
    lineage: Lineage,
    /// the number of its root
    root: u64,
    /// all databases that had the wanted name when this one was chosen
    candidates: Vec<Incarnation>,
}

pub(super) struct StoreReader<'a> {
    pub(super) files: &'a mut Files,
    pub(super) segments: &'a Arc<SegmentCache>,
}

impl Published {
    pub(super) fn has_root_of(&self, other: &Published) -> bool {
        (self.db.incarnation(), self.root) == (other.db.incarnation(), other.root)
    }
}

impl StoreReader<'_> {
    /// The newest value of the database `name`. It is never older than `previous`, unless it is another database.
    pub(super) fn newest(&mut self, name: &str, previous: Option<&Published>) -> Result<Published> {
        if previous.is_none() {
            listing::check_format(self.files)?;
        }
        let databases = listing::find(self.files, name)?;
        let candidates: Vec<Incarnation> = databases.iter().map(|database| database.incarnation).collect();
        let chosen = previous.filter(|previous| previous.candidates == candidates);
        let database = self.choose(&databases, chosen.map(|chosen| chosen.db.incarnation()))?;
        let previous = previous.filter(|previous| previous.db.incarnation() == database.incarnation);
        let start = match previous {
            Some(previous) if previous.root >= database.root => previous.clone(),
            _ => self.open_root(database)?,
        };
        let newest = self.apply_tail(start, database)?;
        check_losses(database, newest.db.basis())?;
        let newest =
            previous.filter(|previous| previous.db.basis() > newest.db.basis()).cloned().unwrap_or(newest);
        Ok(Published { candidates, ..newest })
    }

    /// Among databases of the same name, the one that was created or written most recently, unless one is `chosen`.
    fn choose<'d>(
        &mut self,
        databases: &'d [ListedDatabase],
        chosen: Option<Incarnation>,
    ) -> Result<&'d ListedDatabase> {
        let mut latest = (None, &databases[0]);
        for database in databases {
            if databases.len() == 1 || chosen == Some(database.incarnation) {
                return Ok(database);
            }
            if chosen.is_none() {
                let instant = Some(self.last_instant(database)?).max(database.incarnation.created());
                latest = if instant >= latest.0 { (instant, database) } else { latest };
            }
        }
        Ok(latest.1)
    }

    fn last_instant(&mut self, database: &ListedDatabase) -> Result<i64> {
        if let Some(piece) = database.pieces.iter().max_by_key(|piece| piece.last)
            && let Some(body) = self.read_piece(database.incarnation, *piece)?.1.last()
        {
            return Ok(TxBody::head(body)?.instant);
        }
        let hash = self.root_hash(database)?;
        match self.segments.get(&[hash])?.first().map(Arc::as_ref) {
            Some(Segment::Root(_, root)) => Ok(root.last_instant),
            _ => Ok(i64::MIN),
        }
    }

    fn root_hash(&mut self, database: &ListedDatabase) -> Result<Hash> {
        let file = layout::root(database.incarnation, database.root);
        layout::root_hash(&file, &self.files.listed(&file)?)
    }

    fn open_root(&mut self, database: &ListedDatabase) -> Result<Published> {
        let hash = self.root_hash(database)?;
        // Opening reads these one after another. Announcing them saves a round trip for each.
        for segment in self.segments.get(&[hash])? {
            if let Segment::Root(_, root) = &*segment {
                let directories = segment.names(0).into_iter().filter(|(_, height)| *height > 0);
                let hashes: Vec<Hash> =
                    directories.map(|(hash, _)| hash).chain([root.schema, root.stats]).collect();
                self.segments.prefetch(&hashes);
            }
        }
        let base = Base::open(hash, self.segments.clone())?;
        if base.incarnation() != database.incarnation {
            return Err(Error::new(Code::Diverged, "the root belongs to another database").with("root", hash));
        }
        let lineage = Lineage(base.root.lineage);
        Ok(Published { db: Db::open(base), lineage, root: database.root, candidates: Vec::new() })
    }

    fn apply_tail(&mut self, start: Published, database: &ListedDatabase) -> Result<Published> {
        let pieces = Piece::after(database.pieces.clone(), start.db.basis());
        self.files.require(pieces.iter().map(|piece| piece.file(database.incarnation)))?;
        let (mut position, mut bodies) =
            (Position { t: start.db.basis(), lineage: start.lineage }, Vec::new());
        for piece in pieces {
            let (first, encoded) = self.read_piece(database.incarnation, piece)?;
            let unseen = position.unseen(first, &encoded, &piece.file(database.incarnation))?;
            position = position.after(unseen);
            bodies.extend_from_slice(unseen);
        }
        let db = bodies.iter().try_fold(start.db, |db, body| db.apply(&Arc::new(TxBody::decode(body)?)))?;
        Ok(Published { db, lineage: position.lineage, ..start })
    }

    fn read_piece(&mut self, incarnation: Incarnation, piece: Piece) -> Result<(Position, Vec<Bytes>)> {
        let file = piece.file(incarnation);
        piece.decode(&self.files.listed(&file)?).ok_or_else(|| {
            Error::new(Code::DataLoss, format!("{file} is corrupt"))
                .hint("run 'annals verify --repair' on the store")
        })
    }
}

/// Fails if the store has lost a file that is newer than `basis`, so that an older value is not taken for the newest.
fn check_losses(database: &ListedDatabase, basis: T) -> Result<()> {
    let is_newer = |file: &&String| {
        let name = layout::parts(file).map_or("", |(_, name)| name);
        name.parse().is_ok_and(|root: u64| root > database.root)
            || Piece::named(name).is_some_and(|piece| piece.last > basis.0)
    };
    database.lost.iter().find(is_newer).map_or(Ok(()), |file| {
        Err(Error::new(Code::DataLoss, format!("the store has lost {file}"))
            .hint("run 'annals verify --repair' on the store"))
    })
}
