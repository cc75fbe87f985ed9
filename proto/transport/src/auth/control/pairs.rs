//! Datomic's pairs of access key and secret, which a peer server is configured with.

use std::collections::HashMap;
use std::sync::Arc;

use annals_edn::Error;
use subtle::ConstantTimeEq;

use super::rejected;
use crate::auth::principal::{Fingerprint, Principal, Source};

/// The pairs, by the hash of `KEY:SECRET` and of `KEY,SECRET`. The time of a lookup depends only on that hash.
#[derive(Default)]
pub(super) struct Pairs(HashMap<Fingerprint, Pair>);

struct Pair {
    /// As given, because Datomic's request signatures are computed from it.
    secret: String,
    principal: Arc<Principal>,
}

impl Pairs {
    pub(super) fn new(given: Vec<(String, String)>, databases: Option<&[String]>) -> Self {
        let mut pairs = HashMap::new();
        for (key, secret) in given {
            let digests = [':', ','].map(|separator| digest(&format!("{key}{separator}{secret}")));
            let principal = Arc::new(Principal::of_pair(&format!("pair:{key}"), Some(digests[0]), databases));
            pairs.extend(
                digests.map(|digest| (digest, Pair { secret: secret.clone(), principal: principal.clone() })),
            );
        }
        Self(pairs)
    }

    pub(super) fn authenticate(&self, bearer: &str) -> Result<Arc<Principal>, Error> {
        let has_secret = |pair: &&Pair| {
            let given = &bearer.as_bytes()[bearer.len().saturating_sub(pair.secret.len())..];
            bool::from(given.ct_eq(pair.secret.as_bytes()))
        };
        self.0.get(&digest(bearer)).filter(has_secret).map(|pair| pair.principal.clone()).ok_or_else(invalid)
    }

    /// The current principal of a pair that has authenticated.
    pub(super) fn find(&self, digest: Fingerprint) -> Result<Arc<Principal>, Error> {
        self.0.get(&digest).map(|pair| pair.principal.clone()).ok_or_else(invalid)
    }
}

fn digest(bearer: &str) -> Fingerprint {
    Fingerprint::of(Source::Bearer, bearer.as_bytes())
}

fn invalid() -> Error {
    rejected("invalid", "the key pair is not valid")
        .hint("use a key and secret from the peer server's -a flags or its file of pairs")
}
