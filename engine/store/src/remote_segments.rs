//! Other sources of segments that are missing from a store.

use annals_db::segment::Hash;
use bytes::Bytes;

use crate::Result;

/// The hash of a segment, as nodes exchange it.
pub type Name = [u8; 32];

/// Fetches the stored bytes of segments from other nodes or stores. Returns those that were found, in any order; the
/// caller verifies them. Called on threads that may block.
pub type RemoteSegments = dyn Fn(&[Name]) -> Result<Vec<(Name, Bytes)>> + Send + Sync;

pub(crate) fn fetch(
    others: &RemoteSegments,
    hashes: &[Hash],
) -> Result<impl Iterator<Item = (Hash, Bytes)> + use<>> {
    let names: Vec<Name> = hashes.iter().map(|hash| hash.0).collect();
    Ok(others(&names)?.into_iter().map(|(name, stored)| (Hash(name), stored)))
}
