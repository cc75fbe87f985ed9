//! Which earlier datoms a new datom can hide or reveal under a read policy, as far as its predicates' text tells.

use annals_db::{Columns, Datom, Db};
use annals_edn::{Edn, Error};

use super::{Policies, Requester, concealed};
use crate::database_hooks::predicate::Reads;

/// The read policy of one caller, for the values of one database that have the same definitions.
pub struct Visibility<'a> {
    policies: &'a Policies,
    present: &'a Db,
    read: &'a [Edn],
    requester: Requester<'a>,
    reads: Vec<Reads>,
    is_by_entity: bool,
}

/// The datoms whose verdicts can depend on a datom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Influence {
    /// Those of the same entity.
    OwnEntity,
    /// Any.
    Unbounded,
}

impl<'a> Visibility<'a> {
    /// The predicates in `read`, as defined in `present`.
    ///
    /// # Errors
    /// As [`Policies::restrict`].
    pub fn new(
        policies: &'a Policies,
        present: &'a Db,
        read: &'a [Edn],
        requester: Requester<'a>,
    ) -> Result<Visibility<'a>, Error> {
        let mut visibility =
            Visibility { policies, present, read, requester, reads: Vec::new(), is_by_entity: true };
        for predicate in read {
            let compiled = policies.compiled(predicate, present).map_err(concealed)?;
            visibility.reads.push(compiled.reads(present));
            visibility.is_by_entity &= Columns::E.has(compiled.columns());
        }
        Ok(visibility)
    }

    /// Whether all datoms of an entity have the same verdict.
    #[must_use]
    pub fn is_by_entity(&self) -> bool {
        self.is_by_entity
    }

    /// `db` with only the datoms that the caller can read at its basis.
    ///
    /// # Errors
    /// As [`Policies::restrict`].
    pub fn restrict(&self, db: &Db) -> Result<Db, Error> {
        self.policies.restrict(db, db, self.read, self.requester)
    }

    /// `None` if the predicates read the attribute of `datom` at most to resolve a lookup ref that is not in their text.
    #[must_use]
    pub fn influence(&self, datom: &Datom) -> Option<Influence> {
        let mut readers = self
            .reads
            .iter()
            .filter(|reads| reads.is_open || reads.attributes.contains(&Some(datom.a)))
            .peekable();
        readers.peek()?;
        let is_unbounded = readers
            .any(|reads| reads.of_unrelated.iter().any(|a| a.is_none_or(|a| a == datom.a)))
            || datom.e.as_t().is_some_and(|t| t < datom.t)
            || self.present.schema().attribute(datom.a).is_some_and(|attribute| attribute.unique.is_some());
        Some(if is_unbounded { Influence::Unbounded } else { Influence::OwnEntity })
    }
}
