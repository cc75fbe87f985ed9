//! Keeps a result from being resumed by a release in which its rows have other positions: one with other words or scores
//! of searches, with other time zone data, or with other rules for queries.
//!
//! The tokens of such a read have a different request hash, which other releases reject. What a query depends on is
//! known only once it is prepared, because a stored function can call anything.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::{Code, Error};
use annals_peer::query::zone_data_version;

use crate::Result;

/// Changes whenever the words or the scores of searches do.
const SEARCH_VERSION: u64 = 2;
/// Added to the version of a query for which 0.3.0 can give another result.
pub(crate) const RULES_VERSION: u64 = 4;

/// The version of a result that depends on searches, on time zone data, or on both. It is zero for any other.
pub(crate) fn version(is_search: bool, uses_zones: bool) -> u64 {
    let zones = zone_data_version().bytes().fold(0, |version: u64, byte| (version | u64::from(byte)) << 8);
    (u64::from(is_search) * SEARCH_VERSION) | (u64::from(uses_zones) * zones)
}

fn is_known(candidate: u64) -> bool {
    [0, version(true, false), version(false, true), version(true, true)]
        .contains(&(candidate & !RULES_VERSION))
}

/// The version of the result of one read.
#[derive(Clone)]
pub(super) struct ResultVersion {
    /// That of the request's token, or zero if this release does not know it; `None` without a token.
    resumed: Option<u64>,
    /// Set when the read starts.
    current: Arc<AtomicU64>,
}

impl ResultVersion {
    /// For a read whose hash is `request`, and whose token, if any, has the hash `token`.
    pub(super) fn new(request: u64, token: Option<u64>) -> ResultVersion {
        let resumed = token.map(|token| Some(token ^ request).filter(|it| is_known(*it)).unwrap_or(0));
        ResultVersion { resumed, current: Arc::default() }
    }

    pub(super) fn resumes_versioned(&self) -> bool {
        self.resumed.is_some_and(|version| version != 0)
    }

    pub(super) fn is_versioned(&self) -> bool {
        self.current.load(Relaxed) != 0
    }

    /// Records the [`version`] of the prepared read, and rejects a token that disagrees.
    pub(super) fn start(&self, version: u64) -> Result<()> {
        self.current.store(version, Relaxed);
        if self.resumed.is_none_or(|resumed| resumed == version) {
            return Ok(());
        }
        let message = if (version ^ self.resumed.unwrap_or(0)) == RULES_VERSION {
            "the resume token is from a release with other rules for this query"
        } else if version > SEARCH_VERSION | RULES_VERSION {
            "the resume token is from a release with other time zone data or search ranking"
        } else {
            "the resume token is from a release that ranks searches differently"
        };
        Err(Error::new(Code::CursorMismatch, message).hint("send this request without a token"))
    }

    /// The hash for the tokens of the read whose own hash is `request`.
    pub(super) fn token_hash(&self, request: u64) -> u64 {
        request ^ self.current.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_resumes_only_a_result_of_the_same_version() {
        const REQUEST: u64 = 0x1234;
        for version in [
            version(false, false),
            version(true, false),
            version(false, true),
            version(true, true),
            RULES_VERSION,
        ] {
            let first = ResultVersion::new(REQUEST, None);
            first.start(version).unwrap();
            let token = first.token_hash(REQUEST);
            assert_eq!(token != REQUEST, version != 0);
            assert!(ResultVersion::new(REQUEST, Some(token)).start(version).is_ok());
            for other in [REQUEST, token ^ (1 << 8)] {
                assert_eq!(ResultVersion::new(REQUEST, Some(other)).start(version).is_err(), version != 0);
            }
        }
        assert_eq!(version(true, false), 2, "released tokens of searches have this version");
    }
}
