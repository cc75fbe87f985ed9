//! Records in each grant which of its databases have been deleted, from cluster version 6 on.
//!
//! The leader reads these records to reject another database of such a name. Each function is O(rules), and copies the
//! rules only if a grant changes.

use std::sync::Arc;

use annals_db::Incarnation;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;

use super::{RESTRICTIONS_VERSION, Rule, Rules};

impl Rules {
    /// Records the deletion of the database `name` at `index`.
    pub(in crate::machine) fn record_deletion(
        self: &mut Arc<Self>,
        index: u64,
        name: &str,
        incarnation: Incarnation,
    ) {
        let former =
            v1::FormerDatabase { name: name.to_owned(), incarnation: incarnation_to_wire(incarnation) };
        self.rewrite_grants(index, |grant| {
            grant.databases.contains(&former.name).then(|| {
                let mut grant = without_deletion(grant, name);
                grant.deleted_databases.push(former.clone());
                grant
            })
        });
    }

    /// Records that a database called `name` exists again. Returns whether a grant had recorded its deletion.
    pub(in crate::machine) fn record_creation(self: &mut Arc<Self>, index: u64, name: &str) -> bool {
        self.rewrite_grants(index, |grant| {
            let was_deleted = grant.deleted_databases.iter().any(|former| former.name == name);
            was_deleted.then(|| without_deletion(grant, name))
        })
    }

    /// Records every missing database as deleted. Earlier cluster versions have no record that distinguishes it from
    /// one that is yet to be created.
    pub(in crate::machine) fn record_missing(
        self: &mut Arc<Self>,
        index: u64,
        exists: impl Fn(&str) -> bool,
    ) {
        self.rewrite_grants(index, |grant| {
            let missing = grant.databases.iter().filter(|name| !name.ends_with('*') && !exists(name));
            let former = |name: &String| v1::FormerDatabase { name: name.clone(), incarnation: Bytes::new() };
            let deleted_databases: Vec<_> = missing.map(former).collect();
            (!deleted_databases.is_empty()).then(|| v1::Grant { deleted_databases, ..grant.clone() })
        });
    }

    /// Replaces the grants for which `rewrite` returns another one. Returns whether there are any.
    fn rewrite_grants(
        self: &mut Arc<Self>,
        index: u64,
        rewrite: impl Fn(&v1::Grant) -> Option<v1::Grant>,
    ) -> bool {
        if self.cluster_version < RESTRICTIONS_VERSION {
            return false;
        }
        let rewritten: Vec<Rule> = self.grants().filter_map(rewrite).map(Rule::Grant).collect();
        if rewritten.is_empty() {
            return false;
        }
        let rules = Arc::make_mut(self);
        rules.revision = index;
        for rule in rewritten {
            rules.set(rule.name(), Some(Arc::new(rule)));
        }
        true
    }
}

fn without_deletion(grant: &v1::Grant, name: &str) -> v1::Grant {
    let mut grant = grant.clone();
    grant.deleted_databases.retain(|former| former.name != name);
    grant
}
