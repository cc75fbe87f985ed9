//! Checks that a new database gives no credential access that was meant for other data.
//!
//! Grants refer to databases by name. A new database would therefore inherit the grants of a deleted one, and a copy
//! would escape the policies of its source.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use annals_db::Incarnation;
use annals_edn::{Error, Subcode};
use annals_store::internal::is_self_contained;
use annals_transport::Caller;
use annals_transport::auth::widening::{Lift, Origin, lifted_by_copy};
use annals_wire::db::incarnation_from_wire;
use annals_wire::v1;

use super::GroupMember;
use super::access::review::MAX_HINTED_GRANTS;
use crate::engine::Engine;
use crate::intake::Phase;
use crate::machine::{RESTRICTIONS_VERSION, Rules};

/// The number of deletions that a leader remembers.
const MAX_RECENT_DELETIONS: usize = 1_000;

/// The names of the databases that this process has deleted last, which identify the source of an undeletion.
#[derive(Default)]
pub(super) struct RecentDeletions(Mutex<VecDeque<(Incarnation, String)>>);

/// The database that a restore or a fork copies.
pub(crate) struct CopySource<'a> {
    /// As recorded in its root.
    pub(crate) incarnation: Option<Incarnation>,
    /// As stated in the request.
    pub(crate) name: Option<&'a str>,
}

/// A grant that was made for a deleted database.
struct Leftover<'a> {
    grant: &'a v1::Grant,
    /// The incarnation of that database, if it is known.
    incarnation: Option<Incarnation>,
}

impl RecentDeletions {
    fn lock(&self) -> MutexGuard<'_, VecDeque<(Incarnation, String)>> {
        self.0.lock().expect("the lock of recent deletions is not poisoned")
    }
}

impl<E: Engine> GroupMember<E> {
    /// Remembers the name of a database that this member has deleted.
    pub(crate) fn remember_deletion(&self, incarnation: Incarnation, name: &str) {
        let mut recent = self.enforcement.recent_deletions.lock();
        recent.push_front((incarnation, name.to_owned()));
        recent.truncate(MAX_RECENT_DELETIONS);
    }

    /// Checks that `caller` can create an empty database called `name`. The grants that make it an admin there remain,
    /// so that an application can delete and recreate its own database.
    ///
    /// # Errors
    /// `ACCESS_WIDENED`, or the reason why the member could not catch up.
    pub(crate) async fn check_creation(&self, name: &str, caller: &Caller) -> Result<(), Error> {
        // A writer that is serving has applied every acknowledged change.
        let is_serving = matches!(*self.parts().intake.phase().borrow(), Phase::Serving(_));
        let rules = if is_serving { self.committed().rules() } else { self.current_rules().await? };
        if self.committed().named(name).is_some() {
            return Ok(());
        }
        let own = caller.principal().describe().grants;
        let mut leftovers = leftovers(&rules, name);
        leftovers.retain(|Leftover { grant, .. }| {
            grant.role() != v1::AccessRole::Admin || own.iter().all(|own| own.name != grant.name)
        });
        check_none(&rules, name, &leftovers)
    }

    /// Checks that a copy of `source` can be created under `name`.
    ///
    /// # Errors
    /// `ACCESS_WIDENED`, or the reason why the member could not catch up.
    pub(crate) async fn check_copy(&self, source: CopySource<'_>, name: &str) -> Result<(), Error> {
        let rules = self.current_rules().await?;
        let known = source.incarnation.and_then(|incarnation| self.name_of(&rules, incarnation));
        let source_name = known.as_deref().or(source.name);
        let keeps_name = source_name == Some(name);
        let mut leftovers = leftovers(&rules, name);
        leftovers.retain(|leftover| match leftover.incarnation {
            Some(deleted) => source.incarnation != Some(deleted),
            // An unknown source may be an undeletion. It is compared with every policy below.
            None => source_name.is_some() && !keeps_name,
        });
        check_none(&rules, name, &leftovers)?;
        if keeps_name {
            return Ok(());
        }
        let grants: Vec<&v1::Grant> = rules.grants().collect();
        let origin = match source_name {
            Some(known) if source.incarnation.is_some_and(is_self_contained) => Origin::Original(known),
            Some(known) => Origin::Copy(known),
            None => Origin::Unknown,
        };
        lifted_by_copy(&grants, origin, name).map_or(Ok(()), |lift| Err(exposed(lift, name)))
    }

    /// The name of a database that exists, or whose deletion this member or a grant has recorded.
    fn name_of(&self, rules: &Rules, incarnation: Incarnation) -> Option<String> {
        if let Some(slot) = self.committed().get(incarnation) {
            return Some(slot.name.clone());
        }
        let recent = self.enforcement.recent_deletions.lock();
        if let Some((_, name)) = recent.iter().find(|(deleted, _)| *deleted == incarnation) {
            return Some(name.clone());
        }
        let mut deleted = rules.grants().flat_map(|grant| &grant.deleted_databases);
        let former = deleted.find(|former| incarnation_from_wire(&former.incarnation) == Some(incarnation));
        former.map(|former| former.name.clone())
    }
}

/// The grants of the missing database `name` that were made before its deletion, or may have been.
fn leftovers<'a>(rules: &'a Rules, name: &str) -> Vec<Leftover<'a>> {
    let leftover = |grant: &'a v1::Grant| {
        if rules.cluster_version() < RESTRICTIONS_VERSION {
            let names_it = grant.databases.iter().any(|listed| listed == name);
            return names_it.then_some(Leftover { grant, incarnation: None });
        }
        let former = grant.deleted_databases.iter().find(|former| former.name == name)?;
        Some(Leftover { grant, incarnation: incarnation_from_wire(&former.incarnation) })
    };
    rules.grants().filter_map(leftover).collect()
}

fn check_none(rules: &Rules, name: &str, leftovers: &[Leftover<'_>]) -> Result<(), Error> {
    let Some(first) = leftovers.first() else { return Ok(()) };
    let names: Vec<&str> =
        leftovers.iter().take(MAX_HINTED_GRANTS).map(|it| it.grant.name.as_str()).collect();
    let more = match leftovers.len() - names.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let verb = if first.incarnation.is_some() { "were" } else { "may have been" };
    let message = format!(
        "these grants {verb} made for a deleted database '{name}', and would open the new one: {}{more}",
        names.join(", ")
    );
    let keep = match rules.cluster_version() < RESTRICTIONS_VERSION {
        true => "create them again after the database".to_owned(),
        false => format!("run 'annals access grant confirm {} --database {name}'", names.join(" ")),
    };
    let hint = format!(
        "remove them with 'annals access grant remove', or choose another name; to keep them, {keep}"
    );
    Err(Error::of_subcode(Subcode::AccessWidened, message).hint(hint).with("database", name))
}

fn exposed(Lift { wider, restricted }: Lift<'_>, name: &str) -> Error {
    let message = format!(
        "in a copy called '{name}', the grant {} could let {} read what the policy of the grant {} hides",
        wider.name, wider.principal, restricted.name
    );
    let hint = format!(
        "choose a name that the grant {} does not cover, or extend that grant to the source",
        wider.name
    );
    Error::of_subcode(Subcode::AccessWidened, message)
        .hint(hint)
        .with("database", name)
        .with("grant", &restricted.name)
}
