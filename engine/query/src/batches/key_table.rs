//! A table of rows by key, used for deduplication, hash joins, grouping and the tables of recursive rules.
//!
//! Keys are compared by *identity* (see `annals_db::value`). A key of one or two integer columns, or of one column of
//! another small type, is stored as machine words, and so is a pair with repeated strings. Any other key is hashed
//! column by column, and its first row is stored next to the table. Key ids are assigned in order of first appearance,
//! so iteration by id never exposes hash order. Insertion and lookup are O(1).

mod coded;
mod words;

use std::hash::{Hash, Hasher};
use std::ops::Range;

use annals_db::{Column, Decimal, TextColumn, ValueRef};
use annals_edn::Error;
use rustc_hash::FxHasher;

use crate::batches::frame::{self, FrameColumn};
use crate::batches::int_map::IntMap;
use crate::batches::pace::{BULK, Check, every_bulk};
use crate::batches::sharded_table::ShardedTable;
use crate::batches::text_places::{TextPlaces, texts};
use crate::optimizations::Optimization;
use crate::values::datum::{Datum, DatumColumn, Sharing};
use coded::CodedPairs;
use words::{WordType, words};

/// No such key.
pub(crate) const NONE: u32 = u32::MAX;

/// A table with more hashed keys than this does not fit in the faster CPU caches.
const CACHED_KEYS: u32 = 1 << 13;

/// Distinct keys, each with an id from 0.
#[derive(Clone, Debug)]
pub(crate) struct KeyTable {
    form: KeyForm,
    arity: usize,
    len: u32,
}

#[derive(Clone, Debug)]
enum KeyForm {
    One(IntMap),
    Word(WordType, IntMap),
    /// a key and its id
    Two(ShardedTable<((u64, u64), u32)>),
    Coded(Box<CodedPairs>),
    /// the hash and id of each key, and the key columns with one row per id
    Any(ShardedTable<(u64, u32)>, Vec<FrameColumn>),
}

/// A column of 64-bit integers, of either sign.
#[derive(Clone, Copy)]
pub(crate) enum IntegerColumn<'a> {
    /// entity ids
    Refs(&'a [u64]),
    /// longs
    Longs(&'a [i64]),
    /// a constant
    One(u64),
}

impl IntegerColumn<'_> {
    /// Row `i`, as bits.
    #[inline]
    pub(crate) fn get(self, i: usize) -> u64 {
        match self {
            IntegerColumn::Refs(x) => x[i],
            IntegerColumn::Longs(x) => x[i] as u64,
            IntegerColumn::One(x) => x,
        }
    }

    /// The least and the greatest of `rows`, as bits.
    fn ends(self, rows: Range<usize>) -> (u64, u64) {
        fn ends(words: impl Iterator<Item = u64>) -> (u64, u64) {
            words.fold((u64::MAX, 0), |(least, most), x| (least.min(x), most.max(x)))
        }
        match self {
            IntegerColumn::Refs(x) => ends(x[rows].iter().copied()),
            IntegerColumn::Longs(x) => ends(x[rows].iter().map(|x| *x as u64)),
            IntegerColumn::One(x) => (x, x),
        }
    }

    /// All rows, as bits.
    pub(crate) fn to_vec(self, rows: usize) -> Vec<u64> {
        match self {
            IntegerColumn::Refs(x) => x.to_vec(),
            IntegerColumn::Longs(x) => x.iter().map(|&x| x as u64).collect(),
            IntegerColumn::One(x) => vec![x; rows],
        }
    }
}

/// The column as integers, if it is one of longs or refs.
pub(crate) fn ints(col: &FrameColumn) -> Option<IntegerColumn<'_>> {
    match col {
        FrameColumn::Data(DatumColumn::Stored(Column::Ref(x))) => Some(IntegerColumn::Refs(x)),
        FrameColumn::Data(DatumColumn::Stored(Column::Long(x))) => Some(IntegerColumn::Longs(x)),
        FrameColumn::Const(datum) => {
            datum.value().and_then(|v| v.as_ref().as_integer()).map(|x| IntegerColumn::One(x as u64))
        }
        _ => None,
    }
}

impl KeyTable {
    /// Creates an empty table for keys of `arity` columns.
    pub(crate) fn new(arity: usize) -> KeyTable {
        let form = match arity {
            1 => KeyForm::One(IntMap::default()),
            2 => KeyForm::Two(ShardedTable::default()),
            _ => KeyForm::Any(ShardedTable::default(), vec![FrameColumn::Absent; arity]),
        };
        KeyTable { form, arity, len: 0 }
    }

    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.len() * 16 * self.arity.max(1) + self.heap_bytes()
    }

    /// The approximate size of the strings and collections in the keys.
    pub(crate) fn heap_bytes(&self) -> usize {
        let bytes = |key: &FrameColumn| key.heap_bytes(Sharing::Divided) + key.pinned_bytes();
        match &self.form {
            KeyForm::Any(_, keys) => keys.iter().map(bytes).sum(),
            KeyForm::Coded(coded) => coded.heap_bytes(),
            _ => 0,
        }
    }

    /// Inserts the keys of `rows`, and calls `each` with every row, the id of its key and whether the key is new.
    #[inline]
    pub(crate) fn insert(
        &mut self,
        cols: &[&FrameColumn],
        rows: Range<usize>,
        mut each: impl FnMut(usize, u32, bool),
    ) {
        self.suit(cols, &rows);
        let len = &mut self.len;
        match &mut self.form {
            KeyForm::One(map) => {
                let x = ints(cols[0]).expect("suit leaves integers to this form");
                let (least, most) = x.ends(rows.clone());
                map.expect(least, most, rows.len());
                for row in rows {
                    let (id, new) = map.insert(x.get(row));
                    *len += u32::from(new);
                    each(row, id, new);
                }
            }
            KeyForm::Two(map) => {
                let (x, y) = (ints(cols[0]), ints(cols[1]));
                let (x, y) = (x.expect("suit leaves integers"), y.expect("suit leaves integers"));
                map.expect(rows.len());
                for row in rows {
                    let key = (x.get(row), y.get(row));
                    let is = |item: &((u64, u64), u32)| item.0 == key;
                    let (_, id) =
                        map.find_or_insert(hash_pair(key), (key, *len), is, |item| hash_pair(item.0));
                    let new = id == *len;
                    *len += u32::from(new);
                    each(row, id, new);
                }
            }
            KeyForm::Word(..) | KeyForm::Coded(_) | KeyForm::Any(..) => self.insert_any(cols, rows, each),
        }
    }

    /// As [`KeyTable::insert`] for one column: fills in `ids` for the rows starting at `from`. Repeated strings are
    /// hashed once per address.
    pub(crate) fn number(&mut self, col: &FrameColumn, from: usize, ids: &mut [u32]) {
        let rows = from..from + ids.len();
        self.suit(&[col], &rows);
        match (&mut self.form, ints(col)) {
            (KeyForm::One(map), Some(IntegerColumn::Refs(x))) => self.len = map.number(&x[rows], |x| x, ids),
            (KeyForm::One(map), Some(IntegerColumn::Longs(x))) => {
                self.len = map.number(&x[rows], |x| x as u64, ids)
            }
            (KeyForm::Word(_, map), _) => self.len = map.number(&words(col, rows), |x| x, ids),
            _ => match texts(col).and_then(|texts| TextPlaces::of(texts, rows.start as u32..rows.end as u32))
            {
                Some(TextPlaces { numbers, first }) => {
                    let mut of_place = vec![0; first.len()];
                    self.number_hashed(&col.gather(&first), 0, &mut of_place);
                    ids.iter_mut().zip(numbers).for_each(|(id, place)| *id = of_place[place as usize]);
                }
                None if ints(col).is_some() => self.insert(&[col], rows, |row, id, _| ids[row - from] = id),
                None => self.number_hashed(col, from, ids),
            },
        }
    }

    fn number_hashed(&mut self, col: &FrameColumn, from: usize, ids: &mut [u32]) {
        self.insert_hashed(&[col], from..from + ids.len(), |row, id, _| ids[row - from] = id);
    }

    fn insert_any(
        &mut self,
        cols: &[&FrameColumn],
        rows: Range<usize>,
        mut each: impl FnMut(usize, u32, bool),
    ) {
        let mut next = self.len;
        let ids = match &mut self.form {
            KeyForm::Coded(coded) => coded.insert(cols, rows.clone()),
            KeyForm::Any(..) if !matches!(cols, [col] if texts(col).is_some()) => {
                return self.insert_hashed(cols, rows, each);
            }
            _ => {
                let mut ids = vec![0; rows.len()];
                self.number(cols[0], rows.start, &mut ids);
                ids
            }
        };
        for (row, id) in rows.zip(ids) {
            each(row, id, id == next);
            next += u32::from(id == next);
        }
        self.len = next;
    }

    fn insert_hashed(
        &mut self,
        cols: &[&FrameColumn],
        rows: Range<usize>,
        mut each: impl FnMut(usize, u32, bool),
    ) {
        let (KeyForm::Any(table, keys), len) = (&mut self.form, &mut self.len) else { return };
        let is_large = *len > CACHED_KEYS;
        if is_large {
            cols.iter().filter_map(|col| texts(col)).for_each(|texts| prefetch(texts, rows.clone()));
        }
        let hashes = hash_rows(cols, rows.clone());
        let known = if is_large { likely_ids(table, keys, cols, rows.start, &hashes) } else { Vec::new() };
        table.expect(rows.len());
        // New keys are compared in the input columns, and copied in one batch at the end.
        let (held, mut new) = (*len, Vec::new());
        for (at, (row, hash)) in rows.zip(hashes).enumerate() {
            if let Some(id) = known.get(at).filter(|id| **id != NONE) {
                each(row, *id, false);
                continue;
            }
            let is = |&(h, id): &(u64, u32)| {
                h == hash
                    && match id.checked_sub(held) {
                        None => same(keys, id as usize, cols, row),
                        Some(at) => {
                            let first: u32 = new[at as usize];
                            cols.iter().all(|col| identical(col, first as usize, col, row))
                        }
                    }
            };
            let (_, id) = table.find_or_insert(hash, (hash, *len), is, |item| item.0);
            let is_new = id == *len;
            if is_new {
                new.push(row as u32);
                *len += 1;
            }
            each(row, id, is_new);
        }
        if new.is_empty() {
            return;
        }
        for (key, col) in keys.iter_mut().zip(cols) {
            frame::append_col(key, held as usize, col.gather(&new), new.len());
        }
    }

    /// The id of each row's key, or [`NONE`] if it is absent. Repeated strings are hashed once per address.
    pub(crate) fn find(&self, cols: &[&FrameColumn], rows: usize) -> Vec<u32> {
        if let [col] = cols
            && let Some(TextPlaces { mut numbers, first }) =
                texts(col).and_then(|texts| TextPlaces::of(texts, 0..rows as u32))
        {
            let ids = self.find_each(&[&col.gather(&first)], first.len());
            numbers.iter_mut().for_each(|number| *number = ids[*number as usize]);
            return numbers;
        }
        self.find_each(cols, rows)
    }

    fn find_each(&self, cols: &[&FrameColumn], rows: usize) -> Vec<u32> {
        match &self.form {
            KeyForm::One(map) => match ints(cols[0]) {
                Some(x) => map.get_all((0..rows).map(|row| x.get(row))),
                None => (0..rows).map(|row| self.find_mixed(cols, row)).collect(),
            },
            KeyForm::Word(ty, map) if WordType::of(cols[0]) == Some(*ty) => {
                map.get_all(words(cols[0], 0..rows).into_iter())
            }
            KeyForm::Word(..) => (0..rows).map(|row| self.find_mixed(cols, row)).collect(),
            KeyForm::Two(map) => match (ints(cols[0]), ints(cols[1])) {
                (Some(x), Some(y)) => {
                    (0..rows).map(|row| find_pair(map, (x.get(row), y.get(row))).unwrap_or(NONE)).collect()
                }
                _ => (0..rows).map(|row| self.find_mixed(cols, row)).collect(),
            },
            KeyForm::Coded(coded) => coded.find(cols, rows),
            KeyForm::Any(table, keys) => {
                let hashes = hash_rows(cols, 0..rows);
                let find = |(row, &hash): (usize, &u64)| {
                    let found = table.find(hash, |&(h, id)| h == hash && same(keys, id as usize, cols, row));
                    found.map_or(NONE, |(_, id)| id)
                };
                hashes.iter().enumerate().map(find).collect()
            }
        }
    }

    fn find_mixed(&self, cols: &[&FrameColumn], row: usize) -> u32 {
        let int = |col: &FrameColumn| col.get_ref(row).and_then(|v| v.as_integer()).map(|x| x as u64);
        let found = match &self.form {
            KeyForm::One(map) => int(cols[0]).and_then(|x| map.get(x)),
            KeyForm::Word(ty, map) => cols[0].get_ref(row).and_then(|value| map.get(ty.word(&value)?)),
            KeyForm::Two(map) => int(cols[0]).zip(int(cols[1])).and_then(|key| find_pair(map, key)),
            KeyForm::Coded(_) | KeyForm::Any(..) => None,
        };
        found.unwrap_or(NONE)
    }

    /// Converts the table to a form that can hold the keys of `cols`.
    fn suit(&mut self, cols: &[&FrameColumn], rows: &Range<usize>) {
        let ty = if let [col] = cols { WordType::of(col) } else { None };
        match (&self.form, ty) {
            (KeyForm::Coded(_) | KeyForm::Any(..), _) => {}
            (KeyForm::Word(known, _), Some(ty)) if *known == ty => {}
            (KeyForm::One(_) | KeyForm::Two(_), _) if cols.iter().all(|col| ints(col).is_some()) => {}
            (_, Some(ty)) if self.len == 0 => self.form = KeyForm::Word(ty, IntMap::default()),
            _ => match Optimization::CodedKeys
                .attempt(|| (self.len == 0).then(|| CodedPairs::suited_to(cols, rows))?)
            {
                Some(coded) => self.form = KeyForm::Coded(Box::new(coded)),
                None => self.generalize(),
            },
        }
    }

    fn generalize(&mut self) {
        let mut keys = vec![vec![0; self.len as usize]; self.arity];
        match &self.form {
            KeyForm::One(map) | KeyForm::Word(_, map) => map.each(|x, id| keys[0][id as usize] = x),
            KeyForm::Two(map) => map.iter().for_each(|((x, y), id)| {
                (keys[0][*id as usize], keys[1][*id as usize]) = (*x, *y);
            }),
            KeyForm::Coded(_) | KeyForm::Any(..) => {}
        }
        let column = |words: Vec<u64>| match &self.form {
            KeyForm::Word(ty, _) => ty.column(words.into_iter()),
            _ => Column::Long(words.into_iter().map(|word| word as i64).collect()).into(),
        };
        let keys: Vec<FrameColumn> = keys.into_iter().map(column).collect();
        let mut table = ShardedTable::default();
        let hashes = hash_rows(&keys.iter().collect::<Vec<_>>(), 0..self.len as usize);
        for (hash, id) in hashes.into_iter().zip(0..) {
            table.find_or_insert(hash, (hash, id), |_| false, |item| item.0);
        }
        self.form = KeyForm::Any(table, keys);
    }
}

/// The first row in `ids` of each id in the range `new`.
pub(crate) fn first_rows(ids: &[u32], new: Range<usize>) -> Vec<u32> {
    let count = new.len();
    if count == 0 {
        return Vec::new();
    }
    // Earlier rows overwrite later ones. Rows with other ids go to an extra slot, which avoids a branch.
    let (mut rows, mut row) = (vec![0; count + 1], ids.len());
    while row > 0 {
        row -= 1;
        rows[(ids[row] as usize).wrapping_sub(new.start).min(count)] = row as u32;
    }
    rows.truncate(count);
    rows
}

/// The rows of each key, in order: `rows[starts[id]..starts[id + 1]]`.
#[derive(Clone, Debug)]
pub(crate) struct RowGroups {
    starts: Vec<u32>,
    rows: Vec<u32>,
}

impl RowGroups {
    /// Groups rows by their key ids.
    ///
    /// # Errors
    /// Errors of `check`, which is called after every [`BULK`] rows.
    pub(crate) fn new(ids: &[u32], keys: usize, check: Check<'_>) -> Result<RowGroups, Error> {
        let (mut starts, mut rows) = (vec![0u32; keys + 1], Vec::with_capacity(ids.len()));
        for piece in ids.chunks(BULK) {
            piece.iter().for_each(|&id| starts[id as usize + 1] += 1);
            rows.resize(rows.len() + piece.len(), 0);
            every_bulk(piece.len(), check)?;
        }
        for i in 0..keys {
            starts[i + 1] += starts[i];
        }
        let mut next = starts.clone();
        for (piece, from) in ids.chunks(BULK).zip((0u32..).step_by(BULK)) {
            for (row, &id) in (from..).zip(piece) {
                rows[next[id as usize] as usize] = row;
                next[id as usize] += 1;
            }
            every_bulk(piece.len(), check)?;
        }
        Ok(RowGroups { starts, rows })
    }

    /// The rows of one key, ascending.
    #[inline]
    pub(crate) fn of(&self, id: u32) -> &[u32] {
        &self.rows[self.starts[id as usize] as usize..self.starts[id as usize + 1] as usize]
    }
}

/// The id of each row from `first` on, or [`NONE`] if it is absent or shares its hash with another key. Probing and
/// comparing in separate loops lets the cache misses of many rows overlap.
fn likely_ids(
    table: &ShardedTable<(u64, u32)>,
    keys: &[FrameColumn],
    cols: &[&FrameColumn],
    first: usize,
    hashes: &[u64],
) -> Vec<u32> {
    let probe = |hash: &u64| table.find(*hash, |item| item.0 == *hash).map_or(NONE, |(_, id)| id);
    let mut ids: Vec<u32> = hashes.iter().map(probe).collect();
    for held in keys.iter().filter_map(texts) {
        prefetch(held, ids.iter().filter(|id| **id != NONE).map(|id| *id as usize));
    }
    for (row, id) in (first..).zip(&mut ids) {
        if *id != NONE && !same(keys, *id as usize, cols, row) {
            *id = NONE;
        }
    }
    ids
}

/// Loads the start of each string into the CPU cache, in a loop whose loads do not wait for each other.
fn prefetch(texts: &TextColumn, rows: impl Iterator<Item = usize>) {
    std::hint::black_box(rows.fold(0, |bits, row| bits ^ texts.bytes(row).first().copied().unwrap_or(0)));
}

/// True when a row of `cols` holds the key of number `id`.
fn same(keys: &[FrameColumn], id: usize, cols: &[&FrameColumn], row: usize) -> bool {
    keys.iter().zip(cols).all(|(key, col)| identical(key, id, col, row))
}

/// True when two rows hold identical values.
pub(crate) fn identical(x: &FrameColumn, i: usize, y: &FrameColumn, j: usize) -> bool {
    if let (FrameColumn::Decimals(x), FrameColumn::Decimals(y)) = (x, y) {
        return x.rows()[i].cmp_value(y.rows()[j]).is_eq();
    }
    if let (FrameColumn::Data(DatumColumn::Stored(x)), FrameColumn::Data(DatumColumn::Stored(y))) = (x, y) {
        match (x, y) {
            (Column::Ref(x), Column::Ref(y)) => return x[i] == y[j],
            (Column::Long(x), Column::Long(y)) | (Column::Instant(x), Column::Instant(y)) => {
                return x[i] == y[j];
            }
            (Column::String(x), Column::String(y)) | (Column::Keyword(x), Column::Keyword(y)) => {
                let (x, y) = (x.bytes(i), y.bytes(j));
                return std::ptr::eq(x, y) || x == y;
            }
            _ => {}
        }
    }
    match (x.get_ref(i), y.get_ref(j)) {
        (Some(x), Some(y)) => x.identical(&y),
        (None, None) => x.get(i) == y.get(j),
        _ => false,
    }
}

fn hash_pair((x, y): (u64, u64)) -> u64 {
    finish_hash(mix(mix(0, x), y))
}

fn find_pair(map: &ShardedTable<((u64, u64), u32)>, key: (u64, u64)) -> Option<u32> {
    map.find(hash_pair(key), |item| item.0 == key).map(|(_, id)| id)
}

/// Mixes the high bits into the low bits, which select the bucket but are weak after a multiplication.
#[inline]
pub(crate) fn finish_hash(hash: u64) -> u64 {
    hash ^ hash >> 32
}

/// Mixes one word into a hash. Call [`finish_hash`] after the last.
#[inline]
pub(crate) fn mix(hash: u64, word: u64) -> u64 {
    (hash.rotate_left(23) ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

fn hash_ref(value: &ValueRef<'_>) -> u64 {
    match value {
        ValueRef::Long(x) | ValueRef::Instant(x) => *x as u64,
        ValueRef::Ref(entity) => entity.0,
        ValueRef::String(text) | ValueRef::Keyword(text) => hash_text(text.as_bytes()),
        _ => equal_word(value).map_or_else(
            || {
                let mut hasher = FxHasher::default();
                value.hash_identity(&mut hasher);
                hasher.finish()
            },
            hash_decimal,
        ),
    }
}

/// An equal decimal that fits in a word, even if this one has too many trailing zeros to fit.
fn equal_word(value: &ValueRef<'_>) -> Option<Decimal> {
    let ValueRef::BigDec(decimal) = value else { return None };
    Decimal::of(value).or_else(|| {
        let (digits, scale) = decimal.normalized().into_bigint_and_exponent();
        let zeros = 10_i64.checked_pow(scale.min(0).unsigned_abs().try_into().ok()?)?;
        Decimal::new(i64::try_from(digits).ok()?.checked_mul(zeros)?, scale.max(0).try_into().ok()?)
    })
}

fn hash_decimal(decimal: Decimal) -> u64 {
    let least = decimal.normalized();
    mix(least.scale().into(), least.digits() as u64)
}

#[inline]
fn hash_text(text: &[u8]) -> u64 {
    let mut hasher = FxHasher::default();
    hasher.write(text);
    hasher.finish()
}

fn hash_datum(datum: &Datum) -> u64 {
    match datum {
        Datum::Value(value) => hash_ref(&value.as_ref()),
        other => {
            let mut hasher = FxHasher::default();
            other.hash(&mut hasher);
            hasher.finish()
        }
    }
}

/// One hash per row of `cols`. Identical rows have equal hashes, regardless of the column types.
pub(crate) fn hash_rows(cols: &[&FrameColumn], rows: Range<usize>) -> Vec<u64> {
    let mut hashes = vec![0u64; rows.len()];
    for col in cols {
        if let Some(ints) = ints(col) {
            rows.clone().zip(&mut hashes).for_each(|(row, hash)| *hash = mix(*hash, ints.get(row)));
            continue;
        }
        match col {
            FrameColumn::Data(DatumColumn::Stored(Column::String(texts) | Column::Keyword(texts))) => {
                for (row, hash) in rows.clone().zip(&mut hashes) {
                    *hash = mix(*hash, hash_text(texts.bytes(row)));
                }
            }
            FrameColumn::Decimals(decimals) => {
                for (hash, decimal) in hashes.iter_mut().zip(&decimals.rows()[rows.clone()]) {
                    *hash = mix(*hash, hash_decimal(*decimal));
                }
            }
            FrameColumn::Data(DatumColumn::Stored(column)) => {
                for (row, hash) in rows.clone().zip(&mut hashes) {
                    *hash = mix(*hash, hash_ref(&column.get(row)));
                }
            }
            FrameColumn::Data(DatumColumn::Any(items)) => {
                for (hash, datum) in hashes.iter_mut().zip(&items[rows.clone()]) {
                    *hash = mix(*hash, hash_datum(datum));
                }
            }
            FrameColumn::Optional(_) => {
                let nil = hash_datum(&Datum::Nil);
                for (row, hash) in rows.clone().zip(&mut hashes) {
                    *hash = mix(*hash, col.get_ref(row).as_ref().map_or(nil, hash_ref));
                }
            }
            FrameColumn::Const(datum) => {
                let word = hash_datum(datum);
                hashes.iter_mut().for_each(|hash| *hash = mix(*hash, word));
            }
            FrameColumn::Absent => {}
        }
    }
    hashes.iter_mut().for_each(|hash| *hash = finish_hash(*hash));
    hashes
}
