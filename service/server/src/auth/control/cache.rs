//! A cache of principals by the fingerprint of their credential, so that a JWT is verified, a forwarded caller decoded,
//! and their grants looked up only once. It is set-associative with random replacement, and takes no lock.

use std::sync::atomic::AtomicIsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;

use crate::auth::claims;
use crate::auth::principal::{Fingerprint, Principal};

const SETS: usize = 1 << 12;
const WAYS: usize = 8;
/// The entries get the memory limit divided by this, up to a maximum.
const SHARE: u64 = 64;
const MAX_BYTES: isize = 64 << 20;
/// The estimated size of a principal without claims and grants.
const PRINCIPAL_BYTES: usize = 1 << 10;
/// The estimated size of a claim value, or of a database in a grant, apart from its text.
const ITEM_BYTES: usize = 96;

/// The maximum estimated size of all entries of a cache.
static CAPACITY_BYTES: AtomicIsize = AtomicIsize::new(MAX_BYTES);

type Slot = ArcSwapOption<Entry>;

#[derive(Default)]
pub(super) struct Cache {
    /// Allocated by the first insertion.
    slots: OnceLock<Box<[Slot]>>,
    bytes: AtomicIsize,
}

struct Entry {
    fingerprint: Fingerprint,
    principal: Arc<Principal>,
    bytes: isize,
}

/// Derives the capacity from the memory limit of the process.
pub(crate) fn limit_principal_cache(limit_bytes: u64) {
    CAPACITY_BYTES.store(isize::try_from(limit_bytes / SHARE).unwrap_or(MAX_BYTES).min(MAX_BYTES), Relaxed);
}

impl Cache {
    pub(super) fn get(&self, fingerprint: Fingerprint) -> Option<Arc<Principal>> {
        set(self.slots.get()?, fingerprint).iter().find_map(|slot| {
            let entry = slot.load();
            entry
                .as_deref()
                .filter(|entry| entry.fingerprint == fingerprint)
                .map(|entry| entry.principal.clone())
        })
    }

    /// Adds or replaces `principal`, if it has a fingerprint.
    pub(super) fn insert(&self, principal: &Arc<Principal>) {
        let Some(fingerprint) = principal.fingerprint else { return };
        let slots = self.slots.get_or_init(|| (0..SETS * WAYS).map(|_| Slot::empty()).collect());
        let ways = set(slots, fingerprint);
        let holding = |wanted: Option<Fingerprint>| {
            ways.iter().find(|slot| slot.load().as_deref().map(|entry| entry.fingerprint) == wanted)
        };
        let slot = holding(Some(fingerprint)).or_else(|| holding(None));
        let entry = Entry { fingerprint, principal: principal.clone(), bytes: size(principal) };
        self.replace(slot.unwrap_or_else(|| &ways[fastrand::usize(..WAYS)]), Some(entry));
        let (earlier, later) = slots.split_at(fastrand::usize(..slots.len()));
        let capacity = CAPACITY_BYTES.load(Relaxed);
        let evicted = later.iter().chain(earlier).take_while(|_| self.bytes.load(Relaxed) > capacity);
        evicted.filter(|slot| slot.load().is_some()).for_each(|slot| self.replace(slot, None));
    }

    pub(super) fn clear(&self) {
        self.slots.get().into_iter().flat_map(|slots| slots.iter()).for_each(|slot| self.replace(slot, None));
    }

    fn replace(&self, slot: &Slot, entry: Option<Entry>) {
        let added = entry.as_ref().map_or(0, |entry| entry.bytes);
        let removed = slot.swap(entry.map(Arc::new)).map_or(0, |entry| entry.bytes);
        self.bytes.fetch_add(added - removed, Relaxed);
    }
}

fn set(slots: &[Slot], fingerprint: Fingerprint) -> &[Slot] {
    let [low, high, ..] = *fingerprint.0.as_bytes();
    &slots[usize::from(u16::from_le_bytes([low, high])) % SETS * WAYS..][..WAYS]
}

fn size(principal: &Principal) -> isize {
    let values = principal.claims().iter().flat_map(|(_, claim)| claims::values(claim));
    let claims = values.map(|value| ITEM_BYTES + value.to_string().len());
    let grants = principal.rights.grants.iter().map(|grant| ITEM_BYTES * (1 + grant.record.databases.len()));
    (PRINCIPAL_BYTES + claims.chain(grants).sum::<usize>()).cast_signed()
}

#[cfg(test)]
mod tests {
    use annals_edn::Edn;

    use super::*;
    use crate::auth::principal::{Credential, Source};

    #[test]
    fn large_principals_are_evicted_to_stay_within_the_limit() {
        limit_principal_cache(1 << 30);
        let cache = Cache::default();
        let mut principal =
            Principal::with_id("jwt:ann", Credential::None, [("n".into(), Edn::long(1))].into());
        let databases: Vec<String> = (0..10_000).map(|number| format!("db-{number}")).collect();
        principal.rights = Principal::of_pair("pair:a", None, Some(&databases)).rights;
        let fingerprints = (0..200_u8).map(|number| Fingerprint::of(Source::Bearer, &[number]));
        for fingerprint in fingerprints.clone() {
            principal.fingerprint = Some(fingerprint);
            cache.insert(&Arc::new(principal.clone()));
        }
        let kept = fingerprints.filter(|fingerprint| cache.get(*fingerprint).is_some()).count();
        assert_eq!(kept.cast_signed(), (16 << 20) / size(&principal));
        cache.clear();
        assert_eq!(cache.bytes.load(Relaxed), 0);
    }
}
