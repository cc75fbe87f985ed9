//! Sums one batch for a few groups in 64-bit words, which is several times faster than adding each row to a 128-bit
//! total.

/// The number of partial sums per group. Consecutive rows use different ones, so that they do not wait for each other.
const LANES: usize = 4;
/// The minimum average number of rows per group.
const ROWS_PER_GROUP: usize = 4 * LANES;

/// True if a batch of `rows` rows is large enough for partial sums of `groups` groups.
pub(crate) fn are_few(groups: usize, rows: usize) -> bool {
    groups * ROWS_PER_GROUP <= rows
}

/// The number of rows in each of `groups` groups.
pub(crate) fn counts(ids: &[u32], groups: usize) -> Vec<i64> {
    of_integers(ids, ids, groups, |_| 1).expect("a count does not overflow")
}

/// The sum of `word` over `values` for each of `groups` groups; `None` if one could overflow.
#[inline]
pub(super) fn of_integers<T: Copy>(
    values: &[T],
    ids: &[u32],
    groups: usize,
    word: impl Fn(T) -> i64,
) -> Option<Vec<i64>> {
    let (mut lanes, mut bits) = (vec![[0_i64; LANES]; groups], 0);
    let mut done = 0;
    if let [only] = lanes.as_mut_slice() {
        let mut sum = 0_i64;
        for x in values {
            let x = word(*x);
            (sum, bits) = (sum.wrapping_add(x), bits | (x ^ (x >> 63)));
        }
        (only[0], done) = (sum, values.len());
    }
    while let (Some(values), Some(ids)) =
        (values[done..].first_chunk::<LANES>(), ids[done..].first_chunk::<LANES>())
    {
        for lane in 0..LANES {
            let (x, sum) = (word(values[lane]), &mut lanes[ids[lane] as usize][lane]);
            (*sum, bits) = (sum.wrapping_add(x), bits | (x ^ (x >> 63)));
        }
        done += LANES;
    }
    for (x, group) in values[done..].iter().zip(&ids[done..]) {
        let (x, sum) = (word(*x), &mut lanes[*group as usize][0]);
        (*sum, bits) = (sum.wrapping_add(x), bits | (x ^ (x >> 63)));
    }
    // No value has a magnitude above `bits + 1`.
    bits.checked_add(1)?.checked_mul(values.len() as i64)?;
    Some(lanes.iter().map(|lanes| lanes.iter().sum()).collect())
}

/// The wrapping sums of `highs` and of `lows` for each of `groups` groups.
pub(super) fn of_pairs(highs: &[i64], lows: &[i64], ids: &[u32], groups: usize) -> Vec<[i64; 2]> {
    #[inline]
    fn plus(x: [i64; 2], y: [i64; 2]) -> [i64; 2] {
        [x[0].wrapping_add(y[0]), x[1].wrapping_add(y[1])]
    }
    let (mut lanes, highs, lows) = (vec![[[0; 2]; LANES]; groups], &highs[..ids.len()], &lows[..ids.len()]);
    for row in 0..ids.len() {
        let sum = &mut lanes[ids[row] as usize][row % LANES];
        *sum = plus(*sum, [highs[row], lows[row]]);
    }
    lanes.iter().map(|lanes| lanes.iter().fold([0; 2], |sum, lane| plus(sum, *lane))).collect()
}
