//! The limits of each principal: the `[quotas]` table, and the `[[principals]]` that override it.

use std::collections::HashMap;
use std::num::NonZeroUsize;

use annals_edn::{Code, Error};
use annals_peer::store::config::bytes;
use serde::{Deserialize, Deserializer};

use crate::Result;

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
}

impl Default for Quota {
    fn default() -> Quota {
        let concurrency = NonZeroUsize::new(256).expect("it is not zero");
        Quota { concurrency, queue: 4096, memory: usize::MAX, timeout_ms: 3_600_000, result_bytes: u64::MAX }
    }
}

/// The limits in which one principal differs from the default [`Quota`].
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrincipalQuota {
    /// The client name in its certificate.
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
}

fn some_bytes<'de, D: Deserializer<'de>, T: TryFrom<u64>>(reader: D) -> Result<Option<T>, D::Error> {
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
            };
            if named.insert(one.name.clone(), quota).is_some() {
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
        self.named.get(name).copied().unwrap_or(self.default)
    }
}
