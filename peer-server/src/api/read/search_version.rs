//! Keeps a search from being resumed by a release with other words or scores, where its rows have other positions.
//!
//! The tokens of a search have a different request hash, which earlier releases reject. Whether a query searches is known
//! only once it is prepared, because a stored function can do so.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::{Code, Error};

use crate::Result;

/// Changes whenever the words or the scores of searches do.
const VERSION: u64 = 2;

/// Whether one read is a search.
#[derive(Clone)]
pub(super) struct SearchVersion {
    /// Whether the request's token is that of a search; `None` without a token.
    resumed: Option<bool>,
    /// Set when the read starts.
    is_search: Arc<AtomicBool>,
}

impl SearchVersion {
    /// For a read whose hash is `request`, and whose token, if any, has the hash `token`.
    pub(super) fn new(request: u64, token: Option<u64>) -> SearchVersion {
        SearchVersion { resumed: token.map(|token| token == request ^ VERSION), is_search: Arc::default() }
    }

    pub(super) fn resumes_search(&self) -> bool {
        self.resumed == Some(true)
    }

    pub(super) fn is_search(&self) -> bool {
        self.is_search.load(Relaxed)
    }

    /// Records whether the prepared read is a search, and rejects a token that disagrees.
    pub(super) fn start(&self, is_search: bool) -> Result<()> {
        self.is_search.store(is_search, Relaxed);
        if self.resumed.is_none_or(|resumed| resumed == is_search) {
            return Ok(());
        }
        Err(Error::new(
            Code::CursorMismatch,
            "the resume token is from a release that ranks searches differently",
        )
        .hint("send this request without a token"))
    }

    /// The hash for the tokens of the read whose own hash is `request`.
    pub(super) fn token_hash(&self, request: u64) -> u64 {
        if self.is_search() { request ^ VERSION } else { request }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tokens_of_a_search_differ_from_those_of_earlier_releases() {
        const REQUEST: u64 = 0x1234;
        for is_search in [false, true] {
            let first = SearchVersion::new(REQUEST, None);
            first.start(is_search).unwrap();
            let token = first.token_hash(REQUEST);
            assert_eq!(token != REQUEST, is_search);
            assert!(SearchVersion::new(REQUEST, Some(token)).start(is_search).is_ok());
            assert_eq!(SearchVersion::new(REQUEST, Some(REQUEST)).start(is_search).is_err(), is_search);
        }
    }
}
