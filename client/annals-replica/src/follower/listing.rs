//! A published store, as its file `listing` describes it (docs/format.md §11).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::layout::{self, LISTING, LOST, ROOTS, StoreReader};
use annals_db::segment::SegmentPort;
use annals_db::{Incarnation, Result};
use annals_edn::{Code, Error};

use super::files::Files;
use super::segments::SegmentCache;

const FORMAT: &str = "format";

/// The store during one attempt. Every method can fail for lack of a file, and is then called again.
pub(super) struct ListedStore<'a> {
    files: RefCell<&'a mut Files>,
    pub(super) segments: &'a Arc<SegmentCache>,
    listed: Vec<String>,
}

impl<'a> ListedStore<'a> {
    pub(super) fn read(files: &'a mut Files, segments: &'a Arc<SegmentCache>) -> Result<ListedStore<'a>> {
        let text = files.optional(LISTING)?.ok_or_else(|| {
            let message = format!("the store has no file '{LISTING}', which is required on a web server");
            Error::new(Code::Config, message)
                .hint("check the URL; 'annals backup', 'annals clone' and 'annals follow' write this file")
        })?;
        let listed = layout::listed(&text)?.map(str::to_owned).collect();
        Ok(ListedStore { files: RefCell::new(files), segments, listed })
    }

    /// The databases whose name or incarnation is `wanted`, of which there is at least one. If `wanted` is empty, the
    /// store must have only one name.
    pub(super) fn find(&self, wanted: &str) -> Result<Vec<Incarnation>> {
        let roots = self.listed.iter().filter(|file| file.starts_with(ROOTS));
        let all: BTreeSet<Incarnation> = roots.filter_map(|file| Some(layout::parts(file)?.0)).collect();
        let (mut found, mut names) = (Vec::new(), BTreeSet::new());
        for incarnation in all {
            let name = self.name(incarnation)?;
            if wanted.is_empty() || name == wanted || incarnation.to_hex() == wanted {
                found.push(incarnation);
            }
            names.insert(name);
        }
        let error = match (names.len(), found.len()) {
            (0, _) => return Err(Error::new(Code::DbNotFound, "the store has no databases")),
            (_, 0) => Error::new(Code::DbNotFound, format!("the store has no database '{wanted}'")),
            (2.., _) if wanted.is_empty() => {
                Error::new(Code::InvalidArgument, "the store has several databases")
            }
            _ => return Ok(found),
        };
        Err(error.hint(format!("specify one of these databases: {}", Vec::from_iter(names).join(", "))))
    }

    /// The name of a database, or else its incarnation. A single witness file decides, which saves a request.
    fn name(&self, incarnation: Incarnation) -> Result<String> {
        let file = layout::name(incarnation);
        let witnesses = self.suffixes(&format!("{file}."));
        let stored = if witnesses.len() == 1 { None } else { self.files.borrow_mut().optional(&file)? };
        Ok(layout::recorded_name(&witnesses, stored).unwrap_or_else(|| incarnation.to_hex()))
    }

    fn suffixes(&self, prefix: &str) -> Vec<String> {
        self.listed.iter().filter_map(|file| file.strip_prefix(prefix)).map(str::to_owned).collect()
    }
}

impl StoreReader for ListedStore<'_> {
    fn file(&self, name: &str) -> Result<Option<String>> {
        self.files.borrow_mut().listed(name).map(Some)
    }

    fn file_names(&self, directory: &str) -> Result<Vec<String>> {
        Ok(self.suffixes(&format!("{directory}/")))
    }

    fn segments(&self) -> &dyn SegmentPort {
        &**self.segments
    }

    fn lost_files(&self, incarnation: Incarnation) -> Result<Vec<String>> {
        let is_listed = self.listed.iter().any(|file| file == LOST);
        let lost = if is_listed { self.files.borrow_mut().optional(LOST)? } else { None };
        let is_its = |file: &&str| layout::parts(file).is_some_and(|(of, _)| of == incarnation);
        Ok(lost.unwrap_or_default().lines().filter(is_its).map(str::to_owned).collect())
    }

    fn loss_error(&self, file: &str) -> Error {
        Error::new(Code::DataLoss, format!("the store has lost {file}"))
            .hint("run 'annals verify --repair' on the store")
    }

    fn prefetch_files(&self, names: Vec<String>) -> Result<()> {
        self.files.borrow_mut().require(names)
    }
}

/// Fails if the store has a format that this version cannot read. Requests the listing in the same round.
pub(super) fn check_format(files: &mut Files) -> Result<()> {
    files.require([FORMAT, LISTING].map(str::to_owned))?;
    files.optional(FORMAT)?.map_or(Ok(()), |format| layout::check_format("the store", &format))
}
