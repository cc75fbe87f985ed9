//! The limits of each principal: the `[quotas]` table, and the `[[principals]]` that override it.

use std::collections::HashMap;
use std::num::NonZeroUsize;

use annals_edn::{Code, Error};
use annals_peer::store::config::bytes;
use annals_server::auth::any_subject;
use serde::{Deserialize, Deserializer};

use crate::Result;

/// The name of callers without a credential.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// The limits on one principal's reads at one peer server.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct Quota {
    /// The number of reads that run at once.
    pub concurrency: NonZeroUsize,
    /// The number of reads that wait to run.
    pub queue: usize,
    /// The bytes that its reads hold together.
    #[serde(deserialize_with = "bytes")]
    pub memory: usize,
    /// The duration of one read.
    pub timeout_ms: u64,
    /// The encoded size of one streamed result.
    #[serde(deserialize_with = "bytes")]
    pub result_bytes: u64,
    /// The number of its subscriptions.
    pub subscriptions: usize,
    /// The bytes that its subscriptions hold together. `usize::MAX` stands for half of `live.memory`.
    #[serde(deserialize_with = "bytes")]
    pub subscription_memory: usize,
}

impl Default for Quota {
    fn default() -> Quota {
        let concurrency = NonZeroUsize::new(256).expect("it is not zero");
        Quota {
            concurrency,
            queue: 4096,
            memory: usize::MAX,
            timeout_ms: 3_600_000,
            result_bytes: u64::MAX,
            subscriptions: 16_384,
            subscription_memory: usize::MAX,
        }
    }
}

/// The limits in which one principal differs from the default [`Quota`].
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrincipalQuota {
    /// The client name in its certificate, or a principal such as `key:NAME`. `jwt:*` and `jwt/ISSUER:*` stand for
    /// each subject of one issuer.
    pub name: String,
    /// See [`Quota::concurrency`].
    pub concurrency: Option<NonZeroUsize>,
    /// See [`Quota::queue`].
    pub queue: Option<usize>,
    /// See [`Quota::memory`].
    #[serde(default, deserialize_with = "some_bytes")]
    pub memory: Option<usize>,
    /// See [`Quota::timeout_ms`].
    pub timeout_ms: Option<u64>,
    /// See [`Quota::result_bytes`].
    #[serde(default, deserialize_with = "some_bytes")]
    pub result_bytes: Option<u64>,
    /// See [`Quota::subscriptions`].
    pub subscriptions: Option<usize>,
    /// See [`Quota::subscription_memory`].
    #[serde(default, deserialize_with = "some_bytes")]
    pub subscription_memory: Option<usize>,
}

pub(super) fn some_bytes<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
    reader: D,
) -> Result<Option<T>, D::Error> {
    bytes(reader).map(Some)
}

/// The quota of every principal.
#[derive(Clone, Debug, Default)]
pub struct Quotas {
    default: Quota,
    named: HashMap<String, Quota>,
}

impl From<Quota> for Quotas {
    fn from(default: Quota) -> Quotas {
        Quotas { default, named: HashMap::new() }
    }
}

impl Quotas {
    /// Applies each of `principals` to `default`.
    ///
    /// # Errors
    /// `CONFIG` if a name occurs twice.
    pub fn new(default: Quota, principals: &[PrincipalQuota]) -> Result<Quotas> {
        let mut named = HashMap::new();
        for one in principals {
            let quota = Quota {
                concurrency: one.concurrency.unwrap_or(default.concurrency),
                queue: one.queue.unwrap_or(default.queue),
                memory: one.memory.unwrap_or(default.memory),
                timeout_ms: one.timeout_ms.unwrap_or(default.timeout_ms),
                result_bytes: one.result_bytes.unwrap_or(default.result_bytes),
                subscriptions: one.subscriptions.unwrap_or(default.subscriptions),
                subscription_memory: one.subscription_memory.unwrap_or(default.subscription_memory),
            };
            let name = one.name.strip_prefix("cert:").filter(|name| *name != ANONYMOUS).unwrap_or(&one.name);
            if named.insert(name.to_owned(), quota).is_some() {
                return Err(Error::new(Code::Config, format!("principal {:?} is listed twice", one.name))
                    .with("field", "principals")
                    .hint("merge its entries"));
            }
        }
        Ok(Quotas { default, named })
    }

    /// The quota of the principal with this name.
    #[must_use]
    pub fn of(&self, name: &str) -> Quota {
        let general = || match name.strip_prefix("cert:") {
            Some(name) => self.named.get(name),
            None => self.named.get(&any_subject(name)?),
        };
        self.named.get(name).or_else(general).copied().unwrap_or(self.default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_principal_has_its_own_names() {
        let entry = |(name, queue): (&str, usize)| PrincipalQuota {
            name: name.to_owned(),
            queue: Some(queue),
            ..PrincipalQuota::default()
        };
        let entries =
            [("app", 1), ("key:app", 2), ("cert:batch", 3), ("jwt:*", 4), ("jwt:ann", 5)].map(entry);
        let quotas = Quotas::new(Quota { queue: 0, ..Quota::default() }, &entries).unwrap();
        let names = ["app", "key:app", "batch", "jwt:bob", "jwt:ann", "pair:app", "key:batch"];
        assert_eq!(names.map(|name| quotas.of(name).queue), [1, 2, 3, 4, 5, 0, 0]);
        assert_eq!(["jwt/staff:ann", "jwt/staff:bob"].map(|name| quotas.of(name).queue), [0, 0]);
        let quotas =
            Quotas::new(Quota { queue: 0, ..Quota::default() }, &[entry(("jwt/staff:*", 6))]).unwrap();
        assert_eq!(["jwt/staff:ann", "jwt:ann"].map(|name| quotas.of(name).queue), [6, 0]);
        assert!(Quotas::new(Quota::default(), &[("app", 1), ("cert:app", 2)].map(entry)).is_err());
    }
}
