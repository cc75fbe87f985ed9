//! The log: datoms by transaction, oldest first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use annals_peer::db::LogAhead;
use annals_peer::db::{AttrId, Datom, Db, EntityId, T, TxBody, Value};
use annals_peer::query::policy::FeedReader;
use annals_wire::db::DatomChunk;
use annals_wire::v1;
use annals_wire::v1::value::Kind;

use super::datoms::{header, ident, is_full};
use super::token::{self, Lead};
use super::{Page, Producer, Sink};
use crate::Result;
use crate::api::read::plans::Plans;

/// The number of transactions that are read at once.
const TRANSACTIONS: usize = 64;

/// The attribute of the last datom of a transaction after which a consumer of the change feed must read again.
pub(crate) const RESYNC: &str = "annals/resync";
/// The id of [`RESYNC`], which is in no schema.
const RESYNC_ID: AttrId = AttrId(u32::MAX);

/// The part of a change feed that is read under a policy.
pub(crate) struct RestrictedFeed {
    pub(crate) reader: FeedReader,
    pub(crate) plans: Arc<Plans>,
    /// Receives [`FeedReader::synced`] after each transaction.
    pub(crate) synced: Arc<AtomicU64>,
}

/// The datoms of the transactions of a range.
pub struct Log {
    db: Db,
    next: T,
    end: T,
    skip: u64,
    left: u64,
    feed: Option<RestrictedFeed>,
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
            return Ok(Log { db, next: first, end, skip: window.skip, left, feed: None });
        };
        let Some(Kind::LongValue(t)) = lead.value()?.kind else { return Err(token::damaged()) };
        let next = T(t.try_into().map_err(|_| token::damaged())?).max(first);
        Ok(Log { db, next, end, skip: lead.rows, left, feed: None })
    }

    /// Lets `feed` select the datoms instead of the restriction of the database value.
    pub(crate) fn following(self, feed: Option<RestrictedFeed>) -> Log {
        Log { feed, ..self }
    }

    fn datoms(&mut self, body: &TxBody) -> Result<Vec<Datom>> {
        let Some(RestrictedFeed { reader, plans, synced }) = &mut self.feed else {
            return self.db.log_datoms(body);
        };
        let (datoms, needs_resync) = reader.transaction(&plans.policies, body)?;
        synced.store(reader.synced().0, Ordering::Release);
        let mut datoms = self.db.pass_filters(datoms)?;
        let (e, t) = (EntityId::of_tx(body.t), body.t);
        datoms.extend(needs_resync.then_some(Datom {
            e,
            a: RESYNC_ID,
            v: Value::Boolean(true),
            t,
            added: true,
        }));
        Ok(datoms)
    }

    /// Adds a transaction, which may fill several chunks. Returns false if `out` accepts no more.
    fn send(&mut self, chunk: &mut DatomChunk, body: &TxBody, out: &mut dyn Sink) -> Result<bool> {
        for (datom, before) in self.datoms(body)?.into_iter().zip(1..) {
            if self.skip > 0 {
                self.skip -= 1;
                continue;
            }
            if self.left == 0 {
                break;
            }
            self.left -= 1;
            chunk.push(
                datom.as_ref(),
                |a| if a == RESYNC_ID { RESYNC.to_owned() } else { ident(&self.db, a) },
            );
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
        let mut ahead = LogAhead::new(self.left == u64::MAX && out.takes_all_rows());
        while self.next < self.end && self.left > 0 {
            let source = self.feed.as_ref().map_or(&self.db, |feed| feed.reader.present());
            ahead.advance(source, self.next, self.end);
            let bodies = source.log(self.next, self.end, TRANSACTIONS)?;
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
