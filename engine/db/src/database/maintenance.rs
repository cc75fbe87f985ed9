//! Background maintenance of the structures that reads use.

use super::Db;
use crate::datoms::order::Index;

impl Db {
    /// Does work ahead of readers: sorts the new events of this value. Blocks, and never affects results.
    pub fn maintain(&self) {
        let line = self.sources.committed();
        for index in Index::ALL {
            line.layer.sorted_runs(index, line.end);
        }
    }
}
