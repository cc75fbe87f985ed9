//! Transactions of a caller with a row-level policy.
//!
//! The outcome must not depend on facts that the caller cannot read. So the transaction is expanded and resolved
//! against the readable facts alone, and only those can be retracted. The write predicate is then checked ([`check`]),
//! before any constraint that reads the whole database. This file has the rules that need no predicate.

mod check;

use annals_edn::{Code, Error, Keyword};

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::Attribute;
use crate::schema::bootstrap::{self, attr};
use crate::schema::references::reference_property;

/// A write predicate. Its arguments are the value that it reads as `$`, db-before and db-after, and the datoms to
/// judge. It returns one verdict per datom.
pub type WritePredicate<'a> = dyn Fn(&Db, (&Db, &Db), &[Datom]) -> Result<Vec<bool>> + 'a;

/// The rights of a caller with a row-level policy, for one transaction.
#[derive(Clone, Copy)]
pub struct Guard<'a> {
    /// db-before, with only the facts that the caller can read
    pub readable: &'a Db,
    /// the transaction functions that it can call, such as `order/place`
    pub functions: &'a [String],
    /// decides which facts it can assert and retract
    pub permits: &'a WritePredicate<'a>,
    /// whether a rejection names the fact that was denied, which may be hidden; for administrators only
    pub explain: bool,
}

impl Guard<'_> {
    /// Only listed functions can be called.
    pub(super) fn check_call(&self, function: &Keyword) -> Result<()> {
        if self.functions.iter().any(|listed| listed.trim_start_matches(':') == function.as_str()) {
            return Ok(());
        }
        Err(denied(&format!("calling {function}"))
            .with("function", function)
            .hint("ask an administrator to add the function to the grant (--function)"))
    }

    /// Rejects a retraction without values if no fact of its entity is readable, whether or not it has hidden ones.
    /// Otherwise deleting a foreign entity would appear to succeed.
    pub(super) fn check_known(&self, e: EntityId) -> Result<()> {
        match any_fact(self.readable, e, |_, _| true)? {
            true => Ok(()),
            false => {
                Err(denied(&format!("changing entity {e}, which is hidden or has no facts"))
                    .with("entity", e))
            }
        }
    }

    /// Checks that a `:db/cas` that sees no value can rely on that. `compared` is its expected value or, if it expects
    /// none, the new one. `whole` is the unrestricted db-before.
    pub(super) fn check_swap(
        &self,
        whole: &Db,
        (e, a, compared): (EntityId, AttrId, Value),
        expects_none: bool,
    ) -> Result<()> {
        // The datom is hypothetical, so that the outcome does not depend on whether the entity has a value.
        let datom = Datom { e, a, v: compared, t: T(whole.basis().0 + 1), added: true };
        let is_readable = !self.readable.shown(vec![datom])?.is_empty();
        if is_readable && (!expects_none || whole.values(e, a)?.is_empty()) {
            return Ok(());
        }
        Err(denied("reading the value that :db/cas compares").with("entity", e))
    }
}

/// Built-in attributes define the schema, idents, functions, specs, partitions, excisions and transaction times.
pub(super) fn check_attribute(attribute: &Attribute) -> Result<()> {
    let is_own = attribute.id.0 >= bootstrap::FIRST_ELEMENT && reference_property(&attribute.ident).is_none();
    if is_own || matches!(attribute.id, attr::DOC | attr::ENSURE) {
        return Ok(());
    }
    Err(denied(&format!("changing the built-in attribute {}", attribute.ident))
        .with("attribute", &attribute.ident)
        .hint(WITHOUT_POLICY))
}

/// The error for an attribute that would be created on first use.
pub(super) fn new_attribute(ident: &Keyword) -> Error {
    denied(&format!("creating the attribute {ident}")).with("attribute", ident).hint(WITHOUT_POLICY)
}

/// The error for an explicit id that would advance the entity counter, which could exhaust the ids.
pub(super) fn new_explicit_id(e: EntityId) -> Error {
    denied(&format!("choosing the new entity id {e}")).with("entity", e).hint("use a tempid (a string)")
}

const WITHOUT_POLICY: &str = "only a writer without a policy can do this";

fn denied(what: &str) -> Error {
    Error::new(Code::PolicyDenied, format!("the policy does not permit {what}"))
}

/// Calls `test` with the facts of `e` that `db` shows, until it returns true.
pub(super) fn any_fact(db: &Db, e: EntityId, mut test: impl FnMut(AttrId, Value) -> bool) -> Result<bool> {
    let (mut scan, mut batch) = (db.scan(&Range::entity(e), Columns::A.with(Columns::V)), Batch::new(None));
    while scan.next(&mut batch)? {
        if (0..batch.rows).any(|row| test(AttrId(batch.a[row]), batch.v.get(row).to_value())) {
            return Ok(true);
        }
    }
    Ok(false)
}
