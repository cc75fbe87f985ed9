//! Sorts chunks of rows in the three index orders, and writes each order as a *run* of leaves.

use std::panic::resume_unwind;

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Output, check_neighbors};
use crate::Result;
use crate::build::writer::{LeafGatherer, Writer};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::novelty::prefix::order_prefix;
use crate::segment::leaf_writer::{LeafRow, OwnedRow, weight};
use crate::segment::{Entry, Stats};

/// Leaves in index order. Their separators are not set.
pub(super) type Run = Vec<Entry>;

/// Collects rows, and writes them as runs.
pub(super) struct Sorter<'s> {
    output: Output<'s>,
    chunk: Vec<OwnedRow>,
    /// the positions in `chunk` of the rows of each attribute
    positions: FxHashMap<AttrId, Vec<u32>>,
    bytes: usize,
    max_bytes: usize,
    /// by index
    runs: [Vec<Run>; 3],
    /// those of the base, with the rows in the runs
    stats: Stats,
}

impl<'s> Sorter<'s> {
    /// A chunk has about `max_bytes` of memory.
    pub(super) fn new(output: Output<'s>, max_bytes: usize) -> Self {
        let ((chunk, positions, runs), stats) = (Default::default(), (*output.base.stats).clone());
        Sorter { output, chunk, positions, bytes: 0, max_bytes, runs, stats }
    }

    #[inline]
    pub(super) fn push(&mut self, row: OwnedRow) -> Result<()> {
        self.bytes += size_of::<OwnedRow>() + weight(&row.v.as_ref());
        self.positions.entry(row.a).or_default().push(self.chunk.len() as u32);
        self.chunk.push(row);
        if self.bytes >= self.max_bytes { self.spill() } else { Ok(()) }
    }

    pub(super) fn finish(mut self) -> Result<([Vec<Run>; 3], Stats)> {
        self.spill()?;
        Ok((self.runs, self.stats))
    }

    fn spill(&mut self) -> Result<()> {
        let mut attributes: Vec<(AttrId, Vec<u32>)> = self.positions.drain().collect();
        attributes.sort_unstable_by_key(|(a, _)| *a);
        let (output, chunk) = (self.output, &self.chunk);
        let of = |kept: Option<&FxHashSet<AttrId>>| {
            let kept = attributes.iter().filter(|(a, _)| kept.is_none_or(|kept| kept.contains(a)));
            kept.map(|(_, positions)| positions.clone()).collect()
        };
        let groups = [vec![(0..chunk.len() as u32).collect()], of(None), of(Some(&output.base.avet))];
        let runs = for_each_index(groups, |index, groups: Vec<Vec<u32>>| {
            output.write(|writer| {
                let leaves = groups.into_iter().map(|group| output.write_sorted(writer, index, chunk, group));
                leaves.collect::<Result<Vec<Run>>>().map(|leaves| leaves.concat())
            })
        })?;
        self.runs.iter_mut().zip(runs).for_each(|(runs, run)| runs.push(run));
        // The statistics have the rows of the base already.
        for row in self.chunk.drain(..).filter(|row| row.t > output.base.t().0) {
            self.stats.add(EntityId(row.e), row.a, &row.v.as_ref());
        }
        self.bytes = 0;
        Ok(())
    }
}

impl Output<'_> {
    /// Sorts the rows at `positions` of `chunk`, and writes them as leaves of similar size.
    fn write_sorted(
        &self,
        writer: &mut Writer<'_>,
        index: Index,
        chunk: &[OwnedRow],
        mut positions: Vec<u32>,
    ) -> Result<Run> {
        sort(index, chunk, &mut positions);
        let (mut leaves, mut rows) = (LeafGatherer::new(index, false), Vec::<LeafRow<'_>>::new());
        let share = positions.len().div_ceil(positions.len().div_ceil(self.limits.rows).max(1));
        for positions in positions.chunks(share.max(1)) {
            let previous = rows.last().copied();
            rows.clear();
            rows.extend(positions.iter().map(|at| chunk[*at as usize].row()));
            for (previous, row) in previous.iter().zip(&rows).chain(rows.iter().zip(&rows[1..])) {
                check_neighbors(&self.base.schema, index, previous, row)?;
            }
            leaves.write_all(writer, &rows)?;
        }
        Ok(leaves.finish(writer)?.into_iter().map(|leaf| leaf.entry).collect())
    }
}

/// Linear for rows that have arrived in order.
fn sort(index: Index, chunk: &[OwnedRow], positions: &mut [u32]) {
    let row = |at: u32| &chunk[at as usize];
    if positions.iter().map(|at| key(index, &row(*at).row())).is_sorted_by(|x, y| x < y) {
        return;
    }
    let mut keys: Vec<(u128, u32)> = positions.iter().map(|at| (key(index, &row(*at).row()), *at)).collect();
    keys.sort_by_key(|(key, _)| *key);
    for ties in keys.chunk_by_mut(|x, y| x.0 == y.0).filter(|ties| ties.len() > 1) {
        ties.sort_by(|x, y| index.cmp_eav(&row(x.1).datom(), &row(y.1).datom()));
    }
    positions.iter_mut().zip(keys).for_each(|(position, (_, at))| *position = at);
}

/// A prefix of the position of `row` in `index`.
#[inline]
pub(super) fn key(index: Index, row: &LeafRow<'_>) -> u128 {
    let (high, low) = match index {
        Index::Eavt => (row.e, row.a.into()),
        Index::Aevt => (row.a.into(), row.e),
        Index::Avet => (row.a.into(), order_prefix(&row.v)),
    };
    u128::from(high) << 64 | u128::from(low)
}

/// Calls `work` for each index and its input, on three threads.
pub(super) fn for_each_index<I: Send, R: Send>(
    inputs: [I; 3],
    work: impl Fn(Index, I) -> Result<R> + Sync,
) -> Result<[R; 3]> {
    let ([eavt, aevt, avet], work) = (inputs, &work);
    std::thread::scope(|scope| {
        let threads = [(Index::Aevt, aevt), (Index::Avet, avet)]
            .map(|(index, input)| scope.spawn(move || work(index, input)));
        let eavt = work(Index::Eavt, eavt);
        let [aevt, avet] = threads.map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        Ok([eavt?, aevt?, avet?])
    })
}
