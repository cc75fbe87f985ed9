//! Other sources of segments that are missing from a store.

use annals_db::segment::Hash;
use bytes::Bytes;

use crate::Result;

/// The name of a segment, as nodes tell it to each other: its hash.
pub type Name = [u8; 32];

/// Asks whoever else may have a segment for its stored bytes. Answers with those of the named ones that somebody has, in
/// any order; the asker verifies them. Called on threads that may block.
pub type RemoteSegments = dyn Fn(&[Name]) -> Result<Vec<(Name, Bytes)>> + Send + Sync;

/// The name of [`RemoteSegments`] in earlier releases.
#[doc(hidden)]
pub type Others = RemoteSegments;

pub(crate) fn fetch(
    others: &RemoteSegments,
    hashes: &[Hash],
) -> Result<impl Iterator<Item = (Hash, Bytes)> + use<>> {
    let names: Vec<Name> = hashes.iter().map(|hash| hash.0).collect();
    Ok(others(&names)?.into_iter().map(|(name, stored)| (Hash(name), stored)))
}
