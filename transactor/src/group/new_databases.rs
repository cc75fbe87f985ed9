//! Checks that a new database gives no credential access that was meant for other data.
//!
//! Grants refer to databases by name. A new database would therefore inherit the grants of a deleted one, and a copy
//! would escape the policies of its source. Each check is O(rules).

use annals_db::Incarnation;
use annals_edn::{Error, Subcode};
use annals_store::internal::is_self_contained;
use annals_transport::Caller;
use annals_transport::auth::widening::{Lift, lifted_by_copy};
use annals_wire::db::incarnation_from_wire;
use annals_wire::v1;

use super::GroupMember;
use super::access::review::MAX_HINTED_GRANTS;
use crate::engine::Engine;
use crate::intake::Phase;
use crate::machine::{RESTRICTIONS_VERSION, Rules};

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

impl<E: Engine> GroupMember<E> {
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
        // Unlike a database that was created empty, a restored one has backups under earlier incarnations.
        leftovers.retain(|leftover| match leftover.incarnation {
            Some(deleted) if is_self_contained(deleted) => source.incarnation != Some(deleted),
            _ => !keeps_name,
        });
        check_none(&rules, name, &leftovers)?;
        if keeps_name {
            return Ok(());
        }
        let grants: Vec<&v1::Grant> = rules.grants().collect();
        lifted_by_copy(&grants, source_name, name).map_or(Ok(()), |lift| Err(exposed(lift, name)))
    }

    /// The name of a database that exists, or whose deletion a grant has recorded.
    fn name_of(&self, rules: &Rules, incarnation: Incarnation) -> Option<String> {
        if let Some(slot) = self.committed().get(incarnation) {
            return Some(slot.name.clone());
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
        "in a copy called '{name}', the grant {} would let {} read what the policy of the grant {} hides",
        wider.name, wider.principal, restricted.name
    );
    let hint = format!("choose a name that the grant {} does not cover, or change that grant", wider.name);
    Error::of_subcode(Subcode::AccessWidened, message)
        .hint(hint)
        .with("database", name)
        .with("grant", &restricted.name)
}
