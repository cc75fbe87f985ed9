//! Datomic's pairs of access key and secret, which a peer server is configured with.

use std::collections::HashMap;
use std::sync::Arc;

use annals_edn::Error;
use subtle::ConstantTimeEq;

use super::rejected;
use crate::auth::principal::{ADMIN_PAIR, Fingerprint, Principal, Source};

/// What a signature is verified against if its key is unknown, so that this takes as long as for a known key.
const NO_SECRET: &str = "no secret";

#[derive(Default)]
pub(super) struct Pairs {
    /// By the hash of `KEY:SECRET` and of `KEY,SECRET`. The time of a lookup depends only on that hash.
    by_digest: HashMap<Fingerprint, Pair>,
    /// The digests of each key's pairs. A key has several while its secret is rotated.
    by_key: HashMap<String, Vec<Fingerprint>>,
}

struct Pair {
    /// As given, because Datomic's request signatures are computed from it.
    secret: String,
    principal: Arc<Principal>,
}

impl Pairs {
    pub(super) fn new(
        writers: Vec<(String, String)>,
        admins: Vec<(String, String)>,
        databases: Option<&[String]>,
    ) -> Self {
        let writers = writers.into_iter().map(|pair| ("pair", pair));
        let given = writers.chain(admins.into_iter().map(|pair| (ADMIN_PAIR, pair)));
        let mut pairs = Self::default();
        for (kind, (key, secret)) in given {
            let digests = [':', ','].map(|separator| digest(&format!("{key}{separator}{secret}")));
            let id = format!("{kind}:{key}");
            let principal = Arc::new(Principal::of_pair(&id, Some(digests[0]), databases));
            pairs.by_key.entry(key).or_default().push(digests[0]);
            pairs.by_digest.extend(
                digests.map(|digest| (digest, Pair { secret: secret.clone(), principal: principal.clone() })),
            );
        }
        pairs
    }

    pub(super) fn authenticate(&self, bearer: &str) -> Result<Arc<Principal>, Error> {
        let has_secret = |pair: &&Pair| {
            let given = &bearer.as_bytes()[bearer.len().saturating_sub(pair.secret.len())..];
            bool::from(given.ct_eq(pair.secret.as_bytes()))
        };
        let pair = self.by_digest.get(&digest(bearer)).filter(has_secret);
        pair.map(|pair| pair.principal.clone()).ok_or_else(invalid)
    }

    pub(super) fn has_key(&self, key: &str) -> bool {
        self.by_key.contains_key(key)
    }

    /// An unknown key and a wrong signature have the same error.
    pub(super) fn authenticate_signature(
        &self,
        key: &str,
        verify: impl Fn(&str) -> bool,
    ) -> Result<Arc<Principal>, Error> {
        let Some(digests) = self.by_key.get(key) else {
            std::hint::black_box(verify(NO_SECRET));
            return Err(invalid());
        };
        let mut pairs = digests.iter().filter_map(|digest| self.by_digest.get(digest));
        pairs.find(|pair| verify(&pair.secret)).map(|pair| pair.principal.clone()).ok_or_else(invalid)
    }

    /// The current principal of a pair that has authenticated.
    pub(super) fn find(&self, digest: Fingerprint) -> Result<Arc<Principal>, Error> {
        self.by_digest.get(&digest).map(|pair| pair.principal.clone()).ok_or_else(invalid)
    }
}

fn digest(bearer: &str) -> Fingerprint {
    Fingerprint::of(Source::Bearer, bearer.as_bytes())
}

fn invalid() -> Error {
    rejected("invalid", "the key pair is not valid")
        .hint("use a key and secret from the peer server's -a flags or its file of pairs")
}
