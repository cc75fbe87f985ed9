//! The databases in a store, and their restore points.

use std::collections::HashMap;

use annals_db::layout::{StoreReader, is_lost, recency};
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::{self, Listed};
use crate::store::Store;

/// One database of a store.
#[derive(Clone, Debug)]
pub struct Kept {
    /// its identity
    pub incarnation: Incarnation,
    /// its name when its first root was stored, or else its identity
    pub name: String,
    /// its roots, oldest first
    pub roots: Vec<Point>,
    /// the restore points that cannot be read
    pub unreadable: Vec<Unreadable>,
}

/// A restore point of a database.
#[derive(Clone, Copy, Debug)]
pub struct Point {
    /// the number of its root
    pub number: u64,
    /// its root
    pub root: Hash,
    /// the last transaction
    pub t: T,
    /// the commit time of that transaction, in milliseconds since 1970
    pub instant: i64,
}

/// A restore point whose content and segments cannot be determined.
#[derive(Clone, Debug)]
pub struct Unreadable {
    /// the number of its root
    pub number: u64,
    /// the file that refers to its root
    pub file: String,
    /// why it cannot be read
    pub error: Error,
}

impl Kept {
    /// The newest restore point.
    #[must_use]
    pub fn last(&self) -> Option<&Point> {
        self.roots.last()
    }
}

impl Store {
    /// Lists all databases by name. Among those with the same name, the one created or written most recently is last.
    /// Reads each root.
    ///
    /// # Errors
    /// Backend errors, except those from reading a root.
    pub fn list(&self) -> Result<Vec<Kept>> {
        Ok(self.describe(self.databases()?))
    }

    /// Reads the roots of `databases`, and sorts them as [`Store::list`] does.
    fn describe(&self, databases: Vec<Listed>) -> Vec<Kept> {
        let files = databases.iter().flat_map(|it| it.numbers.iter().map(|number| (it.incarnation, *number)));
        let states =
            self.overlap(&Vec::from_iter(files), |&(incarnation, number)| self.state(incarnation, number));
        let (mut states, mut found) = (states.into_iter(), Vec::new());
        for listed in databases {
            let (incarnation, mut roots, mut unreadable) = (listed.incarnation, Vec::new(), Vec::new());
            for (number, state) in listed.numbers.into_iter().zip(&mut states) {
                match state {
                    Ok(state) => roots.extend(state),
                    // One unreadable restore point does not affect the others.
                    Err(error) => {
                        let file = backend::root(incarnation, number);
                        unreadable.push(Unreadable { number, file, error });
                    }
                }
            }
            roots.sort_by_key(|state: &Point| state.t);
            let name = listed.name.unwrap_or_else(|| incarnation.to_hex());
            found.push(Kept { incarnation, name, roots, unreadable });
        }
        found.sort_by(|x, y| x.name.cmp(&y.name));
        self.sort_namesakes(&mut found);
        found
    }

    fn sort_namesakes(&self, by_name: &mut [Kept]) {
        let namesakes = by_name.chunk_by(|x, y| x.name == y.name).filter(|namesakes| namesakes.len() > 1);
        let ids: Vec<Incarnation> = namesakes.flatten().map(|kept| kept.incarnation).collect();
        let instants = self.read_each(&ids, |store, id| store.last_instant(*id)).unwrap_or_default();
        let instants: HashMap<_, _> = ids.into_iter().zip(instants.into_iter().map(Result::ok)).collect();
        for namesakes in by_name.chunk_by_mut(|x, y| x.name == y.name) {
            namesakes.sort_by_key(|kept| {
                let instant = instants.get(&kept.incarnation).copied().flatten();
                recency(kept.incarnation, instant.or(kept.last().map(|root| root.instant)))
            });
        }
    }

    /// The most recent database called `name`, or the one whose incarnation is `name` in hexadecimal. Reads no
    /// root of any other name.
    ///
    /// # Errors
    /// Errors from [`Store::list`] and [`StoreReader::most_recent`].
    pub fn find(&self, name: &str) -> Result<Option<Kept>> {
        let mut listed = self.databases()?;
        listed.retain(|it| it.name.as_deref() == Some(name) || it.incarnation.to_hex() == name);
        let found = self.describe(listed);
        let chosen = self.most_recent(&Vec::from_iter(found.iter().map(|kept| kept.incarnation)))?;
        Ok(found.into_iter().find(|kept| Some(kept.incarnation) == chosen))
    }

    /// Rejects a database whose newest restore point is lost, so that an older one is not mistaken for it.
    ///
    /// # Errors
    /// `DATA_LOSS`; backend errors.
    pub fn expect_newest(&self, incarnation: Incarnation) -> Result<()> {
        let greatest = || Ok(self.root_numbers(incarnation)?.into_iter().max());
        while let Some(number) = greatest()? {
            let why = match self.state(incarnation, number) {
                Ok(None) => "it is missing".to_owned(),
                // The root files of a standalone store's view do not exist, and the error names the one that matters.
                Err(error) if self.backend.is_standalone() => return Err(error),
                Err(error) if is_lost(&error) => error.message().to_owned(),
                state => return state.map(drop),
            };
            // Otherwise a newer root has replaced it.
            if greatest()? == Some(number) {
                let file = backend::root(incarnation, number);
                return Err(Error::new(
                    Code::DataLoss,
                    format!("the newest restore point, {file}, cannot be read: {why}"),
                )
                .hint(
                    "run 'annals verify --repair', or delete that file to use the previous restore point",
                ));
            }
        }
        Ok(())
    }

    /// The highest root number of the database, or 0 if it has none, and its newest restore point that is not lost.
    ///
    /// # Errors
    /// Backend errors, including those from reading a root that may exist.
    pub fn newest_state(&self, incarnation: Incarnation) -> Result<(u64, Option<Point>)> {
        let mut numbers = self.root_numbers(incarnation)?;
        numbers.sort_unstable();
        let greatest = numbers.last().copied().unwrap_or(0);
        for number in numbers.into_iter().rev() {
            match self.state(incarnation, number) {
                Ok(None) => {}
                Err(error) if is_lost(&error) => {}
                state => return Ok((greatest, state?)),
            }
        }
        Ok((greatest, None))
    }

    /// The restore point of root `number`; `None` if its root file has been removed.
    fn state(&self, incarnation: Incarnation, number: u64) -> Result<Option<Point>> {
        let root = self.read_root(incarnation, number)?;
        Ok(root.map(|(hash, root)| Point { number, root: hash, t: root.t, instant: root.last_instant }))
    }
}
