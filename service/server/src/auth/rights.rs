//! The rights of one principal: the union of its grants, indexed by database.
//!
//! The role of a certificate or a key pair is a *built-in* grant.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use annals_edn::{Edn, read_one};
use annals_transport::auth::identity::Role;
use annals_wire::v1;

use super::claims::{self, Claims, parse_claims};
use super::policy_text::unguard_policy;
use super::widening::covers;

/// The maximum number of grants that an explanation gives a reason for.
const MAX_NOTES: usize = 32;

/// The row-level policy of a request in one database.
#[derive(Debug, PartialEq)]
pub struct RowPolicy {
    /// A fact can be read if it satisfies any of these predicates. `None` if every fact can be read.
    pub read: Option<Vec<Edn>>,
    /// A fact can be asserted or retracted if it satisfies any of these predicates.
    pub write: Vec<Edn>,
    /// The transaction functions that can be called, such as `order/place`.
    pub functions: Vec<String>,
}

/// A parsed grant. A part that cannot be parsed permits nothing.
#[derive(Debug, PartialEq)]
pub(super) struct Grant {
    pub(super) record: v1::Grant,
    role: Option<Role>,
    when: Option<Claims>,
    read: Option<Edn>,
    write: Option<Edn>,
}

/// The grants that match a principal.
#[derive(Debug, Default)]
pub(super) struct Rights {
    pub(super) grants: Vec<Arc<Grant>>,
    /// Positions in `grants`, by database name.
    by_name: HashMap<String, Vec<usize>>,
    /// Positions in `grants`, by prefix. A grant for all databases has the empty prefix.
    by_prefix: HashMap<String, Vec<usize>>,
    prefix_lengths: BTreeSet<usize>,
    /// The highest role for any database.
    pub(super) role: Option<Role>,
    /// The highest role for all databases and the cluster.
    pub(super) role_everywhere: Option<Role>,
    pub(super) has_policy: bool,
    /// The principal has or had a policy, so the role in its certificate does not apply.
    pub(super) is_restricted: bool,
    /// The names in its certificate that do not apply, because other databases have taken them since.
    pub(super) reused_names: Vec<String>,
    /// The principal's grants whose conditions its claims do not meet. Set only for an explanation.
    pub(super) unmet: Vec<Arc<Grant>>,
}

impl Grant {
    pub(super) fn parse(record: &v1::Grant) -> Self {
        let mut record = record.clone();
        unguard_policy(&mut record);
        // They change no right, so a deletion must not end the open calls of the principal.
        record.deleted_databases.clear();
        let predicate = |text: &str| read_one(text).ok().map(Edn::without_spans);
        let policy = record.policy.as_ref();
        let write = policy.map(|policy| if policy.write.is_empty() { &policy.read } else { &policy.write });
        Self {
            role: Role::of(record.role()),
            when: parse_claims(&record.when).ok(),
            read: policy.and_then(|policy| predicate(&policy.read)),
            write: write.and_then(|text| predicate(text)),
            record,
        }
    }

    /// The role of a credential without any grant. An empty list stands for all databases.
    pub(super) fn built_in(principal: &str, role: Role, databases: &[String]) -> Arc<Self> {
        let record = v1::Grant {
            principal: principal.to_owned(),
            role: v1::AccessRole::from(role).into(),
            databases: databases.to_vec(),
            ..v1::Grant::default()
        };
        Arc::new(Self { role: Some(role), ..Self::parse(&record) })
    }

    /// Whether `claims` meet all of its conditions.
    pub(super) fn is_met_by(&self, claims: &Claims) -> bool {
        let is_met = |(name, wanted): &(String, Edn)| {
            let values = |claim| claims::satisfied(&self.record.principal, name, claim);
            claims::find(claims, name).into_iter().flat_map(values).any(|value| *value == *wanted)
        };
        self.when.as_ref().is_some_and(|when| when.iter().all(is_met))
    }

    /// The names of the claims that its policy uses.
    pub(super) fn used_claims(&self) -> impl Iterator<Item = &str> {
        self.read.iter().chain(&self.write).flat_map(claims::used_by)
    }

    pub(super) fn has_policy(&self) -> bool {
        self.record.policy.is_some()
    }

    /// Its database names, and its prefixes with their `*`.
    fn patterns(&self) -> impl Iterator<Item = &str> {
        let databases = &self.record.databases;
        databases.iter().map(String::as_str).chain(databases.is_empty().then_some("*"))
    }
}

impl Rights {
    pub(super) fn new(grants: Vec<Arc<Grant>>) -> Self {
        let mut rights = Self::default();
        for (at, grant) in grants.iter().enumerate() {
            for pattern in grant.patterns() {
                let positions = match pattern.strip_suffix('*') {
                    Some(prefix) => rights.by_prefix.entry(prefix.to_owned()),
                    None => rights.by_name.entry(pattern.to_owned()),
                };
                positions.or_default().push(at);
            }
        }
        rights.prefix_lengths = rights.by_prefix.keys().map(String::len).collect();
        rights.has_policy = grants.iter().any(|grant| grant.has_policy());
        rights.grants = grants;
        let role = rights.grants.iter().filter_map(|grant| grant.role).max();
        let everywhere = rights.grants.iter().filter(|grant| grant.record.databases.is_empty());
        let role_everywhere = everywhere.filter_map(|grant| grant.role).max().filter(|_| !rights.has_policy);
        Self { role, role_everywhere, ..rights }
    }

    /// The highest role for `database`.
    pub(super) fn role_for(&self, database: &str) -> Option<Role> {
        self.covering(database).filter_map(|at| self.grants[at].role).max()
    }

    /// The names and prefixes that its grants of `role` list.
    pub(super) fn databases(&self, role: Role) -> impl Iterator<Item = &str> {
        let having = self.grants.iter().filter(move |grant| grant.role >= Some(role));
        let listing = having.filter(|grant| !grant.record.databases.is_empty());
        listing.flat_map(|grant| grant.patterns())
    }

    /// The policy in `database`, for a request that needs `role`.
    pub(super) fn policy(&self, role: Role, database: &str) -> Option<RowPolicy> {
        if !self.has_policy {
            return None;
        }
        let mut grants = self.applying_in_order(database);
        let reads_everything = grants.iter().any(|grant| grant.role.is_some() && !grant.has_policy());
        let readers = grants.iter().filter(|grant| grant.role.is_some());
        let read = (!reads_everything).then(|| distinct(readers.filter_map(|grant| grant.read.clone())));
        grants.retain(|grant| grant.role >= Some(role.min(Role::Writer)));
        if grants.iter().any(|grant| !grant.has_policy()) {
            return None;
        }
        let write = distinct(grants.iter().filter_map(|grant| grant.write.clone()));
        let functions =
            grants.iter().flat_map(|grant| &grant.record.policy).flat_map(|policy| &policy.functions);
        let functions = distinct(functions.map(|name| name.trim_start_matches(':').to_owned()));
        Some(RowPolicy { read, write, functions })
    }

    /// The grants that apply to `database`, and why the others do not.
    pub(super) fn explain(&self, database: &str) -> (Vec<v1::Grant>, Vec<String>) {
        let elsewhere = self.grants.iter().filter(|grant| !covers(&grant.record, database));
        let elsewhere =
            elsewhere.map(|grant| format!("the grant {} does not cover this database", grant.record.name));
        let unmet = self.unmet.iter().filter(|grant| covers(&grant.record, database)).map(|grant| {
            let when: Vec<String> =
                grant.record.when.iter().map(|claim| format!("{} = {}", claim.name, claim.edn)).collect();
            format!("the grant {} applies only with the claims {}", grant.record.name, when.join(", "))
        });
        let grants = self.applying_in_order(database).into_iter().map(|grant| grant.record.clone());
        (grants.collect(), unmet.chain(elsewhere).take(MAX_NOTES).collect())
    }

    fn applying_in_order(&self, database: &str) -> Vec<&Grant> {
        let positions: BTreeSet<usize> = self.covering(database).collect();
        positions.into_iter().map(|at| &*self.grants[at]).collect()
    }

    /// The positions of the grants that give rights in `database`.
    fn covering<'a>(&'a self, database: &'a str) -> impl Iterator<Item = usize> + 'a {
        let by_prefix =
            self.prefix_lengths.iter().filter_map(|length| self.by_prefix.get(database.get(..*length)?));
        self.by_name.get(database).into_iter().chain(by_prefix).flatten().copied()
    }
}

fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}
