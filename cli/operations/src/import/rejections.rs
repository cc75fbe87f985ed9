//! Accounts for the records that are not imported.
//!
//! The first rejected records of each kind are reported with their line, all are counted, and all are written to a file
//! ([`super::rejects_file`]). Records without a value are reported as skipped.

use std::collections::HashMap;
use std::path::Path;

use annals_edn::counted;
use annals_edn::render::render;
use annals_edn::{Code, Error};

use super::file::ImportFile;
use super::rejects_file::{RejectedRecords, save};
use super::stages::Names;
use crate::report::note;

/// The number of records of each kind that are reported individually.
const SHOWN: usize = 3;
/// The number of kinds that are reported individually.
const KINDS: usize = 12;

/// The rejected and skipped records of one file.
#[derive(Default)]
pub struct Rejections {
    records: RejectedRecords,
    kinds: Vec<Kind>,
    /// The index in `kinds`, by error code and attribute or message.
    indexes: HashMap<(&'static str, String), usize>,
    /// The records without a value.
    empty: Vec<usize>,
}

struct Kind {
    code: Code,
    message: String,
    count: usize,
}

impl Rejections {
    /// The number of rejected records.
    pub fn count(&self) -> usize {
        self.records.len()
    }

    /// True if nothing of record `at` was imported.
    pub fn has(&self, at: usize) -> bool {
        self.records.get(&at) == Some(&false)
    }

    /// Registers record `at` as rejected, or only its references if its entity `is_made`. Returns false if it was
    /// already registered. The span of `error`, if any, refers to the record.
    pub fn add(&mut self, file: &ImportFile, at: usize, error: Error, is_made: bool) -> bool {
        if self.records.insert(at, is_made).is_some() {
            return false;
        }
        let about = error.detail("attribute").unwrap_or(error.message()).to_owned();
        let kind = *self.indexes.entry((error.code().as_str(), about)).or_insert_with(|| {
            self.kinds.push(Kind { code: error.code(), message: error.message().to_owned(), count: 0 });
            self.kinds.len() - 1
        });
        self.kinds[kind].count += 1;
        if kind < KINDS && self.kinds[kind].count <= SHOWN {
            let place = match error.span().map(|span| file.source.place(at, span.start as usize)) {
                Some((line, column)) => format!("{line}:{column}"),
                None => file.source.line(at).to_string(),
            };
            // The position is printed as a prefix instead.
            let mut error = render(&error.without_span(), "");
            // Finding a line number reads the file, so only a printed error has that of the other record.
            if let Some(conflict) = file.conflicts.get(&at) {
                let other = format!(" (line {})", file.source.line(conflict.first));
                error.insert_str(error.find('\n').unwrap_or(error.len()), &other);
            }
            note(format_args!("{}:{place}: {error}", file.path.display()));
        }
        true
    }

    /// Sets the records that have no value. Every stage finds the same ones.
    pub fn skip(&mut self, empty: Vec<usize>) {
        self.empty = empty;
    }

    /// Reports the records that were not reported individually.
    pub fn report_counts(&self, file: &ImportFile) {
        if let Some(first) = self.empty.first() {
            let (path, line) = (file.path.display(), file.source.line(*first));
            let records = counted(self.empty.len(), "record");
            note(format_args!("{path}: skipped {records} without a value to import (first: line {line})"));
        }
        for kind in self.kinds.iter().take(KINDS).filter(|kind| kind.count > SHOWN) {
            note(format_args!("… {} lines in total: {}: {}", kind.count, kind.code.as_str(), kind.message));
        }
        if let Some(rest) = self.kinds.get(KINDS..).filter(|rest| !rest.is_empty()) {
            let count: usize = rest.iter().map(|kind| kind.count).sum();
            note(format_args!(
                "… and {} for {}",
                counted(count, "line"),
                counted(rest.len(), "other reason")
            ));
        }
    }

    /// Reports the counts and writes the rejected records to a file; `command` builds the command that imports it.
    pub fn finish(&self, file: &ImportFile, names: &Names, command: impl FnOnce(&Path) -> String) {
        self.report_counts(file);
        if self.records.is_empty() {
            return;
        }
        match save(file, &self.records, names) {
            Ok(path) => note(format_args!(
                "wrote {} to {}; correct that file{}, and import it:\n  {}",
                counted(self.count(), "rejected record"),
                path.display(),
                spelled(file),
                command(&path)
            )),
            Err(error) => note(format_args!("the rejected records cannot be written to a file: {error}")),
        }
    }
}

/// The number and date formats to use in corrections, if the columns of the file used different ones.
fn spelled(file: &ImportFile) -> String {
    let Some(plan) = file.plan() else { return String::new() };
    let ways = [
        (plan.mixed_numbers, ", writing numbers like 1234.5"),
        (plan.mixed_dates, ", writing dates like 2026-12-31"),
    ];
    ways.into_iter().filter(|(is_mixed, _)| *is_mixed).map(|(_, way)| way).collect()
}
