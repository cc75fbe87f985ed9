//! The replicated access rules and the cluster version.
//!
//! The rules are opaque here, except for their names. The leader validates a change before it proposes it, and the
//! command carries its own limits, so that a release with other checks or limits still applies it in the same way.

mod deletions;
mod histories;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

pub(crate) use annals_server::auth::widening::RESTRICTIONS_VERSION;
use annals_transport::auth::CLUSTER_VERSION;
use annals_wire::v1::access_change::Change;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::result::Refusal;
use crate::encoding::Malformed;

/// The version of a cluster that was never finalized.
pub const FIRST_VERSION: u32 = 1;
/// The first cluster version that has access rules.
pub const ACCESS_VERSION: u32 = 2;
/// The first cluster version that has the reserve for small databases, and snapshots that omit deleted databases.
pub(crate) const TENANTS_VERSION: u32 = 3;
/// The first cluster version that has final rejections, and timelines in its snapshots.
pub(crate) const RECOVERY_VERSION: u32 = 5;
/// The version of release 0.3.0. A leader raises any older version to this one before it accepts writes, so only the
/// replay of stored entries and snapshots meets the versions above.
pub(crate) const OLDEST_SERVED_VERSION: u32 = 5;

/// The keys, grants and revoked certificates of a cluster, and its version. Clones share the individual rules.
#[derive(Clone, PartialEq)]
pub struct Rules {
    revision: u64,
    cluster_version: u32,
    token_secret: Bytes,
    /// Keeps [`Rules::store_owner`] unchanged when the secret is rotated.
    fixed_store_owner: Option<u128>,
    restored_from: Option<v1::RestoredBackup>,
    by_name: BTreeMap<Name, Arc<Rule>>,
    /// The ids of the keys, which are unique too.
    key_ids: BTreeSet<Arc<str>>,
    /// The encoded size of all rules.
    bytes: usize,
}

type Name = (Kind, Arc<str>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Key,
    Grant,
    Certificate,
    Restriction,
    History,
}

#[derive(PartialEq)]
enum Rule {
    Key(v1::AccessKey),
    Grant(v1::Grant),
    Certificate(v1::RevokedCertificate),
    /// The principal of a certificate that has only its grants.
    Restriction(String),
    History(v1::NameHistory),
}

/// The previous content of each name that a command has changed, oldest first.
type Undo = Vec<(Name, Option<Arc<Rule>>)>;

/// See [`Command::Finalize`](super::Command::Finalize).
#[derive(Clone, PartialEq, Eq)]
pub struct Finalize {
    /// The new cluster version.
    pub version: u32,
    /// Seals resume tokens, unless the cluster already has a secret.
    pub token_secret: [u8; 32],
}

/// See [`Command::ChangeAccess`](super::Command::ChangeAccess).
#[derive(Clone, PartialEq)]
pub struct ChangeAccess {
    /// The changes are rejected if they increase the number of rules above this.
    pub max_rules: u32,
    /// The same for the encoded size of the rules.
    pub max_bytes: u32,
    /// Applied in order.
    pub changes: Vec<v1::AccessChange>,
}

// The messages have no floating-point fields.
impl Eq for Rules {}
impl Eq for ChangeAccess {}

impl Default for Rules {
    fn default() -> Self {
        Self {
            revision: 0,
            cluster_version: FIRST_VERSION,
            token_secret: Bytes::new(),
            fixed_store_owner: None,
            restored_from: None,
            by_name: BTreeMap::new(),
            key_ids: BTreeSet::new(),
            bytes: 0,
        }
    }
}

impl Rules {
    /// The log index of the latest change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The finalized cluster version.
    #[must_use]
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version
    }

    /// Whether there is no key, no grant, and no revoked or restricted certificate.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.keys().all(|(kind, _)| *kind == Kind::History)
    }

    /// The grants, in the order of their names.
    pub(crate) fn grants(&self) -> impl Iterator<Item = &v1::Grant> {
        self.by_name.values().filter_map(|rule| match &**rule {
            Rule::Grant(grant) => Some(grant),
            _ => None,
        })
    }

    /// The grant called `name`.
    pub(crate) fn grant(&self, name: &str) -> Option<&v1::Grant> {
        match &**self.by_name.get(&(Kind::Grant, name.into()))? {
            Rule::Grant(grant) => Some(grant),
            _ => None,
        }
    }

    /// The identity of the cluster in a shared store. Unrelated clusters can have the same `cluster_id`, but only copies
    /// have had the same token secret.
    pub(crate) fn store_owner(&self) -> u128 {
        self.fixed_store_owner.unwrap_or_else(|| {
            let digest = blake3::derive_key("annals 2027 store owner", &self.token_secret);
            u128::from_be_bytes(std::array::from_fn(|at| digest[at]))
        })
    }

    /// The [`Rules::store_owner`] of the cluster whose backup was last restored here in full.
    pub(crate) fn predecessor(&self) -> Option<u128> {
        self.restored_from.as_ref()?.cluster[..].try_into().ok().map(u128::from_be_bytes)
    }

    /// Converts to the message for clients, which has no secret. O(rules).
    pub(crate) fn to_listing(&self) -> v1::AccessRules {
        let store_owner = match self.token_secret.is_empty() {
            true => Bytes::new(),
            false => Bytes::copy_from_slice(&self.store_owner().to_be_bytes()),
        };
        v1::AccessRules { token_secret: Bytes::new(), store_owner, ..self.to_wire() }
    }

    /// Converts to the message, including the token secret. O(rules).
    #[must_use]
    pub fn to_wire(&self) -> v1::AccessRules {
        let mut message = v1::AccessRules {
            revision: self.revision,
            cluster_version: self.cluster_version,
            token_secret: self.token_secret.clone(),
            store_owner: self.fixed_store_owner.iter().flat_map(|owner| owner.to_be_bytes()).collect(),
            restored_from: self.restored_from.clone(),
            ..v1::AccessRules::default()
        };
        for rule in self.by_name.values() {
            match &**rule {
                Rule::Key(key) => message.keys.push(key.clone()),
                Rule::Grant(grant) => message.grants.push(grant.clone()),
                Rule::Certificate(revoked) => message.revoked_certificates.push(revoked.clone()),
                Rule::Restriction(principal) => message.restricted_certificates.push(principal.clone()),
                Rule::History(history) => message.name_histories.push(history.clone()),
            }
        }
        message
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let message = v1::AccessRules::decode(bytes).map_err(|_| Malformed::Message)?;
        let mut rules = Self {
            revision: message.revision,
            cluster_version: supported(message.cluster_version)?,
            token_secret: message.token_secret,
            fixed_store_owner: message.store_owner[..].try_into().ok().map(u128::from_be_bytes),
            restored_from: message.restored_from,
            ..Self::default()
        };
        let keys = message.keys.into_iter().map(Rule::Key);
        let grants = message.grants.into_iter().map(Rule::Grant);
        let certificates = message.revoked_certificates.into_iter().map(Rule::Certificate);
        let restrictions = message.restricted_certificates.into_iter().map(Rule::Restriction);
        let histories = message.name_histories.into_iter().map(Rule::History);
        for rule in keys.chain(grants).chain(certificates).chain(restrictions).chain(histories) {
            rules.set(rule.name(), Some(Arc::new(rule)));
        }
        Ok(rules)
    }

    /// Raises the cluster version. Returns false if it was already at least as high.
    pub(super) fn finalize(&mut self, index: u64, finalize: &Finalize) -> bool {
        if finalize.version <= self.cluster_version {
            return false;
        }
        (self.revision, self.cluster_version) = (index, finalize.version);
        if self.token_secret.is_empty() {
            self.token_secret = Bytes::copy_from_slice(&finalize.token_secret);
        }
        true
    }

    /// Applies all changes or none, and returns for each whether it had an effect.
    pub(super) fn change(&mut self, index: u64, command: &ChangeAccess) -> Result<Vec<bool>, Refusal> {
        if self.cluster_version < ACCESS_VERSION {
            return Err(Refusal::NotFinalized);
        }
        let (mut undo, secret, owner) = (Undo::new(), self.token_secret.clone(), self.store_owner());
        let restored_from = self.restored_from.clone();
        let outcome = self.try_change(command, &mut undo);
        if outcome.is_ok() && self.token_secret != secret && self.cluster_version >= RECOVERY_VERSION {
            self.fixed_store_owner = Some(owner);
        }
        match &outcome {
            Ok(changed) if changed.contains(&true) => self.revision = index,
            Ok(_) => {}
            Err(_) => {
                undo.into_iter().rev().for_each(|(name, rule)| drop(self.set(name, rule)));
                self.token_secret = secret;
                self.restored_from = restored_from;
            }
        }
        outcome
    }

    fn try_change(&mut self, command: &ChangeAccess, undo: &mut Undo) -> Result<Vec<bool>, Refusal> {
        let max_rules = self.by_name.len().max(command.max_rules as usize);
        let max_bytes = self.bytes.max(command.max_bytes as usize);
        let one = |(at, change): (usize, &v1::AccessChange)| match &change.change {
            Some(change) => self.change_one(change, undo).ok_or(Refusal::RuleExists(at)),
            None => Ok(false),
        };
        let changed = command.changes.iter().enumerate().map(one).collect::<Result<_, _>>()?;
        if self.by_name.len() > max_rules || self.bytes > max_bytes {
            return Err(Refusal::TooManyRules);
        }
        Ok(changed)
    }

    /// Returns whether the change had an effect, or `None` if it conflicts with a different rule.
    fn change_one(&mut self, change: &Change, undo: &mut Undo) -> Option<bool> {
        Some(match change {
            Change::CreateKey(key) => self.create(Rule::Key(key.clone()), undo)?,
            Change::RevokeKey(name) => self.revoke_key(name, undo),
            Change::CreateGrant(grant) => self.create(Rule::Grant(grant.clone()), undo)?,
            Change::ReplaceGrant(grant) => self.put(Rule::Grant(grant.clone()), undo),
            Change::RemoveGrant(name) => self.remove((Kind::Grant, name.as_str().into()), undo).is_some(),
            // A certificate that is already revoked keeps its time and note.
            Change::RevokeCertificate(revoked) => {
                self.create(Rule::Certificate(revoked.clone()), undo).unwrap_or(false)
            }
            Change::RestrictCertificate(principal) => self.put(Rule::Restriction(principal.clone()), undo),
            Change::RecordRestore(backup) => {
                self.restored_from.replace(backup.clone()).as_ref() != Some(backup)
            }
            Change::MergeNameHistory(history) => self.merge_history(history, undo),
            Change::TokenSecret(secret) => {
                std::mem::replace(&mut self.token_secret, secret.clone()) != *secret
            }
        })
    }

    fn create(&mut self, rule: Rule, undo: &mut Undo) -> Option<bool> {
        match (self.by_name.get(&rule.name()), &rule) {
            (Some(existing), _) => (**existing == rule).then_some(false),
            (None, Rule::Key(key)) if self.key_ids.contains(key.id.as_str()) => None,
            (None, _) => Some(self.put(rule, undo)),
        }
    }

    /// O(rules), because it searches for the other keys and the grants of the principal.
    fn revoke_key(&mut self, name: &str, undo: &mut Undo) -> bool {
        let Some(removed) = self.remove((Kind::Key, name.into()), undo) else { return false };
        let of_principal = self.by_name.iter().filter(|(_, rule)| rule.principal() == removed.principal());
        let names: Vec<Name> = of_principal.map(|(name, _)| name.clone()).collect();
        if names.iter().all(|(kind, _)| *kind == Kind::Grant) {
            names.into_iter().for_each(|name| drop(self.remove(name, undo)));
        }
        true
    }

    fn put(&mut self, rule: Rule, undo: &mut Undo) -> bool {
        let (name, rule) = (rule.name(), Some(Arc::new(rule)));
        let previous = self.set(name.clone(), rule.clone());
        let changed = previous != rule;
        undo.push((name, previous));
        changed
    }

    fn remove(&mut self, name: Name, undo: &mut Undo) -> Option<Arc<Rule>> {
        let previous = self.set(name.clone(), None);
        undo.push((name, previous.clone()));
        previous
    }

    /// Sets or removes the rule of a name, and returns the previous one.
    fn set(&mut self, name: Name, rule: Option<Arc<Rule>>) -> Option<Arc<Rule>> {
        let previous = self.by_name.remove(&name);
        if let Some(previous) = &previous {
            self.bytes -= previous.encoded_len();
            if let Rule::Key(key) = &**previous {
                self.key_ids.remove(key.id.as_str());
            }
        }
        if let Some(rule) = rule {
            self.bytes += rule.encoded_len();
            if let Rule::Key(key) = &*rule {
                self.key_ids.insert(key.id.as_str().into());
            }
            self.by_name.insert(name, rule);
        }
        previous
    }
}

impl Rule {
    fn name(&self) -> Name {
        match self {
            Rule::Key(key) => (Kind::Key, key.name.as_str().into()),
            Rule::Grant(grant) => (Kind::Grant, grant.name.as_str().into()),
            Rule::Certificate(revoked) => (Kind::Certificate, revoked.serial.as_str().into()),
            Rule::Restriction(principal) => (Kind::Restriction, principal.as_str().into()),
            Rule::History(history) => (Kind::History, history.name.as_str().into()),
        }
    }

    fn principal(&self) -> Option<&str> {
        match self {
            Rule::Key(key) => Some(&key.principal),
            Rule::Grant(grant) => Some(&grant.principal),
            Rule::Certificate(_) | Rule::Restriction(_) | Rule::History(_) => None,
        }
    }

    fn encoded_len(&self) -> usize {
        match self {
            Rule::Key(key) => key.encoded_len(),
            Rule::Grant(grant) => grant.encoded_len(),
            Rule::Certificate(revoked) => revoked.encoded_len(),
            Rule::Restriction(principal) => principal.encoded_len(),
            Rule::History(history) => history.encoded_len(),
        }
    }
}

/// # Errors
/// This release does not support the cluster version, so it cannot apply the entries that follow.
pub(super) fn supported(version: u32) -> Result<u32, Malformed> {
    if version > CLUSTER_VERSION {
        return Err(Malformed::Unknown { what: "cluster version", tag: version.into() });
    }
    Ok(version)
}

// These three omit the token secret and the hashes of keys.
impl fmt::Debug for Rules {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revision, cluster_version, by_name, .. } = self;
        write!(out, "{} rules at revision {revision}, cluster version {cluster_version}", by_name.len())
    }
}

impl fmt::Debug for Finalize {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "cluster version {}", self.version)
    }
}

impl fmt::Debug for ChangeAccess {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} access changes", self.changes.len())
    }
}

#[cfg(test)]
mod tests;
