//! Pulls a pattern for each entity of an index range, and streams the results during the scan.

use annals_edn::{Code, Dialect, Error, read_one};
use annals_peer::db::{Db, Index};
use annals_peer::query::{IndexPull, Pattern, Pull, PullBatches};
use annals_results::queries::check_pattern;
use annals_wire::v1;

use super::chunks::{Batch, Cells, Chunks};
use super::datoms::header;
use super::places::Texts;
use super::{Producer, Sink, components};
use crate::Result;
use crate::api::read::request::one_of;
use crate::scheduler::Job;

/// An index pull that has not started yet.
pub struct Walked {
    db: Db,
    asked: IndexPull,
    selector: Texts,
    job: Job,
}

impl Walked {
    /// Resolves the request against `db`, skipping `skip` rows and returning at most `limit`.
    ///
    /// # Errors
    /// An invalid selector or start: `INVALID_PULL`, `ATTRIBUTE_NOT_INDEXED`; `INVALID_VIEW` for a history.
    pub fn new(
        db: Db,
        request: &v1::IndexPullRequest,
        (skip, limit): (u64, Option<u64>),
        dialect: Dialect,
        job: Job,
    ) -> Result<Walked> {
        let index = match request.index() {
            v1::IndexKind::Avet => Index::Avet,
            v1::IndexKind::Aevt => Index::Aevt,
            _ => return Err(Error::new(Code::InvalidPull, "index-pull requires the index avet or aevt")),
        };
        let main = Texts::new("selector", &request.selector);
        let selector = read_one(&request.selector).and_then(|form| Pattern::parse(&form).map(|_| form));
        let selector = selector.map_err(|error| main.told(error))?;
        one_of("start", &request.start, "start_values", &request.start_values)?;
        let values = if index == Index::Avet { 1..2 } else { 0..0 };
        let (start, texts) = match request.start_values.as_slice() {
            [] => components::texts_of("start", &request.start)?,
            given => components::values_of(&db, "start_values", given, 0, &values)?,
        };
        let asked = IndexPull::new(&db, index, &selector, &start).map_err(|error| texts.told(error))?;
        let asked = asked.with_dialect(dialect);
        Pull::new(&db, &asked.selector).map_err(|error| main.told(error))?;
        check_pattern(&db, &asked.selector, &request.selector).map_err(|error| main.told(error))?;
        let count = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let asked =
            IndexPull { reverse: request.reverse, offset: count(skip), limit: limit.map(count), ..asked };
        Ok(Walked { db, asked, selector: main, job })
    }
}

impl Producer for Walked {
    fn header(&self) -> v1::ResultHeader {
        header(&self.db, v1::ResultShape::Collection, &[("entity", "")])
    }

    fn run(&mut self, out: &mut dyn Sink) -> Result<String> {
        let mut pull =
            Pull::new(&self.db, &self.asked.selector)?.cancelled_by(self.job.flag()).governed_by(&self.job);
        let mut walk = self.asked.walk(&self.db)?;
        let mut chunks = Chunks::new(u64::MAX, self.db.is_restricted());
        loop {
            let entities = walk.next(pull.batch_rows())?;
            if entities.is_empty() {
                break;
            }
            let columns = vec![Cells::Forms(pull.run(&entities).map_err(|error| self.selector.told(error))?)];
            if !chunks.take(Batch { rows: entities.len(), columns }, out)? || self.job.is_set() {
                return Ok(String::new());
            }
        }
        chunks.end(out)?;
        Ok(String::new())
    }
}
