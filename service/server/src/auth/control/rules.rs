//! One edition of the replicated rules, indexed by key id, principal and claim. Keys and grants are parsed on first
//! use.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use annals_edn::{Code, Edn, Error};
use annals_transport::auth::identity::Identity;
use annals_transport::auth::keys;
use annals_transport::context::{note, note_caller};
use annals_wire::v1;
use subtle::ConstantTimeEq;

use super::rejected;
use crate::auth::claims::{self, Claims, parse_claims};
use crate::auth::issuer;
use crate::auth::principal::{Credential, Principal};
use crate::auth::rights::{Grant, Rights};

/// How many revoked keys are remembered for the audit log.
const MAX_REVOKED_KEYS: usize = 1_000;

/// The name of a claim and a value that it must have.
type Condition = (String, Edn);

#[derive(Default)]
pub(super) struct Rules {
    pub(super) record: v1::AccessRules,
    /// Counts the installations in this process. Edition 0 has no rules.
    pub(super) edition: u64,
    /// Positions in `record.keys`, by id.
    keys: HashMap<String, usize>,
    /// The principal of each key.
    holders: Vec<OnceLock<Arc<Principal>>>,
    /// Positions in `record.grants`, by principal and by the rarest condition of the grant, if it has any.
    index: HashMap<(String, Option<Condition>), Vec<usize>>,
    /// The principals that have a grant with a condition.
    conditional: HashSet<String>,
    grants: Vec<OnceLock<Arc<Grant>>>,
    revoked: HashSet<String>,
    /// The certificate principals that have had a policy.
    restricted: HashSet<String>,
    /// The histories of the names that a different database has had before.
    reused: HashMap<String, v1::NameHistory>,
    /// The keys that only earlier editions had, the latest first. They authenticate nobody.
    revoked_keys: Vec<Arc<v1::AccessKey>>,
}

impl Rules {
    /// The next edition.
    pub(super) fn followed_by(&self, record: v1::AccessRules) -> Self {
        let keys: HashMap<String, usize> =
            record.keys.iter().enumerate().map(|(at, key)| (key.id.clone(), at)).collect();
        let removed =
            self.record.keys.iter().filter(|key| !keys.contains_key(&key.id)).cloned().map(Arc::new);
        let conditional = record.grants.iter().filter(|grant| !grant.when.is_empty());
        let reused = record.name_histories.iter().filter(|history| history.reused_ms != 0);
        Self {
            edition: self.edition + 1,
            revoked_keys: removed.chain(self.revoked_keys.iter().cloned()).take(MAX_REVOKED_KEYS).collect(),
            keys,
            holders: vec![OnceLock::new(); record.keys.len()],
            index: index(&record.grants),
            conditional: conditional.map(|grant| grant.principal.clone()).collect(),
            grants: vec![OnceLock::new(); record.grants.len()],
            revoked: record.revoked_certificates.iter().map(|revoked| revoked.serial.clone()).collect(),
            restricted: record.restricted_certificates.iter().cloned().collect(),
            reused: reused.map(|history| (history.name.clone(), history.clone())).collect(),
            record,
        }
    }

    /// The holder of `key`. An unknown id, a wrong secret and a revoked key take the same work and give the same error.
    pub(super) fn authenticate(&self, key: &str) -> Result<Arc<Principal>, Error> {
        let at = self.keys.get(keys::id_of(key)).copied();
        let expected: &[u8] = at.map_or(&[0; 32], |at| &self.record.keys[at].sha256[..]);
        let is_equal = bool::from(keys::hash(key).as_ref().ct_eq(expected));
        at.filter(|_| is_equal).map(|at| self.holder(at).clone()).ok_or_else(|| {
            self.note_invalid(key);
            invalid_key()
        })
    }

    /// Notes for the audit log the id of an invalid `key`, and its principal if it was revoked.
    fn note_invalid(&self, key: &str) {
        let (id, hash) = (keys::id_of(key), keys::hash(key));
        note(|noted| noted.key_id = keys::is_id(id).then(|| id.to_owned()));
        let is_same =
            |known: &&Arc<v1::AccessKey>| known.id == id && hash.as_ref().ct_eq(&known.sha256[..]).into();
        let Some(known) = self.revoked_keys.iter().find(is_same) else { return };
        let credential = Credential::Key { id: known.id.clone(), name: known.name.clone(), expires_ms: None };
        note_caller(&Arc::new(Principal::with_id(&known.principal, credential, Claims::default())));
        note(|noted| noted.is_revoked = true);
    }

    /// The current principal of a key that has authenticated as `principal`, here or on the node that forwards it.
    pub(super) fn key_holder(&self, id: &str, principal: &str) -> Result<Arc<Principal>, Error> {
        let at = self.keys.get(id).filter(|at| self.record.keys[**at].principal == principal);
        at.map(|at| self.holder(*at).clone()).ok_or_else(invalid_key)
    }

    /// Fails if the certificate of `principal` has been revoked.
    pub(super) fn check_certificate(&self, principal: &Principal) -> Result<(), Error> {
        match &principal.credential {
            Credential::Certificate { serial: Some(serial) } if self.revoked.contains(serial) => {
                Err(rejected(
                    "revoked",
                    format!("the certificate with the serial number {serial} has been revoked"),
                )
                .hint("ask an administrator for a new certificate"))
            }
            _ => Ok(()),
        }
    }

    /// `principal` with the rights that these rules give it.
    pub(super) fn grant(&self, mut principal: Principal) -> Principal {
        let mut candidates = BTreeSet::<usize>::new();
        for name in names_in_grants(principal.id()) {
            let claims = principal.claims().iter().filter(|_| self.conditional.contains(&name));
            let met = claims.flat_map(|(name, claim)| {
                let values = claims::satisfied(principal.id(), name, claim);
                values.map(move |value| Some((name.clone(), value.into_owned())))
            });
            let found = met.chain([None]).filter_map(|condition| self.index.get(&(name.clone(), condition)));
            candidates.extend(found.flatten());
        }
        let matching = candidates.into_iter().map(|at| self.parsed(at));
        let granted: Vec<_> = matching.filter(|grant| grant.is_met_by(principal.claims())).cloned().collect();
        // The role in a certificate would open every copy of the data that the policy protects.
        let is_restricted =
            granted.iter().any(|grant| grant.has_policy()) || self.restricted.contains(&**principal.id());
        let reused_names = self.reused_names(&principal);
        let mut grants = if is_restricted { Vec::new() } else { principal.certificate_roles(&reused_names) };
        grants.extend(granted);
        let mut rights = Rights::new(grants);
        rights.is_restricted = is_restricted;
        rights.reused_names = reused_names;
        principal.rights = Arc::new(rights);
        principal.edition = self.edition;
        principal
    }

    /// The names in the certificate of `principal` that may have been meant for an earlier database.
    fn reused_names(&self, principal: &Principal) -> Vec<String> {
        let issued_ms = principal.issued_ms().unwrap_or_default();
        let is_outdated =
            |history: &v1::NameHistory| issued_ms <= history.reused_ms && history.creator != **principal.id();
        let names = principal.identities.iter().flat_map(Identity::databases);
        names.filter(|name| self.reused.get(*name).is_some_and(is_outdated)).cloned().collect()
    }

    /// The principal `id` with `claims`, and with the grants whose conditions it does not meet.
    pub(super) fn assume(&self, id: &str, claims: Option<Claims>) -> Result<Principal, Error> {
        let principal = match id.split_once(':') {
            Some(("key", name)) => {
                let holder = self.holder(self.find_key(id, name)?);
                let claims = claims.unwrap_or_else(|| holder.claims().clone());
                Principal::with_id(holder.id(), holder.credential.clone(), claims)
            }
            Some(("cert", _)) => {
                Principal::with_id(id, Credential::Certificate { serial: None }, Claims::default())
            }
            _ => {
                let token = Credential::Token { expires_ms: 0, generation: None };
                let (_, subject) = issuer::split(id).unwrap_or_default();
                Principal::with_id(id, token, with_subject(claims.unwrap_or_default(), subject))
            }
        };
        let mut principal = self.grant(principal);
        let names = names_in_grants(principal.id());
        let is_own = |at: &usize| names.contains(&self.record.grants[*at].principal);
        let own = (0..self.grants.len()).filter(is_own).map(|at| self.parsed(at));
        let unmet = own.filter(|grant| !grant.is_met_by(principal.claims())).cloned().collect();
        Arc::get_mut(&mut principal.rights).expect("its rights are new").unmet = unmet;
        Ok(principal)
    }

    /// The newest key of the principal `id`, or else the key called `name`.
    fn find_key(&self, id: &str, name: &str) -> Result<usize, Error> {
        let keys = || self.record.keys.iter().enumerate();
        let newest = keys().filter(|(_, key)| key.principal == id).max_by_key(|(_, key)| key.created_ms);
        newest.or_else(|| keys().find(|(_, key)| key.name == name)).map(|(at, _)| at).ok_or_else(|| {
            Error::new(Code::AccessNotFound, format!("no access key has the principal {id}"))
                .hint("list the keys with `annals access key list`")
        })
    }

    fn holder(&self, at: usize) -> &Arc<Principal> {
        self.holders[at].get_or_init(|| {
            let key = &self.record.keys[at];
            let expires_ms = Some(key.expires_ms).filter(|expires_ms| *expires_ms != 0);
            let credential = Credential::Key { id: key.id.clone(), name: key.name.clone(), expires_ms };
            let claims = parse_claims(&key.claims).unwrap_or_default();
            Arc::new(self.grant(Principal::with_id(&key.principal, credential, claims)))
        })
    }

    fn parsed(&self, at: usize) -> &Arc<Grant> {
        self.grants[at].get_or_init(|| Arc::new(Grant::parse(&self.record.grants[at])))
    }
}

/// The values of `Grant.principal` that match the principal `id`. Nodes and key pairs are not subject to grants.
fn names_in_grants(id: &str) -> Vec<String> {
    match issuer::any_subject(id) {
        Some(any) => vec![id.to_owned(), any],
        None if matches!(id.split_once(':'), Some(("key" | "cert", _))) => vec![id.to_owned()],
        None => Vec::new(),
    }
}

/// Indexes each grant under its rarest condition, so that the grants of many tenants do not share an entry.
fn index(grants: &[v1::Grant]) -> HashMap<(String, Option<Condition>), Vec<usize>> {
    let conditions: Vec<Claims> =
        grants.iter().map(|grant| parse_claims(&grant.when).unwrap_or_default()).collect();
    let mut counts: HashMap<&Condition, usize> = HashMap::new();
    for condition in conditions.iter().flat_map(|when| when.iter()) {
        *counts.entry(condition).or_default() += 1;
    }
    let mut index: HashMap<_, Vec<usize>> = HashMap::with_capacity(grants.len());
    for (at, (grant, when)) in grants.iter().zip(&conditions).enumerate() {
        let rarest = when.iter().min_by_key(|condition| counts[condition]);
        index.entry((grant.principal.clone(), rarest.cloned())).or_default().push(at);
    }
    index
}

/// Adds the claim `sub` that a real token would have.
fn with_subject(claims: Claims, subject: &str) -> Claims {
    match claims::find(&claims, "sub") {
        Some(_) => claims,
        None => claims.iter().cloned().chain([("sub".to_owned(), Edn::string(subject))]).collect(),
    }
}

fn invalid_key() -> Error {
    rejected("invalid", "the access key is not valid, or has been revoked")
        .hint("check access_key in the profile and ANNALS_ACCESS_KEY, or ask an administrator for a new key")
}
