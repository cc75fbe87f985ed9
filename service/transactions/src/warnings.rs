//! Collects the warnings about the pulls of stored functions (docs/design/warnings.md), and holds them until their
//! transaction is reported.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_edn::Error;
use annals_edn::WarningCode;
use annals_query::MAX_WARNINGS;
use annals_wire::v1;

use crate::author::Author;
use crate::evaluate::Evaluated;
use crate::report::Receipt;

/// The number of transactions whose warnings are held.
const MAX_HELD: usize = 1024;

/// The warnings for a client, given those that [`annals_db::Context::warnings`] has received.
#[must_use]
pub fn function_warnings(truncated: &[Error]) -> Vec<Error> {
    let warnings = truncated.iter().take(MAX_WARNINGS).map(|warning| {
        let message = format!("in a stored function, {}", warning.message());
        WarningCode::PullTruncated.warning(message, warning.hint_text().unwrap_or_default())
    });
    warnings.collect()
}

/// The warnings of the transactions that a writer has evaluated recently. They are not stored in the log.
#[derive(Default)]
pub struct HeldWarnings {
    /// Spares a writer without warnings the lock.
    is_used: AtomicBool,
    /// Oldest first, with the t and the hash of each transaction.
    held: Mutex<VecDeque<(u64, blake3::Hash, Vec<v1::WarningDetail>)>>,
}

impl HeldWarnings {
    pub(crate) fn add(&self, transaction: &Evaluated, warnings: Vec<v1::WarningDetail>) {
        if !warnings.is_empty() {
            let (hash, mut held) = (blake3::hash(&transaction.encoded), self.lock());
            if held.len() == MAX_HELD {
                held.pop_front();
            }
            held.push_back((transaction.body.t.0, hash, warnings));
            self.is_used.store(true, Release);
        }
    }

    /// The warnings about a committed transaction. Its author may have been given a policy before it was resent.
    #[must_use]
    pub fn of(&self, receipt: &Receipt, author: &Author) -> Vec<v1::WarningDetail> {
        if !self.is_used.load(Acquire)
            || author.has_read_policy()
            || self.lock().iter().all(|(t, ..)| *t != receipt.t)
        {
            return Vec::new();
        }
        let (hash, held) = (blake3::hash(&receipt.body), self.lock());
        held.iter().find(|(_, known, _)| *known == hash).map(|(.., found)| found.clone()).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, blake3::Hash, Vec<v1::WarningDetail>)>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
