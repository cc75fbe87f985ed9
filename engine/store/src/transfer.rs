//! Lists of segments for a backup, a restore or a bulk load. A bucket gets the requests of a list together.

use std::collections::HashMap;

use annals_db::segment::port::missing;
use annals_db::segment::{Hash, SegmentPort};
use bytes::Bytes;

use crate::Result;
use crate::collect::unpublished::Upload;
use crate::remote_segments;
use crate::store::Store;
use crate::walk::Walk;

/// [`Store::has`] for each segment. The claims are those of `upload`, if there is one.
#[must_use]
pub fn has_all(store: &Store, hashes: &[Hash], upload: Option<Upload>) -> Vec<bool> {
    let _bringing = store.claims.bring();
    match upload {
        Some(upload) => upload.claim(store, hashes),
        None => store.claims.claim_segments(hashes.iter().copied()),
    }
    // On an error, a segment counts as absent, so that it is transferred again. A bucket verifies its own contents.
    match store.backend.is_afar() {
        true => store.backend.have(hashes).unwrap_or_else(|_| vec![false; hashes.len()]),
        false => hashes.iter().map(|hash| matches!(store.stored(hash), Ok(Some(_)))).collect(),
    }
}

/// [`Store::stored_anywhere`] for each segment. Those that `store` does not have are fetched together.
///
/// # Errors
/// As [`Store::stored_anywhere`].
pub fn stored_anywhere(store: &Store, hashes: &[Hash]) -> Result<Vec<Bytes>> {
    let here = Vec::from_iter(hashes.iter().map(|hash| (*hash, store.stored(hash))));
    let lacking = here.iter().filter(|(_, stored)| !matches!(stored, Ok(Some(_))));
    let lacking = Vec::from_iter(lacking.map(|(hash, _)| *hash));
    let elsewhere: HashMap<Hash, Bytes> = match &store.others {
        Some(others) if !lacking.is_empty() => remote_segments::fetch(&**others, &lacking)?.collect(),
        _ => HashMap::new(),
    };
    let found = |(hash, here): (Hash, Result<Option<Bytes>>)| match elsewhere.get(&hash) {
        Some(stored) => Ok(stored.clone()),
        None => here?.ok_or_else(|| missing(&hash)),
    };
    here.into_iter().map(found).collect()
}

/// All segments below `root`, and then `root`. Reads the inner nodes of all its trees together, one level at a time.
///
/// # Errors
/// Those of `port`.
pub fn reachable(port: &dyn SegmentPort, root: Hash) -> Result<Vec<Hash>> {
    let (mut walk, mut found) = (Walk::new([root]), Vec::new());
    loop {
        let mut level = walk.step(usize::MAX);
        found.extend(level.iter().map(|(hash, _)| *hash));
        level.retain(|(_, height)| *height > 0);
        if level.is_empty() {
            found.reverse();
            return Ok(found);
        }
        let inner = port.get(&Vec::from_iter(level.iter().map(|(hash, _)| *hash)))?;
        inner.iter().zip(level).for_each(|(segment, (_, height))| walk.descend(segment, height));
    }
}
