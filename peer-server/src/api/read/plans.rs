//! A cache of prepared queries and pull patterns, keyed by their text, so that a repeated one is not parsed and validated again.
//!
//! Prepared queries hold no facts, so all callers share them. The cache is bounded in bytes. An entry gains queries and
//! plans while it is used, so it is weighed again after each use.

use std::hash::{BuildHasher, RandomState};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::Dialect;
use annals_edn::read_one;
use annals_peer::query::policy::Policies;
use annals_peer::query::{Pattern, Resources};
use annals_results::queries::PreparedQueries;
use annals_server::process::memory::limit;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;

use crate::Result;

/// The cache gets the memory limit divided by this, up to a maximum.
const SHARE: u64 = 32;
const MAX_BYTES: u64 = 256 << 20;
/// The size of an entry without its queries.
const ENTRY_BYTES: usize = 512;
/// An entry of this size causes its evictions at once. The cache otherwise defers them for dozens of insertions.
const LARGE_BYTES: usize = 64 << 10;
/// Pull patterns get the capacity for queries divided by this, and their estimated size is this multiple of their text.
const PATTERN_SHARE: u64 = 16;
const PATTERN_BYTES_PER_BYTE: usize = 128;
/// A longer pattern is not cached.
const MAX_PATTERN_BYTES: usize = 4 << 10;

/// A bounded cache of prepared queries.
pub struct Plans {
    /// The key is a hash of the text, because the cache keeps the keys of hundreds of evicted entries.
    by_text: Cache<u64, Arc<Entry>>,
    hasher: RandomState,
    patterns: Cache<String, Arc<Pattern>>,
    /// The compiled predicates of policies.
    pub(crate) policies: Policies,
    /// The threads and spill space that the queries share.
    pub(crate) resources: Option<Arc<Resources>>,
}

struct Entry {
    key: u64,
    text: Arc<str>,
    cell: Arc<PreparedQueries>,
    /// The size of `cell` when it was last weighed.
    bytes: AtomicUsize,
}

/// The prepared queries of one text, in use. Dropping this weighs them again.
pub(crate) struct CachedQueries {
    plans: Arc<Plans>,
    entry: Arc<Entry>,
}

impl Default for Plans {
    fn default() -> Plans {
        Plans::with_capacity((limit() / SHARE).min(MAX_BYTES))
    }
}

impl Plans {
    /// Creates a cache for queries that share `resources`.
    #[must_use]
    pub fn using(resources: Resources) -> Plans {
        Plans { resources: Some(Arc::new(resources)), ..Plans::default() }
    }

    fn with_capacity(bytes: u64) -> Plans {
        let weigh = |_: &u64, entry: &Arc<Entry>| {
            u32::try_from(ENTRY_BYTES + entry.text.len() + entry.bytes.load(Relaxed)).unwrap_or(u32::MAX)
        };
        let builder = Cache::builder().max_capacity(bytes).weigher(weigh);
        let by_text = builder.eviction_policy(EvictionPolicy::lru()).build();
        let weigh = |text: &String, _: &_| (ENTRY_BYTES + text.len() * PATTERN_BYTES_PER_BYTE) as u32;
        let builder = Cache::builder().max_capacity(bytes / PATTERN_SHARE).weigher(weigh);
        let patterns = builder.eviction_policy(EvictionPolicy::lru()).build();
        Plans {
            by_text,
            hasher: RandomState::new(),
            patterns,
            policies: Policies::default(),
            resources: None,
        }
    }

    /// The prepared queries for `text`, one for each shape of arguments. What is added to them counts towards the
    /// capacity from the next use of `text`.
    #[must_use]
    pub fn of(&self, text: &str) -> Arc<PreparedQueries> {
        let entry = self.entry(text);
        self.weigh(&entry);
        entry.cell.clone()
    }

    /// Like [`Plans::of`], but what is added counts as soon as the result is dropped.
    pub(crate) fn cached(self: &Arc<Self>, text: &str) -> CachedQueries {
        CachedQueries { plans: self.clone(), entry: self.entry(text) }
    }

    /// [`parse_pattern`], unless its result is cached.
    pub(crate) fn pattern(&self, text: &str, dialect: Dialect) -> Result<Arc<Pattern>> {
        let native = self.native_pattern(text)?;
        Ok(match dialect {
            Dialect::Native => native,
            Dialect::Compatible => Arc::new(Arc::unwrap_or_clone(native).with_dialect(dialect)),
        })
    }

    fn native_pattern(&self, text: &str) -> Result<Arc<Pattern>> {
        if let Some(known) = self.patterns.get(text) {
            return Ok(known);
        }
        let parsed = parse_pattern(text)?;
        if text.len() <= MAX_PATTERN_BYTES {
            self.patterns.insert(text.to_owned(), parsed.clone());
            self.patterns.run_pending_tasks();
        }
        Ok(parsed)
    }

    fn entry(&self, text: &str) -> Arc<Entry> {
        let key = self.hasher.hash_one(text);
        let new = || Arc::new(Entry { key, text: text.into(), cell: Arc::default(), bytes: 0.into() });
        let entry = self.by_text.get(&key).unwrap_or_else(|| self.by_text.get_with(key, new));
        if *entry.text == *text { entry } else { new() }
    }

    /// The cache asks for the weight of an entry only when it is inserted.
    fn weigh(&self, entry: &Arc<Entry>) {
        let (bytes, before) = (entry.cell.bytes(), entry.bytes.load(Relaxed));
        // The size varies slightly with the arguments of the latest run.
        if bytes.abs_diff(before) <= before / 16 {
            return;
        }
        entry.bytes.store(bytes, Relaxed);
        self.by_text.insert(entry.key, entry.clone());
        if bytes >= LARGE_BYTES {
            self.by_text.run_pending_tasks();
        }
    }
}

/// Parses a pull pattern.
pub(crate) fn parse_pattern(text: &str) -> Result<Arc<Pattern>> {
    Pattern::parse(&read_one(text)?).map(Arc::new)
}

impl CachedQueries {
    /// The queries, which stay alive after an eviction for as long as they are referenced.
    pub(crate) fn shared(&self) -> Arc<PreparedQueries> {
        self.entry.cell.clone()
    }
}

impl Deref for CachedQueries {
    type Target = PreparedQueries;

    fn deref(&self) -> &PreparedQueries {
        &self.entry.cell
    }
}

impl Drop for CachedQueries {
    fn drop(&mut self) {
        self.plans.weigh(&self.entry);
    }
}

#[cfg(test)]
mod tests {
    use annals_peer::query::Argument;
    use annals_results::queries::prepare;

    use super::*;

    #[test]
    fn only_short_patterns_are_parsed_once() {
        let plans = Plans::with_capacity(64 << 20);
        let is_cached = |text: &str| {
            Arc::ptr_eq(&plans.native_pattern(text).unwrap(), &plans.native_pattern(text).unwrap())
        };
        assert!(is_cached("[:a/b {:a/c [*]}]"));
        assert!(!is_cached(&format!("[:a/{}]", "b".repeat(MAX_PATTERN_BYTES))));
        assert!(plans.native_pattern("[:a/b").is_err());
        for number in 0..50 {
            plans.native_pattern(&format!("[:a{number}/{}]", "b".repeat(4000))).unwrap();
        }
        assert!((1..=8).contains(&plans.patterns.iter().count()));
    }

    #[test]
    fn large_queries_evict_each_other_but_not_one_in_use() {
        let plans = Arc::new(Plans::with_capacity(1 << 20));
        let is_cached = |constant: &str| {
            let text = format!("[:find ?x :in ?y :where [(ground \"{constant}\") ?x]]");
            let mut arguments = [Argument::Form(annals_edn::Edn::long(1))];
            prepare(&text, Dialect::Native, &plans.cached(&text), None, &mut arguments).unwrap().1
        };
        let large = |number: usize| format!("{number}{}", "x".repeat(50_000));
        assert!(!is_cached("frequent"));
        for number in 0..30 {
            assert!(!is_cached(&large(number)) && is_cached("frequent"), "{number}");
        }
        assert!(is_cached(&large(29)) && !is_cached(&large(0)));
        assert!((1 << 19..=1 << 20).contains(&plans.by_text.weighted_size()));
    }

    #[test]
    fn the_texts_of_evicted_queries_are_freed() {
        let plans = Arc::new(Plans::with_capacity(1 << 20));
        let use_once = |number: usize| {
            let text = format!("[:find ?x :in ?y :where [(ground \"{number}{}\") ?x]]", "x".repeat(100_000));
            let cached = plans.cached(&text);
            prepare(&text, Dialect::Native, &cached, None, &mut [Argument::Form(annals_edn::Edn::long(1))])
                .unwrap();
            Arc::downgrade(&cached.entry.text)
        };
        let texts = Vec::from_iter((0..400).map(use_once));
        let alive = |_| {
            // The cache defers dropping values while another thread is in any cache.
            plans.by_text.run_pending_tasks();
            std::thread::yield_now();
            texts.iter().filter(|text| text.strong_count() > 0).count()
        };
        assert!((0..10_000).map(alive).any(|count| count < 40));
    }
}
