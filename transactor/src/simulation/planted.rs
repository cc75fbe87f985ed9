//! Deliberate bugs that the invariants must detect. Each disables one mechanism that correctness depends on.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use annals_db::{Incarnation, Options};
use annals_edn::Error;
use annals_wire::v1;
use bytes::{BufMut, Bytes, BytesMut};

use crate::engine::Receipt;
use crate::engine::testing::{Sum, Sums};
use crate::engine::{Author, CommittedRequest, Decision, Engine, Evaluation, IndexJob, SegmentStore};
use crate::machine::{Command, RootRef, State};

/// What is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Planted {
    /// What is committed is applied whatever it was evaluated on, in whatever epoch.
    NoChain,
    /// A resend is not recognised.
    NoDedupe,
    /// Clients hear of a commit when their transaction is evaluated.
    EarlyAnswer,
    /// An append counts as synced when the sync begins.
    EarlySync,
    /// A vote is remembered, but not by the disk.
    ForgottenVote,
    /// A linearizable read asks nobody.
    LocalRead,
    /// Instants are what the clock says.
    RawClock,
}

impl Planted {
    pub(super) const ALL: [Planted; 7] = [
        Planted::NoChain,
        Planted::NoDedupe,
        Planted::EarlyAnswer,
        Planted::EarlySync,
        Planted::ForgottenVote,
        Planted::LocalRead,
        Planted::RawClock,
    ];
}

/// The engine of the simulated members: sums, as sound as `planted` leaves them.
#[derive(Clone)]
pub(super) struct Tested {
    pub(super) sums: Sums,
    pub(super) planted: Option<Planted>,
    /// What was evaluated here, whatever became of it.
    pub(super) evaluated: Arc<Mutex<BTreeMap<u128, u64>>>,
}

impl Tested {
    pub(super) fn new(sums: Sums, planted: Option<Planted>) -> Self {
        Self { sums, planted, evaluated: Arc::default() }
    }
}

impl SegmentStore for Tested {}

impl Engine for Tested {
    type Value = Sum;

    fn empty(&self, incarnation: Incarnation, options: Options) -> Sum {
        self.sums.empty(incarnation, options)
    }

    fn open(&self, incarnation: Incarnation, options: Options, root: &RootRef) -> Result<Sum, Error> {
        self.sums.open(incarnation, options, root)
    }

    fn apply(&self, value: &Sum, body: &Bytes) -> Result<Sum, Error> {
        if self.planted != Some(Planted::NoChain) {
            return self.sums.apply(value, body);
        }
        let mut renumbered = BytesMut::with_capacity(body.len());
        renumbered.put_u64_le(value.t + 1);
        renumbered.put_slice(&body[8..]);
        self.sums.apply(value, &renumbered.freeze())
    }

    fn evaluate(&self, value: &Sum, evaluation: &Evaluation<'_>) -> Result<Decision<Sum>, Error> {
        let mut value = value.clone();
        if self.planted == Some(Planted::RawClock) {
            value.instant = 0;
        }
        let decision = self.sums.evaluate(&value, evaluation)?;
        self.evaluated.lock().unwrap().insert(evaluation.request.tx_id, decision.t);
        Ok(decision)
    }

    fn find(&self, value: &Sum, tx_id: u128) -> Result<Option<CommittedRequest>, Error> {
        if self.planted == Some(Planted::NoDedupe) { Ok(None) } else { self.sums.find(value, tx_id) }
    }

    fn indexes(&self) -> bool {
        self.sums.indexes()
    }

    fn blocks(&self) -> bool {
        self.sums.blocks()
    }

    fn build(&self, value: &Sum, job: &IndexJob) -> Result<RootRef, Error> {
        self.sums.build(value, job)
    }

    fn rebase(&self, value: &Sum, root: &RootRef, name: &str) -> Result<Sum, Error> {
        self.sums.rebase(value, root, name)
    }

    fn report(
        &self,
        value: &Sum,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error> {
        self.sums.report(value, receipt, author, datoms)
    }
}

/// `command` as a machine takes it that checks neither epoch nor lineage: written anew to fit `state`.
pub(super) fn made_to_fit(command: &Bytes, state: &State) -> Bytes {
    let Ok(Command::Batch { mut sections, .. }) = Command::decode(command.clone()) else {
        return command.clone();
    };
    for section in &mut sections {
        if let Some(database) = state.databases.get(&section.incarnation) {
            section.first_t = database.t + 1;
            section.prev_lineage = database.lineage;
        }
    }
    Command::Batch { epoch: state.epoch, sections }.encode()
}
