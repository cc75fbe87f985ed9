//! A distinct-count sketch: HyperLogLog with 256 registers. It has its own hash function, because its bytes must be the
//! same on every node.

use crate::Result;
use crate::datoms::codec::{Reader, damaged, put_value};
use crate::datoms::split_mix::split_mix;
use crate::datoms::value::ValueRef;
use crate::varint::put_varint;

const REGISTERS: usize = 256;
/// Bias correction for 256 registers.
const ALPHA: f64 = 0.7183;

/// The registers: the maximum rank seen in each bucket. Empty until a value is added.
#[derive(Clone, Debug, Default)]
pub(crate) struct DistinctSketch {
    /// A rank for each register. If it is shorter, the place and the rank of each register that is in use: a process
    /// holds the sketches of every attribute of every database, and most are nearly empty.
    ranks: Vec<u8>,
}

impl DistinctSketch {
    pub(crate) fn is_empty(&self) -> bool {
        self.ranks.is_empty()
    }

    #[inline]
    pub(crate) fn add(&mut self, hash: u64) {
        if self.ranks.len() < REGISTERS {
            self.ranks = self.registers().to_vec();
        }
        let place = (hash >> 56) as usize;
        let rank = (hash << 8 | 0x80).leading_zeros() as u8 + 1;
        self.ranks[place] = self.ranks[place].max(rank);
    }

    fn registers(&self) -> [u8; REGISTERS] {
        self.ranks[..].try_into().unwrap_or_else(|_| expanded(&self.ranks))
    }

    pub(crate) fn estimate(&self) -> u64 {
        if self.ranks.is_empty() {
            return 0;
        }
        let (ranks, registers) = (self.registers(), REGISTERS as f64);
        let sum: f64 = ranks.iter().map(|&rank| (-f64::from(rank)).exp2()).sum();
        let raw = ALPHA * registers * registers / sum;
        let zeros = ranks.iter().filter(|&&rank| rank == 0).count();
        let small = raw <= 2.5 * registers && zeros > 0;
        (if small { registers * (registers / zeros as f64).ln() } else { raw }).round() as u64
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let ranks = self.registers();
        let seen = ranks.iter().filter(|&&rank| rank > 0).count();
        match seen {
            0 => out.push(0),
            seen if seen * 2 < REGISTERS => {
                out.push(1);
                put_varint(out, seen as u64);
                for (place, &rank) in ranks.iter().enumerate().filter(|(_, rank)| **rank > 0) {
                    out.extend_from_slice(&[place as u8, rank]);
                }
            }
            _ => {
                out.push(2);
                out.extend_from_slice(&ranks);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<DistinctSketch> {
        let ranks = match reader.u8()? {
            0 => Vec::new(),
            1 => {
                let count = reader.count(2)?;
                let pairs = reader.take(2 * count)?;
                if pairs.len() < REGISTERS { pairs.to_vec() } else { expanded(pairs).to_vec() }
            }
            2 => reader.take(REGISTERS)?.to_vec(),
            _ => return Err(damaged("unknown sketch encoding")),
        };
        Ok(DistinctSketch { ranks })
    }
}

/// The registers, given the place and the rank of each that is in use.
fn expanded(pairs: &[u8]) -> [u8; REGISTERS] {
    let mut ranks = [0; REGISTERS];
    pairs.as_chunks().0.iter().for_each(|&[register, rank]| ranks[usize::from(register)] = rank);
    ranks
}

fn hash_bytes(bytes: &[u8]) -> u64 {
    let word = |chunk: &[u8]| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    };
    bytes.chunks(8).fold(bytes.len() as u64, |hash, chunk| split_mix(hash ^ word(chunk)))
}

#[inline]
pub(crate) fn hash_value(value: &ValueRef<'_>) -> u64 {
    match value {
        ValueRef::Long(x) | ValueRef::Instant(x) => split_mix(*x as u64),
        ValueRef::Ref(x) => split_mix(x.0),
        ValueRef::Boolean(x) => split_mix(u64::from(*x)),
        ValueRef::Double(x) => split_mix(x.to_bits()),
        ValueRef::Uuid(x) => hash_bytes(&x.bits().to_le_bytes()),
        ValueRef::String(x) | ValueRef::Keyword(x) => hash_bytes(x.as_bytes()),
        other => {
            let mut bytes = Vec::new();
            put_value(&mut bytes, *other);
            hash_bytes(&bytes)
        }
    }
}
