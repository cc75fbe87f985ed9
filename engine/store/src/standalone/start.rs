//! Where a log starts, so that a listing can skip the entries that were deleted.
//!
//! A bucket with versioning keeps a delete marker for each of them, and a listing steps over all markers in its range.
//! A start is only a hint: a reader checks it against the root, and without one it lists the whole log.
//!
//! ```text
//! catalog/<name>/start-<number>-<position>    empty; written after that root, and removed after the next
//! ```

use std::collections::HashMap;

use bytes::Bytes;

use super::catalog::CATALOG;
use super::format::RootFile;
use super::log_files::{LogFiles, is_name};
use crate::Result;

/// A root of a log, and the last entry that it covers. The default is the start of a log without a root.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Start {
    pub(super) root: u64,
    pub(super) position: u64,
}

impl Start {
    pub(super) fn of(root: &RootFile) -> Start {
        Start { root: root.number, position: root.position }
    }

    /// The latest start of each log, from the names of the files in [`CATALOG`].
    pub(super) fn by_name(files: &[String]) -> HashMap<String, Start> {
        let mut starts: HashMap<String, Start> = HashMap::new();
        for (name, file) in files.iter().filter_map(|file| file.split_once('/')) {
            if let Some(start) = Start::parse(file).filter(|_| is_name(name)) {
                let latest = starts.entry(name.to_owned()).or_default();
                *latest = start.max(*latest);
            }
        }
        starts
    }

    /// Parses the name of a file in the catalog of a log.
    pub(super) fn parse(file: &str) -> Option<Start> {
        let (root, position) = file.strip_prefix("start-")?.split_once('-')?;
        let start = Start { root: root.parse().ok()?, position: position.parse().ok()? };
        (start.file() == file).then_some(start)
    }

    fn file(self) -> String {
        format!("start-{}-{}", self.root, self.position)
    }
}

impl LogFiles {
    /// The recorded start of this log, which may be out of date.
    pub(super) fn start(&self) -> Result<Start> {
        Ok(match &self.store.starts {
            Some(starts) => starts.get(self.name()).copied().unwrap_or_default(),
            None => self.recorded_starts()?.into_iter().max().unwrap_or_default(),
        })
    }

    /// Records the start at a root that has been published. It also replaces later ones, which a log that was put back
    /// from an older copy does not have.
    pub(super) fn record_start(&self, root: &RootFile) -> Result<()> {
        let (start, path) =
            (Start::of(root), |start: Start| format!("{CATALOG}/{}/{}", self.name(), start.file()));
        let others = self.recorded_starts()?.into_iter().filter(|other| *other != start);
        self.backend().create_or_get(&path(start), &Bytes::new())?;
        self.backend().remove(others.map(path).collect())
    }

    fn recorded_starts(&self) -> Result<Vec<Start>> {
        let files = self.backend().names(&format!("{CATALOG}/{}", self.name()))?;
        Ok(files.iter().filter_map(|file| Start::parse(file)).collect())
    }
}
