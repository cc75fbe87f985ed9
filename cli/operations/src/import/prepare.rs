//! Parses the lines of a file and groups them into batches. This runs on its own thread, a few batches ahead of the
//! sender, so that neither waits for the other.

use std::collections::HashSet;
use std::sync::Arc;

use annals_edn::{Code, Error, Keyword};
use tokio::sync::mpsc;

use super::file::ImportFile;
use super::plan::{Batch, Batcher};
use super::stages::Stage;

/// The maximum number of parts that are parsed but not yet sent.
const AHEAD: usize = 16;

/// The parts of a file, in order.
pub enum Part {
    /// Lines to send together.
    Batch(Batch),
    /// A line that cannot be sent.
    Bad { at: usize, error: Error },
    /// The records that are skipped because they have no value.
    Empty(Vec<usize>),
}

/// Starts parsing `file` in the background. Parsing stops at the end of the file, or when the receiver is dropped.
pub fn start(
    file: &Arc<ImportFile>,
    unique: HashSet<Keyword>,
    size: usize,
    stage: &Stage,
) -> mpsc::Receiver<Part> {
    let (parsed, parts) = mpsc::channel(AHEAD);
    let (file, stage) = (Arc::clone(file), stage.clone());
    tokio::task::spawn_blocking(move || {
        parse(&file, &unique, size, &stage, |part| parsed.blocking_send(part).is_ok());
    });
    parts
}

/// Parses line by line and passes each complete part to `out`, until that returns false.
pub fn parse(
    file: &ImportFile,
    unique: &HashSet<Keyword>,
    size: usize,
    stage: &Stage,
    mut out: impl FnMut(Part) -> bool,
) {
    let (mut batcher, mut lines) = (Batcher::new(size), file.lines(unique, stage));
    for at in 0..file.len() {
        let continues = match lines.read(at) {
            Ok(line) => {
                line.into_iter().flat_map(|line| batcher.take(line)).all(|batch| out(Part::Batch(batch)))
            }
            Err(error) => {
                // A missing entity may exist when the file is imported again.
                let before = batcher.pass(at, error.code() != Code::NotAnEntity);
                before.is_none_or(|batch| out(Part::Batch(batch))) && out(Part::Bad { at, error })
            }
        };
        if !continues {
            return;
        }
    }
    if let Some(rest) = batcher.close() {
        out(Part::Batch(rest));
    }
    out(Part::Empty(lines.into_empty()));
}

#[cfg(test)]
mod tests {
    use annals_files::Reading;

    use super::*;

    #[test]
    fn parts_come_in_the_order_of_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.edn");
        std::fs::write(&path, "{:a 1}\n{:a\n{:a 2}\n{:a 3}\n").unwrap();
        let mut parts = Vec::new();
        let file = ImportFile::read(&path, &Reading::default()).unwrap();
        parse(&file, &HashSet::new(), 2, &Stage::Whole, |part| {
            parts.push(match part {
                Part::Batch(batch) => (batch.range.start, batch.lines.len()),
                Part::Bad { at, .. } => (at, 0),
                Part::Empty(_) => return true,
            });
            true
        });
        assert_eq!(parts, [(1, 0), (0, 1), (2, 2)]);
    }
}
