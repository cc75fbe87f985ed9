//! Runs a call again, to learn whether some of the transaction's datoms change its result.

use std::sync::Arc;

use annals_edn::{Code, Edn};

use super::numbers::Unseen;
use super::{Evaluated, LoggedCall};
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::T;
use crate::schema::TupleKind;
use crate::transaction::TxBody;
use crate::tx::functions::{Fuel, TempidLookup};
use crate::tx::refusal::ends_the_stage;
use crate::tx::settle;

/// How many times the transaction's fuel the repeated runs can use. A call runs up to four times more, and may find more
/// rows after the earlier forms.
pub(super) const FUEL_FACTOR: u64 = 5;

/// A private branch of db-before with some of the transaction's datoms.
pub(super) struct Branch<'a> {
    tx: &'a Evaluated<'a>,
    db: Db,
}

impl<'a> Branch<'a> {
    pub(super) fn new(tx: &'a Evaluated<'a>) -> Branch<'a> {
        // The policy judges db-before, so it would hide the caller's own new entities.
        Branch { tx, db: tx.db.showing_later_datoms().keeping_apparent_basis().fork() }
    }

    /// This branch with more datoms.
    pub(super) fn after<'d>(&self, changes: impl Iterator<Item = &'d Datom>) -> Result<Branch<'a>> {
        let (t, mut datoms) = (T(self.db.basis().0 + 1), Vec::new());
        for datom in changes {
            if !self.has_hidden_member(datom)? {
                datoms.push(Datom { t, ..datom.clone() });
            }
        }
        settle::sort(&mut datoms);
        let TxBody { instant, next_counter, .. } = *self.tx.body;
        let body = TxBody {
            t,
            instant,
            client_id: None,
            request_hash: 0,
            next_counter,
            tempids: Vec::new(),
            datoms,
        };
        Ok(Branch { tx: self.tx, db: self.db.apply(&Arc::new(body))? })
    }

    /// True for a new composite with a value that the caller has neither written nor can read.
    fn has_hidden_member(&self, datom: &Datom) -> Result<bool> {
        let db = self.tx.db;
        let tuple = db.schema().attribute(datom.a).and_then(|attribute| attribute.tuple.as_ref());
        let (Some(TupleKind::Composite(members)), true) = (tuple, datom.added && db.is_restricted()) else {
            return Ok(false);
        };
        for &a in members.iter().filter(|a| self.tx.datoms(datom.e, **a).is_empty()) {
            if db.values(datom.e, a)?.is_empty() && !db.unrestricted().values(datom.e, a)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether `call` returns something else if it sees this branch, and the entities of its tempids.
    pub(super) fn changes_result(&self, call: &LoggedCall, fuel: &Fuel) -> Result<bool> {
        let original = self.run(self.tx.db, call, &call.args, &|_| None, fuel)?;
        if original != self.run(&self.db, call, &call.args, &|tempid| self.tx.tempids.get(tempid), fuel)? {
            return Ok(true);
        }
        if !self.tx.has_numbered_tempid(call) {
            return Ok(false);
        }
        let (mut args, mut unseen) = (call.args.clone(), Unseen::default());
        args.iter_mut().for_each(|arg| unseen.resolve(arg, self.tx.tempids));
        let without_facts = self.run(&self.db.filtered(Arc::new(unseen)), call, &args, &|_| None, fuel)?;
        Ok(without_facts != self.run(&self.db, call, &args, &|_| None, fuel)?)
    }

    /// The tx-data of the function of `call` for `args`, or `None` if it fails.
    fn run(
        &self,
        db: &Db,
        call: &LoggedCall,
        args: &[Edn],
        entity_of: TempidLookup<'_>,
        fuel: &Fuel,
    ) -> Result<Option<Edn>> {
        match self.tx.caller.repeat(db, &call.function, args, entity_of, fuel) {
            Err(error) if error.code() == Code::FuelExhausted => Err(error.hint(
                "the calls read what earlier forms change, so each runs again; split the transaction, or make their \
                 queries more selective",
            )),
            Err(error) if ends_the_stage(&error) => Err(error),
            outcome => Ok(outcome.ok().map(|expansion| expansion.tx_data)),
        }
    }
}
