//! Aggregates of the frames of a window, in O(n) for all of them.
//!
//! A frame is a range of rows that is not empty. Neither its start nor its end precedes that of the frame before it. The
//! results are those of aggregating each frame on its own, so sums are exact.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;

use annals_edn::Error;

use super::exact::Exact;
use super::group_sums::GroupSums;
use super::sums::Sums;
use crate::batches::frame::FrameColumn;
use crate::batches::pace::{Check, every_bulk};
use crate::batches::sort::{SortKey, compare_rows};
use crate::values::datum::{Datum, DatumColumn};
use crate::values::number::Number;

/// The least or greatest value of each frame. Of equal ones, it is the least in index order.
pub(crate) fn extremes(
    values: &FrameColumn,
    frames: &[Range<u32>],
    wanted: Ordering,
    check: Check<'_>,
) -> Result<FrameColumn, Error> {
    let (cols, keys) = (std::slice::from_ref(values), [SortKey::compared(0, wanted.is_gt())]);
    let is_better = |x: u32, y: u32| {
        let by_index = || values.get(x as usize).cmp_index(&values.get(y as usize));
        compare_rows(cols, &keys, x, y).then_with(by_index).is_le()
    };
    // The rows that no later one beats, best first.
    let (mut candidates, mut next, mut best) = (VecDeque::new(), 0, Vec::with_capacity(frames.len()));
    for frame in frames {
        for row in next.max(frame.start)..frame.end {
            every_bulk(row as usize + 1, check)?;
            while candidates.pop_back_if(|last| is_better(row, *last)).is_some() {}
            candidates.push_back(row);
        }
        next = frame.end;
        while candidates.pop_front_if(|first| *first < frame.start).is_some() {}
        best.extend(candidates.front());
    }
    Ok(values.gather(&best))
}

/// The sum of each frame, or its mean. `reserve` receives the bytes of the partial sums.
pub(crate) fn sums(
    values: &FrameColumn,
    frames: &[Range<u32>],
    means: bool,
    (check, reserve): (Check<'_>, Check<'_>),
) -> Result<FrameColumn, Error> {
    if let Some(sums) = GroupSums::of_frames(values, frames) {
        return sums.finish(&Vec::from_iter(frames.iter().map(|frame| frame.len() as u64)), means, check);
    }
    let add = |sums: &mut Sums, row: u32| {
        every_bulk(row as usize + 1, check)?;
        sums.count += 1;
        Number::from_datum(&values.get(row as usize)).map(|number| sums.add(number))
    };
    // Subtraction cannot undo a NaN or a wider type. A frame is therefore split at `middle`: `heads` has the sum from
    // each coming start up to there, next one last, and `tail` that of the rest.
    let (mut heads, mut tail, mut middle, mut end) = (Vec::<Sums>::new(), Sums::default(), 0, 0);
    let mut results = Vec::with_capacity(frames.len());
    for (at, frame) in frames.iter().enumerate() {
        if frame.start >= middle {
            (tail, middle, end) = (Sums::default(), frame.end, frame.end);
            let coming = &frames[at..at + frames[at..].partition_point(|later| later.start < middle)];
            let (mut head, mut from) = (Sums::default(), middle);
            heads.clear();
            for same in coming.chunk_by(|x, y| x.start == y.start).rev() {
                (same[0].start..from).try_for_each(|row| add(&mut head, row))?;
                from = same[0].start;
                heads.push(head.clone());
                reserve(
                    heads.len()
                        * (size_of::<Sums>() + head.doubles.as_ref().map_or(0, |_| size_of::<Exact>())),
                )?;
            }
        } else if frames[at - 1].start < frame.start {
            heads.pop();
        }
        (end..frame.end).try_for_each(|row| add(&mut tail, row))?;
        end = frame.end;
        let mut total = heads.last().cloned().unwrap_or_default();
        total.merge(tail.clone());
        results.push(if means {
            Datum::from(Number::Double(total.avg()).into_value())
        } else {
            total.sum()?
        });
        every_bulk(at + 1, check)?;
    }
    Ok(FrameColumn::Data(DatumColumn::from_data(results)))
}
