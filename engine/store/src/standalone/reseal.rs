//! Copies an index for a new database, with that database in the header of every segment (docs/format.md §3 and §6).
//!
//! A standalone database retires its segments without consulting the others, so no two may share one. A new header
//! changes the hash of a segment, and therefore every node above it. The payloads of leaves are copied as they are.

use std::collections::HashMap;
use std::ops::Range;

use annals_db::Incarnation;
use annals_db::build::SegmentSink;
use annals_db::segment::{Build, Hash, Inner, Kind, Root, Segment};
use annals_db::varint::put_varint;
use annals_edn::{Code, Error};

use crate::Result;
use crate::store::Store;
use crate::transfer::stored_anywhere;
use crate::walk::AT_A_TIME;

/// The fields of a segment's header.
const MAGIC: &[u8] = b"ANSG";
const KIND: usize = 5;
const CODEC: usize = 6;
const INCARNATION: Range<usize> = 8..24;
const BUILD: Range<usize> = 24..32;
const DECODED_BYTES: Range<usize> = 32..36;
const HEADER_BYTES: usize = 40;
/// The varints of an inner node's entry between the hash and the size of its child. A delta tree has one more.
const VARINTS_BEFORE_SIZE: usize = 5;

struct Copier<'a> {
    source: &'a Store,
    build: Build,
    sink: &'a mut dyn SegmentSink,
    count: &'a dyn Fn(u64),
    /// the hash and size of the copy of each segment
    copies: HashMap<Hash, (Hash, u64)>,
}

/// The database that wrote a segment, and whether it is a root; `None` if the bytes do not begin with a header.
pub(super) fn owner(stored: &[u8]) -> Option<(Incarnation, bool)> {
    let header = stored.get(..HEADER_BYTES).filter(|header| header.starts_with(MAGIC))?;
    let incarnation = Incarnation(u128::from_le_bytes(header[INCARNATION].try_into().ok()?));
    Some((incarnation, header[KIND] == Kind::Root as u8))
}

/// Durably copies the index `root` of `source` to `sink`, as the work of `build`, and returns the new root.
pub(super) fn copy(
    source: &Store,
    root: Hash,
    build: Build,
    sink: &mut dyn SegmentSink,
    count: &dyn Fn(u64),
) -> Result<Hash> {
    let segment = Segment::decode(&root, &source.stored_anywhere(&root)?)?;
    let children = Vec::from_iter(segment.names(u8::MAX).into_iter().map(|(hash, _)| hash));
    let Segment::Root(_, mut record) = segment else { return Err(malformed(root)) };
    let mut copier = Copier { source, build, sink, count, copies: HashMap::new() };
    copier.copy_all(&children)?;
    let Root { schema, stats, log, ids, levels, .. } = &mut record;
    for hash in [schema, stats] {
        *hash = copier.copies[&*hash].0;
    }
    let trees = levels.iter_mut().flat_map(|level| level.current.iter_mut().chain(&mut level.history));
    for tree in trees.chain([log, ids]).flatten() {
        (tree.hash, tree.stored) = copier.copies[&tree.hash];
    }
    let (_, stored) = Segment::Root(build, record).as_root_of(build).ok_or_else(|| malformed(root))?;
    let (root, _) = copier.put(&stored)?;
    copier.sink.flush().map(|()| root)
}

impl Copier<'_> {
    /// Copies segments and those below them.
    fn copy_all(&mut self, hashes: &[Hash]) -> Result<()> {
        for some in hashes.chunks(AT_A_TIME) {
            let new = Vec::from_iter(some.iter().copied().filter(|hash| !self.copies.contains_key(hash)));
            let mut read = new.iter().zip(stored_anywhere(self.source, &new)?);
            read.try_for_each(|(hash, stored)| self.copy(*hash, stored.into()))?;
        }
        Ok(())
    }

    fn copy(&mut self, hash: Hash, mut stored: Vec<u8>) -> Result<()> {
        // This also verifies the segment, whose copy has a valid hash in any case.
        if let Segment::Inner(inner) = Segment::decode(&hash, &stored)? {
            self.copy_all(&Vec::from_iter(inner.entries.iter().map(|entry| entry.hash)))?;
            stored = self.relinked(&inner, &stored).ok_or_else(|| malformed(hash))?;
        }
        stored[INCARNATION].copy_from_slice(&self.build.incarnation.0.to_le_bytes());
        stored[BUILD].copy_from_slice(&self.build.raft_index.to_le_bytes());
        let copy = self.put(&stored)?;
        self.copies.insert(hash, copy);
        Ok(())
    }

    /// An uncompressed inner node that refers to the copies of its children.
    fn relinked(&self, inner: &Inner, stored: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = stored.split_at_checked(HEADER_BYTES)?;
        let decoded_bytes = u32::from_le_bytes(header[DECODED_BYTES].try_into().ok()?) as usize;
        let payload = match header[CODEC] {
            0 => body.to_vec(),
            _ => lz4_flex::block::decompress(body, decoded_bytes).ok()?,
        };
        let (mut rest, mut new) = (&payload[..], header.to_vec());
        for entry in &inner.entries {
            let (hash, size) = self.copies.get(&entry.hash)?;
            let at = rest.windows(hash.0.len()).position(|bytes| bytes == entry.hash.0)?;
            new.extend(rest[..at].iter().chain(&hash.0));
            rest = &rest[at + hash.0.len()..];
            let kept = varints_len(rest, VARINTS_BEFORE_SIZE + usize::from(inner.delta))?;
            new.extend(&rest[..kept]);
            put_varint(&mut new, *size);
            rest = &rest[kept + varints_len(&rest[kept..], 1)?..];
        }
        let length = u32::try_from(new.len() - HEADER_BYTES).ok()?.to_le_bytes();
        new[CODEC] = 0;
        new[DECODED_BYTES.start..HEADER_BYTES].copy_from_slice(&[length, length].concat());
        rest.is_empty().then_some(new)
    }

    fn put(&mut self, stored: &[u8]) -> Result<(Hash, u64)> {
        let (hash, size) = (Hash::of(stored), stored.len() as u64);
        self.sink.put(hash, stored)?;
        (self.count)(size);
        Ok((hash, size))
    }
}

/// The length of the first `count` varints.
fn varints_len(bytes: &[u8], count: usize) -> Option<usize> {
    bytes.iter().enumerate().filter(|(_, byte)| **byte < 0x80).nth(count - 1).map(|(last, _)| last + 1)
}

fn malformed(hash: Hash) -> Error {
    Error::new(Code::DataLoss, format!("segment {hash} is malformed")).with("segment", hash)
}
