//! The bytes of a read set, which one process can check for another.
//!
//! ```text
//! [8]       fingerprint of the hash function for values
//! varint    number of attributes, each:
//!   varint    attribute + 1, or 0 for all attributes
//!   varint    number of entities, each a varint of the difference from the previous one
//!   varint    number of value hashes, each 8 bytes
//!   varint    number of regions, each:
//!     varint    first entity
//!     varint    last entity + 1, or 0 for the maximum
//!     u8        1 if the least value follows, else 0
//!     u8        1 if the greatest value follows, else 0
//! ```

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::{Arc, LazyLock};

use rustc_hash::FxHasher;

use super::{ReadSet, Recorder, Region};
use crate::Result;
use crate::datoms::codec::{Reader, put_value};
use crate::datoms::id::AttrId;
use crate::datoms::value::Value;
use crate::varint::put_varint;

/// The maximum size of the fields before the attributes.
const HEADER_BYTES: usize = 12;

/// Differs between builds that hash values differently.
static FINGERPRINT: LazyLock<u64> = LazyLock::new(|| {
    let samples = [
        Value::Long(-7),
        Value::Uuid((u128::MAX / 7).into()),
        Value::String("short".into()),
        Value::String("a string of more than sixteen bytes".into()),
        Value::Bytes([1, 2, 3].into()),
        Value::BigInt(Arc::new(u128::MAX.into())),
        Value::BigDec(Arc::new(1500.into())),
    ];
    let mut hasher = FxHasher::default();
    Value::Tuple(samples.map(Some).into()).as_ref().hash_identity(&mut hasher);
    hasher.finish()
});

/// The reads of one attribute.
#[derive(Default)]
struct AttributeReads<'a> {
    entities: &'a [u64],
    hashes: Vec<u64>,
    regions: Vec<&'a Region>,
}

impl ReadSet {
    /// Encodes a superset in at most `max_bytes`, which must be at least 32. Until it fits, the reads of the attribute
    /// that takes the most room are replaced by one range of entities. A search becomes a read of its attribute.
    #[must_use]
    pub fn encode(&self, max_bytes: usize) -> Vec<u8> {
        let mut attributes: BTreeMap<Option<AttrId>, AttributeReads<'_>> = BTreeMap::new();
        self.entities().for_each(|(a, entities)| attributes.entry(a).or_default().entities = entities);
        self.values.iter().for_each(|(a, hash)| attributes.entry(Some(*a)).or_default().hashes.push(*hash));
        let searched = self.words.chunk_by(|x, y| x.0 == y.0).map(|words| Region::of(Some(words[0].0)));
        let searched: Vec<Region> = searched.collect();
        for region in self.regions.iter().chain(&searched) {
            attributes.entry(region.attribute).or_default().regions.push(region);
        }
        let mut parts: Vec<_> =
            attributes.iter().map(|(a, reads)| (reads.encode(*a), reads.hull(*a))).collect();
        parts.sort_by_key(|(exact, _)| std::cmp::Reverse(exact.len()));
        let mut bytes = HEADER_BYTES + parts.iter().map(|(exact, _)| exact.len()).sum::<usize>();
        let mut out = FINGERPRINT.to_le_bytes().to_vec();
        put_varint(&mut out, parts.len() as u64);
        for (mut part, hull) in parts {
            if bytes > max_bytes {
                let wide =
                    AttributeReads { regions: vec![&hull], ..Default::default() }.encode(hull.attribute);
                bytes = bytes - part.len() + wide.len();
                part = wide;
            }
            out.extend(part);
        }
        if bytes > max_bytes { ReadSet::everything().encode(usize::MAX) } else { out }
    }
}

impl Recorder {
    /// Records the reads that [`ReadSet::encode`] wrote at the start of `bytes`, and advances past them.
    ///
    /// # Errors
    /// `DATA_LOSS` on any other bytes.
    pub fn decode(&self, bytes: &mut &[u8]) -> Result<()> {
        let mut reader = Reader::new(bytes);
        let hashes_alike = reader.u64()? == *FINGERPRINT;
        for _ in 0..reader.count(4)? {
            let attribute = reader.varint()?.checked_sub(1).map(|a| AttrId(a as u32));
            let mut entities: Vec<u64> = Vec::new();
            for _ in 0..reader.count(1)? {
                entities.push(entities.last().map_or(0, |e| *e).wrapping_add(reader.varint()?));
            }
            self.entities(attribute, &entities);
            let hashes = (0..reader.count(8)?).map(|_| reader.u64()).collect::<Result<Vec<u64>>>()?;
            match attribute {
                _ if hashes.is_empty() => {}
                Some(attribute) if hashes_alike => self.hashes(attribute, hashes.into_iter()),
                _ => self.region(Region::of(attribute)),
            }
            for _ in 0..reader.count(4)? {
                let entities = reader.varint()?..=reader.varint()?.wrapping_sub(1);
                let mut bound = || (reader.u8()? != 0).then(|| reader.value()).transpose();
                self.region(Region { attribute, entities, least: bound()?, greatest: bound()? });
            }
        }
        *bytes = &bytes[reader.position()..];
        Ok(())
    }
}

impl AttributeReads<'_> {
    fn encode(&self, attribute: Option<AttrId>) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(&mut out, attribute.map_or(0, |a| u64::from(a.0) + 1));
        put_varint(&mut out, self.entities.len() as u64);
        for (e, previous) in self.entities.iter().zip([0].iter().chain(self.entities)) {
            put_varint(&mut out, e - previous);
        }
        put_varint(&mut out, self.hashes.len() as u64);
        out.extend(self.hashes.iter().flat_map(|hash| hash.to_le_bytes()));
        put_varint(&mut out, self.regions.len() as u64);
        for region in &self.regions {
            put_varint(&mut out, *region.entities.start());
            put_varint(&mut out, region.entities.end().wrapping_add(1));
            for bound in [&region.least, &region.greatest] {
                out.push(bound.is_some().into());
                bound.iter().for_each(|value| put_value(&mut out, value.as_ref()));
            }
        }
        out
    }

    /// The smallest range of entities that includes all reads.
    fn hull(&self, attribute: Option<AttrId>) -> Region {
        let ends = self.regions.iter().flat_map(|region| [region.entities.start(), region.entities.end()]);
        let ends = ends.chain(self.entities.first()).chain(self.entities.last());
        match ends.clone().min().zip(ends.max()) {
            Some((first, last)) if self.hashes.is_empty() => {
                Region { entities: *first..=*last, ..Region::of(attribute) }
            }
            _ => Region::of(attribute),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::datom::DatomRef;
    use crate::datoms::id::{EntityId, T};
    use crate::datoms::split_mix;
    use crate::datoms::value::ValueRef;

    fn random_reads(mut seed: u64) -> ReadSet {
        let (mut below, recorder) = (|n: u64| split_mix::next(&mut seed) % n, Recorder::new(usize::MAX));
        for _ in 0..below(40) {
            let (a, e, v) = (AttrId(below(4) as u32), below(30), below(10) as i64);
            let (least, greatest) = (Some(Value::Long(v)), (v < 7).then_some(Value::Long(v + 2)));
            match below(3) {
                0 => recorder.entities((v > 1).then_some(a), &[e]),
                1 => recorder.values(a, [ValueRef::Long(v)].into_iter()),
                _ => recorder.region(Region { attribute: Some(a), entities: e..=e + 3, least, greatest }),
            }
        }
        recorder.finish().0
    }

    fn decoded(mut bytes: &[u8]) -> ReadSet {
        let recorder = Recorder::new(usize::MAX);
        recorder.decode(&mut bytes).unwrap();
        recorder.finish().0
    }

    fn assert_includes(wide: &ReadSet, reads: &ReadSet) {
        for n in 0..4 * 10 * 34 {
            let (e, a, v) = (EntityId(n / 40), AttrId(n as u32 % 4), ValueRef::Long(n as i64 / 4 % 10));
            let datom = DatomRef { e, a, v, t: T(1), added: true };
            assert!(wide.contains(&datom) || !reads.contains(&datom), "{datom:?} of {reads:?}");
        }
    }

    #[test]
    fn an_encoding_is_exact_if_it_fits_and_otherwise_a_superset() {
        for reads in (0..60).map(random_reads) {
            assert_eq!(decoded(&reads.encode(usize::MAX)), reads);
            for limit in [32, 64, 128] {
                let bytes = reads.encode(limit);
                assert!(bytes.len() <= limit);
                assert_includes(&decoded(&bytes), &reads);
            }
        }
    }

    #[test]
    fn the_hashes_of_another_build_become_whole_attributes() {
        for reads in (0..20).map(random_reads) {
            let mut bytes = reads.encode(usize::MAX);
            bytes[0] ^= 1;
            assert!(decoded(&bytes).values().is_empty());
            assert_includes(&decoded(&bytes), &reads);
        }
    }
}
