//! Sorts numbered rows by one machine word. Dense keys, such as ids and ranks, are radix-sorted in O(n).

/// Fewer rows than this use a comparison sort.
const MIN_ROWS: usize = 256;
/// The maximum bits per digit, chosen so that the counters fit in the L1 cache.
const DIGIT: u32 = 11;
/// With more digits than this, a comparison sort is faster.
const MOST_DIGITS: u32 = 3;

/// Sorts by word. Rows with equal words stay in ascending order if they were before.
pub(crate) fn sort(rows: &mut [(u64, u32)]) {
    if rows.is_sorted_by_key(|(word, _)| *word) {
        return;
    }
    let (least, most) =
        rows.iter().fold((u64::MAX, 0), |(least, most), (word, _)| (least.min(*word), most.max(*word)));
    let bits = u64::BITS - (most - least).leading_zeros();
    let digits = bits.div_ceil(DIGIT);
    if rows.len() < MIN_ROWS || digits > MOST_DIGITS {
        // A single wide key compares without a branch.
        rows.sort_unstable_by_key(|(word, row)| u128::from(*word) << 32 | u128::from(*row));
        return;
    }
    let mut held = vec![(0, 0); rows.len()];
    let (mut from, mut to) = (&mut *rows, &mut held[..]);
    // Narrow digits need fewer counters, and scatter rows to fewer cache lines.
    let width = bits.div_ceil(digits);
    let mut next = vec![0u32; 1 << width];
    let mask = next.len() - 1;
    for digit in 0..digits {
        let place = |word: u64| ((word - least) >> (digit * width)) as usize & mask;
        next.fill(0);
        from.iter().for_each(|(word, _)| next[place(*word)] += 1);
        let mut sum = 0;
        for count in &mut next {
            sum += std::mem::replace(count, sum);
        }
        for row in from.iter() {
            let at = &mut next[place(row.0)];
            to[*at as usize] = *row;
            *at += 1;
        }
        std::mem::swap(&mut from, &mut to);
    }
    if !digits.is_multiple_of(2) {
        rows.copy_from_slice(&held);
    }
}

/// True if each word exceeds the previous one by at least `step`. A gap of 2^63 or more may give a false negative.
/// There is no comparison or early exit, so that the loop vectorizes.
pub(crate) fn ascend(words: &[u64], step: u64) -> bool {
    let pairs = words.iter().zip(words.get(1..).unwrap_or_default());
    pairs.fold(0, |borrows, (x, y)| borrows | y.wrapping_sub(*x).wrapping_sub(step) | (x & !y)) >> 63 == 0
}

/// The distinct words, ascending, and which of them each row has; `None`: row `i` has number `i`. O(n).
pub(crate) fn distinct(mut words: Vec<u64>) -> (Vec<u64>, Option<Vec<u32>>) {
    if ascend(&words, 1) {
        return (words, None);
    }
    if ascend(&words, 0) {
        let (mut of_row, mut last, mut before) = (vec![0; words.len()], 0, words[0]);
        // Branch-free, because a branch would be mispredicted once per distinct word.
        for (row, number) in of_row.iter_mut().enumerate() {
            last += usize::from(words[row] != before);
            before = words[row];
            (words[last], *number) = (before, last as u32);
        }
        words.truncate(last + 1);
        return (words, Some(of_row));
    }
    let mut order: Vec<(u64, u32)> = words.iter().copied().zip(0..).collect();
    sort(&mut order);
    let mut distinct: Vec<u64> = Vec::with_capacity(words.len());
    let mut of_row = vec![0; words.len()];
    for (word, row) in order {
        if distinct.last() != Some(&word) {
            distinct.push(word);
        }
        of_row[row as usize] = distinct.len() as u32 - 1;
    }
    (distinct, Some(of_row))
}

#[cfg(test)]
mod tests {
    use super::sort;

    #[test]
    fn sorts_as_comparing_does() {
        let spreads = [1, 7, 1 << 10, 1 << 11, 1 << 22, 1 << 33, 1 << 34, u64::MAX];
        for (rows, spread) in [0, 1, 2, 255, 256, 5000].into_iter().flat_map(|n| spreads.map(|s| (n, s))) {
            let word = |i: u32| u64::from(i).wrapping_mul(0x9E37_79B9_7F4A_7C15) % spread;
            let words: Vec<(u64, u32)> = (0..rows).map(|i| ((1 << 42) ^ word(i), i)).collect();
            let (mut sorted, mut wanted) = (words.clone(), words);
            sort(&mut sorted);
            wanted.sort_by_key(|(word, _)| *word);
            assert_eq!(sorted, wanted, "{rows} rows below {spread}");
        }
    }
}
