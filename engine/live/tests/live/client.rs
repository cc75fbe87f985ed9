//! A client's copy of a result, and a stream that does all evaluations itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use annals_db::{Db, Value};
use annals_edn::Edn;
use annals_live::{
    Answer, Cell, Changes, Context, Difference, Evaluation, Limits, Progress, Registry, Row, StreamId,
    Update, ViewId, ViewKey,
};

use crate::spec::{Observed, Outcome, Spec};

/// One subscription, with a result that is built only from differences.
pub struct Subscription {
    pub view: ViewId,
    pub definition: Arc<Observed>,
    pub answer: Arc<Answer>,
    /// the rows, datoms and entities in the differences of the latest update
    pub edits: usize,
    rows: Vec<String>,
    entities: BTreeMap<u64, BTreeSet<String>>,
}

/// A registry with one stream.
pub struct Session {
    pub registry: Registry<Observed>,
    pub stream: StreamId,
    pub context: Context<'static>,
    pub subscriptions: Vec<Subscription>,
}

impl Subscription {
    /// Subscribes `stream`. Subscriptions with the same `number` share a view.
    pub fn new(registry: &mut Registry<Observed>, stream: StreamId, number: usize, spec: Spec) -> Self {
        let mut key = ViewKey::default();
        key[..8].copy_from_slice(&(number as u64).to_le_bytes());
        let (view, definition) = registry.subscribe(stream, key, Observed::new(spec));
        let (answer, rows, entities) = Default::default();
        Subscription { view, definition, answer, edits: 0, rows, entities }
    }

    pub fn spec(&self) -> &Spec {
        &self.definition.spec
    }

    /// Applies its part of `update`, if there is one.
    pub fn receive(&mut self, update: &Update) {
        self.edits = 0;
        let own = self.view;
        for (_, answer) in update.answers.iter().filter(|(view, _)| *view == own) {
            let difference = answer.difference(&self.answer);
            let before = std::mem::replace(&mut self.answer, answer.clone());
            assert_eq!(difference.is_empty(), before.digest() == answer.digest(), "{:?}", self.spec());
            self.edit_list(&difference);
            self.edit_scope(&difference);
        }
    }

    pub fn outcome(&self) -> Outcome {
        let all: Vec<String> = self.rows.iter().chain(self.entities.values().flatten()).cloned().collect();
        let Some(error) = self.answer.error() else { return Ok(all) };
        assert!(all.is_empty(), "a failed answer counts as empty: {:?}", self.spec());
        Err(error.code())
    }

    fn edit_list(&mut self, difference: &Difference) {
        let mut inserted = difference.inserted.iter().map(text);
        for splice in &difference.splices {
            let rows: Vec<String> = inserted.by_ref().take(splice.inserted).collect();
            assert_eq!(rows.len(), splice.inserted);
            self.rows.splice(splice.at..splice.at + splice.removed, rows);
            self.edits += splice.removed + splice.inserted;
        }
        assert_eq!(inserted.next(), None);
    }

    fn edit_scope(&mut self, difference: &Difference) {
        let (Difference { left, retracted, asserted, .. }, spec) = (difference, &self.definition.spec);
        assert!(left.is_sorted(), "{left:?} left {spec:?}");
        for e in left {
            assert!(self.entities.remove(e).is_some(), "{e} is not a member of {spec:?}");
        }
        for row in retracted.iter() {
            let was_there = self.entities.entry(entity(row)).or_default().remove(&text(row));
            assert!(was_there, "{} is not in {spec:?}", text(row));
        }
        for row in asserted.iter() {
            let is_new = self.entities.entry(entity(row)).or_default().insert(text(row));
            assert!(is_new, "{} is already in {spec:?}", text(row));
        }
        assert!(self.entities.values().all(|datoms| !datoms.is_empty()), "an empty member of {spec:?}");
        self.edits += left.len() + retracted.iter().count() + asserted.iter().count();
    }
}

fn text(row: Row<'_>) -> String {
    Edn::vector(row.cells().map(Cell::into_form).collect()).to_string()
}

fn entity(datom: Row<'_>) -> u64 {
    match datom.cells().next() {
        Some(Cell::Value(Value::Ref(e))) => e.0,
        other => panic!("a datom starts with {other:?}"),
    }
}

impl Session {
    pub fn new(db: &Db, limits: Limits) -> Session {
        let mut registry = Registry::new(db.clone());
        let (stream, context) = (registry.open(|| {}), Context { limits, ..Context::default() });
        Session { registry, stream, context, subscriptions: Vec::new() }
    }

    pub fn subscribe(&mut self, spec: Spec) {
        let number = self.subscriptions.len();
        self.subscriptions.push(Subscription::new(&mut self.registry, self.stream, number, spec));
    }

    /// Moves to `db` and applies one update. Returns the number of views that were evaluated.
    pub fn follow(&mut self, db: &Db) -> usize {
        self.follow_with(db, |_, _| {})
    }

    /// As [`Session::follow`], and calls `before` for each evaluation.
    pub fn follow_with(
        &mut self,
        db: &Db,
        mut before: impl FnMut(&Evaluation<Observed>, &Context<'_>),
    ) -> usize {
        self.registry.advance(Changes::read(self.registry.db().basis(), db.clone()));
        self.subscriptions.iter().for_each(|subscription| subscription.definition.state().runs = 0);
        self.registry.start(self.stream);
        let mut evaluations = 0;
        while let Some(evaluation) = self.registry.claim(self.stream, |_| true) {
            before(&evaluation, &self.context);
            let evaluated = evaluation.run(&self.context).expect("nothing interrupts it");
            self.registry.complete(&evaluation, Some(evaluated));
            evaluations += 1;
        }
        let Progress::Ready(update) = self.registry.poll(self.stream) else { panic!("it is not ready") };
        assert_eq!(update.db.basis(), db.basis());
        assert!(!self.registry.is_touched(self.stream));
        self.subscriptions.iter_mut().for_each(|subscription| subscription.receive(&update));
        evaluations
    }

    /// Compares every subscription with an ordinary run.
    pub fn assert_fresh(&self) {
        for subscription in &self.subscriptions {
            let fresh = subscription.spec().fresh(self.registry.db(), Default::default());
            assert_eq!(subscription.outcome(), fresh, "{:?}", subscription.spec());
        }
    }
}
