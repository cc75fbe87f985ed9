//! The log: datoms by transaction, oldest first.

use annals_peer::db::{Db, T, TxBody};
use annals_wire::db::DatomChunk;
use annals_wire::v1;
use annals_wire::v1::value::Kind;

use super::datoms::{header, ident, is_full};
use super::token::{self, Lead};
use super::{Page, Producer, Sink};
use crate::Result;

/// The number of transactions that are read at once.
const TRANSACTIONS: usize = 64;

/// The datoms of the transactions of a range.
pub struct Log {
    db: Db,
    next: T,
    end: T,
    skip: u64,
    left: u64,
}

impl Log {
    /// The transactions from `start` up to but not including `end`, within the view of `db`.
    ///
    /// # Errors
    /// `CURSOR_INVALID` for a lead that did not come from a log read.
    pub fn new(db: Db, start: T, end: T, window: &Page) -> Result<Log> {
        let (first, end) = db.log_range(start, end);
        let left = window.limit.unwrap_or(u64::MAX);
        let Some(lead) = &window.lead else {
            return Ok(Log { db, next: first, end, skip: window.skip, left });
        };
        let Some(Kind::LongValue(t)) = lead.value()?.kind else { return Err(token::damaged()) };
        let next = T(t.try_into().map_err(|_| token::damaged())?).max(first);
        Ok(Log { db, next, end, skip: lead.rows, left })
    }

    /// Adds a transaction, which may fill several chunks. Returns false if `out` accepts no more.
    fn send(&mut self, chunk: &mut DatomChunk, body: &TxBody, out: &mut dyn Sink) -> Result<bool> {
        for (datom, before) in self.db.log_datoms(body)?.into_iter().zip(1..) {
            if self.skip > 0 {
                self.skip -= 1;
                continue;
            }
            if self.left == 0 {
                break;
            }
            self.left -= 1;
            chunk.push(datom.as_ref(), |a| ident(&self.db, a));
            if is_full(chunk, out) {
                out.mark(chunk.len() as u64, Lead::new(&at(body.t), before));
                if !out.take(chunk.finish(), true)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// The lead value at which a read resumes with transaction `t`.
fn at(t: T) -> v1::Value {
    v1::Value { kind: Some(Kind::LongValue(i64::try_from(t.0).unwrap_or(i64::MAX))) }
}

impl Producer for Log {
    fn header(&self) -> v1::ResultHeader {
        let columns =
            [("t", "long"), ("e", "ref"), ("a", "keyword"), ("v", ""), ("tx", "ref"), ("added", "boolean")];
        header(&self.db, v1::ResultShape::Log, &columns)
    }

    fn run(&mut self, out: &mut dyn Sink) -> Result<String> {
        let mut chunk = DatomChunk::with_t().in_format(out.row_format());
        while self.next < self.end && self.left > 0 {
            let bodies = self.db.log(self.next, self.end, TRANSACTIONS)?;
            let Some(last) = bodies.last() else { break };
            self.next = T(last.t.0 + 1);
            for body in &bodies {
                // A policy may hide transaction after transaction.
                if !out.wants_more() || !self.send(&mut chunk, body, out)? {
                    return Ok(String::new());
                }
            }
        }
        if !chunk.is_empty() {
            out.take(chunk.finish(), false)?;
        }
        Ok(String::new())
    }
}
