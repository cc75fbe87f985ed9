//! Tests of sorting.

use super::*;
use crate::values::datum::Datum;

fn sorted(cols: &[FrameColumn], rows: usize, keys: &[SortKey], distinct: bool) -> Vec<u32> {
    let found = many(cols, rows, keys, distinct, &|_| Ok(())).expect("nobody stops it");
    if rows <= FEW && !cols.iter().any(is_mixed) {
        assert_eq!(few(cols, rows, keys, distinct), found, "both ways agree");
    }
    found
}

fn column(data: Vec<Datum>) -> FrameColumn {
    FrameColumn::Data(DatumColumn::from_data(data))
}

#[test]
fn sorts_by_each_key_and_drops_repeats() {
    let cols = [
        column([2, 1, 2, 1, 2].map(Datum::long).to_vec()),
        column(["b", "x", "a", "x", "b"].map(Datum::text).to_vec()),
    ];
    let keys = [SortKey::index(0), SortKey::index(1)];
    assert_eq!(sorted(&cols, 5, &keys, true), [1, 2, 0]);
    assert_eq!(sorted(&cols, 5, &keys, false).len(), 5);
}

#[test]
fn texts_that_share_a_prefix_are_compared_in_full() {
    let texts = ["annals-c", "annals-b2", "annals-b", "annals-b1"];
    let cols = [column(texts.map(Datum::text).to_vec())];
    assert_eq!(sorted(&cols, 4, &[SortKey::index(0)], true), [2, 3, 1, 0]);
    let descending = SortKey { descending: true, ..SortKey::index(0) };
    assert_eq!(sorted(&cols, 4, &[descending], true), [0, 1, 3, 2]);
}

#[test]
fn equal_texts_leave_the_order_to_the_next_key() {
    let texts = ["annals-b", "annals-a", "annals-b", "a", "a\0", "annals-b"];
    let cols = [
        column(texts.map(Datum::text).to_vec()),
        column(["2", "9", "1", "1", "0", "2"].map(Datum::text).to_vec()),
    ];
    let keys = [SortKey::index(0), SortKey { descending: true, ..SortKey::index(1) }];
    assert_eq!(sorted(&cols, 6, &keys, true), [3, 4, 1, 0, 2]);
    assert_eq!(sorted(&cols, 6, &keys, false), [3, 4, 1, 0, 5, 2]);
}

#[test]
fn negative_numbers_come_first() {
    let cols = [column([5, -3, 0, i64::MIN, i64::MAX].map(Datum::long).to_vec())];
    assert_eq!(sorted(&cols, 5, &[SortKey::index(0)], true), [3, 1, 2, 0, 4]);
}

#[test]
fn a_long_sort_is_whole_and_can_be_stopped() {
    let count = BULK * 3 + 17;
    let data = (0..count as i64).map(|i| Datum::long(i * 7919 % 100_003)).collect();
    let cols = [column(data)];
    let found = sorted(&cols, count, &[SortKey::index(0)], false);
    let keys: Vec<Datum> = found.iter().map(|row| cols[0].get(*row as usize)).collect();
    assert!(keys.windows(2).all(|pair| pair[0].cmp_index(&pair[1]).is_le()));
    let mut rows = found;
    rows.sort_unstable();
    assert!(rows.iter().enumerate().all(|(i, row)| i == *row as usize));
    let stop = |_| Err(Error::new(annals_edn::Code::Cancelled, "stop"));
    assert!(super::sorted(&cols, count, &[SortKey::index(0)], false, &stop).is_err());
}
