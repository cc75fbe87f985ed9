//! Reports the likely mistakes in a read.

use annals_peer::query::Argument;
use annals_results::{locate_observed, reported};
use annals_wire::v1;

use super::places::Texts;
use crate::scheduler::Job;

/// The warnings of `job` since the previous call.
pub(super) fn observed(job: &Job, texts: &Texts, arguments: &[Argument]) -> Vec<v1::WarningDetail> {
    let warnings = job.observations.take_warnings();
    if warnings.is_empty() {
        return Vec::new();
    }
    let forms =
        arguments.iter().filter_map(|it| if let Argument::Form(form) = it { Some(form) } else { None });
    reported(texts, locate_observed(texts, forms, warnings))
}

/// Adds the warnings that are known before a read runs to its header.
pub(super) fn with_warnings(header: v1::ResultHeader, warnings: &[v1::WarningDetail]) -> v1::ResultHeader {
    v1::ResultHeader { warning_details: warnings.to_vec(), ..header }
}
