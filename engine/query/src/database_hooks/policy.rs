//! Row-level policies: stored predicates that decide which datoms a caller may read and write (docs/policies.md).
//!
//! This module evaluates policies. It does not know grants or credentials: the servers pass the predicates and the
//! [`Actor`]. [`Policies`] owns a bounded cache of compiled predicates, and keeps no database value alive. Errors for
//! the caller never contain stored data.

mod feed;
mod own_writes;
mod read;
mod visibility;
mod write;

use std::sync::{Arc, PoisonError, RwLock, Weak};

use annals_db::database::Stamp;
use annals_db::{Actor, Batch, Datom, Db, Incarnation, Schema, Supervisor, View};
use annals_edn::{Code, Edn, Error};

use super::predicate::shared::SharedPredicates;
use super::predicate::{DatomPredicate, OnFailure, States, is_transient};
use crate::governor::weighted_cache::WeightedCache;
pub use feed::FeedReader;
use own_writes::OwnWrites;
use read::ReadPolicy;
pub use visibility::{Influence, Visibility};

/// The capacity of the cache of compiled predicates.
const CACHE_BYTES: usize = 32 << 20;
/// The size of an entry of that cache without its predicate.
const ENTRY_BYTES: usize = 512;

/// The policy of one caller for one database.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    /// A datom is readable if it satisfies any of these predicates. `None` permits everything.
    pub read: Option<&'a [Edn]>,
    /// A datom may be written if it satisfies any of these predicates.
    pub write: &'a [Edn],
    /// The transaction functions that the caller may call.
    pub functions: &'a [String],
}

/// The caller for whom a policy is evaluated.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// Its principal and claims.
    pub actor: &'a Actor,
    /// Interrupts the queries of the policy, as part of a transaction.
    pub supervisor: Option<&'a Arc<dyn Supervisor>>,
}

impl<'a> From<&'a Actor> for Requester<'a> {
    fn from(actor: &'a Actor) -> Requester<'a> {
        Requester { actor, supervisor: None }
    }
}

/// Evaluates policies, and caches their compiled predicates. One instance serves all databases of a process.
pub struct Policies {
    compiled: RwLock<WeightedCache<(Incarnation, Edn), CachedPredicate>>,
    shared: SharedPredicates,
}

/// A predicate that is valid for one database. Others may use it too.
struct CachedPredicate {
    compiled: Arc<DatomPredicate>,
    /// compared by address, because equal schemas can have different histories of idents
    schema: Weak<Schema>,
    /// the last database value in which its definition was found unchanged
    stamp: Stamp,
}

impl Default for Policies {
    fn default() -> Policies {
        let weigh = |_: &(Incarnation, Edn), CachedPredicate { compiled, .. }: &CachedPredicate| {
            // The databases that share a predicate divide its size among them.
            ENTRY_BYTES + compiled.name().len() + compiled.bytes() / Arc::strong_count(compiled)
        };
        let compiled = RwLock::new(WeightedCache::new(CACHE_BYTES, weigh));
        Policies { compiled, shared: SharedPredicates::default() }
    }
}

impl Policies {
    /// Returns `db`, which may have any basis, view or speculation, showing only the schema and the datoms that satisfy
    /// one of the predicates in `read`. They are defined in `present` and read it as `$`. Every value that is derived
    /// from the result is restricted too. A datom on which a predicate fails is hidden. For the entities that a
    /// serializable transaction has created in `db`, `$` is `db`.
    ///
    /// # Errors
    /// `POLICY_DENIED`, without the cause, if a predicate is missing or invalid; store errors.
    pub fn restrict<'a>(
        &self,
        db: &Db,
        present: &Db,
        read: &[Edn],
        requester: impl Into<Requester<'a>>,
    ) -> Result<Db, Error> {
        let Requester { actor, supervisor } = requester.into();
        if present.is_restricted() {
            return Err(Error::new(Code::Internal, "a policy cannot be evaluated on a restricted database"));
        }
        let is_plain = present.view() == View::default() && !present.is_filtered();
        let present = if is_plain { present.acting(actor) } else { present.present().acting(actor) };
        let present = present.for_predicates();
        let predicates = |state: &Db| {
            let bind = |predicate| {
                let bound = self.compiled(predicate, &present)?.bind(States::of(state), Some(actor))?;
                Ok(bound.supervised_by(supervisor))
            };
            read.iter().map(bind).collect::<Result<_, Error>>().map_err(concealed)
        };
        let committed = predicates(&present)?;
        if !db.has_provisional_ids() {
            return Ok(db.restricted(Arc::new(ReadPolicy::new(present, committed))));
        }
        let branch = db.present().acting(actor).for_predicates();
        let written = ReadPolicy::new(branch.clone(), predicates(&branch)?);
        Ok(db.restricted(Arc::new(OwnWrites {
            snapshot: present.basis(),
            committed: ReadPolicy::new(present, committed),
            written,
            branch,
        })))
    }

    /// What the predicates in `read`, as defined in `present`, use of `actor`. Actors with the same result can read the
    /// same datoms. `None` if a predicate may use anything, or is invalid. `present` must have no view and no filter.
    #[must_use]
    pub fn arguments(&self, present: &Db, read: &[Edn], actor: &Actor) -> Option<Edn> {
        let of = |predicate| self.compiled(predicate, present).ok()?.arguments_for(actor).map(Edn::vector);
        read.iter().map(of).collect::<Option<_>>().map(Edn::vector)
    }

    /// Likely mistakes in `predicate`, as defined in `present`, and in the claims of `actor`. There are none if it cannot
    /// be compiled. They may quote its definition, so only administrators may see them.
    #[must_use]
    pub fn warnings(&self, predicate: &Edn, present: &Db, actor: &Actor) -> Vec<String> {
        let present = present.present().acting(actor);
        self.compiled(predicate, &present)
            .and_then(|compiled| compiled.warnings(&present, actor))
            .unwrap_or_default()
    }

    /// Evaluates one predicate, as defined in `definitions`, on each of `datoms`. `$` is `db`. `$before` and `$after`
    /// are `around`, or `db` if it is `None`. The schema is not exempt.
    ///
    /// # Errors
    /// Any error in the predicate or its evaluation. It may contain stored data, so only administrators may see it.
    pub fn verdicts<'a>(
        &self,
        predicate: &Edn,
        definitions: &Db,
        db: &Db,
        around: Option<(&Db, &Db)>,
        requester: impl Into<Requester<'a>>,
        datoms: &[Datom],
    ) -> Result<Vec<bool>, Error> {
        let Requester { actor, supervisor } = requester.into();
        let (db, around) = (db.acting(actor), around.map(|(x, y)| (x.acting(actor), y.acting(actor))));
        let states = States { db: &db, around: around.as_ref().map(|(before, after)| (before, after)) };
        let bound = self.compiled(predicate, &definitions.present())?.bind(states, Some(actor))?;
        bound.supervised_by(supervisor).keep(states, &Batch::of_datoms(datoms), OnFailure::Report)
    }

    /// `predicate`, compiled for the definitions in `present`, which has no view.
    fn compiled(&self, predicate: &Edn, present: &Db) -> Result<Arc<DatomPredicate>, Error> {
        let key = (present.incarnation(), predicate.clone());
        let known = {
            let all = self.compiled.read().unwrap_or_else(PoisonError::into_inner);
            match all.get(&key) {
                Some(known) if present.has_stamp(&known.stamp) => return Ok(known.compiled.clone()),
                Some(known) if std::ptr::eq(known.schema.as_ptr(), Arc::as_ptr(present.schema())) => {
                    Some(known.compiled.clone())
                }
                _ => None,
            }
        };
        let compiled = match known {
            Some(compiled) if compiled.has_functions_of(present)? => compiled,
            _ => self.shared.compile(present, predicate)?,
        };
        let (schema, stamp) = (Arc::downgrade(present.schema()), present.stamp());
        let mut all = self.compiled.write().unwrap_or_else(PoisonError::into_inner);
        all.insert(key, CachedPredicate { compiled: compiled.clone(), schema, stamp });
        Ok(compiled)
    }
}

/// The error for a policy that cannot be evaluated. It has no details, because they could reveal hidden data.
fn denied() -> Error {
    Error::new(Code::PolicyDenied, "the row-level policy cannot be evaluated")
        .hint("ask an administrator to run `annals access check`, which shows the cause")
}

/// Replaces an error of a predicate with one that the caller may see.
fn concealed(error: Error) -> Error {
    if is_transient(&error) { error } else { denied() }
}
