//! A view: the answer to one definition, which all of its subscribers share, and the evaluations that it awaits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use annals_db::reads::ReadSet;
use annals_db::{Db, T};
use annals_edn::Error;
use rustc_hash::FxHashSet;

use super::watches::{RecentLog, Watches};
use super::{StreamId, ViewId, ViewKey};
use crate::Result;
use crate::answer::Answer;
use crate::evaluate::{self, Evaluated};
use crate::subject::{Context, Definition};

/// The memory of a view, apart from its answer and its definition.
const VIEW_BYTES: usize = 768;

pub(super) struct View<D> {
    pub(super) key: ViewKey,
    pub(super) definition: Arc<D>,
    pub(super) answer: Arc<Answer>,
    /// the slot of each slice, by the start of its window
    slots: BTreeMap<u64, usize>,
    /// the slices that a datom has hit, each with a t that is not later than that of the first such datom
    stale: BTreeMap<u64, T>,
    /// the same, if all slices are stale
    all_stale: Option<T>,
    pub(super) subscribers: FxHashSet<StreamId>,
    /// by ascending basis
    pub(super) demands: VecDeque<Demand>,
    /// whether the first demand is being evaluated
    pub(super) is_running: bool,
}

/// A request for the answer at one basis.
pub(super) struct Demand {
    pub(super) db: Db,
    /// the streams whose update has this basis
    pub(super) waiters: Vec<StreamId>,
    /// the streams that do not choose their basis until this is done
    pub(super) parked: Vec<StreamId>,
}

/// The work that brings one view to one basis. It must be given back through `Registry::complete`.
pub struct Evaluation<D> {
    pub(super) view: ViewId,
    definition: Arc<D>,
    db: Db,
    previous: Arc<Answer>,
    stale: Vec<u64>,
    previous_bytes: usize,
}

impl<D: Definition> Evaluation<D> {
    /// What is evaluated.
    #[must_use]
    pub fn definition(&self) -> &Arc<D> {
        &self.definition
    }

    /// The memory of the answer that it replaces.
    #[must_use]
    pub fn previous_bytes(&self) -> usize {
        self.previous_bytes
    }

    /// Evaluates the stale slices.
    ///
    /// # Errors
    /// As [`crate::evaluate()`].
    pub fn run(&self, context: &Context<'_>) -> Result<Evaluated> {
        evaluate::again(&*self.definition, &self.db, &self.previous, &self.stale, context)
    }

    /// Makes `error`, such as a timeout, the answer until the next transaction.
    #[must_use]
    pub fn fail(&self, error: Error) -> Evaluated {
        Evaluated::failed(error, ReadSet::everything())
    }
}

impl<D: Definition> View<D> {
    pub(super) fn new(key: ViewKey, definition: Arc<D>) -> View<D> {
        let (answer, slots, stale, subscribers, demands) = Default::default();
        View {
            key,
            definition,
            answer,
            slots,
            stale,
            all_stale: Some(T(0)),
            subscribers,
            demands,
            is_running: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        VIEW_BYTES + self.definition.bytes() + self.answer.bytes()
    }

    /// Whether any transaction so far may have changed the answer.
    pub(super) fn is_stale(&self) -> bool {
        self.all_stale.is_some() || !self.stale.is_empty()
    }

    pub(super) fn is_stale_at(&self, basis: T) -> bool {
        self.all_stale.iter().chain(self.stale.values()).any(|t| *t <= basis)
    }

    /// Marks the slice that starts at `start` as stale from `t` on, or all slices.
    pub(super) fn invalidate(&mut self, start: Option<u64>, t: T) {
        match start {
            Some(start) => self.stale.entry(start).or_insert(t),
            None => self.all_stale.get_or_insert(t),
        };
    }

    /// Whether a demand is waiting for somebody to evaluate it.
    pub(super) fn is_unclaimed(&self) -> bool {
        !self.is_running && !self.demands.is_empty()
    }

    /// Starts the evaluation of the first demand, which must be unclaimed.
    pub(super) fn claim(&mut self, view: ViewId) -> Evaluation<D> {
        let db = self.demands[0].db.clone();
        let is_due = |t: &T| *t <= db.basis();
        let previous =
            if self.all_stale.as_ref().is_some_and(is_due) { Arc::default() } else { self.answer.clone() };
        let stale = self.stale.iter().filter(|(_, t)| is_due(t)).map(|(start, _)| *start).collect();
        let previous_bytes = self.answer.bytes();
        self.is_running = true;
        Evaluation { view, definition: self.definition.clone(), db, previous, stale, previous_bytes }
    }

    /// Adopts the outcome of `evaluation`. `all_changed` is the latest t at which everything may have changed.
    pub(super) fn install(
        &mut self,
        evaluation: &Evaluation<D>,
        Evaluated { answer, watches: slices }: Evaluated,
        (watches, recent): (&mut Watches, &RecentLog),
        all_changed: T,
    ) {
        let (basis, count) = (evaluation.db.basis(), slices.len());
        for (window, reads) in slices {
            let start = *window.start();
            self.stale.extract_if(window.clone(), |_, _| true).for_each(drop);
            self.slots
                .extract_if(window, |other, _| *other != start)
                .for_each(|(_, slot)| watches.remove(slot));
            self.stale.extend(recent.first_hit(&reads, basis, count).map(|t| (start, t)));
            let slot = *self.slots.entry(start).or_insert_with(|| watches.add(evaluation.view, start));
            watches.set(slot, reads);
        }
        self.all_stale = (all_changed > basis).then_some(T(basis.0 + 1));
        self.answer = answer;
    }

    /// Removes its read sets.
    pub(super) fn unwatch(&self, watches: &mut Watches) {
        self.slots.values().for_each(|slot| watches.remove(*slot));
    }
}
