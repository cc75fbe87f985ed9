//! Evaluates a [`Shape`] by index lookups, from the datoms outward, so that the cost does not depend on how much else
//! the caller may see.
//!
//! [`bind`] first reduces everything that does not depend on the datom to entity ids and constants. A few entities are
//! then tested one at a time without allocating, and batches with one probe per pattern. Only the store can fail.

mod bind;

use std::cmp::Ordering;
use std::ops::{Bound, Range as Rows};

use annals_db::{AttrId, Batch, Column, Columns, Db, EntityId, Index, Key, Range, Value, ValueRef};
use annals_db::{overlapped, to_the_end};
use annals_edn::Error;
use smallvec::SmallVec;

use super::call::Part;
use super::memo::Memo;
#[cfg(doc)]
use super::shape::Shape;
use crate::batches::frame::selected;
use crate::batches::radix_sort;
use crate::batches::text_places::TextPlaces;
use crate::values::saturating_usize;

/// Up to this many keys are tested one at a time.
const FEW_KEYS: usize = 4;
/// Up to this many values are searched for one at a time.
const FEW_VALUES: usize = 8;
/// The maximum number of rows per key at which scanning the holders of a value is cheaper than probing the keys.
const MERGE_ROWS: u64 = 4;

/// What a test reads.
#[derive(Clone, Copy)]
pub(super) struct Lookups<'a> {
    pub db: &'a Db,
    /// the rows that the keys at the root are numbers of; `None` if those keys are the entities themselves
    pub rows: Option<&'a Batch>,
}

/// A condition on a key, with its constants resolved. The variants are those of [`super::shape::Condition`].
pub(super) enum Test {
    Const(bool),
    All(Vec<Test>),
    Any(Vec<Test>),
    Not(Box<Test>),
    Part(Part, Box<Test>),
    /// ascending
    Among(SmallVec<u64, 2>),
    Has(HasValue),
    Forward(AttrId, Box<Test>),
    Backward(AttrId, Box<Test>),
    /// a test on entities that many keys lead to
    Remembered(Box<(Memo, Test)>),
}

/// Tests whether an entity has one of some values.
pub(super) struct HasValue {
    a: AttrId,
    many: bool,
    /// of the attribute's type, in index order
    values: SmallVec<Value, 1>,
}

impl Test {
    /// Whether `key` passes.
    pub(super) fn holds(&self, on: Lookups<'_>, key: u64) -> Result<bool, Error> {
        match self {
            Test::Const(verdict) => Ok(*verdict),
            Test::All(all) => any(all, |test| test.holds(on, key).map(|holds| !holds)).map(|fails| !fails),
            Test::Any(tests) => any(tests, |test| test.holds(on, key)),
            Test::Not(test) => test.holds(on, key).map(|holds| !holds),
            Test::Part(part, test) => {
                test.holds(on, on.rows.map_or(key, |rows| part.word(rows, key as usize)))
            }
            Test::Among(entities) => Ok(entities.binary_search(&key).is_ok()),
            Test::Has(has) => has.holds(on.db, key),
            Test::Forward(a, test) => any_value(on.db, *a, key, |value| test.holds(on, entity_of(&value))),
            Test::Backward(a, test) => test.has_referrer(on, *a, key),
            Test::Remembered(both) => both.0.verdict(key, || both.1.holds(on, key)),
        }
    }

    /// True if it is evident without reading anything that none of the ascending `keys` passes.
    fn is_out_of_range(&self, keys: &[u64]) -> bool {
        matches!((self, keys), (Test::Among(entities), [first, .., last])
            if entities.iter().all(|e| e < first || e > last))
    }

    /// Whether an entity that refers to `target` by `a` passes.
    fn has_referrer(&self, on: Lookups<'_>, a: AttrId, target: u64) -> Result<bool, Error> {
        if let Test::Among(entities) = self {
            return any(entities, |e| has_value(on.db, *e, a, &ValueRef::Ref(EntityId(target))));
        }
        let referrers = on.db.probe_values(a, &Column::Ref(vec![target]), false)?.e;
        Ok(self.select(on, &referrers)?.contains(&true))
    }

    /// Whether each of `keys` passes. They may repeat and be in any order.
    pub(super) fn select_unordered(&self, on: Lookups<'_>, keys: &[u64]) -> Result<Vec<bool>, Error> {
        let needs_order = !matches!(self, Test::Const(_) | Test::Remembered(_));
        if keys.len() <= FEW_KEYS || !needs_order || radix_sort::ascend(keys, 1) {
            return self.select(on, keys);
        }
        let (distinct, of_row) = radix_sort::distinct(keys.to_vec());
        let verdicts = self.select(on, &distinct)?;
        Ok(match of_row {
            Some(of_row) => spread(&verdicts, &of_row),
            None => verdicts,
        })
    }

    /// Whether each of `keys` passes. They must be distinct and ascending.
    pub(super) fn select(&self, on: Lookups<'_>, keys: &[u64]) -> Result<Vec<bool>, Error> {
        if keys.len() <= FEW_KEYS {
            return overlapped(keys, |key| self.holds(on, **key)).collect();
        }
        match self {
            Test::Const(verdict) => Ok(vec![*verdict; keys.len()]),
            Test::All(all) => until(false, all, on, keys),
            Test::Any(any) => until(true, any, on, keys),
            Test::Not(test) => Ok(test.select(on, keys)?.into_iter().map(|holds| !holds).collect()),
            Test::Part(part, test) => {
                let Some(rows) = on.rows else { return test.select(on, keys) };
                let entities: Vec<u64> = keys.iter().map(|row| part.word(rows, *row as usize)).collect();
                test.select_unordered(on, &entities)
            }
            Test::Among(entities) => Ok(among(keys, entities)),
            Test::Has(has) => has.select(on.db, keys),
            Test::Forward(a, test) => {
                let probe = on.db.probe_entities(*a, keys, false)?;
                let targets = match probe.v {
                    Column::Ref(targets) => targets,
                    values => (0..values.len()).map(|row| entity_of(&values.get(row))).collect(),
                };
                Ok(by_key(keys.len(), &probe.input, test.select_unordered(on, &targets)?))
            }
            Test::Backward(a, test) => {
                let probe = on.db.probe_values(*a, &Column::Ref(keys.to_vec()), false)?;
                Ok(by_key(keys.len(), &probe.input, test.select_unordered(on, &probe.e)?))
            }
            Test::Remembered(both) => both.0.verdicts(keys, |keys| both.1.select(on, keys)),
        }
    }
}

impl HasValue {
    fn contains(&self, value: &ValueRef<'_>) -> bool {
        self.values.binary_search_by(|known| known.as_ref().cmp_index(value)).is_ok()
    }

    /// True if an entity may have many more values than are sought.
    fn is_search(&self) -> bool {
        self.many && self.values.len() <= FEW_VALUES
    }

    fn holds(&self, db: &Db, e: u64) -> Result<bool, Error> {
        match self.is_search() {
            true => any(&self.values, |value| has_value(db, e, self.a, &value.as_ref())),
            false => any_value(db, self.a, e, |value| Ok(self.contains(&value))),
        }
    }

    fn select(&self, db: &Db, keys: &[u64]) -> Result<Vec<bool>, Error> {
        if let Some(verdicts) = self.merge_holders(db, keys)? {
            return Ok(verdicts);
        }
        if self.is_search() && db.avet_is_whole(self.a) {
            return overlapped(keys, |e| self.holds(db, **e)).collect();
        }
        let probe = db.probe_entities(self.a, keys, false)?;
        let rows = 0..probe.input.len() as u32;
        let places = match &probe.v {
            Column::String(texts) | Column::Keyword(texts) => TextPlaces::of(texts, rows.clone()),
            _ => None,
        };
        let is_sought = |row: u32| self.contains(&probe.v.get(row as usize));
        let passed = match places {
            Some(TextPlaces { numbers, first }) => {
                spread(&first.into_iter().map(is_sought).collect::<Vec<bool>>(), &numbers)
            }
            None => rows.map(is_sought).collect(),
        };
        Ok(by_key(keys.len(), &probe.input, passed))
    }

    /// Merges `keys` with the entities in their range that have the values; `None` if there are too many of those.
    fn merge_holders(&self, db: &Db, keys: &[u64]) -> Result<Option<Vec<bool>>, Error> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(None) };
        if self.values.len() > FEW_VALUES || !db.avet_is_whole(self.a) {
            return Ok(None);
        }
        let range = |value: &Value| {
            let key =
                |e| Bound::Included(Key { e: Some(EntityId(e)), a: Some(self.a), v: Some(value.clone()) });
            Range { index: Index::Avet, start: key(*first), end: key(*last) }
        };
        let ranges: SmallVec<Range, 1> = self.values.iter().map(range).collect();
        let holders = ranges.iter().map(|range| db.count(range)).sum::<Result<u64, Error>>()?;
        if holders > keys.len() as u64 * MERGE_ROWS {
            return Ok(None);
        }
        let (mut verdicts, mut batch) = (vec![false; keys.len()], Batch::new(None));
        for range in &ranges {
            let mut scan = to_the_end(db.scan(range, Columns::E));
            while scan.next(&mut batch)? {
                mark(keys, &batch.e, &mut verdicts);
            }
        }
        Ok(Some(verdicts))
    }
}

fn any<X>(
    items: impl IntoIterator<Item = X>,
    mut holds: impl FnMut(X) -> Result<bool, Error>,
) -> Result<bool, Error> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies each test to the keys for which no earlier one returned `decisive`.
fn until(decisive: bool, tests: &[Test], on: Lookups<'_>, keys: &[u64]) -> Result<Vec<bool>, Error> {
    let Some((first, others)) = tests.split_first() else { return Ok(vec![!decisive; keys.len()]) };
    let mut verdicts = first.select(on, keys)?;
    for test in others {
        if decisive && test.is_out_of_range(keys) {
            continue;
        }
        let open = verdicts.iter().filter(|verdict| **verdict != decisive).count();
        if open * 2 > keys.len() {
            // Selecting the open keys would cost more than it saves.
            let pairs = verdicts.iter_mut().zip(test.select(on, keys)?);
            match decisive {
                true => pairs.for_each(|(verdict, more)| *verdict |= more),
                false => pairs.for_each(|(verdict, more)| *verdict &= more),
            }
        } else if open > 0 {
            let rows = selected(verdicts.iter().map(|verdict| *verdict != decisive));
            let open: Vec<u64> = rows.iter().map(|row| keys[*row as usize]).collect();
            rows.iter().zip(test.select(on, &open)?).for_each(|(row, more)| verdicts[*row as usize] = more);
        }
    }
    Ok(verdicts)
}

/// For each of `keys` keys, whether any of its rows in a probe passed.
fn by_key(keys: usize, input: &[u32], passed: Vec<bool>) -> Vec<bool> {
    if input.len() == keys && input.iter().zip(0..keys as u32).fold(0, |bits, (x, y)| bits | (x ^ y)) == 0 {
        return passed;
    }
    let mut verdicts = vec![false; keys];
    input.iter().zip(passed).for_each(|(key, passed)| verdicts[*key as usize] |= passed);
    verdicts
}

/// The verdict of each row, given the number of its distinct value.
fn spread(verdicts: &[bool], numbers: &[u32]) -> Vec<bool> {
    numbers.iter().map(|number| verdicts[*number as usize]).collect()
}

fn among(keys: &[u64], entities: &[u64]) -> Vec<bool> {
    let mut verdicts = vec![false; keys.len()];
    mark(keys, entities, &mut verdicts);
    verdicts
}

/// Sets the verdicts of the keys that are among `entities`. Both are distinct and ascending.
fn mark(keys: &[u64], entities: &[u64], verdicts: &mut [bool]) {
    if let [first, .., last] = keys
        && last - first == keys.len() as u64 - 1
    {
        for e in entities {
            if let Some(verdict) = verdicts.get_mut(saturating_usize(e.wrapping_sub(*first))) {
                *verdict = true;
            }
        }
        return;
    }
    let mut at = 0;
    for e in entities {
        // Keys are distinct, so `e` is at most this far ahead, and exactly there if the ids are consecutive.
        let Some(key) = keys.get(at) else { return };
        let last = at.saturating_add(saturating_usize(e.saturating_sub(*key))).min(keys.len() - 1);
        at = if keys[last] == *e { last } else { at + keys[at..=last].partition_point(|key| key < e) };
        if keys.get(at) == Some(e) {
            verdicts[at] = true;
        }
    }
}

/// The entity that a value refers to. Other values only reach tests that ignore their key.
fn entity_of(value: &ValueRef<'_>) -> u64 {
    if let ValueRef::Ref(e) = value { e.0 } else { 0 }
}

/// Whether any value of `a` of entity `e` passes.
fn any_value(
    db: &Db,
    a: AttrId,
    e: u64,
    mut holds: impl FnMut(ValueRef<'_>) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let found =
        db.dense(Index::Aevt, a, |facts| any(facts.of_entity(e), |row| holds(facts.values().get(row))));
    found.unwrap_or_else(|| {
        db.warm(Index::Aevt, a);
        any(&db.values(EntityId(e), a)?, |(value, _)| holds(value.as_ref()))
    })
}

/// Whether the datom `[e a value]` exists. O(log n), however many values the entity has.
fn has_value(db: &Db, e: u64, a: AttrId, value: &ValueRef<'_>) -> Result<bool, Error> {
    if let Some(found) = db.dense(Index::Aevt, a, |facts| search(facts.values(), facts.of_entity(e), value)) {
        return Ok(found);
    }
    db.warm(Index::Aevt, a);
    Ok(db.holds(EntityId(e), a, value)?.is_some())
}

fn search(values: &Column, mut rows: Rows<usize>, value: &ValueRef<'_>) -> bool {
    while !rows.is_empty() {
        let middle = rows.start.midpoint(rows.end);
        match values.get(middle).cmp_index(value) {
            Ordering::Less => rows.start = middle + 1,
            Ordering::Equal => return true,
            Ordering::Greater => rows.end = middle,
        }
    }
    false
}
