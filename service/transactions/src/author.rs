//! The author of a transaction: its principal, its policy, and the scope of its transaction ids.

use std::sync::Arc;

use annals_db::tx::recorded_principal;
use annals_db::{Actor, Db, T};
use annals_edn::Error;
use annals_query::policy::Policy;
use annals_server::Caller;
use annals_server::auth::RowPolicy;

use crate::report::CommittedRequest;
use crate::serializable::TokenSeal;

/// The bits of an id that scoping keeps: the time of a UUIDv7, so that recent ids stay close together in the index.
const TIME_BITS: u128 = !0 << 80;

/// A caller that is authorized for one database. It can only be derived from a [`Caller`], so it always has the
/// caller's policy. Cloning it does not allocate.
#[derive(Clone, Debug)]
pub struct Author {
    actor: Actor,
    policy: Option<Arc<RowPolicy>>,
    /// Whether a transaction that it committed under a policy is still found after the policy is removed. This costs a
    /// second lookup per transaction, which certificate holders are spared unless they resend or use a live stream.
    finds_scoped: bool,
    pub(crate) seal: TokenSeal,
    /// The hash of the current request, if it has sent that before and does not know the outcome.
    pub(crate) resent_hash: Option<u64>,
}

impl Author {
    /// The author of the transactions that `caller` sends to `database`.
    ///
    /// # Errors
    /// `ROLE_MISSING` if the caller cannot access the database.
    pub fn of(caller: &Caller, database: &str) -> Result<Author, Error> {
        caller.scope().check(database)?;
        let principal = caller.principal();
        Ok(Author {
            actor: Actor {
                principal: principal.id().clone(),
                claims: principal.claims().clone(),
                dialect: caller.dialect(),
            },
            policy: caller.policy(database),
            finds_scoped: !principal.is_certificate(),
            seal: TokenSeal::of(caller, database),
            resent_hash: None,
        })
    }

    /// The principal and its claims.
    #[must_use]
    pub fn actor(&self) -> &Actor {
        &self.actor
    }

    /// The row-level policy for the database, if there is one.
    #[must_use]
    pub fn policy(&self) -> Option<Policy<'_>> {
        let policy = self.policy.as_deref()?;
        Some(Policy { read: policy.read.as_deref(), write: &policy.write, functions: &policy.functions })
    }

    /// The id that a new transaction with the client's id `sent` is stored under.
    #[must_use]
    pub fn stored_id(&self, sent: u128) -> u128 {
        if self.policy.is_some() { scoped(&self.actor.principal, sent) } else { sent }
    }

    /// Looks up this author's transaction with the client's id `sent`, also if it was committed before the author's
    /// policy was added or removed. `by_id` looks up a stored id, and `principal_at` the principal recorded at a t.
    ///
    /// # Errors
    /// Those of the two lookups.
    pub fn find(
        &self,
        sent: u128,
        by_id: impl Fn(u128) -> Result<Option<CommittedRequest>, Error>,
        principal_at: impl Fn(u64) -> Result<Option<Arc<str>>, Error>,
    ) -> Result<Option<CommittedRequest>, Error> {
        if let Some(known) = by_id(self.stored_id(sent))? {
            return Ok(Some(known));
        }
        match self.policy {
            None if self.finds_scoped || self.resent_hash.is_some() => {
                by_id(scoped(&self.actor.principal, sent))
            }
            None => Ok(None),
            Some(_) => {
                // An unscoped id may be anybody's. Without a recorded principal, only a resend of the same data claims it.
                let Some(known) = by_id(sent)? else { return Ok(None) };
                let is_own = match principal_at(known.t)? {
                    Some(principal) => principal == self.actor.principal,
                    None => self.resent_hash == Some(known.request_hash),
                };
                Ok(is_own.then_some(known))
            }
        }
    }

    /// Like [`Author::find`], in a database value.
    ///
    /// # Errors
    /// Store errors.
    pub fn find_in(&self, db: &Db, sent: u128) -> Result<Option<CommittedRequest>, Error> {
        self.find(sent, |id| CommittedRequest::find(db, id), |t| recorded_principal(db, T(t)))
    }

    /// An access key with this principal id and policy, for tests.
    #[must_use]
    pub fn of_key(principal: &str, policy: Option<RowPolicy>) -> Author {
        let actor = Actor::new(principal.into(), Arc::default());
        let (policy, seal) = (policy.map(Arc::new), TokenSeal::default());
        Author { actor, policy, finds_scoped: true, seal, resent_hash: None }
    }
}

/// The ids that a transaction of `author` with the client's id `sent` has without a policy and with one.
#[must_use]
pub fn possible_ids(author: &Author, sent: u128) -> [u128; 2] {
    [sent, scoped(&author.actor.principal, sent)]
}

/// The id of a transaction in the scope of a principal. The derivation is frozen, because its results are stored.
fn scoped(principal: &str, id: u128) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"annals transaction id\0").update(&id.to_be_bytes()).update(principal.as_bytes());
    let mut first = [0; 16];
    first.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    (id & TIME_BITS) | (u128::from_be_bytes(first) & !TIME_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scoped_id_keeps_its_time_and_never_changes() {
        let id = 0x0189_aabb_ccdd_7eef_8123_4567_89ab_cdef;
        assert_eq!(scoped("key:ann", id), 0x0189_aabb_ccdd_ec53_3177_1f65_36cd_70c8);
        assert_ne!(scoped("key:ann", id), scoped("key:bob", id));
        assert_ne!(scoped("key:ann", id) << 48, scoped("key:ann", id ^ (1 << 100)) << 48);
    }
}
