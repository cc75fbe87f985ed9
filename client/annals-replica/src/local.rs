//! Local subscriptions: the server's mechanism for live queries, over a value that can also move to another branch.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use annals_db::{Datom, Db};
use annals_edn::Error;
use annals_live::{Answer, Context, Limits, Progress, Registry, StreamId, Subject, ViewId};
use annals_query::WeightedCache;
use annals_results::Statement;
use annals_results::queries::PreparedQueries;
use annals_wire::v1::subscription::Subject as Asked;
use annals_wire::{encode_error, v1 as wire};

use crate::Result;
use crate::v1::{LocalChange, ROW_FORMAT};

/// The capacity of the cache of prepared queries, and the size of an entry without its text and its queries.
const CACHE_BYTES: usize = 4 << 20;
const ENTRY_BYTES: usize = 4 << 10;
/// Smaller than on a server: a replica has few subscriptions, and an edit waits for the evaluation of its slice.
const SLICE_ROWS: usize = 32;

/// The subscriptions to one changing value.
pub(crate) struct Local {
    registry: Registry<Definition>,
    stream: StreamId,
    /// Whether an update has been interrupted.
    is_updating: bool,
    /// Valid for one schema.
    plans: WeightedCache<String, Arc<PreparedQueries>>,
    subscriptions: BTreeMap<u64, Subscription>,
    by_view: HashMap<ViewId, u64>,
}

struct Definition(Result<Statement>);

struct Subscription {
    asked: Option<Asked>,
    view: ViewId,
    definition: Arc<Definition>,
    seen: Option<Arc<Answer>>,
    is_pending: bool,
}

/// The effects of the transactions that are not committed.
#[derive(Clone, Copy)]
pub(crate) enum Pending<'a> {
    /// Only the latest change was added to them.
    Added,
    /// They are these.
    All(&'a [Datom]),
}

impl annals_live::Definition for Definition {
    fn bind(&self, db: &Db) -> Result<Subject> {
        self.0.as_ref().map_err(Error::clone)?.bind(db.clone(), None)
    }
}

impl Local {
    pub(crate) fn new(db: Db) -> Local {
        let mut registry = Registry::new(db);
        let (stream, (subscriptions, by_view)) = (registry.open(|| {}), Default::default());
        let plans = WeightedCache::<String, Arc<PreparedQueries>>::new(CACHE_BYTES, |text, plans| {
            ENTRY_BYTES + text.len() + plans.bytes()
        });
        Local { registry, stream, is_updating: false, plans, subscriptions, by_view }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.subscriptions.is_empty()
    }

    /// Moves to `db`, which differs from the current value only in `changed`, if that is known.
    pub(crate) fn move_to(&mut self, db: Db, changed: Option<&[Datom]>) {
        if !self.is_updating && Arc::ptr_eq(db.schema(), self.registry.db().schema()) {
            return self.registry.jump(db, changed);
        }
        let old = std::mem::replace(self, Local::new(db));
        for (id, Subscription { asked, seen, is_pending, .. }) in old.subscriptions {
            self.add(id, asked, seen, is_pending);
        }
    }

    /// Adds a subscription, or changes what one asks.
    ///
    /// # Errors
    /// An error in its text or its inputs.
    pub(crate) fn subscribe(&mut self, id: u64, asked: Option<Asked>) -> Result<()> {
        if self.subscriptions.get(&id).is_some_and(|known| known.asked == asked) {
            return Ok(());
        }
        self.parse(asked.as_ref())?;
        let (seen, is_pending) = self.remove(id).map_or((None, false), |old| (old.seen, old.is_pending));
        self.add(id, asked, seen, is_pending);
        Ok(())
    }

    pub(crate) fn unsubscribe(&mut self, id: u64) {
        self.remove(id);
    }

    /// Makes `error` the result of every subscription, until the next call of [`Local::changes`] after a move.
    pub(crate) fn fail(&mut self, error: &Error, out: &mut Vec<LocalChange>) {
        let answer = Arc::new(Answer::of_error(error.clone()));
        for (id, subscription) in &mut self.subscriptions {
            out.extend(subscription.show(*id, &answer, false));
        }
        self.is_updating = true;
    }

    /// Evaluates what has changed, and appends the changes to `out`.
    ///
    /// # Errors
    /// A failure of the store. The next call continues.
    pub(crate) fn changes(&mut self, pending: Pending<'_>, out: &mut Vec<LocalChange>) -> Result<()> {
        if !std::mem::replace(&mut self.is_updating, true) {
            self.registry.start(self.stream);
        }
        while let Some(evaluation) = self.registry.claim(self.stream, |_| true) {
            let (outcome, error) = evaluation
                .run(&context(SLICE_ROWS))
                .map_or_else(|error| (None, Some(error)), |it| (Some(it), None));
            self.registry.complete(&evaluation, outcome);
            error.map_or(Ok(()), Err)?;
        }
        let Progress::Ready(update) = self.registry.poll(self.stream) else { return Ok(()) };
        self.is_updating = false;
        let mut answers: BTreeMap<u64, Arc<Answer>> =
            update.answers.into_iter().map(|(view, answer)| (self.by_view[&view], answer)).collect();
        let readers =
            if let Pending::All(datoms) = pending { Some(self.registry.readers(datoms)) } else { None };
        if readers.is_some() {
            let unchanged = self.subscriptions.iter().filter_map(|(id, it)| Some((*id, it.seen.clone()?)));
            unchanged.for_each(|(id, seen)| _ = answers.entry(id).or_insert(seen));
        }
        for (id, answer) in answers {
            let Some(subscription) = self.subscriptions.get_mut(&id) else { continue };
            let is_pending = readers.as_ref().is_none_or(|readers| readers.contains(&subscription.view));
            out.extend(subscription.show(id, &answer, is_pending));
        }
        Ok(())
    }

    /// Evaluates `asked` once on `db`, which includes the `pending` datoms.
    ///
    /// # Errors
    /// Any error of the query.
    pub(crate) fn read(&mut self, asked: Option<&Asked>, db: &Db, pending: &[Datom]) -> Result<LocalChange> {
        let statement = match Arc::ptr_eq(db.schema(), self.registry.db().schema()) {
            true => self.parse(asked)?,
            false => Statement::parse(asked, db, |_| Arc::default())?,
        };
        let definition = Definition(Ok(statement));
        let evaluated = annals_live::evaluate(&definition, db, &context(usize::MAX / 2))?;
        if let Some(error) = evaluated.answer.error() {
            return Err(definition.located(error));
        }
        let change = Some(definition.change(&evaluated.answer, None));
        Ok(LocalChange { change, pending: pending.iter().any(|datom| evaluated.has_read(datom)) })
    }

    fn parse(&mut self, asked: Option<&Asked>) -> Result<Statement> {
        Statement::parse(asked, self.registry.db(), |text| {
            let plans = self.plans.get(text).cloned().unwrap_or_default();
            self.plans.insert(text.to_owned(), plans.clone());
            plans
        })
    }

    fn add(&mut self, id: u64, asked: Option<Asked>, seen: Option<Arc<Answer>>, is_pending: bool) {
        let (key, definition) =
            (blake3::hash(&id.to_le_bytes()).into(), Definition(self.parse(asked.as_ref())));
        let (view, definition) = self.registry.subscribe(self.stream, key, definition);
        self.by_view.insert(view, id);
        self.subscriptions.insert(id, Subscription { asked, view, definition, seen, is_pending });
    }

    fn remove(&mut self, id: u64) -> Option<Subscription> {
        if self.is_updating {
            // The registry changes subscriptions only between updates.
            self.move_to(self.registry.db().clone(), None);
        }
        let subscription = self.subscriptions.remove(&id)?;
        self.by_view.remove(&subscription.view);
        self.registry.unsubscribe(self.stream, subscription.view);
        Some(subscription)
    }
}

/// The memory of the device is the only limit on a local result.
fn context(slice_rows: usize) -> Context<'static> {
    let limits = Limits { rows: usize::MAX, reads: usize::MAX / 2, slice_rows, plan_seed: None };
    Context { limits, ..Context::default() }
}

impl Subscription {
    /// The change to `answer`, if there is one.
    fn show(&mut self, id: u64, answer: &Arc<Answer>, is_pending: bool) -> Option<LocalChange> {
        let (old, was_pending) =
            (self.seen.replace(answer.clone()), std::mem::replace(&mut self.is_pending, is_pending));
        let is_same = |old: &Arc<Answer>| {
            old.digest() == answer.digest()
                && old.error().map(Error::message) == answer.error().map(Error::message)
        };
        if old.as_ref().is_some_and(is_same) && was_pending == is_pending {
            return None;
        }
        let change = self.definition.change(answer, old.as_deref().filter(|old| old.error().is_none()));
        Some(LocalChange { change: Some(wire::LiveChange { id, ..change }), pending: is_pending })
    }
}

impl Definition {
    fn change(&self, answer: &Answer, old: Option<&Answer>) -> wire::LiveChange {
        if let Some(error) = answer.error() {
            return wire::LiveChange { error: encode_error(&self.located(error)), ..Default::default() };
        }
        let header = self.0.as_ref().ok().filter(|_| old.is_none()).and_then(Statement::header);
        let change =
            annals_results::change(&answer.difference(old.unwrap_or(&Answer::default())), ROW_FORMAT);
        wire::LiveChange { reset: old.is_none(), header, ..change }
    }

    fn located(&self, error: &Error) -> Error {
        self.0.as_ref().map_or_else(Error::clone, |statement| statement.located(error.clone()))
    }
}
