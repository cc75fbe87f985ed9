//! Keeps responses within the client's size limit. A gRPC library rejects an oversized message, which would make a
//! committed transaction appear to have failed.

use annals_edn::{Code, Error};
use prost::Message;

use crate::v1;

/// The default maximum message size of gRPC libraries.
pub const ANSWER_BYTES: u32 = 4 << 20;
/// The space reserved for the rest of the response around a report.
const ENVELOPE_BYTES: usize = 64;

/// The maximum response size in bytes. `asked` is 0 if the client did not specify a limit.
#[must_use]
pub fn limit(asked: u32) -> usize {
    if asked == 0 { ANSWER_BYTES as usize } else { asked as usize }
}

/// Truncates a report to `limit` bytes. Omits the datoms if necessary, and keeps as many tempids as fit.
#[must_use]
pub fn fitted(mut report: v1::TransactionReport, limit: usize) -> v1::TransactionReport {
    report.tempid_count = report.tempids.len() as u64;
    let limit = limit.saturating_sub(ENVELOPE_BYTES);
    if report.encoded_len() <= limit {
        return report;
    }
    report.datoms = None;
    let mut over = report.encoded_len().saturating_sub(limit);
    while over > 0
        && let Some(last) = report.tempids.pop()
    {
        over = over.saturating_sub(last.encoded_len());
    }
    report
}

/// Returns the response if it is within the client's size limit.
///
/// # Errors
/// `MESSAGE_TOO_LARGE` otherwise.
pub fn checked<A: Message>(answer: A, limit: usize, hint: &str) -> Result<A, Error> {
    let seen = answer.encoded_len();
    if seen <= limit {
        return Ok(answer);
    }
    let message = format!("response of {seen} bytes exceeds the client's limit of {limit} bytes");
    Err(Error::new(Code::MessageTooLarge, message).hint(hint).with("limit", limit).with("seen", seen))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_fits_whatever_it_tells() {
        let tempid = |n: u64| v1::Tempid { name: format!("entity-{n}"), entity: n };
        let report = v1::TransactionReport {
            t: 7,
            tempids: (0..1000).map(tempid).collect(),
            datoms: Some(v1::Chunk { resume_token: vec![1; 10_000].into(), ..Default::default() }),
            datom_count: 5,
            ..Default::default()
        };
        let whole = fitted(report.clone(), 1 << 20);
        assert_eq!((whole.tempids.len(), whole.tempid_count, whole.datoms.is_some()), (1000, 1000, true));
        let without = fitted(report.clone(), 30_000);
        assert_eq!((without.tempids.len(), without.datoms), (1000, None));
        let cut = fitted(report, 5_000);
        assert!((100..1000).contains(&cut.tempids.len()) && cut.encoded_len() <= 5_000);
        assert_eq!((cut.t, cut.tempid_count, cut.datom_count), (7, 1000, 5));
    }
}
