//! Reads every file of a store or backup, and replaces those that are missing or corrupt.

use annals_client::{Code, Error};
use annals_db::segment::Hash;
use annals_store::{Location, Store};

use super::history::isolating_failures;
use super::manifest::{Manifest, expect_begun, expect_finished};
use super::progress::Reporter;
use super::source::{Source, broken_tails};
use super::{blocking, location, standalone};

/// The number of roots that are repaired together.
const REPAIR_BATCH: usize = 256;

/// The result of one pass over a store.
#[derive(Default)]
pub struct Verification {
    /// The number of intact segments.
    pub segments: u64,
    /// Their total size.
    pub bytes: u64,
    /// One message per missing or corrupt file.
    pub problems: Vec<String>,
    /// Irregularities that do not affect the data.
    pub warnings: Vec<String>,
    /// Whether the location is a standalone store.
    pub is_standalone: bool,
    /// Set if the backup does not have everything that a copy has set out to write.
    pub unfinished: Option<Error>,
    roots: Vec<Hash>,
    corrupt: Vec<Hash>,
}

/// Checks the names, tails, roots and segments of `backup`.
pub async fn check(backup: &Location, reporter: &Reporter) -> Result<Verification, Error> {
    let (store, backup, reporter) = (location::open(backup)?, backup.clone(), reporter.clone());
    blocking(move || {
        let mut result = Verification::default();
        let names = store.verify_names()?;
        let tails = broken_tails(&store)?.into_iter().map(|(_, error)| error);
        result.problems.extend(names.into_iter().chain(tails).map(|error| error.message().to_owned()));
        let covered = store.corrupt_covered_pieces()?.into_iter();
        result.problems.extend(covered.map(|file| format!("{file} is corrupt, but other files cover it")));
        result.read_roots(&store)?;
        match Manifest::read(&store) {
            Ok(manifest) => {
                let unfinished = manifest.unfinished(&store)?;
                result.unfinished = expect_begun(&store).and_then(|()| expect_finished(&unfinished)).err();
            }
            // That is one of the problems.
            Err(error) if error.code() == Code::DataLoss => {}
            Err(error) => return Err(error),
        }
        if let Some(store) = standalone::open(&backup)? {
            let found = store.inspect()?;
            // A log that is out of date has also been reported as an unreadable root.
            let problems = found.problems.iter().map(with_hint).filter(|it| !result.problems.contains(it));
            let problems: Vec<String> = problems.collect();
            result.problems.extend(problems);
            (result.warnings, result.is_standalone) = (found.warnings, true);
        }
        let transfer = reporter.start_transfer();
        let on_problem = |hash: &Hash, error: &Error| {
            result.problems.push(format!("{hash}: {}", error.message()));
            result.corrupt.extend((error.code() == Code::DataLoss).then_some(*hash));
        };
        (result.segments, result.bytes) =
            store.verify_telling(&result.roots, transfer.counter(), on_problem)?;
        Ok(result)
    })
    .await
}

/// Repairs the database names and the listing of `backup`, and removes the corrupt tail files that others cover. This
/// needs no source.
pub async fn repair_names(backup: &Location) -> Result<(), Error> {
    let store = location::open(backup)?;
    blocking(move || store.mend_names().and_then(|_| store.remove_corrupt_covered_pieces())).await
}

/// Replaces the files that [`check`] found missing or corrupt with copies from `source`.
pub async fn repair_files(
    backup: &Location,
    Verification { corrupt, roots, .. }: Verification,
    source: &Source,
    reporter: &Reporter,
) -> Result<(), Error> {
    let transfer = reporter.start_transfer();
    let store = location::open_fetching(backup, source.segments()?, transfer.counter())?;
    blocking(move || {
        corrupt.into_iter().for_each(|hash| store.suspect(hash));
        let fill = |some: &[Hash]| store.fill_all(some, true).map(|()| vec![Ok(()); some.len()]);
        let mut results = roots.chunks(REPAIR_BATCH).flat_map(|some| isolating_failures(some, &fill));
        results.try_for_each(|result| match result {
            // The next check reports the segments that the source does not have either.
            Err(error) if error.code() == Code::SegmentUnavailable => Ok(()),
            filled => filled,
        })
    })
    .await?;
    drop(transfer);
    source.repair_ends(backup, reporter).await
}

/// Replaces the lost segments and log entries of the standalone store in `location` with the contents of `backup`.
pub async fn repair_standalone(location: &Location, backup: Store) -> Result<(), Error> {
    let location = location.clone();
    blocking(move || standalone::open(&location)?.map_or(Ok(()), |store| store.repair(&backup))).await
}

fn with_hint(error: &Error) -> String {
    let hint = error.hint_text().map_or_else(String::new, |hint| format!("\n  hint: {hint}"));
    format!("{}{hint}", error.message())
}

impl Verification {
    fn read_roots(&mut self, store: &Store) -> Result<(), Error> {
        let all = store.databases()?;
        let files = all.iter().flat_map(|it| it.numbers.iter().map(|number| (it.incarnation, *number)));
        for root in
            store.overlap(&Vec::from_iter(files), |&(incarnation, number)| store.root(incarnation, number))
        {
            match root {
                Err(error) if error.code() == Code::DataLoss => self.problems.push(with_hint(&error)),
                root => self.roots.extend(root?),
            }
        }
        Ok(())
    }
}
