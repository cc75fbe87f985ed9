//! The header of every segment: its kind, the job that built it, and its compression.
//!
//! ```text
//!  0  4  magic "ANSG"
//!  4  1  format version: 1; 2 in a root whose symbols are sorted like keywords; 3 in one with word indexes;
//!        4 in one with several levels of client ids
//!  5  1  kind: 1 leaf, 2 inner, 3 log leaf, 4 schema, 5 statistics, 6 root
//!  6  1  codec of the payload at rest: 0 none, 1 lz4 block
//!  7  1  zero
//!  8 16  incarnation of the database
//! 24  8  build: Raft index of the BuildStart entry
//! 32  4  bytes of the payload, decoded
//! 36  4  bytes of the payload, stored
//! 40     payload
//! ```

use std::borrow::Cow;

use annals_edn::{Code, Error};

use super::hash::Hash;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::identity::Incarnation;

/// The format version of all segments except some roots and schemas.
pub const FORMAT_VERSION: u8 = 1;

/// The format version of a root whose symbols are sorted like keywords. In other roots that may contain symbols, they
/// are sorted by code point.
pub const SYMBOLS_VERSION: u8 = 2;

/// The format version of a root that has word indexes. Its symbols are sorted like keywords.
pub(crate) const WORDS_VERSION: u8 = 3;

/// The format version of a root that has several levels of client ids. It may also have word indexes.
pub(crate) const ID_LEVELS_VERSION: u8 = 4;

/// The format version of a schema that can have checked references.
pub(crate) const REFERENCES_VERSION: u8 = 2;

/// The maximum decoded size of a payload, in bytes. It bounds the memory that malicious input can make a reader
/// allocate.
pub const MAX_PAYLOAD_BYTES: usize = 64 << 20;

const MAGIC: [u8; 4] = *b"ANSG";
const HEADER_BYTES: usize = 40;
const CODEC_NONE: u8 = 0;
const CODEC_LZ4: u8 = 1;
/// The maximum compression ratio of LZ4. A header that claims more is corrupt.
const LZ4_MAX_RATIO: usize = 256;

/// The kind of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// datoms of one index
    Leaf = 1,
    /// directory of a tree
    Inner = 2,
    /// transactions
    LogLeaf = 3,
    /// attributes and idents
    Schema = 4,
    /// statistics per attribute
    Stats = 5,
    /// refers to all other segments
    Root = 6,
}

/// The job that wrote a segment. It is part of the hashed bytes, so two builds never produce the same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Build {
    /// the database
    pub incarnation: Incarnation,
    /// Raft index of the job's BuildStart
    pub raft_index: u64,
}

/// A segment with its envelope removed.
pub(crate) struct Opened<'a> {
    pub(crate) version: u8,
    pub(crate) kind: Kind,
    pub(crate) build: Build,
    pub(crate) payload: Cow<'a, [u8]>,
}

/// What compression optimizes. Both produce the same format.
#[derive(Clone, Copy)]
pub(crate) enum Compression {
    /// about 7% smaller, at 0.1 us per datom
    Size,
    /// for segments that the next jobs will probably replace
    Speed,
}

/// [`seal_as`] with the usual version and compression.
#[cfg(test)]
pub(crate) fn seal(kind: Kind, build: Build, payload: &[u8]) -> (Hash, Vec<u8>) {
    seal_as(FORMAT_VERSION, kind, build, payload, Compression::Size)
}

/// Wraps a payload in its envelope, compressed if that saves at least an eighth. Deterministic.
pub(crate) fn seal_as(
    version: u8,
    kind: Kind,
    build: Build,
    payload: &[u8],
    compression: Compression,
) -> (Hash, Vec<u8>) {
    let packed =
        compress(payload, compression).filter(|packed| packed.len() < payload.len() - payload.len() / 8);
    let (codec, body) = packed.as_deref().map_or((CODEC_NONE, payload), |packed| (CODEC_LZ4, packed));
    let mut stored = Vec::with_capacity(HEADER_BYTES + body.len());
    stored.extend_from_slice(&MAGIC);
    stored.extend_from_slice(&[version, kind as u8, codec, 0]);
    stored.extend_from_slice(&build.incarnation.0.to_le_bytes());
    stored.extend_from_slice(&build.raft_index.to_le_bytes());
    stored.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    stored.extend_from_slice(&(body.len() as u32).to_le_bytes());
    stored.extend_from_slice(body);
    (Hash::of(&stored), stored)
}

/// Only the reference encoder has levels. Decoding handles untrusted input, so it uses a safe Rust implementation.
#[cfg(not(target_family = "wasm"))]
fn compress(payload: &[u8], compression: Compression) -> Option<Vec<u8>> {
    let mode = match compression {
        Compression::Size => lz4::block::CompressionMode::HIGHCOMPRESSION(2),
        Compression::Speed => lz4::block::CompressionMode::DEFAULT,
    };
    lz4::block::compress(payload, Some(mode), false).ok()
}

/// The reference encoder is written in C, and segments that are built in WebAssembly never leave its memory.
#[cfg(target_family = "wasm")]
fn compress(_: &[u8], _: Compression) -> Option<Vec<u8>> {
    None
}

/// Unwraps a segment after verifying that its hash is `name`.
pub(crate) fn open<'a>(name: &Hash, stored: &'a [u8]) -> Result<Opened<'a>> {
    if Hash::of(stored) != *name {
        return Err(damaged("hash mismatch").with("segment", name));
    }
    open_unchecked(stored)
}

/// Like `open`, without the hash check, for bytes whose hash is not known yet.
pub(crate) fn open_unchecked(stored: &[u8]) -> Result<Opened<'_>> {
    let mut reader = Reader::new(stored);
    if reader.array::<4>()? != MAGIC {
        return Err(damaged("invalid magic number"));
    }
    let (version, tag) = (reader.u8()?, reader.u8()?);
    let newest = match kind(tag) {
        Ok(Kind::Root) => ID_LEVELS_VERSION,
        Ok(Kind::Schema) => REFERENCES_VERSION,
        _ => FORMAT_VERSION,
    };
    if !(FORMAT_VERSION..=newest).contains(&version) {
        let message =
            format!("segment format {version} is not supported; this version reads format {FORMAT_VERSION}");
        return Err(Error::new(Code::FormatUnsupported, message));
    }
    let kind = kind(tag)?;
    let codec = reader.u8()?;
    if reader.u8()? != 0 {
        return Err(damaged("reserved byte is not zero"));
    }
    let build = Build { incarnation: Incarnation(reader.u128()?), raft_index: reader.u64()? };
    let decoded = reader.u32()? as usize;
    let body_len = reader.u32()? as usize;
    if body_len != reader.left() || decoded > MAX_PAYLOAD_BYTES {
        return Err(damaged("invalid length"));
    }
    let payload = decode(codec, reader.take(body_len)?, decoded)?;
    Ok(Opened { version, kind, build, payload })
}

fn kind(tag: u8) -> Result<Kind> {
    let kinds = [Kind::Leaf, Kind::Inner, Kind::LogLeaf, Kind::Schema, Kind::Stats, Kind::Root];
    kinds.into_iter().find(|kind| *kind as u8 == tag).ok_or_else(|| damaged("unknown segment kind"))
}

fn decode(codec: u8, body: &[u8], decoded: usize) -> Result<Cow<'_, [u8]>> {
    match codec {
        CODEC_NONE if body.len() == decoded => Ok(body.into()),
        CODEC_LZ4 if decoded / LZ4_MAX_RATIO <= body.len() => {
            let mut payload = vec![0; decoded];
            match lz4_flex::block::decompress_into(body, &mut payload) {
                Ok(len) if len == decoded => Ok(payload.into()),
                _ => Err(damaged("payload cannot be decompressed")),
            }
        }
        _ => Err(damaged("unknown codec")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUILD: Build = Build { incarnation: Incarnation(7), raft_index: 9 };

    #[test]
    fn payloads_come_back_and_name_their_build() {
        for payload in [&b""[..], b"short", &[5; 10_000]] {
            let (hash, stored) = seal(Kind::Stats, BUILD, payload);
            let opened = open(&hash, &stored).unwrap();
            assert_eq!((opened.kind, opened.build, &*opened.payload), (Kind::Stats, BUILD, payload));
        }
    }

    #[test]
    fn two_builds_never_share_a_name() {
        let other = Build { raft_index: 10, ..BUILD };
        assert_ne!(seal(Kind::Stats, BUILD, b"x").0, seal(Kind::Stats, other, b"x").0);
    }

    #[test]
    fn every_bit_counts() {
        let (hash, stored) = seal(Kind::Stats, BUILD, b"some payload");
        for bit in 0..stored.len() * 8 {
            let mut bad = stored.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&hash, &bad).err().unwrap().code(), Code::DataLoss);
        }
    }

    #[test]
    fn another_format_is_refused_by_name() {
        let mut stored = seal(Kind::Stats, BUILD, b"x").1;
        stored[4] = 2;
        let error = open_unchecked(&stored).err().unwrap();
        assert_eq!(error.code(), Code::FormatUnsupported);
    }
}
