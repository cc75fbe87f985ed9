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

/// The sum of `word` over `values` for each of `groups` groups; `None` if one could overflow.
pub(super) fn of_integers<T: Copy>(
    values: &[T],
    ids: &[u32],
    groups: usize,
    word: impl Fn(T) -> i64,
) -> Option<Vec<i64>> {
    let mut bits = 0;
    let sums = wrapping(values, ids, groups, |x| {
        let x = word(x);
        bits |= x ^ (x >> 63);
        [x]
    });
    // No value has a magnitude above `bits + 1`.
    bits.checked_add(1)?.checked_mul(values.len() as i64)?;
    Some(sums.into_iter().map(|[sum]| sum).collect())
}

/// For each group, the wrapping sums of the words that `parts` splits its values into.
#[inline]
pub(crate) fn wrapping<T: Copy, const N: usize>(
    values: &[T],
    ids: &[u32],
    groups: usize,
    mut parts: impl FnMut(T) -> [i64; N],
) -> Vec<[i64; N]> {
    let plus = |x: [i64; N], y: [i64; N]| -> [i64; N] { std::array::from_fn(|at| x[at].wrapping_add(y[at])) };
    if groups == 1 {
        return vec![values.iter().fold([0; N], |sum, x| plus(sum, parts(*x)))];
    }
    let mut lanes = vec![[[0; N]; LANES]; groups];
    for (row, (x, group)) in values.iter().zip(ids).enumerate() {
        let sum = &mut lanes[*group as usize][row % LANES];
        *sum = plus(*sum, parts(*x));
    }
    lanes.into_iter().map(|lanes| lanes.into_iter().fold([0; N], plus)).collect()
}
