//! The row-level policy of a caller, bound to the database value that its predicates read.
//!
//! That value is the newest one that this peer has, whatever the read level, view or speculation of the request. Only a
//! resumed result uses an earlier one: the value that its sealed token names.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Database;
use annals_peer::db::{Actor, Db};
use annals_peer::query::policy::{Policies, Policy};
use annals_server::auth::RowPolicy;
use annals_server::{Caller, Principal};

use super::cursor::seal::PolicyBasis;
use crate::Result;

/// The policy of a caller in one database.
#[derive(Clone)]
pub(crate) struct Restriction {
    pub(crate) policy: Arc<RowPolicy>,
    /// The committed value that is `$` in the read predicates.
    pub(crate) present: Db,
}

impl Restriction {
    /// The restriction of a new read, if the caller has a policy for `database`.
    pub(super) fn current(caller: &Caller, database: &Database) -> Option<Restriction> {
        caller.policy(&database.name).map(|policy| Restriction { policy, present: database.db() })
    }

    /// The restriction that a result started with. `sealed` comes from its token.
    pub(super) async fn resumed(
        caller: &Caller,
        database: &Database,
        sealed: Option<PolicyBasis>,
        wait: Duration,
    ) -> Result<Option<Restriction>> {
        match (caller.policy(&database.name), sealed) {
            (None, None) => Ok(None),
            (Some(policy), Some(PolicyBasis { t, rights })) if rights == rights_of(caller, database) => {
                Ok(Some(Restriction { policy, present: database.reached(t.0, wait).await?.at(t)? }))
            }
            _ => Err(Error::new(
                Code::CursorExpired,
                "the caller's rights have changed since the result was started",
            )
            .with("database", &database.name)
            .hint("send the request again without a resume token")),
        }
    }

    /// What a token needs to record for [`Restriction::resumed`].
    pub(super) fn basis(&self, caller: &Caller, database: &Database) -> PolicyBasis {
        PolicyBasis { t: self.present.basis(), rights: rights_of(caller, database) }
    }

    /// `db` with only the facts that `actor` can read.
    pub(super) fn apply(&self, policies: &Policies, actor: &Actor, db: Db) -> Result<Db> {
        match &self.policy.read {
            Some(read) => policies.restrict(&db, &self.present, read, actor),
            None => Ok(db),
        }
    }

    /// The policy in the form that the engine takes.
    pub(super) fn policy(&self) -> Policy<'_> {
        let RowPolicy { read, write, functions } = &*self.policy;
        Policy { read: read.as_deref(), write, functions }
    }
}

/// A principal as predicates and stored functions see it.
pub(crate) fn actor_of(principal: &Principal) -> Actor {
    Actor::new(principal.id().clone(), principal.claims().clone())
}

fn rights_of(caller: &Caller, database: &Database) -> [u8; 8] {
    *caller.rights_hash(&database.name).first_chunk().expect("the hash has 16 bytes")
}
