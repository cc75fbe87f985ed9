//! Evaluates the transactions of a load as the writer would.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_client::TxId;
use annals_db::reads::Recorder;
use annals_db::{Call, Context, Db, Expansion, Function, Functions, RuleChange, Symbol, TxBody, transact};
use annals_edn::{Edn, Error, read_one};
use annals_query::Datalog;
use annals_transactions::{Request, tx_id_of};

use super::{Evaluation, declined};
use crate::import::send::is_about_the_data;

/// Evaluates transactions on any thread.
pub struct Evaluator {
    /// The base of the load.
    pub db: Db,
    evaluation: Evaluation,
    functions: Datalog,
    /// A stored function has read the database, which does not have the earlier records.
    has_read: AtomicBool,
}

impl Evaluator {
    pub(super) fn new(db: Db, evaluation: Evaluation) -> Evaluator {
        Evaluator { db, evaluation, functions: Datalog::default(), has_read: AtomicBool::new(false) }
    }

    /// Evaluates `tx_data` on `db`. The inner error is a rejection.
    ///
    /// # Errors
    /// The outcome may depend on earlier records, or a segment cannot be read.
    pub fn evaluate(&self, db: &Db, tx_data: &Edn) -> Result<Result<TxBody, Error>, Error> {
        let Evaluation { now_ms: now, limits, ref actor, .. } = self.evaluation;
        let context = Context { now, limits, functions: self, actor: Some(actor), ..Context::default() };
        match transact(db, tx_data, &context) {
            _ if self.has_read.load(Ordering::Relaxed) => {
                Err(declined("a stored function reads the database"))
            }
            Err(error) if !is_about_the_data(&error) => Err(error),
            outcome => Ok(outcome.map(Arc::unwrap_or_clone)),
        }
    }

    /// A transaction that a client can find as if it had sent `text` with `id`. It must create no entity.
    pub fn marker(&self, id: TxId, text: &str) -> Result<TxBody, Error> {
        let Request { tx_id, request_hash, .. } = Request::new(tx_id_of(&id.0)?, text.to_owned().into());
        let body = self.evaluate(&self.db, &read_one(text)?)??;
        Ok(TxBody { client_id: Some(tx_id), request_hash, tempids: Vec::new(), ..body })
    }

    /// Runs a stored function, and notes whether it reads anything.
    fn watching<R>(
        &self,
        call: &Call<'_>,
        run: impl FnOnce(&Call<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let recorder = Arc::new(Recorder::new(usize::MAX));
        let result = run(&Call { db: &call.db.recorded(recorder.clone()), ..*call });
        self.has_read.fetch_or(!recorder.finish().0.is_empty(), Ordering::Relaxed);
        result
    }
}

impl Functions for Evaluator {
    fn check(&self, db: &Db, body: &Edn) -> Result<(), Error> {
        self.functions.check(db, body)
    }

    fn review(&self, db: &Db, text: &str) -> Result<Option<RuleChange>, Error> {
        self.functions.review(db, text)
    }

    fn call(&self, function: &Function, call: &Call<'_>) -> Result<Expansion, Error> {
        self.watching(call, |call| self.functions.call(function, call))
    }

    fn ask(&self, name: &Symbol, function: Option<&Function>, call: &Call<'_>) -> Result<Edn, Error> {
        match function {
            Some(_) => self.watching(call, |call| self.functions.ask(name, function, call)),
            // A built-in predicate has no database.
            None => self.functions.ask(name, None, call),
        }
    }
}
