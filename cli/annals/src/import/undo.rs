//! The command that reverts an import, and no transaction of another writer.

use std::ops::Range;

use annals_edn::Error;

use super::presence::entity_counts;
use crate::commands::import::has_policy;
use crate::export::reader::Reader;
use crate::output::shell::{program, word};

/// The ranges of t that have the transactions of an import and no other change, oldest first.
#[derive(Clone, Debug, Default)]
pub struct UndoRanges(Vec<Range<u64>>);

impl UndoRanges {
    /// The ranges of the sorted transactions `own`.
    ///
    /// # Errors
    /// A read fails.
    pub async fn of(reader: &Reader<'_>, own: &[u64]) -> Result<UndoRanges, Error> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        // Under a policy, the transaction of another writer may look empty.
        let sees_all = !has_policy(reader.client, reader.database).await;
        for &t in own {
            match ranges.last_mut() {
                Some(last) if last.end == t || (sees_all && is_empty(reader, last.end..t).await?) => {
                    last.end = t + 1
                }
                _ => ranges.push(t..t + 1),
            }
        }
        Ok(UndoRanges(ranges))
    }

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

/// Whether these transactions have changed no entity but themselves. A long gap is not examined.
async fn is_empty(reader: &Reader<'_>, gap: Range<u64>) -> Result<bool, Error> {
    const MAX_EXAMINED: u64 = 8;
    Ok(gap.end - gap.start <= MAX_EXAMINED && entity_counts(reader, &Vec::from_iter(gap)).await?.is_empty())
}
