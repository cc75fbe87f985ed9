//! The past bases that a replica has received, within a window. They share their memory with the current value.

use std::collections::VecDeque;

use annals_db::Db;
use annals_edn::{Code, Error};
use annals_wire::v1::LiveAdvance;
use bytes::Bytes;

use crate::Result;

/// Past values of the confirmed data, oldest first.
#[derive(Default)]
pub(crate) struct History {
    /// 0 for no limit. If both are 0, nothing is kept.
    max_count: usize,
    max_ms: u64,
    past: VecDeque<Past>,
    /// The incarnation and the t of the latest excision, for which the past is valid.
    era: Option<(Bytes, u64)>,
}

struct Past {
    t: u64,
    db: Db,
    /// The scopes that were loaded.
    scopes: Vec<Bytes>,
    superseded_ms: i64,
}

impl History {
    pub(crate) fn new(max_count: usize, max_ms: u64) -> History {
        History { max_count, max_ms, past: VecDeque::new(), era: None }
    }

    /// Keeps the value that was current at `t` until now.
    pub(crate) fn push(&mut self, t: u64, db: Db, scopes: Vec<Bytes>, now_ms: i64) {
        if (self.max_count > 0 || self.max_ms > 0) && self.past.back().is_none_or(|last| last.t < t) {
            self.past.push_back(Past { t, db, scopes, superseded_ms: now_ms });
        }
        self.trim(now_ms);
    }

    pub(crate) fn trim(&mut self, now_ms: i64) {
        let is_old = |past: &Past| self.max_ms > 0 && now_ms.abs_diff(past.superseded_ms) > self.max_ms;
        let excess = if self.max_count > 0 { self.past.len().saturating_sub(self.max_count) } else { 0 };
        let old = self.past.iter().take_while(|past| is_old(past)).count();
        self.past.drain(..old.max(excess));
    }

    /// Drops the past after an excision, and if the database was recreated or can no longer be read.
    pub(crate) fn follow(&mut self, advance: Option<&LiveAdvance>) {
        let era = advance.map(|advance| (advance.incarnation.clone(), advance.excised_t));
        let continues =
            self.era.as_ref().zip(era.as_ref()).is_some_and(|(old, new)| old.0 == new.0 && old.1 >= new.1);
        if !continues {
            (self.era, self.past) = (era, VecDeque::new());
        }
    }

    /// The bases at which all `wanted` scopes were loaded.
    pub(crate) fn bases(&self, wanted: &[Bytes]) -> impl Iterator<Item = u64> {
        self.past.iter().filter(|past| past.has(wanted)).map(|past| past.t)
    }

    /// # Errors
    /// `BASIS_COLLECTED` unless `t` is one of [`History::bases`].
    pub(crate) fn at(&self, t: u64, wanted: &[Bytes]) -> Result<&Db> {
        let found = self.past.binary_search_by_key(&t, |past| past.t).ok().map(|at| &self.past[at]);
        found.filter(|past| past.has(wanted)).map(|past| &past.db).ok_or_else(|| {
            Error::new(Code::BasisCollected, format!("this replica does not have the database as of t {t}"))
                .with("t", t)
                .hint("it keeps only the bases within its history window at which it had all of its scopes; query the server as of that t")
        })
    }
}

impl Past {
    fn has(&self, wanted: &[Bytes]) -> bool {
        wanted.iter().all(|scope| self.scopes.contains(scope))
    }
}
