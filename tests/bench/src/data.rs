//! The benchmark data sets: those in `../shared/data` if present, and otherwise generated data of the same shape.
//!
//! The shared directory is next to the workspace, or at `$ANNALS_SHARED`. Generated data uses fixed seeds.

pub mod application;
pub mod business;
pub mod catalogue;
pub mod graphs;
pub mod people;
pub mod social;
pub mod tracker;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Where a data set came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// the shared folder
    Shared,
    /// this machine's package index, by the shared script
    PackageIndex,
    /// a fixed seed
    Generated,
}

impl Origin {
    /// For the report.
    pub fn note(self) -> &'static str {
        match self {
            Origin::Shared => "shared data",
            Origin::PackageIndex => "data from this machine's package index",
            Origin::Generated => "generated data of the same shape; the shared data are not here",
        }
    }
}

/// A data set and where it came from.
pub struct Data<T> {
    /// the set
    pub set: T,
    /// its source
    pub origin: Origin,
}

/// A file or folder among the shared data, if it is there.
pub fn shared(name: &str) -> Option<PathBuf> {
    let beside = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared");
    let folder = std::env::var_os("ANNALS_SHARED").map_or(beside, PathBuf::from);
    Some(folder.join("data").join(name)).filter(|path| path.exists())
}

/// Reads a file whole.
pub fn text(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
