//! The subscriptions to one database: which answers a transaction invalidates, and who evaluates them.
//!
//! A *view* is the answer to one definition, shared by all streams that subscribe to it. A *stream* is a set of views
//! that advance together. The registry is a state machine. It never evaluates anything, so its caller can keep it behind
//! a lock:
//!
//! 1. [`Registry::advance`] matches new datoms against the read sets, and wakes the streams that they *touch*.
//! 2. When a stream has room for an update, [`Registry::start`] fixes its basis, which is the newest one.
//! 3. [`Registry::poll`] tells it to [`claim`](Registry::claim) evaluations and [`complete`](Registry::complete) them,
//!    to wait for those of other streams, or that the update is ready.
//!
//! Bases only grow, so each view receives its demands in order, and never goes back. A stream that would need a later
//! basis than one that is being evaluated first *parks* behind that. All streams that are parked together then share
//! one basis, so a slow view is evaluated once for all of them.

mod changes;
mod index;
mod view;
mod watches;

use std::collections::HashMap;
use std::sync::Arc;

use annals_db::{CompactSort, Datom, Db, T};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::answer::Answer;
use crate::evaluate::Evaluated;
use crate::subject::Definition;
pub use changes::Changes;
pub use view::Evaluation;
use view::{Demand, View};
use watches::{RecentLog, Watches};

/// Identifies a stream in its registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StreamId(u64);

/// Identifies a view in its registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ViewId(u64);

/// A cryptographic hash of everything that determines the answers to a definition.
pub type ViewKey = [u8; 32];

/// The views and streams of one database.
pub struct Registry<D> {
    /// the newest value that has been matched
    db: Db,
    /// the latest t at which everything may have changed
    all_changed: T,
    watches: Watches,
    recent: RecentLog,
    views: FxHashMap<ViewId, Box<View<D>>>,
    by_key: HashMap<ViewKey, ViewId>,
    streams: FxHashMap<StreamId, Stream>,
    last_id: u64,
    bytes: usize,
}

struct Stream {
    wake: Box<dyn Fn() + Send>,
    views: FxHashSet<ViewId>,
    /// the views that may have changed since the basis of its latest update
    touched: FxHashSet<ViewId>,
    /// the views that its update lacks or, without an update, behind which it is parked
    awaited: FxHashSet<ViewId>,
    /// the views that it is expected to evaluate
    work: Vec<ViewId>,
    update: Option<Update>,
}

/// The state of a stream's views at one basis.
pub struct Update {
    /// The value at that basis.
    pub db: Db,
    /// The answers that may have changed since the previous update, and those of new subscriptions.
    pub answers: Vec<(ViewId, Arc<Answer>)>,
}

/// What a stream must do next for the update that it has started.
pub enum Progress {
    /// Claim evaluations, and complete them.
    Evaluate,
    /// Wait until it is woken.
    Wait,
    /// Deliver this.
    Ready(Update),
}

const OPEN: &str = "the stream is open";
const SUBSCRIBED: &str = "a view exists while a stream subscribes to it";

impl<D: Definition> Registry<D> {
    /// Creates a registry at the committed value `db`.
    #[must_use]
    pub fn new(db: Db) -> Registry<D> {
        let (all_changed, watches, recent, views, by_key, streams) = Default::default();
        Registry { db, all_changed, watches, recent, views, by_key, streams, last_id: 0, bytes: 0 }
    }

    /// The newest value that has been matched.
    #[must_use]
    pub fn db(&self) -> &Db {
        &self.db
    }

    /// The number of views.
    #[must_use]
    pub fn views(&self) -> usize {
        self.views.len()
    }

    /// The approximate memory of all views.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Moves to a newer value. O(datoms + hits), except that a change of the schema hits every view.
    ///
    /// # Panics
    /// If `changes` were not read from the current basis.
    pub fn advance(&mut self, changes: Changes) {
        let Changes { since, db, datoms } = changes;
        assert_eq!(since, self.db.basis(), "the changes must follow the basis of the registry");
        self.invalidate(datoms.as_deref(), T(since.0 + 1));
        match datoms {
            Some(datoms) => self.recent.extend(datoms, db.basis()),
            None => self.all_changed = db.basis(),
        }
        self.db = db;
    }

    /// Moves to any value, such as another branch, while no update is in progress. It must differ from the current one
    /// only in the facts of `changed`; `None` stands for anything.
    pub fn jump(&mut self, db: Db, changed: Option<&[Datom]>) {
        // Everything that is stale must be so at the new basis, which may be earlier.
        let at_start = |datom: &Datom| Datom { t: T(0), ..datom.clone() };
        let changed = changed.filter(|changed| !changed.iter().any(annals_db::database::changes_everything));
        let datoms: Option<Vec<Datom>> = changed.map(|changed| changed.iter().map(at_start).collect());
        self.invalidate(datoms.as_deref(), T(0));
        self.db = db;
    }

    /// The views that have read any of `datoms`.
    #[must_use]
    pub fn readers(&self, datoms: &[Datom]) -> FxHashSet<ViewId> {
        let mut readers = FxHashSet::default();
        datoms.iter().for_each(|datom| self.watches.each_hit(datom, |watch| _ = readers.insert(watch.view)));
        readers
    }

    /// Marks the slices that have read `datoms` as stale or, without datoms, all slices from `first` on.
    fn invalidate(&mut self, datoms: Option<&[Datom]>, first: T) {
        let Registry { views, streams, watches, .. } = self;
        let mut invalidate = |id: ViewId, view: &mut View<D>, start: Option<u64>, t: T| {
            if !view.is_stale() {
                touch(streams, id, view);
            }
            view.invalidate(start, t);
        };
        let Some(datoms) = datoms else {
            return views.iter_mut().for_each(|(id, view)| invalidate(*id, view, None, first));
        };
        for datom in datoms {
            watches.each_hit(datom, |watch| {
                let view = views.get_mut(&watch.view).expect(SUBSCRIBED);
                invalidate(watch.view, view, Some(watch.start), datom.t);
            });
        }
    }

    /// Adds a stream. `wake` is called when it becomes touched, and when its update can make progress. It must not
    /// block or call the registry.
    pub fn open(&mut self, wake: impl Fn() + Send + 'static) -> StreamId {
        self.last_id += 1;
        let (views, touched, awaited, work, update) = Default::default();
        let stream = Stream { wake: Box::new(wake), views, touched, awaited, work, update };
        self.streams.insert(StreamId(self.last_id), stream);
        StreamId(self.last_id)
    }

    /// Removes a stream and its subscriptions, also during an update.
    pub fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.remove(&id) else { return };
        for view in &stream.awaited {
            for demand in &mut self.view(*view).demands {
                demand.waiters.retain(|other| *other != id);
                demand.parked.retain(|other| *other != id);
            }
        }
        stream.views.iter().for_each(|view| self.leave(id, *view));
        stream.awaited.iter().for_each(|view| self.dispatch(*view));
    }

    /// Subscribes a stream between its updates, and returns the view and the definition that it shares. The next
    /// update has the answer, even if the stream had subscribed before.
    pub fn subscribe(&mut self, id: StreamId, key: ViewKey, definition: D) -> (ViewId, Arc<D>) {
        let view = *self.by_key.entry(key).or_insert_with(|| {
            let view = View::new(key, Arc::new(definition));
            self.last_id += 1;
            self.bytes += view.bytes();
            self.views.insert(ViewId(self.last_id), Box::new(view));
            ViewId(self.last_id)
        });
        let stream = self.stream(id);
        stream.views.insert(view);
        stream.touched.insert(view);
        self.view(view).subscribers.insert(id);
        (view, self.view(view).definition.clone())
    }

    /// Unsubscribes a stream between its updates.
    pub fn unsubscribe(&mut self, id: StreamId, view: ViewId) {
        self.stream(id).touched.remove(&view);
        if self.stream(id).views.remove(&view) {
            self.leave(id, view);
        }
    }

    /// Whether the next update of a stream may have changes.
    #[must_use]
    pub fn is_touched(&self, id: StreamId) -> bool {
        !self.streams[&id].touched.is_empty()
    }

    /// Starts an update of a stream that has none in progress.
    pub fn start(&mut self, id: StreamId) {
        let stream = self.streams.get_mut(&id).expect(OPEN);
        for view in &stream.touched {
            let last = self.views.get_mut(view).expect(SUBSCRIBED).demands.back_mut();
            if let Some(last) = last.filter(|last| last.db.basis() < self.db.basis()) {
                last.parked.push(id);
                stream.awaited.insert(*view);
            }
        }
        if stream.awaited.is_empty() {
            self.begin(id);
        }
    }

    /// The next step of the update of a stream.
    pub fn poll(&mut self, id: StreamId) -> Progress {
        let stream = self.stream(id);
        if stream.awaited.is_empty() {
            stream.work.clear();
            return stream.update.take().map_or(Progress::Wait, Progress::Ready);
        }
        if stream.work.is_empty() { Progress::Wait } else { Progress::Evaluate }
    }

    /// Lets a waiting stream evaluate what other streams were expected to, and have not started.
    pub fn volunteer(&mut self, id: StreamId) {
        let stream = self.streams.get_mut(&id).expect(OPEN);
        stream.work = stream.awaited.iter().filter(|view| self.views[view].is_unclaimed()).copied().collect();
    }

    /// What a stream would evaluate next. `None` if there is nothing, or the stream is closed.
    pub fn peek(&mut self, id: StreamId) -> Option<Arc<D>> {
        let work = &mut self.streams.get_mut(&id)?.work;
        loop {
            match self.views.get(work.last()?).filter(|view| view.is_unclaimed()) {
                Some(view) => return Some(view.definition.clone()),
                None => work.pop(),
            };
        }
    }

    /// Starts the evaluation that [`Registry::peek`] would name, if it `is_wanted`.
    pub fn claim(&mut self, id: StreamId, is_wanted: impl FnOnce(&D) -> bool) -> Option<Evaluation<D>> {
        self.peek(id).filter(|definition| is_wanted(definition))?;
        let view = self.stream(id).work.pop()?;
        Some(self.view(view).claim(view))
    }

    /// Ends an evaluation. Without an outcome, it is offered to a stream again.
    pub fn complete(&mut self, evaluation: &Evaluation<D>, outcome: Option<Evaluated>) {
        let Some(view) = self.views.get_mut(&evaluation.view) else { return };
        view.is_running = false;
        if let Some(evaluated) = outcome {
            self.bytes -= view.bytes();
            view.install(evaluation, evaluated, (&mut self.watches, &self.recent), self.all_changed);
            self.bytes += view.bytes();
            if view.is_stale() {
                touch(&mut self.streams, evaluation.view, view);
            }
        }
        self.dispatch(evaluation.view);
    }

    /// Fixes the basis of a stream's update.
    fn begin(&mut self, id: StreamId) {
        let (stream, basis) = (self.streams.get_mut(&id).expect(OPEN), self.db.basis());
        let mut answers = Vec::new();
        for view_id in std::mem::take(&mut stream.touched) {
            let view = self.views.get_mut(&view_id).expect(SUBSCRIBED);
            if view.demands.is_empty() {
                if !view.is_stale() {
                    answers.push((view_id, view.answer.clone()));
                    continue;
                }
                stream.work.push(view_id);
            }
            match view.demands.back_mut().filter(|last| last.db.basis() == basis) {
                Some(last) => last.waiters.push(id),
                None => {
                    self.recent.hold(basis);
                    view.demands.push_back(Demand {
                        db: self.db.clone(),
                        waiters: vec![id],
                        parked: Vec::new(),
                    });
                }
            }
            stream.awaited.insert(view_id);
        }
        // Views that were created together tend to have the same query.
        stream.work.compact().sort_unstable_by_key(|view| view.0);
        stream.update = Some(Update { db: self.db.clone(), answers });
    }

    /// Satisfies the demands for which the answer of a view is valid, and assigns the next one to a stream.
    fn dispatch(&mut self, id: ViewId) {
        let Some(view) = self.views.get_mut(&id).filter(|view| !view.is_running) else { return };
        let mut released = Vec::new();
        while let Some(Demand { db, waiters, parked }) = view.demands.front() {
            if let Some(first) = waiters.first().filter(|_| view.is_stale_at(db.basis())) {
                let stream = self.streams.get_mut(first).expect(OPEN);
                stream.work.push(id);
                (stream.wake)();
                break;
            }
            for stream_id in waiters.iter().chain(parked) {
                let stream = self.streams.get_mut(stream_id).expect(OPEN);
                stream.awaited.remove(&id);
                stream.update.iter_mut().for_each(|update| update.answers.push((id, view.answer.clone())));
                if stream.awaited.is_empty() {
                    released.extend(stream.update.is_none().then_some(*stream_id));
                    (stream.wake)();
                }
            }
            self.recent.release(db.basis());
            view.demands.pop_front();
        }
        if view.demands.is_empty() {
            view.demands.shrink_to_fit();
        }
        released.into_iter().for_each(|stream| self.begin(stream));
    }

    /// Removes a subscriber of a view, and the view with its last subscriber.
    fn leave(&mut self, stream: StreamId, id: ViewId) {
        self.view(id).subscribers.remove(&stream);
        if self.view(id).subscribers.is_empty() {
            let view = self.views.remove(&id).expect(SUBSCRIBED);
            self.by_key.remove(&view.key);
            self.bytes -= view.bytes();
            view.unwatch(&mut self.watches);
            view.demands.iter().for_each(|demand| self.recent.release(demand.db.basis()));
            debug_assert!(!self.views.is_empty() || (self.watches.is_empty() && self.recent.is_empty()));
        }
    }

    fn stream(&mut self, id: StreamId) -> &mut Stream {
        self.streams.get_mut(&id).expect(OPEN)
    }

    fn view(&mut self, id: ViewId) -> &mut View<D> {
        self.views.get_mut(&id).expect(SUBSCRIBED)
    }
}

/// Tells the subscribers of a view that it may have changed.
fn touch<D>(streams: &mut FxHashMap<StreamId, Stream>, id: ViewId, view: &View<D>) {
    for subscriber in &view.subscribers {
        let stream = streams.get_mut(subscriber).expect(OPEN);
        if stream.touched.insert(id) && stream.touched.len() == 1 {
            (stream.wake)();
        }
    }
}
