//! Finds the ways in which a change of the grants, or a copy of a database, would lift a policy.
//!
//! A principal has the rights of all its grants, so a grant without a policy overrides one with a policy wherever both
//! apply. The checks are conservative: a claim can be a list, so no conditions prove that two grants have different
//! callers. They compare only grants that can have a principal in common.

mod errors;

use std::collections::{BTreeMap, HashMap};

use annals_edn::Error;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::{AccessRole, Grant, NameHistory};

use super::issuer::any_subject;

/// The first cluster version whose rules record restricted certificates, deletions and copies.
pub const RESTRICTIONS_VERSION: u32 = 6;
/// In a [`NameHistory`], it stands for databases whose names are unknown.
pub const ANY_DATABASE: &str = "*";
/// The maximum number of grants that a hint names.
pub const MAX_HINTED_GRANTS: usize = 10;

/// One grant gives access that the policy or the conditions of another withhold. For a replacement, both have the same
/// name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lift<'a> {
    /// The grant that gives the access.
    pub wider: &'a Grant,
    /// The grant that withholds it.
    pub restricted: &'a Grant,
    /// The copy of a database of `restricted` in which `wider` gives it, unless they share a database.
    pub copy: Option<&'a str>,
}

/// The grants of a cluster before and after some changes.
pub struct Transition<'a> {
    before: BTreeMap<&'a str, &'a Grant>,
    after: BTreeMap<&'a str, &'a Grant>,
    /// The histories of the copies, by name.
    copies: BTreeMap<&'a str, Vec<&'a NameHistory>>,
}

/// The data of a new copy.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The database that is copied, if it still exists.
    pub existing: Option<&'a str>,
    /// That database and those that it was copied from. They may include [`ANY_DATABASE`].
    pub sources: &'a [String],
}

/// Grants by the principals that they can apply to.
#[derive(Default)]
struct ByPrincipal<'a> {
    /// By their own principal, which may be a wildcard.
    own: HashMap<&'a str, Vec<&'a Grant>>,
    /// The grants of single JWT subjects, by the wildcard of their issuer.
    subjects: HashMap<String, Vec<&'a Grant>>,
}

impl<'a> Transition<'a> {
    /// Applies `changes` to `grants`. The grants of a revoked key count as remaining. O(n log n).
    pub fn new(
        grants: impl IntoIterator<Item = &'a Grant>,
        changes: impl IntoIterator<Item = &'a Change>,
    ) -> Self {
        let before: BTreeMap<_, _> = grants.into_iter().map(|grant| (grant.name.as_str(), grant)).collect();
        let (mut after, mut has_revoked) = (before.clone(), false);
        let mut histories = Vec::new();
        for change in changes {
            match change {
                // It fails if the name is in use, unless the revocation of a key has freed the name.
                Change::CreateGrant(grant) if !has_revoked => _ = after.entry(&grant.name).or_insert(grant),
                Change::CreateGrant(grant) | Change::ReplaceGrant(grant) => {
                    _ = after.insert(&grant.name, grant)
                }
                Change::RevokeKey(_) => has_revoked = true,
                Change::RemoveGrant(name) => _ = after.remove(name.as_str()),
                Change::MergeNameHistory(history) => histories.push(history),
                _ => {}
            }
        }
        Self { before, after, copies: BTreeMap::new() }.with_copies(histories)
    }

    /// Lets the policies of a database also protect its copies among `histories`.
    #[must_use]
    pub fn with_copies(mut self, histories: impl IntoIterator<Item = &'a NameHistory>) -> Self {
        for history in histories {
            if !history.sources.is_empty() {
                self.copies.entry(&history.name).or_default().push(history);
            }
        }
        self
    }

    /// Checks that the changes lift only the policies of the grants in `lift`, in a cluster of `cluster_version`.
    ///
    /// # Errors
    /// `ACCESS_WIDENED` if they lift another one, or release a certificate and that cannot be recorded.
    pub fn check(&self, lift: &[String], cluster_version: u32) -> Result<(), Error> {
        let mut lifts = self.lifts();
        lifts.retain(|found| !lift.contains(&found.restricted.name));
        if let Some(first) = lifts.first() {
            return Err(errors::lifted(first, &lifts));
        }
        if cluster_version < RESTRICTIONS_VERSION
            && let Some(released) = self.released_certificates().first()
        {
            return Err(errors::cannot_restrict(&released.principal));
        }
        Ok(())
    }

    /// The policies and conditions that the changes lift, and the new policies that an existing grant overrides. Each
    /// restricted grant is reported once, in the order of the names.
    #[must_use]
    pub fn lifts(&self) -> Vec<Lift<'a>> {
        let (added, removed) = (difference(&self.after, &self.before), difference(&self.before, &self.after));
        let (all, new) = (ByPrincipal::new(self.after.values().copied()), ByPrincipal::new(added.clone()));
        let mut lifts = BTreeMap::new();
        for (restricted, candidates) in [(self.before.values().copied().collect(), &new), (added, &all)] {
            for restricted in restricted.into_iter().filter(|grant| grant.policy.is_some()) {
                if let Some(lift) = candidates.sharing(restricted).find_map(|it| self.lift(it, restricted)) {
                    lifts.insert(&restricted.name, lift);
                }
            }
        }
        for restricted in removed {
            let Some(wider) = self.after.get(restricted.name.as_str()) else { continue };
            if drops_condition(wider, restricted) {
                lifts.entry(&restricted.name).or_insert(Lift { wider, restricted, copy: None });
            }
        }
        lifts.into_values().collect()
    }

    /// How `wider` overrides `restricted`, in one of its databases or in a copy of one.
    fn lift(&self, wider: &'a Grant, restricted: &'a Grant) -> Option<Lift<'a>> {
        if !is_less_restricted(wider, restricted) {
            return None;
        }
        if patterns(wider).any(|a| patterns(restricted).any(|b| includes(a, b) || includes(b, a))) {
            return Some(Lift { wider, restricted, copy: None });
        }
        let is_protected = |copy: &&NameHistory| {
            // A grant that remembers a deleted copy applies again when that is restored, without another review.
            let is_remembered = || wider.deleted_databases.iter().any(|former| former.name == copy.name);
            let has_policy = |source: &String| source == ANY_DATABASE || covers(restricted, source);
            (copy.deleted_ms == 0 || is_remembered()) && copy.sources.iter().any(has_policy)
        };
        let mut copies = patterns(wider).flat_map(|pattern| {
            let following = self.copies.range(pattern.trim_end_matches('*')..);
            following.take_while(move |(name, _)| includes(pattern, name))
        });
        let (copy, _) = copies.find(|(_, histories)| histories.iter().any(is_protected))?;
        Some(Lift { wider, restricted, copy: Some(*copy) })
    }

    /// The grants with a policy for a certificate that the changes remove, or replace with one that leaves some of their
    /// databases without a policy for it.
    #[must_use]
    pub fn released_certificates(&self) -> Vec<&'a Grant> {
        let policies = ByPrincipal::new(self.after.values().copied().filter(|grant| grant.policy.is_some()));
        let is_released = |old: &&Grant| {
            let remains = |pattern| policies.sharing(old).any(|other| covers(other, pattern));
            old.policy.is_some() && old.principal.starts_with("cert:") && !patterns(old).all(remains)
        };
        difference(&self.before, &self.after).into_iter().filter(is_released).collect()
    }
}

impl<'a> ByPrincipal<'a> {
    fn new(grants: impl IntoIterator<Item = &'a Grant>) -> Self {
        let mut index = Self::default();
        for grant in grants {
            index.own.entry(grant.principal.as_str()).or_default().push(grant);
            if let Some(wildcard) = Self::wildcard_above(grant) {
                index.subjects.entry(wildcard).or_default().push(grant);
            }
        }
        index
    }

    /// The grants that have a principal in common with `grant`.
    fn sharing(&self, grant: &Grant) -> impl Iterator<Item = &'a Grant> {
        let principal = grant.principal.as_str();
        let related = match Self::wildcard_above(grant) {
            Some(wildcard) => self.own.get(wildcard.as_str()),
            None => self.subjects.get(principal),
        };
        self.own.get(principal).into_iter().chain(related).flatten().copied()
    }

    fn wildcard_above(grant: &Grant) -> Option<String> {
        any_subject(&grant.principal).filter(|wildcard| *wildcard != grant.principal)
    }
}

/// A policy that may protect the data of `origin`, but would not protect its copy `target`.
#[must_use]
pub fn lifted_by_copy<'a>(grants: &[&'a Grant], origin: Origin<'_>, target: &'a str) -> Option<Lift<'a>> {
    let all = ByPrincipal::new(grants.iter().copied());
    for wider in grants.iter().copied().filter(|grant| covers(grant, target)) {
        let is_hidden = |database: &str| {
            !all.sharing(wider).any(|other| covers(other, database) && reads_as_much(other, wider))
        };
        if origin.existing.is_some_and(|source| !is_hidden(source)) {
            continue;
        }
        let hides = |restricted: &Grant, source: &str| match source {
            ANY_DATABASE => patterns(restricted).any(is_hidden),
            _ => covers(restricted, source) && is_hidden(source),
        };
        let is_lifted = |restricted: &&Grant| {
            restricted.policy.is_some() && origin.sources.iter().any(|source| hides(restricted, source))
        };
        if let Some(restricted) = all.sharing(wider).find(is_lifted) {
            return Some(Lift { wider, restricted, copy: Some(target) });
        }
    }
    None
}

/// Whether `grant` applies to `database`, or to all databases with a prefix that ends with `*`.
#[must_use]
pub fn covers(grant: &Grant, database: &str) -> bool {
    patterns(grant).any(|pattern| includes(pattern, database))
}

/// `grant` as the rules store it, where the empty list stands for the `*` of a reader or a writer. An admin with `*`
/// keeps it, because it has all databases but not the cluster.
#[must_use]
pub fn without_wildcard(mut grant: Grant) -> Grant {
    if grant.role() != AccessRole::Admin && covers(&grant, "*") {
        grant.databases.clear();
        grant.deleted_databases.clear();
    }
    grant
}

/// Reverses [`without_wildcard`], so that a request can send a stored grant.
#[must_use]
pub fn with_wildcard(mut grant: Grant) -> Grant {
    if grant.role() != AccessRole::Admin && grant.databases.is_empty() {
        grant.databases.push("*".to_owned());
    }
    grant
}

/// Whether two grants give the same principals the same rights.
#[must_use]
pub fn are_equivalent(a: &Grant, b: &Grant) -> bool {
    let is_all = |grant: &Grant| grant.role() != AccessRole::Admin && covers(grant, "*");
    a.principal == b.principal
        && a.when == b.when
        && a.role == b.role
        && a.policy == b.policy
        && (a.databases == b.databases || is_all(a) && is_all(b))
}

/// The grants of `these` that `those` lack, or have with other rights.
fn difference<'a>(these: &BTreeMap<&str, &'a Grant>, those: &BTreeMap<&str, &'a Grant>) -> Vec<&'a Grant> {
    let differs =
        |grant: &&Grant| those.get(grant.name.as_str()).is_none_or(|other| !are_equivalent(grant, other));
    these.values().copied().filter(differs).collect()
}

/// Whether `wider` has no policy, or no write policy, and `restricted` has one.
fn is_less_restricted(wider: &Grant, restricted: &Grant) -> bool {
    let is_writer = |grant: &Grant| grant.role() == AccessRole::Writer;
    match (&wider.policy, &restricted.policy) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(own), Some(other)) => {
            let limits_writes = !other.write.is_empty() && other.write != other.read;
            is_writer(wider) && is_writer(restricted) && own.write.is_empty() && limits_writes
        }
    }
}

/// A replacement is a whole grant, so a condition that it omits is gone.
fn drops_condition(new: &Grant, old: &Grant) -> bool {
    let is_kept = |name: &str| new.when.iter().any(|condition| condition.name == name);
    share_principal(new, old) && !old.when.iter().all(|condition| is_kept(&condition.name))
}

/// Whether `grant` lets every caller of `other` read the facts that `other` permits.
fn reads_as_much(grant: &Grant, other: &Grant) -> bool {
    let has_same_predicate = |read: &str| other.policy.as_ref().is_some_and(|policy| policy.read == read);
    includes(&grant.principal, &other.principal)
        && grant.when.iter().all(|condition| other.when.contains(condition))
        && grant.policy.as_ref().is_none_or(|policy| has_same_predicate(&policy.read))
}

fn share_principal(a: &Grant, b: &Grant) -> bool {
    includes(&a.principal, &b.principal) || includes(&b.principal, &a.principal)
}

fn patterns(grant: &Grant) -> impl Iterator<Item = &str> {
    grant.databases.iter().map(String::as_str).chain(grant.databases.is_empty().then_some("*"))
}

fn includes(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests;
