//! Runs a call again, to learn whether some of the transaction's datoms change its result.

use std::sync::Arc;

use annals_edn::Edn;

use super::{Evaluated, LoggedCall};
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, T};
use crate::transaction::TxBody;
use crate::tx::functions::Fuel;
use crate::tx::refusal::ends_the_stage;
use crate::tx::settle;

/// Two private branches of db-before. They have the same basis, on which `basis-t` and random numbers depend.
pub(super) struct Branches<'a> {
    tx: &'a Evaluated<'a>,
    changed: Db,
    unchanged: Db,
}

impl<'a> Branches<'a> {
    pub(super) fn new(tx: &'a Evaluated<'a>) -> Branches<'a> {
        // The policy judges db-before, so it would hide the caller's own new entities.
        let db = tx.db.showing_later_datoms();
        Branches { tx, changed: db.fork(), unchanged: db.fork() }
    }

    /// These branches, with `datoms` applied to one of them.
    pub(super) fn after<'d>(&self, datoms: impl Iterator<Item = &'d Datom>) -> Result<Branches<'a>> {
        let t = T(self.changed.basis().0 + 1);
        let mut datoms = Vec::from_iter(datoms.map(|datom| Datom { t, ..datom.clone() }));
        settle::sort(&mut datoms);
        let TxBody { instant, next_counter, .. } = *self.tx.body;
        let body = |datoms| {
            let tempids = Vec::new();
            Arc::new(TxBody { t, instant, client_id: None, request_hash: 0, next_counter, tempids, datoms })
        };
        let changed = self.changed.apply(&body(datoms))?;
        Ok(Branches { tx: self.tx, changed, unchanged: self.unchanged.apply(&body(Vec::new()))? })
    }

    /// Whether `call` returns something else if it sees the changes, and the entities of its tempids.
    pub(super) fn differ_for(&self, call: &LoggedCall, fuel: &Fuel) -> Result<bool> {
        let run = |db: &Db, entity_of: &dyn Fn(&Edn) -> Option<EntityId>| match self.tx.caller.repeat(
            db,
            &call.function,
            &call.args,
            entity_of,
            fuel,
        ) {
            Err(error) if ends_the_stage(&error) => Err(error),
            outcome => Ok(outcome.ok().map(|expansion| expansion.tx_data)),
        };
        Ok(run(&self.unchanged, &|_| None)? != run(&self.changed, &|tempid| self.tx.tempids.get(tempid))?)
    }
}
