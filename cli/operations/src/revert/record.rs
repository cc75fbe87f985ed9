//! Commits reverts under transaction ids that follow from the reverted t, which records them without any data.
//!
//! A revert can itself be reverted, and its original be reverted again, so each t has a numbered series of ids. Two
//! processes that revert a transaction use the same id, so only one revert is committed.
//!
//! Checking the facts would not be enough, because a value can alternate. Only the command uses these ids, so a revert
//! by an application is an ordinary transaction of a range.

use annals_client::TxId;
use annals_edn::{Code, Error};

use super::TIMEOUT;
use crate::export::reader::Reader;

/// The number of unused ids that end a series. A rejected resend uses up its id without committing, which leaves a gap.
const MAX_UNUSED_IDS: u64 = 2;

/// The reverts of one transaction that this command has committed.
pub struct Record {
    t: i64,
    /// The t of each, oldest first.
    pub reverts: Vec<i64>,
    /// The number of the id after that of the latest one.
    next: u64,
}

impl Record {
    /// Looks up the reverts of `t`.
    pub async fn read(reader: &Reader<'_>, t: i64) -> Result<Record, Error> {
        let (mut record, mut number) = (Record { t, reverts: Vec::new(), next: 0 }, 0);
        while number < record.next + MAX_UNUSED_IDS {
            let found = reader.client.transaction_status(reader.database, id(t, number)).await?;
            number += 1;
            if let Some(revert_t) = found {
                record.reverts.push(revert_t.cast_signed());
                record.next = number;
            }
        }
        Ok(record)
    }

    /// Whether the transaction has a revert that has not been undone in turn.
    pub async fn is_reverted(&self, reader: &Reader<'_>) -> Result<bool, Error> {
        let (mut is_reverted, mut revert_t) = (false, self.reverts.last().copied());
        while let Some(t) = revert_t {
            is_reverted = !is_reverted;
            revert_t = Record::read(reader, t).await?.reverts.pop();
        }
        Ok(is_reverted)
    }

    /// Commits `tx_data` as the next revert, and returns its t.
    pub async fn commit(&self, reader: &Reader<'_>, tx_data: &str) -> Result<u64, Error> {
        for number in self.next..self.next + MAX_UNUSED_IDS {
            match reader.client.transact_as(reader.database, tx_data, id(self.t, number), TIMEOUT).await {
                Err(error)
                    if error.code() == Code::TransactionIdReused && error.detail("rejected").is_some() => {}
                outcome => return outcome.map(|report| report.t).map_err(Error::without_span),
            }
        }
        let message =
            format!("rejected attempts have used up the transaction ids for reverting t {}", self.t);
        Err(Error::new(Code::TransactionIdReused, message)
            .hint(format!("commit {tx_data} with 'annals transact'")))
    }
}

/// The ids are stored, so their derivation never changes.
fn id(t: i64, number: u64) -> TxId {
    let mut digest = [0; 16];
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"annals revert 1\0").update(&t.to_le_bytes()).update(&number.to_le_bytes());
    hasher.finalize_xof().fill(&mut digest);
    TxId::of_digest(digest)
}
