//! The command that reverts an import, and no transaction of another writer.

use std::ops::Range;

use crate::shell::{program, word};

/// The ranges of t that have the transactions of an import and no other change, oldest first.
#[derive(Clone, Debug, Default)]
pub struct UndoRanges(pub(super) Vec<Range<u64>>);

impl UndoRanges {
    /// The shell command that reverts them, newest first. `options` select the cluster or the store.
    pub fn command(&self, options: &[(&str, String)], database: &str) -> String {
        let options =
            String::from_iter(options.iter().map(|(name, value)| format!(" {name} {}", word(value))));
        let revert = format!("{}{options} revert {}", program(), word(database));
        if let [only] = &self.0[..] {
            return format!("{revert} --from {} --to {}", only.start, only.end);
        }
        let ranges =
            String::from_iter(self.0.iter().rev().map(|range| format!(" {}-{}", range.start, range.end)));
        format!("(for r in{ranges}; do {revert} --from ${{r%-*}} --to ${{r#*-}} --yes || exit; done)")
    }
}
