//! The engine of the simulated processes: the production one or a toy, with the fault that is planted in it.
//!
//! The real engine gets a store without remote sources, which starts no threads to fetch ahead, and its index jobs run
//! within one step. The seed therefore still determines the run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use annals_db::{Db, Incarnation, Options};
use annals_edn::Error;
use annals_store::Store;
use annals_wire::v1;
use bytes::{BufMut, Bytes, BytesMut};
use tempfile::TempDir;

use super::planted::Planted;
use crate::engine::db::DbEngine;
use crate::engine::testing::{Sum, Sums};
use crate::engine::{
    Author, CommittedRequest, Decision, Engine, Evaluation, IndexJob, Receipt, Request, SegmentStore,
};
use crate::machine::{RootHash, RootRef};

/// The engine of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EngineKind {
    /// [`Sums`], which is faster and has no excision.
    Toy,
    /// [`DbEngine`].
    Real,
}

/// The segment store that all processes of a run share. It outlives them, and never fails.
#[derive(Clone)]
pub(super) enum Storage {
    Toy(Sums),
    Real(Arc<TempDir>),
}

/// The engine of one process.
pub(super) struct Tested {
    inner: Inner,
    planted: Option<Planted>,
    /// What was evaluated here, whatever became of it.
    pub(super) evaluated: Mutex<BTreeMap<u128, u64>>,
}

enum Inner {
    Toy(Sums),
    Real(DbEngine),
}

/// A database value of either engine.
#[derive(Clone)]
pub(super) enum Value {
    Toy(Sum),
    Real(Db),
}

/// Evaluates an expression with the inner engine, and optionally with its own type of a value.
macro_rules! with_inner {
    ($tested:expr, |$engine:ident| $call:expr) => {
        match &$tested.inner {
            Inner::Toy($engine) => $call,
            Inner::Real($engine) => $call,
        }
    };
    ($tested:expr, |$engine:ident, $value:ident| $call:expr) => {
        match (&$tested.inner, $value) {
            (Inner::Toy($engine), Value::Toy($value)) => $call,
            (Inner::Real($engine), Value::Real($value)) => $call,
            _ => unreachable!("a run has only one kind of engine"),
        }
    };
}

impl Storage {
    pub(super) fn new(kind: EngineKind) -> Self {
        match kind {
            EngineKind::Toy => Self::Toy(Sums { store: Some(Default::default()), ..Sums::default() }),
            EngineKind::Real => {
                // On a disk, a run would spend most of its time waiting for syncs.
                let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
                Self::Real(Arc::new(directory.unwrap()))
            }
        }
    }

    /// Creates the engine of a process that starts. Its caches are empty.
    pub(super) fn open(&self, planted: Option<Planted>) -> Tested {
        let inner = match self {
            Self::Toy(sums) => Inner::Toy(sums.clone()),
            Self::Real(directory) => {
                let mut engine = DbEngine::default();
                engine.store = Some(Store::open(&format!("file://{}", directory.path().display())).unwrap());
                Inner::Real(engine)
            }
        };
        Tested { inner, planted, evaluated: Mutex::default() }
    }
}

impl From<Sum> for Value {
    fn from(sum: Sum) -> Self {
        Self::Toy(sum)
    }
}

impl From<Db> for Value {
    fn from(db: Db) -> Self {
        Self::Real(db)
    }
}

impl Tested {
    fn has(&self, planted: Planted) -> bool {
        self.planted == Some(planted)
    }
}

impl SegmentStore for Tested {
    fn contains(&self, hash: &RootHash) -> bool {
        with_inner!(self, |engine| engine.contains(hash))
    }

    fn fetch_missing(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        with_inner!(self, |engine| engine.fetch_missing(root, thorough))
    }

    fn prepare_adoptions(&self, roots: &[(Incarnation, &str, RootRef)]) {
        with_inner!(self, |engine| engine.prepare_adoptions(roots));
    }

    fn has_missing_segments(&self) -> bool {
        with_inner!(self, |engine| engine.has_missing_segments())
    }

    fn register_root(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        with_inner!(self, |engine| engine.register_root(incarnation, root, name))
    }

    fn is_registered(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        with_inner!(self, |engine| engine.is_registered(incarnation, root))
    }
}

impl Engine for Tested {
    type Value = Value;

    fn empty(&self, incarnation: Incarnation, options: Options) -> Value {
        with_inner!(self, |engine| engine.empty(incarnation, options).into())
    }

    fn open(&self, incarnation: Incarnation, options: Options, root: &RootRef) -> Result<Value, Error> {
        with_inner!(self, |engine| engine.open(incarnation, options, root).map(Value::from))
    }

    fn apply(&self, value: &Value, body: &Bytes) -> Result<Value, Error> {
        let body = match value {
            Value::Toy(sum) if self.has(Planted::NoChain) => renumbered(body, sum.t + 1),
            _ => body.clone(),
        };
        with_inner!(self, |engine, value| engine.apply(value, &body).map(Value::from))
    }

    fn evaluate(&self, value: &Value, evaluation: &Evaluation<'_>) -> Result<Decision<Value>, Error> {
        let (mut value, mut request) = (value.clone(), evaluation.request.clone());
        match &mut value {
            Value::Toy(sum) if self.has(Planted::RawClock) => sum.instant = 0,
            Value::Real(_) if self.has(Planted::IgnoredExcision) => request = without_excision(request),
            _ => {}
        }
        let (value, evaluation) = (&value, Evaluation { request: &request, ..*evaluation });
        let decision = with_inner!(self, |engine, value| {
            let Decision { after, t, tx, datoms } = engine.evaluate(value, &evaluation)?;
            Decision { after: Value::from(after), t, tx, datoms }
        });
        self.evaluated.lock().unwrap().insert(request.tx_id, decision.t);
        Ok(decision)
    }

    fn find(&self, value: &Value, tx_id: u128) -> Result<Option<CommittedRequest>, Error> {
        if self.has(Planted::NoDedupe) {
            return Ok(None);
        }
        with_inner!(self, |engine, value| engine.find(value, tx_id))
    }

    fn indexes(&self) -> bool {
        true
    }

    fn awaits_index(&self, value: &Value) -> bool {
        !self.has(Planted::UnindexedExcision) && with_inner!(self, |engine, value| engine.awaits_index(value))
    }

    fn novelty_datoms(&self, value: &Value) -> u64 {
        with_inner!(self, |engine, value| engine.novelty_datoms(value))
    }

    fn has_excised(&self, value: &Value) -> bool {
        !self.has(Planted::RetainedFrames) && with_inner!(self, |engine, value| engine.has_excised(value))
    }

    fn blocks(&self) -> bool {
        false
    }

    fn build_all(&self, jobs: &[(Value, IndexJob)]) -> Vec<Result<RootRef, Error>> {
        let (mut toy_jobs, mut real_jobs) = (Vec::new(), Vec::new());
        for (value, job) in jobs.iter().cloned() {
            match value {
                Value::Toy(sum) => toy_jobs.push((sum, job)),
                Value::Real(db) => real_jobs.push((db, job)),
            }
        }
        let mut built = match &self.inner {
            Inner::Toy(engine) => engine.build_all(&toy_jobs),
            Inner::Real(engine) => engine.build_all(&real_jobs),
        };
        if self.has(Planted::StaleIndex)
            && let (Some(Ok(root)), Some(base)) = (built.first_mut(), jobs[0].1.base)
        {
            root.hash = base.hash;
        }
        built
    }

    fn rebase(&self, value: &Value, root: &RootRef, name: &str) -> Result<Value, Error> {
        with_inner!(self, |engine, value| engine.rebase(value, root, name).map(Value::from))
    }

    fn begin_at(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
        name: &str,
    ) -> Result<Value, Error> {
        with_inner!(self, |engine| engine.begin_at(incarnation, options, root, name).map(Value::from))
    }

    fn report(
        &self,
        value: &Value,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error> {
        with_inner!(self, |engine, value| engine.report(value, receipt, author, datoms))
    }
}

/// The `body` of a transaction of the toy engine, with another `t`.
fn renumbered(body: &Bytes, t: u64) -> Bytes {
    let mut renumbered = BytesMut::with_capacity(body.len());
    renumbered.put_u64_le(t);
    renumbered.put_slice(&body[8..]);
    renumbered.freeze()
}

/// Replaces an excision with an empty transaction.
fn without_excision(request: Request) -> Request {
    match String::from_utf8_lossy(&request.tx_data).contains(":db/excise") {
        true => Request { tx_data: Bytes::from_static(b"[]"), ..request },
        false => request,
    }
}
