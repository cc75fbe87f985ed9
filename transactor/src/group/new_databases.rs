//! Checks that a new database gives no credential access that was meant for other data.
//!
//! Grants refer to databases by name. A new database would therefore inherit the grants of a deleted one, and a copy
//! would escape the policies of its source.
//!
//! A restore keeps the grants of a deleted database only if it is of the same incarnation. The name does not prove
//! that, because another tenant may have had it earlier. A copy inherits the sources of its source, and if one is
//! unknown, it may hold the data of any database.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_server::auth::widening::{ANY_DATABASE, Lift, MAX_HINTED_GRANTS, Origin, lifted_by_copy};
use annals_store::is_self_contained;
use annals_transport::auth::identity::Role;
use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use annals_wire::v1;

use super::GroupMember;
use crate::engine::Engine;
use crate::intake::Phase;
use crate::machine::{Command, Provenance, RESTRICTIONS_VERSION, Rules};

/// The number of deletions that a leader remembers.
const MAX_RECENT_DELETIONS: usize = 1_000;

/// The names of the databases that this process has deleted last. They identify the source of an undeletion until
/// cluster version 6 records deletions.
#[derive(Default)]
pub(super) struct RecentDeletions(Mutex<VecDeque<(Incarnation, String)>>);

/// The database that a restore or a fork copies.
#[derive(Clone, Copy)]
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

    /// The command that deletes a database now.
    pub(crate) fn deletion_of(&self, incarnation: Incarnation) -> Command {
        let has_histories = self.committed().rules().cluster_version() >= RESTRICTIONS_VERSION;
        Command::DropDb { incarnation, wall_ms: has_histories.then(crate::clock::now_ms) }
    }

    /// Checks that `caller` can create an empty database called `name`. The grants or the certificate that make it an
    /// admin there remain valid, so that an application can delete and recreate its own database.
    ///
    /// # Errors
    /// `ACCESS_WIDENED`, or the reason why the member could not catch up.
    pub(crate) async fn check_creation(&self, name: &str, caller: &Caller) -> Result<Provenance, Error> {
        // A writer that is serving has applied every acknowledged change.
        let is_serving = matches!(*self.parts().intake.phase().borrow(), Phase::Serving(_));
        let rules = if is_serving { self.committed().rules() } else { self.current_rules().await? };
        if self.committed().named(name).is_some() {
            return Ok(Provenance::default());
        }
        let principal = caller.principal();
        let own = principal.describe().grants;
        let mut leftovers = leftovers(&rules, name);
        leftovers.retain(|Leftover { grant, .. }| {
            grant.role() != v1::AccessRole::Admin || own.iter().all(|own| own.name != grant.name)
        });
        check_none(&rules, name, &leftovers)?;
        // The role in a certificate is listed as a grant without a name.
        let is_role_for_name = |grant: &v1::Grant| {
            grant.name.is_empty()
                && Role::of(grant.role()) == Some(Role::Admin)
                && grant.databases.iter().any(|listed| listed == name)
        };
        let mut provenance = Provenance::default();
        if rules.cluster_version() >= RESTRICTIONS_VERSION
            && principal.is_certificate()
            && own.iter().any(is_role_for_name)
        {
            provenance.creator = principal.id().to_string();
        }
        Ok(provenance)
    }

    /// Checks that a copy of `source` can be created under `name`, and returns what to record about it.
    ///
    /// # Errors
    /// `ACCESS_WIDENED`, or the reason why the member could not catch up.
    pub(crate) async fn check_copy(&self, source: CopySource<'_>, name: &str) -> Result<Provenance, Error> {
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
        let has_histories = rules.cluster_version() >= RESTRICTIONS_VERSION;
        let sources = sources_of(&rules, CopySource { name: source_name, ..source }, name);
        // Without a deletion, the rules were imported for this database, and were reviewed in its former cluster.
        let was_deleted = rules.history(name).is_some_and(|history| history.deleted_ms != 0);
        if !keeps_name || was_deleted {
            let mut grants: Vec<&v1::Grant> = rules.grants().collect();
            if keeps_name {
                // These were reviewed while the database existed.
                grants.retain(|grant| grant.deleted_databases.iter().all(|former| former.name != name));
            }
            let exists = source.incarnation.is_some_and(|id| self.committed().get(id).is_some());
            let origin = Origin { existing: source_name.filter(|_| exists), sources: &sources };
            if let Some(lift) = lifted_by_copy(&grants, origin, name) {
                return Err(exposed(lift, name));
            }
        }
        if !has_histories {
            return Ok(Provenance::default());
        }
        let predecessor = if keeps_name { source.incarnation } else { None };
        Ok(Provenance { predecessor, sources, creator: String::new() })
    }

    /// The name of a database that exists, or that this member or the rules remember.
    fn name_of(&self, rules: &Rules, incarnation: Incarnation) -> Option<String> {
        if let Some(slot) = self.committed().get(incarnation) {
            return Some(slot.name.clone());
        }
        let recent = self.enforcement.recent_deletions.lock();
        if let Some((_, name)) = recent.iter().find(|(deleted, _)| *deleted == incarnation) {
            return Some(name.clone());
        }
        let encoded = incarnation_to_wire(incarnation);
        if let Some(history) = rules.histories().find(|history| history.incarnations.contains(&encoded)) {
            return Some(history.name.clone());
        }
        let mut deleted = rules.grants().flat_map(|grant| &grant.deleted_databases);
        let former = deleted.find(|former| incarnation_from_wire(&former.incarnation) == Some(incarnation));
        former.map(|former| former.name.clone())
    }
}

/// The other databases whose data a copy of `source` has, if it is called `target`.
fn sources_of(rules: &Rules, source: CopySource<'_>, target: &str) -> Vec<String> {
    let unknown = || vec![ANY_DATABASE.to_owned()];
    let Some(name) = source.name else { return unknown() };
    let describes_source = |history: &v1::NameHistory| {
        let is_listed =
            source.incarnation.is_some_and(|id| history.incarnations.contains(&incarnation_to_wire(id)));
        // An imported history lists no incarnation.
        is_listed || history.incarnations.is_empty() || history.reused_ms == 0
    };
    let earlier = match rules.history(name) {
        _ if source.incarnation.is_some_and(is_self_contained) => Vec::new(),
        _ if rules.cluster_version() < RESTRICTIONS_VERSION => unknown(),
        Some(history) if describes_source(history) => history.sources.clone(),
        Some(_) => unknown(),
        // Its history may have been discarded.
        None if name != target && rules.history(ANY_DATABASE).is_some() => unknown(),
        None => Vec::new(),
    };
    let mut sources = vec![name.to_owned()];
    sources.extend(earlier);
    sources.retain(|source| source != target);
    sources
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
    Err(Error::new(Code::AccessWidened, message).hint(hint).with("database", name))
}

fn exposed(Lift { wider, restricted, .. }: Lift<'_>, name: &str) -> Error {
    let message = format!(
        "in a copy called '{name}', the grant {} could let {} read what the policy of the grant {} hides",
        wider.name, wider.principal, restricted.name
    );
    let hint = format!(
        "choose a name that the grant {} does not cover, or extend that grant to the source; a later grant for \
         the copy can name the policy with --lift",
        wider.name
    );
    Error::new(Code::AccessWidened, message).hint(hint).with("database", name).with("grant", &restricted.name)
}
