//! The simulated clients and operator. Like the client libraries, clients retry a write with the same transaction id
//! until they get a response. They also read and subscribe to the feed. They run concurrently, so that many
//! transactions are in flight when a fault occurs.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_wire::v1::access_change::Change;
use annals_wire::{is_undecided, v1};
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::engine::{EngineKind, Tested, Value};
use super::history::{Following, History};
use super::model::{Operation, PEOPLE};
use super::net::{CLIENTS, Id, Net};
use super::world::Scenario;
use crate::engine::{Engine, Request};
use crate::raft::number_of;
use crate::replica::ring::{self, RingFrame};

/// The databases of a run. In every fourth there are many, so that their index jobs run in batches.
pub(super) fn databases(seed: u64) -> Vec<Incarnation> {
    (1..=if seed % 4 == 3 { 24 } else { 2 }).map(Incarnation).collect()
}

pub(super) fn name_of(db: Incarnation) -> String {
    format!("db-{}", db.0)
}

/// Longer than a member works on a call.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// Operations under way at once.
const MAX_UNDER_WAY: usize = 24;
/// For one step of a change of members.
const CHANGE_TIMEOUT: Duration = Duration::from_millis(1000);
/// The longest pause between two operations, milliseconds.
const PAUSE_MS: u64 = 12;
/// One in this many operations changes the access rules.
const REVOKE_EVERY: u128 = 20;
/// With the real engine, one in this many operations is an excision.
const EXCISE_EVERY: u128 = 23;
/// The id of the first transaction that sets up a database. Those of other operations count from 1.
const FIRST_SETUP_ID: u128 = 1 << 64;

/// What all clients share.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) net: Net,
    pub(super) history: History,
    /// The engine with which subscribers apply the feed.
    pub(super) engine: Arc<Tested>,
    pub(super) scenario: Scenario,
    pub(super) databases: Vec<Incarnation>,
    /// Who can be asked.
    pub(super) members: Vec<Id>,
    /// Members to come, each in the place of the one that has its number.
    pub(super) spares: Vec<Id>,
    /// Members that were replaced: not to be started again.
    pub(super) retired: Arc<Mutex<BTreeSet<Id>>>,
    /// Begin nothing new.
    pub(super) closing: Arc<AtomicBool>,
    pub(super) under_way: Arc<AtomicUsize>,
}

impl Clients {
    /// Starts them all, on the runtime of the clients' process.
    pub(super) fn start(&self, rng: &mut fastrand::Rng) {
        for (number, db) in self.databases.iter().copied().enumerate() {
            tokio::spawn(self.clone().set_up(db, rng.fork()));
            tokio::spawn(self.clone().follow(number, db, rng.fork()));
        }
        tokio::spawn(self.clone().work(rng.fork()));
        if !self.spares.is_empty() {
            self.under_way.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(self.clone().replace_members(rng.fork()));
        }
    }

    async fn set_up(self, db: Incarnation, mut rng: fastrand::Rng) {
        self.create(db, &mut rng).await;
        for (id, operation) in (FIRST_SETUP_ID..).zip(self.scenario.kind.setup()) {
            self.write(db, id, *operation, &mut rng).await;
        }
    }

    async fn create(&self, db: Incarnation, rng: &mut fastrand::Rng) {
        let done = |created: Result<(), Error>| created.is_ok();
        loop {
            let call = self.net.call(CLIENTS, self.any(rng), move |node| async move {
                node.group.create(&name_of(db), Options::default(), db).await.map(drop)
            });
            if timeout(ANSWER_TIMEOUT, call).await.is_ok_and(|answer| answer.is_some_and(done)) {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Begins operations until the run closes.
    async fn work(self, mut rng: fastrand::Rng) {
        for id in 1.. {
            sleep(Duration::from_millis(rng.u64(..=PAUSE_MS))).await;
            if self.closing.load(Ordering::Relaxed) {
                return;
            }
            if self.under_way.load(Ordering::Relaxed) >= MAX_UNDER_WAY {
                continue;
            }
            self.under_way.fetch_add(1, Ordering::Relaxed);
            let (this, mut rng) = (self.clone(), rng.fork());
            tokio::spawn(async move {
                this.operate(id, &mut rng).await;
                this.under_way.fetch_sub(1, Ordering::Relaxed);
            });
        }
    }

    async fn operate(&self, id: u128, rng: &mut fastrand::Rng) {
        let (db, kind) = (self.databases[rng.usize(..self.databases.len())], self.scenario.kind);
        let is_set_up = self.history.floor(db) >= kind.setup().len() as u64;
        match rng.u32(..10) {
            _ if id.is_multiple_of(REVOKE_EVERY) => self.revoke(id, rng).await,
            _ if !is_set_up => drop(self.read(db, rng).await),
            _ if kind == EngineKind::Real && id.is_multiple_of(EXCISE_EVERY) => {
                self.excise(db, id, rng).await
            }
            0..6 => self.write(db, id, Operation::Add(rng.u32(1..100).into()), rng).await,
            6..8 => self.swap(db, id, rng).await,
            _ => drop(self.read(db, rng).await),
        }
    }

    /// Excises the notes of a person, and reads at once, before an index job has removed them.
    async fn excise(&self, db: Incarnation, id: u128, rng: &mut fastrand::Rng) {
        self.write(db, id, Operation::Excise { person: rng.u128(..PEOPLE) }, rng).await;
        self.read(db, rng).await;
    }

    /// Sets the sum that it has just read to another; somebody else may have been quicker.
    async fn swap(&self, db: Incarnation, id: u128, rng: &mut fastrand::Rng) {
        let Some(from) = self.read(db, rng).await else { return };
        self.write(db, id, Operation::Swap { from, to: rng.u32(1..1000).into() }, rng).await;
    }

    async fn write(&self, db: Incarnation, id: u128, operation: Operation, rng: &mut fastrand::Rng) {
        let place = self.history.sends(db, id, operation);
        let request = Request::new(id, Bytes::from(self.scenario.kind.tx_data(id, operation)));
        loop {
            self.history.tries(place);
            let request = request.clone();
            let call = self
                .net
                .call(CLIENTS, self.any(rng), move |node| async move { node.transact(db, request).await });
            match timeout(ANSWER_TIMEOUT, call).await {
                Ok(Some(Ok(t))) => return self.history.committed(place, t),
                Ok(Some(Err(error))) if error.code() == Code::CasFailed => {
                    return self.history.refused(place, self.scenario.kind.sum_in(&error));
                }
                // A member that is behind may not have the database yet.
                Ok(Some(Err(error))) if !is_undecided(&error) && error.code() != Code::DbNotFound => {
                    return self.history.contradicts(format!("{operation:?} was rejected: {error}"));
                }
                _ => sleep(Duration::from_millis(rng.u64(1..20))).await,
            }
        }
    }

    /// Revokes a certificate, retrying until that is acknowledged.
    async fn revoke(&self, id: u128, rng: &mut fastrand::Rng) {
        let serial = format!("{id:x}");
        let revoked = v1::RevokedCertificate { serial: serial.clone(), ..Default::default() };
        let changes = [v1::AccessChange { change: Some(Change::RevokeCertificate(revoked)) }];
        loop {
            let changes = changes.clone();
            let call = self
                .net
                .call(CLIENTS, self.any(rng), move |node| async move { node.update_access(&changes).await });
            if let Ok(Some(Ok(()))) = timeout(ANSWER_TIMEOUT, call).await {
                self.history.book().revoked.insert(serial);
                return;
            }
            sleep(Duration::from_millis(rng.u64(1..20))).await;
        }
    }

    /// Follows the feed of one database, at one member after another, and applies it to a value of its own.
    async fn follow(self, number: usize, db: Incarnation, mut rng: fastrand::Rng) {
        let mut at = Following { db, t: 0, lineage: Default::default() };
        let mut value = self.engine.empty(db, Options::default());
        self.history.book().readers.push(at.clone());
        let mut member = self.any(&mut rng);
        loop {
            let (t, lineage) = (at.t, at.lineage);
            let call = self.net.call(CLIENTS, member, move |node| async move {
                let slot = node.group.committed().get(db)?;
                let tip = slot.tip();
                let read = slot.ring().read(t, lineage, (tip.t, tip.lineage), 500);
                Some((read, tip.root))
            });
            let advanced = match timeout(ANSWER_TIMEOUT, call).await {
                Ok(Some(Some((ring::Read::Frames(frames), _)))) if !frames.is_empty() => {
                    Some(self.apply(&mut at, value.clone(), &frames))
                }
                Ok(Some(Some((ring::Read::Behind, Some(root))))) => {
                    (at.t, at.lineage) = (root.covers_t, root.lineage);
                    Some(self.engine.open(db, Options::default(), &root))
                }
                // The member may lag, be gone, or have been removed: another knows more.
                _ => None,
            };
            match advanced {
                Some(Ok(next)) => {
                    self.history.observes("a subscriber".to_owned(), db, at.t, next.contents());
                    value = next;
                }
                Some(Err(error)) => {
                    self.history.contradicts(format!("a subscriber failed at t {t}: {error}"))
                }
                None => member = self.any(&mut rng),
            }
            self.history.book().readers[number] = at.clone();
            sleep(Duration::from_millis(rng.u64(1..30))).await;
        }
    }

    fn apply(&self, at: &mut Following, value: Value, frames: &[RingFrame]) -> Result<Value, Error> {
        frames.iter().try_fold(value, |value, frame| {
            assert_eq!((frame.t, frame.prev_lineage), (at.t + 1, at.lineage), "the feed has a hole");
            (at.t, at.lineage) = (frame.t, frame.lineage);
            self.engine.apply(&value, &frame.body)
        })
    }

    /// Lets each spare in, and waits until it has its place, however often leadership is lost over it.
    async fn replace_members(self, mut rng: fastrand::Rng) {
        for spare in self.spares.clone() {
            sleep(Duration::from_millis(rng.u64(300..1200))).await;
            loop {
                sleep(Duration::from_millis(20)).await;
                let member = self.any(&mut rng);
                let call =
                    self.net.call(CLIENTS, member, move |node| async move { node.replace(spare).await });
                if timeout(CHANGE_TIMEOUT, call).await == Ok(Some(true)) {
                    break;
                }
            }
            let former = self.members.iter().filter(|id| **id < spare && number_of(**id) == number_of(spare));
            self.retired.lock().unwrap().extend(former);
        }
        self.under_way.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn any(&self, rng: &mut fastrand::Rng) -> Id {
        self.members[rng.usize(..self.members.len())]
    }
}
