//! Runs the queries and pulls of a case as subscriptions too. Each is subscribed to a few transactions before its step,
//! stays subscribed until the case ends, and is compared with an ordinary run after every transaction.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use annals_db::Db;
use annals_edn::{Code, Edn, Error};
use annals_live::{
    Answer, Cell, Changes, Context, Definition, Limits, Progress, Registry, StreamId, Subject, ViewKey,
};
use annals_query::{Pattern, QueryCtx, Shaper, pull_many};

use super::{queries, view_of};
use crate::system::Source;

/// The number of earlier values that a new subscription passes through, including the current one.
const REPLAYED: usize = 6;

/// What the subscriptions of all cases have done.
#[derive(Debug, Default)]
pub struct LiveCounts {
    /// the steps that were subscribed to
    pub subscriptions: AtomicUsize,
    /// the comparisons after a transaction
    pub comparisons: AtomicUsize,
    /// those in which the result had changed
    pub changes: AtomicUsize,
    /// those in which the result had several slices
    pub sliced: AtomicUsize,
}

/// The subscriptions of one case.
pub(super) struct Subscriptions {
    /// the latest values, oldest first
    values: Vec<Db>,
    all: Vec<Subscription>,
    counts: Arc<LiveCounts>,
}

/// A step that can be subscribed to.
pub(super) enum Step {
    /// a query and its arguments
    Query(Source, Edn, Vec<Edn>),
    /// a pattern and the entities
    Pull(Source, Edn, Vec<Edn>),
}

struct Subscription {
    registry: Registry<Step>,
    stream: StreamId,
    step: Arc<Step>,
    answer: Arc<Answer>,
    /// the result, built only from differences
    rows: Vec<String>,
}

impl Subscriptions {
    pub(super) fn new(db: Db, counts: Arc<LiveCounts>) -> Subscriptions {
        Subscriptions { values: vec![db], all: Vec::new(), counts }
    }

    /// Subscribes to `step`, unless it is speculative or cannot be live.
    pub(super) fn add(&mut self, step: Step) {
        let (Step::Query(source, ..) | Step::Pull(source, ..)) = &step;
        if source.with.is_some() {
            return;
        }
        let mut registry = Registry::new(self.values[0].clone());
        let stream = registry.open(|| {});
        let (_, step) = registry.subscribe(stream, ViewKey::default(), step);
        let mut subscription =
            Subscription { registry, stream, step, answer: Arc::default(), rows: Vec::new() };
        if self.values.iter().all(|db| subscription.follow(db, &self.counts)) {
            self.counts.subscriptions.fetch_add(1, Relaxed);
            self.all.push(subscription);
        }
    }

    /// Moves every subscription to the value after a transaction.
    pub(super) fn follow(&mut self, db: &Db) {
        self.values.push(db.clone());
        self.values.drain(..self.values.len().saturating_sub(REPLAYED));
        self.all.retain_mut(|subscription| subscription.follow(db, &self.counts));
    }
}

impl Subscription {
    /// Applies the update for `db`, and compares. False if the step cannot be live.
    fn follow(&mut self, db: &Db, counts: &LiveCounts) -> bool {
        let is_later = db.basis() > self.registry.db().basis();
        let answer = self.update(db);
        let difference = answer.difference(&self.answer);
        let mut inserted =
            difference.inserted.iter().map(|row| text(row.cells().map(Cell::into_form).collect()));
        for splice in &difference.splices {
            self.rows.splice(splice.at..splice.at + splice.removed, inserted.by_ref().take(splice.inserted));
        }
        let live = answer.error().map_or_else(|| Ok(self.rows.clone()), |error| Err(error.code()));
        if live == Err(Code::Unsupported) {
            return false;
        }
        let (Step::Query(_, form, _) | Step::Pull(_, form, _)) = &*self.step;
        assert_eq!(live, self.step.run(db).map_err(|error| error.code()), "{form} at t {}", db.basis().0);
        if is_later {
            counts.comparisons.fetch_add(1, Relaxed);
            counts.changes.fetch_add(usize::from(!difference.is_empty()), Relaxed);
            counts.sliced.fetch_add(usize::from(answer.slices() > 1), Relaxed);
        }
        self.answer = answer;
        true
    }

    fn update(&mut self, db: &Db) -> Arc<Answer> {
        let context = Context { limits: Limits { slice_rows: 1, ..Limits::default() }, ..Context::default() };
        self.registry.advance(Changes::read(self.registry.db().basis(), db.clone()));
        self.registry.start(self.stream);
        if let Some(evaluation) = self.registry.claim(self.stream, |_| true) {
            let evaluated = evaluation.run(&context).unwrap_or_else(|error| evaluation.fail(error));
            self.registry.complete(&evaluation, Some(evaluated));
        }
        let Progress::Ready(mut update) = self.registry.poll(self.stream) else {
            panic!("the update is not ready after its only evaluation")
        };
        update.answers.pop().map_or_else(|| self.answer.clone(), |(_, answer)| answer)
    }
}

impl Step {
    /// The rows of an ordinary run.
    fn run(&self, db: &Db) -> Result<Vec<String>, Error> {
        let mut all = Vec::new();
        match self.bind(db)? {
            Subject::Pull(db, pattern, entities) => {
                all.extend(pull_many(&db, &pattern, &entities)?.into_iter().map(|form| text(vec![form])));
            }
            Subject::Query(prepared, arguments) | Subject::Scope { prepared, arguments, .. } => {
                let mut rows = prepared.run(&arguments, QueryCtx::default())?;
                let mut shaper = Shaper::new(prepared.checked(), &arguments)?;
                while let Some(batch) = rows.next()? {
                    all.extend(shaper.rows(&batch)?.into_iter().map(text));
                }
            }
        }
        Ok(all)
    }
}

impl Definition for Step {
    fn bind(&self, base: &Db) -> Result<Subject, Error> {
        let (Step::Query(source, ..) | Step::Pull(source, ..)) = self;
        let db = view_of(base, &source.view)?;
        let db = source.filters.iter().try_fold(db, |db, filter| annals_query::filter(&db, filter))?;
        Ok(match self {
            Step::Query(_, query, args) => {
                let (prepared, arguments) =
                    queries::prepare(&db, base, query, args, annals_edn::Dialect::Native)?;
                Subject::Query(Arc::new(prepared), arguments)
            }
            Step::Pull(_, pattern, entities) => {
                Subject::Pull(db, Arc::new(Pattern::parse(pattern)?), entities.clone())
            }
        })
    }
}

fn text(row: Vec<Edn>) -> String {
    Edn::vector(row).to_string()
}
