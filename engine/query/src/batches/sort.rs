//! Sorts rows in canonical order and removes duplicates, in one operator.
//!
//! Rows are sorted one key at a time. The values of the first key are mapped to order-preserving 64-bit codes, ties are
//! sorted by the next key, and so on. If a code is only a prefix, as for strings, ties are compared in full. Sorted
//! input takes one pass. Otherwise the cost is O(n log n) word comparisons, with no hashing and no allocation per row.
//!
//! Rows that are equal by identity but print differently (decimals with different scales) end up adjacent. The least in
//! index order comes first, and deduplication keeps that one.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

use annals_db::{Column, Decimal};
use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn, selected};
use crate::batches::nils::OptionalColumn;
use crate::batches::pace::{BULK, Check, every_bulk};
use crate::batches::{key_table, radix_sort};
use crate::values::datum::{Datum, DatumColumn};

/// Up to this many rows are insertion-sorted, because the setup for each key would not pay off.
const FEW: usize = 16;
/// Flipping this bit makes signed numbers sort correctly as unsigned integers.
const SIGN: u64 = 1 << 63;

/// One key of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SortKey {
    /// which column
    pub column: usize,
    /// greatest first
    pub descending: bool,
    /// by comparison (numbers by value across types) instead of index order
    pub compared: bool,
    /// nil is greater than every value, instead of less
    pub nil_is_greatest: bool,
}

impl SortKey {
    /// Ascending in index order.
    pub(crate) fn index(column: usize) -> SortKey {
        SortKey { column, descending: false, compared: false, nil_is_greatest: false }
    }

    /// In the order of `:order-by`.
    pub(crate) fn compared(column: usize, descending: bool) -> SortKey {
        SortKey { column, descending, compared: true, nil_is_greatest: false }
    }
}

/// The rows of `cols` in order; with `distinct`, one of each set of identical rows.
///
/// # Errors
/// Errors of `check`, which is called about every [`BULK`] rows.
pub(crate) fn sorted(
    cols: &[FrameColumn],
    rows: usize,
    keys: &[SortKey],
    distinct: bool,
    check: Check<'_>,
) -> Result<Vec<u32>, Error> {
    if rows <= FEW && !cols.iter().any(is_mixed) {
        return Ok(few(cols, rows, keys, distinct));
    }
    many(cols, rows, keys, distinct, check)
}

/// As [`sorted`], for rows that may have failed. The row that is kept gets the lowest mark of its duplicates.
///
/// If a row has failed, duplicates are always removed, because failed rows pass the steps that make a plan distinct.
///
/// # Errors
/// Errors of `check`.
pub(crate) fn sorted_frame(
    frame: &mut DataFrame,
    keys: &[SortKey],
    distinct: bool,
    check: Check<'_>,
) -> Result<Vec<u32>, Error> {
    let DataFrame { cols, rows, marks } = frame;
    if marks.is_empty() {
        return sorted(cols, *rows, keys, distinct, check);
    }
    let mut kept: Vec<u32> = Vec::with_capacity(*rows);
    for (at, row) in sorted(cols, *rows, keys, false, check)?.into_iter().enumerate() {
        every_bulk(at + 1, check)?;
        match kept.last().map(|last| *last as usize) {
            Some(last) if same_row(cols, last, row as usize) => {
                marks[last] = marks[last].min(marks[row as usize])
            }
            _ => kept.push(row),
        }
    }
    Ok(kept)
}

/// The rows that may be among the first `wanted`, ascending, assuming distinct rows. `None` if the first key cannot
/// decide that without a sort. O(n).
pub(crate) fn candidates(
    cols: &[FrameColumn],
    rows: usize,
    keys: &[SortKey],
    wanted: usize,
) -> Option<Vec<u32>> {
    let key = keys.first().filter(|_| wanted < rows)?;
    let mut order: Vec<(u64, u32)> = (0..rows as u32).map(|row| (0, row)).collect();
    encode(&cols[key.column], key, &mut order)?;
    let mut least: BinaryHeap<u64> = order[..wanted].iter().map(|(code, _)| *code).collect();
    let mut last = *least.peek()?;
    for (code, _) in &order[wanted..] {
        if *code < last {
            *least.peek_mut()? = *code;
            last = *least.peek()?;
        }
    }
    Some(order.iter().filter(|(code, _)| *code <= last).map(|(_, row)| *row).collect())
}

/// The rows that may be among the first `wanted` distinct rows of their group by `key`, ascending. `ids` holds the
/// group of each row. `None` if few rows could be excluded, or the key cannot decide that without a sort.
pub(crate) fn candidates_of_groups(
    col: &FrameColumn,
    key: &SortKey,
    (ids, groups): (&[u32], usize),
    wanted: usize,
) -> Option<Vec<u32>> {
    if wanted == 0 || groups.saturating_mul(wanted) > ids.len() / 2 {
        return None;
    }
    let mut order: Vec<(u64, u32)> = (0..ids.len() as u32).map(|row| (0, row)).collect();
    encode(col, key, &mut order)?;
    // The least distinct codes of each group, ascending.
    let mut least = vec![u64::MAX; groups * wanted];
    for ((code, _), group) in order.iter().zip(ids) {
        let least = &mut least[*group as usize * wanted..][..wanted];
        if *code < least[wanted - 1]
            && let Err(at) = least.binary_search(code)
        {
            least.copy_within(at..wanted - 1, at + 1);
            least[at] = *code;
        }
    }
    let last = |group: &u32| least[(*group as usize + 1) * wanted - 1];
    Some(selected(order.iter().zip(ids).map(|((code, _), group)| *code <= last(group))))
}

/// Compares two rows by `keys`.
pub(crate) fn compare_rows(cols: &[FrameColumn], keys: &[SortKey], x: u32, y: u32) -> Ordering {
    let mut orders = keys.iter().map(|key| compare(&cols[key.column], key, x, y));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// As [`sorted`], by insertion sort. Equal keys must imply identical rows.
fn few(cols: &[FrameColumn], rows: usize, keys: &[SortKey], distinct: bool) -> Vec<u32> {
    let mut order: Vec<u32> = Vec::with_capacity(rows);
    for row in 0..rows as u32 {
        let compared = |other: &u32| compare_rows(cols, keys, *other, row);
        // Search from the end, because rows are often already sorted.
        let mut at = order.len();
        let mut found = Ordering::Less;
        while at > 0 {
            found = compared(&order[at - 1]);
            if found.is_le() {
                break;
            }
            at -= 1;
        }
        if !(distinct && found.is_eq()) {
            order.insert(at, row);
        }
    }
    order
}

/// As [`sorted`], key by key.
fn many(
    cols: &[FrameColumn],
    rows: usize,
    keys: &[SortKey],
    distinct: bool,
    check: Check<'_>,
) -> Result<Vec<u32>, Error> {
    let mut order: Vec<(u64, u32)> = Vec::with_capacity(rows);
    for from in (0..rows).step_by(BULK) {
        order.extend((from as u32..rows.min(from + BULK) as u32).map(|row| (0, row)));
        every_bulk(order.len(), check)?;
    }
    let sorter = Sorter {
        cols,
        keys,
        check,
        mixed: cols.iter().filter(|col| is_mixed(col)).collect(),
        repeats: RefCell::default(),
    };
    sorter.sort(&mut order, 0)?;
    let mut result: Vec<u32> = Vec::with_capacity(rows);
    let distinct = if distinct { sorter.repeats(rows) } else { RepeatedRows::Kept };
    for piece in order.chunks(BULK) {
        match &distinct {
            RepeatedRows::Kept => result.extend(piece.iter().map(|(_, row)| *row)),
            RepeatedRows::Known(repeats) => {
                result.extend(piece.iter().map(|(_, row)| *row).filter(|row| !repeats[*row as usize]));
            }
            RepeatedRows::Compared => {
                for (_, row) in piece {
                    if !result.last().is_some_and(|last| same_row(cols, *last as usize, *row as usize)) {
                        result.push(*row);
                    }
                }
            }
        }
        every_bulk(piece.len(), check)?;
    }
    Ok(result)
}

/// How duplicate rows are removed.
enum RepeatedRows {
    /// none are removed
    Kept,
    /// a duplicate flag for each row
    Known(Vec<bool>),
    /// each row is compared with the one before
    Compared,
}

/// True when two rows are identical in every column.
pub(crate) fn same_row(cols: &[FrameColumn], x: usize, y: usize) -> bool {
    cols.iter().all(|col| !col.is_data() || key_table::identical(col, x, col, y))
}

struct Sorter<'a> {
    cols: &'a [FrameColumn],
    keys: &'a [SortKey],
    check: Check<'a>,
    /// the columns in which identical values may print differently
    mixed: Vec<&'a FrameColumn>,
    /// rows that are equal to another one by every key
    repeats: RefCell<Vec<u32>>,
}

impl Sorter<'_> {
    /// Decides how to remove duplicates from the sorted rows. The keys must cover every column.
    fn repeats(&self, rows: usize) -> RepeatedRows {
        // Identity is coarser than the order of decimals and of numbers of several types.
        if !self.mixed.is_empty() {
            return RepeatedRows::Compared;
        }
        let found = self.repeats.borrow();
        if found.is_empty() {
            return RepeatedRows::Kept;
        }
        let mut repeats = vec![false; rows];
        found.iter().for_each(|row| repeats[*row as usize] = true);
        RepeatedRows::Known(repeats)
    }

    /// Sorts `order`, whose rows are equal by the keys before `depth`.
    fn sort(&self, order: &mut [(u64, u32)], depth: usize) -> Result<(), Error> {
        if order.len() < 2 {
            return Ok(());
        }
        let Some(key) = self.keys.get(depth) else {
            self.repeats.borrow_mut().extend(order[1..].iter().map(|(_, row)| *row));
            return self.sort_by_scale(order);
        };
        let col = &self.cols[key.column];
        if !col.is_data() {
            return self.sort(order, depth + 1);
        }
        let exact = self.encode(col, key, order)?;
        if exact.is_some() {
            self.sort_codes(order)?;
        }
        match (exact, col) {
            (Some(true), _) => {}
            // Strings with equal prefixes are compared bytewise.
            (_, FrameColumn::Data(DatumColumn::Stored(Column::String(texts)))) => {
                let ascending = |x: u32, y: u32| texts.bytes(x as usize).cmp(texts.bytes(y as usize));
                match key.descending {
                    true => self.sort_ties(order, |x, y| ascending(y, x))?,
                    false => self.sort_ties(order, ascending)?,
                }
            }
            _ => self.sort_ties(order, |x, y| compare(col, key, x, y))?,
        }
        for_ties(order, self.check, |run| self.sort(run, depth + 1))
    }

    /// Sorts rows with equal codes by their full values, and gives each run of equal values its own code.
    fn sort_ties(
        &self,
        order: &mut [(u64, u32)],
        compare: impl Fn(u32, u32) -> Ordering,
    ) -> Result<(), Error> {
        for_ties(order, self.check, |run| self.sort_slice(run, |x, y| compare(x.1, y.1)))?;
        number_runs(order, self.check, |x, y| compare(x, y) == Ordering::Equal)
    }

    /// The last tie-break: decimals by scale.
    fn sort_by_scale(&self, order: &mut [(u64, u32)]) -> Result<(), Error> {
        if self.mixed.is_empty() {
            return Ok(());
        }
        self.sort_slice(order, |x, y| {
            let mut orders =
                self.mixed.iter().map(|col| col.get(x.1 as usize).cmp_index(&col.get(y.1 as usize)));
            orders.find(|order| *order != Ordering::Equal).unwrap_or(Ordering::Equal)
        })
    }

    /// As [`encode`], chunk by chunk.
    fn encode(
        &self,
        col: &FrameColumn,
        key: &SortKey,
        order: &mut [(u64, u32)],
    ) -> Result<Option<bool>, Error> {
        let mut exact = None;
        for piece in order.chunks_mut(BULK) {
            let Some(is_exact) = encode(col, key, piece) else { return Ok(None) };
            exact = Some(is_exact && exact != Some(false));
            every_bulk(piece.len(), self.check)?;
        }
        Ok(exact)
    }

    fn is_sorted(&self, order: &[(u64, u32)]) -> Result<bool, Error> {
        for from in (0..order.len()).step_by(BULK) {
            if !order[from..order.len().min(from + BULK + 1)].is_sorted_by_key(|(code, _)| *code) {
                return Ok(false);
            }
            if from > 0 {
                (self.check)(BULK)?;
            }
        }
        Ok(true)
    }

    fn sort_codes(&self, order: &mut [(u64, u32)]) -> Result<(), Error> {
        if self.is_sorted(order)? {
            return Ok(());
        }
        if order.len() <= BULK {
            radix_sort::sort(order);
            return Ok(());
        }
        let mut start = 0;
        for end in self.partition(order)? {
            self.sort_codes(&mut order[start..end])?;
            if start / BULK != end / BULK {
                (self.check)(BULK)?;
            }
            start = end;
        }
        Ok(())
    }

    /// Partitions `order` stably by the highest bits in which its codes differ. Returns the end of each part.
    fn partition(&self, order: &mut [(u64, u32)]) -> Result<Vec<usize>, Error> {
        let (mut copy, mut least, mut most) = (Vec::with_capacity(order.len()), u64::MAX, 0);
        for piece in order.chunks(BULK) {
            copy.extend_from_slice(piece);
            piece.iter().for_each(|(code, _)| (least, most) = (least.min(*code), most.max(*code)));
            every_bulk(piece.len(), self.check)?;
        }
        // Parts of a few thousand rows fit in the CPU cache, and are long enough for a radix sort.
        let bits = (order.len() >> 12).ilog2().min(10);
        let shift = (u64::BITS - (most - least).leading_zeros()).saturating_sub(bits);
        let (part, mut next) = (|code: u64| ((code - least) >> shift) as usize, vec![0; 1 << bits]);
        for piece in copy.chunks(BULK) {
            piece.iter().for_each(|(code, _)| next[part(*code)] += 1);
            every_bulk(piece.len(), self.check)?;
        }
        let mut sum = 0;
        for count in &mut next {
            sum += std::mem::replace(count, sum);
        }
        for piece in copy.chunks(BULK) {
            for row in piece {
                let at = &mut next[part(row.0)];
                order[*at] = *row;
                *at += 1;
            }
            every_bulk(piece.len(), self.check)?;
        }
        Ok(next)
    }

    /// A cancellable stable sort: chunks are sorted, then merged pairwise.
    fn sort_slice(
        &self,
        order: &mut [(u64, u32)],
        compare: impl Fn(&(u64, u32), &(u64, u32)) -> Ordering + Copy,
    ) -> Result<(), Error> {
        for chunk in order.chunks_mut(BULK) {
            chunk.sort_by(compare);
            if chunk.len() == BULK {
                (self.check)(BULK)?;
            }
        }
        let mut size = BULK;
        let mut merged: Vec<(u64, u32)> =
            Vec::with_capacity(if order.len() > size { order.len() } else { 0 });
        while size < order.len() {
            merged.clear();
            for pair in order.chunks(size * 2) {
                let (mut left, mut right) = pair.split_at(size.min(pair.len()));
                while let (Some(x), Some(y)) = (left.first(), right.first()) {
                    if compare(x, y).is_le() {
                        merged.push(*x);
                        left = &left[1..];
                    } else {
                        merged.push(*y);
                        right = &right[1..];
                    }
                    if merged.len().is_multiple_of(BULK) {
                        (self.check)(BULK)?;
                    }
                }
                for piece in left.chunks(BULK).chain(right.chunks(BULK)) {
                    merged.extend_from_slice(piece);
                    every_bulk(piece.len(), self.check)?;
                }
            }
            for (to, from) in order.chunks_mut(BULK).zip(merged.chunks(BULK)) {
                to.copy_from_slice(from);
                every_bulk(from.len(), self.check)?;
            }
            size *= 2;
        }
        Ok(())
    }
}

/// True for a column in which identical values may print differently. O(n) for decimals.
pub(crate) fn is_mixed(col: &FrameColumn) -> bool {
    let col = col.without_nils();
    if let FrameColumn::Decimals(decimals) = col {
        return decimals.common_scale().is_none();
    }
    matches!(col, FrameColumn::Data(DatumColumn::Any(_) | DatumColumn::Stored(Column::Mixed(_))))
}

/// Calls `each` with every run of two or more equal codes.
fn for_ties(
    order: &mut [(u64, u32)],
    check: Check<'_>,
    mut each: impl FnMut(&mut [(u64, u32)]) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut start = 0;
    while start < order.len() {
        let code = order[start].0;
        let len = order[start..].iter().take_while(|(other, _)| *other == code).count();
        if len > 1 {
            each(&mut order[start..start + len])?;
        }
        if start / BULK != (start + len) / BULK {
            check(BULK)?;
        }
        start += len;
    }
    Ok(())
}

/// Gives each run of `equal` rows its own code. Rows with different codes are assumed to differ.
fn number_runs(
    order: &mut [(u64, u32)],
    check: Check<'_>,
    equal: impl Fn(u32, u32) -> bool,
) -> Result<(), Error> {
    let Some(&(mut before, mut row)) = order.first() else { return Ok(()) };
    let mut number = 0;
    for (i, slot) in order.iter_mut().enumerate() {
        every_bulk(i + 1, check)?;
        if slot.0 != before || (slot.1 != row && !equal(row, slot.1)) {
            number += 1;
        }
        (before, row) = *slot;
        slot.0 = number;
    }
    Ok(())
}

/// Fills in the sort codes. Returns whether equal codes imply equal values, or `None` if the column cannot be encoded.
fn encode(col: &FrameColumn, key: &SortKey, order: &mut [(u64, u32)]) -> Option<bool> {
    let exact = match col {
        FrameColumn::Data(DatumColumn::Stored(column)) => encode_stored(column, key, order)?,
        FrameColumn::Decimals(decimals) => encode_decimals(decimals.rows(), order),
        FrameColumn::Optional(optional) => return encode_optional(optional, key, order),
        _ => return None,
    };
    if key.descending {
        order.iter_mut().for_each(|slot| slot.0 = !slot.0);
    }
    Some(exact)
}

/// Gives nil the least or the greatest code, which a value may have too.
fn encode_optional(column: &OptionalColumn, key: &SortKey, order: &mut [(u64, u32)]) -> Option<bool> {
    let nil = if key.nil_is_greatest == key.descending { 0 } else { u64::MAX };
    let mut present =
        Vec::from_iter(order.iter().filter_map(|(_, row)| Some((0, column.place(*row as usize)? as u32))));
    let exact = !column.has_values() || encode(&column.values, key, &mut present)?;
    let mut codes = present.iter().map(|(code, _)| *code);
    for (code, row) in order {
        *code = column.place(*row as usize).and_then(|_| codes.next()).unwrap_or(nil);
    }
    Some(exact && present.iter().all(|(code, _)| *code != nil))
}

/// Encodes decimals as millionths, truncating or saturating if they do not fit. True if all codes are exact.
fn encode_decimals(decimals: &[Decimal], order: &mut [(u64, u32)]) -> bool {
    const FACTORS: [i64; 7] = [1_000_000, 100_000, 10_000, 1_000, 100, 10, 1];
    let mut exact = true;
    for (code, row) in order {
        let (digits, scale) = (decimals[*row as usize].digits(), decimals[*row as usize].scale());
        let factor = FACTORS.get(scale as usize);
        let millionths = factor.and_then(|factor| digits.checked_mul(*factor)).unwrap_or_else(|| {
            exact = false;
            factor.map_or_else(|| digits / 10_i64.pow(scale - 6), |factor| digits.saturating_mul(*factor))
        });
        *code = millionths as u64 ^ SIGN;
    }
    exact
}

fn encode_stored(column: &Column, key: &SortKey, order: &mut [(u64, u32)]) -> Option<bool> {
    fn fill(order: &mut [(u64, u32)], code: impl Fn(usize) -> u64) {
        order.iter_mut().for_each(|slot| slot.0 = code(slot.1 as usize));
    }
    Some(match column {
        Column::Long(x) | Column::Instant(x) => {
            fill(order, |i| x[i] as u64 ^ SIGN);
            true
        }
        Column::Ref(x) => {
            fill(order, |i| x[i] ^ SIGN);
            true
        }
        Column::Boolean(x) => {
            fill(order, |i| u64::from(x[i]));
            true
        }
        Column::Double(x) if !key.compared => {
            fill(order, |i| total(x[i]));
            true
        }
        Column::Uuid(x) => {
            fill(order, |i| (x[i] >> 64) as u64);
            false
        }
        Column::String(x) => {
            fill(order, |i| x.head(i));
            false
        }
        Column::Double(x) => {
            // Both zeros get one code, and so do all NaNs.
            fill(order, |i| if x[i].is_nan() { u64::MAX } else { total(x[i] + 0.0) });
            true
        }
        Column::Keyword(_) | Column::Mixed(_) => return None,
    })
}

/// A double's rank in the IEEE total order.
fn total(x: f64) -> u64 {
    let bits = x.to_bits();
    if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }
}

fn compare(col: &FrameColumn, key: &SortKey, x: u32, y: u32) -> Ordering {
    let order = compare_values(col, key, x as usize, y as usize);
    if key.descending { order.reverse() } else { order }
}

/// Compares two rows of a column by a key.
fn compare_values(col: &FrameColumn, key: &SortKey, x: usize, y: usize) -> Ordering {
    if let FrameColumn::Data(DatumColumn::Stored(Column::String(texts))) = col {
        return texts.bytes(x).cmp(texts.bytes(y));
    }
    if let FrameColumn::Decimals(decimals) = col {
        return decimals.rows()[x].cmp_value(decimals.rows()[y]);
    }
    match (col.get_ref(x), col.get_ref(y)) {
        (Some(x), Some(y)) if !key.compared => x.cmp_class(&y),
        (Some(x), Some(y)) => crate::values::compare::compare_values(&x, &y),
        _ if key.compared => match (col.get(x), col.get(y)) {
            (x @ Datum::Nil, y) | (x, y @ Datum::Nil) if key.nil_is_greatest => y.cmp_index(&x),
            (x, y) => crate::values::compare::compare(&x, &y),
        },
        _ => col.get(x).cmp_index(&col.get(y)),
    }
}

#[cfg(test)]
mod tests;
