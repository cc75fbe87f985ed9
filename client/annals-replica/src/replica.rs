//! The state machine. After each input, it sends what has become possible, replays the queue if the confirmed data or
//! the order has changed, and updates the local subscriptions.
//!
//! [`sync`] handles the connection and the store, [`writes`] the transactions of the application, [`rejected`] those
//! that have failed, and [`reads`] its queries.

mod reads;
mod rejected;
mod sync;
mod writes;

use std::collections::BTreeSet;
use std::mem::take;

use annals_db::{Datom, Db};
use annals_edn::{Code, Error};
use annals_wire::value::requested;
use annals_wire::{Message, encode_error, v1 as wire};
use bytes::Bytes;

use crate::confirmed::{Confirmed, schema_scope};
use crate::connection::{Connection, Doubt, is_retried};
use crate::history::History;
use crate::ids::Ids;
use crate::journal::Journal;
use crate::local::Pending;
use crate::prediction::{Prediction, Predictor};
use crate::queue::Queue;
use crate::rejections::Rejections;
use crate::v1::input::Input as Command;
use crate::v1::{Input, Output, Report, ScopeStatus, Scopes, Settings, Status};
use crate::{Result, forms};
use reads::Views;

/// A partial replica of one database.
pub struct Replica {
    link: Link,
    confirmed: Confirmed,
    history: History,
    journal: Journal,
    queue: Queue,
    rejections: Rejections,
    predictor: Predictor,
    prediction: Prediction,
    views: Views,
    /// The scopes of this replica's application.
    wanted: Vec<Bytes>,
    status: Option<Status>,
    step: Step,
}

/// The relation to the server.
#[derive(Default)]
struct Link {
    database: String,
    connection: Option<Connection>,
    /// The scopes to keep, once the driver has named them.
    held: Option<BTreeSet<Bytes>>,
    doubt: Doubt,
    /// That of the latest JWT, if the driver has named it.
    organization: Option<String>,
}

/// The work on one input.
#[derive(Default)]
struct Step {
    now_ms: i64,
    output: Output,
    /// Set if the prediction must be replaced.
    rebase: Option<Rebase>,
    /// The effects of a transaction that was added to the prediction.
    added: Vec<Datom>,
}

/// How the confirmed data has changed.
enum Rebase {
    Datoms(Vec<Datom>),
    Everything,
}

impl Default for Replica {
    fn default() -> Replica {
        let confirmed = Confirmed::default();
        let prediction = Prediction::of(confirmed.db());
        let (link, history, journal, queue, rejections, predictor, wanted, status, step) = Default::default();
        let views = Views::new(&prediction.db);
        Replica {
            link,
            confirmed,
            history,
            journal,
            queue,
            rejections,
            predictor,
            prediction,
            views,
            wanted,
            status,
            step,
        }
    }
}

impl Replica {
    /// Processes one input. An error is part of the output, and leaves the replica usable.
    pub fn handle(&mut self, input: Input) -> Output {
        self.step.now_ms = input.now_ms;
        self.history.trim(input.now_ms);
        let (era, handled) = (self.confirmed.lineage.era, self.dispatch(input.input));
        if self.confirmed.lineage.era != era {
            self.predictor.ids.forget_commits();
        }
        for error in [handled, self.synchronize(), self.refresh()].into_iter().filter_map(Result::err) {
            self.report(&error);
        }
        self.report_rejections();
        let status = Some(self.current_status());
        if self.status != status {
            self.status.clone_from(&status);
            self.step.output.status = status;
        }
        Output { aliases: take(&mut self.predictor.ids.aliases), ..take(&mut self.step).output }
    }

    /// The confirmed data with the effects of the pending transactions.
    #[must_use]
    pub fn db(&self) -> &Db {
        &self.prediction.db
    }

    fn dispatch(&mut self, command: Option<Command>) -> Result<()> {
        match command.ok_or_else(|| Error::new(Code::InvalidArgument, "the input of the replica is empty"))? {
            Command::Start(settings) => self.start(settings)?,
            Command::StoreRead(read) => self.load(read)?,
            Command::WriteSnapshot(_) => self.repair_store()?,
            Command::Closing(_) if self.journal.has_removals => self.write_snapshot(Vec::new())?,
            Command::Closing(_) => {}
            Command::Dismiss(dismissed) => self.dismiss(dismissed.ids)?,
            Command::ListPending(_) => self.step.output.pending = self.list_pending(),
            Command::Written(number) => self.journal.written(number),
            Command::Want(scopes) => self.wanted = keys(&scopes).collect(),
            Command::Hold(scopes) => self.hold(keys(&scopes).chain([schema_scope()]).collect())?,
            Command::Organization(organization) => self.set_organization(organization),
            Command::Connected(_) => self.connect()?,
            Command::Received(response) => self.receive(response)?,
            Command::Disconnected(error) => self.disconnect(error)?,
            Command::Transact(transact) => self.transact(transact)?,
            Command::Withdraw(id) => self.withdraw(forms::tx_id(&id)?),
            Command::Describe(rejection) => self.step.output.described = Some(self.describe(rejection)),
            Command::Draft(command) => self.draft(command)?,
            Command::Subscribe(read) => self.subscribe(read)?,
            Command::Unsubscribe(id) => self.views.unsubscribe(id),
            Command::Read(read) => self.step.output.result = Some(self.read(read)?),
            Command::Inspect(_) => self.step.output.report = Some(self.inspect()),
        }
        Ok(())
    }

    fn start(&mut self, settings: Settings) -> Result<()> {
        let claims = settings.claims.as_ref().map(requested).transpose()?;
        *self = Replica { step: take(&mut self.step), ..Replica::default() };
        self.link.database = settings.database;
        self.history = History::new(settings.history_count as usize, settings.history_ms);
        self.predictor.ids = Ids::new(settings.generation);
        self.predictor.actor.principal = settings.principal.into();
        if let Some(mut claims) = claims {
            annals_wire::value::without_schema(&mut claims);
            let annals_edn::Node::Map(claims) = claims.node else { return Ok(()) };
            let name = |key: &annals_edn::Edn| {
                key.as_str().or(key.as_keyword().map(|key| key.as_str())).map(str::to_owned)
            };
            self.predictor.actor.claims =
                claims.into_iter().filter_map(|(key, value)| Some((name(&key)?, value))).collect();
        }
        Ok(())
    }

    /// Reports an error, unless the output has one.
    fn report(&mut self, error: &Error) {
        if self.step.output.error.is_empty() {
            self.step.output.error = encode_error(error);
        }
    }

    /// Notes that the queue must be replayed, after the confirmed data has `changed`.
    fn rebase(&mut self, changed: Option<Vec<Datom>>) {
        self.rejections.has_changed = true;
        self.step.rebase = Some(match (self.step.rebase.take(), changed) {
            (Some(Rebase::Everything), _) | (_, None) => Rebase::Everything,
            (None, Some(datoms)) => Rebase::Datoms(datoms),
            (Some(Rebase::Datoms(mut earlier)), Some(datoms)) => {
                earlier.extend(datoms);
                Rebase::Datoms(earlier)
            }
        });
    }

    /// Brings the prediction and the subscriptions up to date.
    fn refresh(&mut self) -> Result<()> {
        let (added, rebase) = (take(&mut self.step.added), self.step.rebase.take());
        let Some(rebase) = rebase else {
            return if added.is_empty() { Ok(()) } else { self.show(Some(&added), true) };
        };
        let mut prediction = Prediction::of(self.confirmed.db());
        let is_predicted = |entry: &&crate::queue::Entry| {
            !entry.stored.strong && entry.is_readable() && entry.fits(&self.confirmed)
        };
        for entry in self.queue.entries.iter().filter(is_predicted) {
            if let Ok(body) = prediction.evaluate(entry, &self.queue, &mut self.predictor) {
                prediction.push(entry.id, body)?;
            }
        }
        let old = std::mem::replace(&mut self.prediction, prediction);
        match rebase {
            Rebase::Everything => self.show(None, false),
            Rebase::Datoms(mut changed) => {
                changed.extend(self.prediction.changes_since(&old).into_iter().chain(added));
                self.show(Some(&changed), false)
            }
        }
    }

    fn show(&mut self, changed: Option<&[Datom]>, is_added: bool) -> Result<()> {
        let Replica { views, prediction, predictor, step, .. } = self;
        let pending = if is_added { Pending::Added } else { Pending::All(&prediction.datoms) };
        views.move_to(prediction, changed, pending, predictor, &mut step.output.changes)
    }

    fn current_status(&self) -> Status {
        let schema_error = self.confirmed.schema_error();
        let of = |key: &Bytes| {
            let own = self.confirmed.scopes.get(key).map(|scope| &scope.error);
            let error = own.filter(|error| !error.is_empty()).or(schema_error).cloned().unwrap_or_default();
            ScopeStatus { loaded: own.is_some() && error.is_empty(), retrying: is_retried(&error), error }
        };
        let scopes: Vec<ScopeStatus> = self.wanted.iter().map(of).collect();
        Status {
            basis_t: self.confirmed.basis(),
            complete: of(&schema_scope()).loaded && scopes.iter().all(|scope| scope.loaded),
            pending: self.queue.entries.len() as u32,
            scopes,
            era: self.confirmed.lineage.era,
            has_organization: self.confirmed.lineage.organization.as_ref().is_some_and(|it| !it.is_empty()),
        }
    }

    fn inspect(&self) -> Report {
        let ((entities, datoms, digest), schema) = (self.confirmed.totals(), schema_scope());
        let scopes = self.confirmed.scopes.keys().filter(|key| **key != schema);
        let current = self.confirmed.advance.as_ref().map(|advance| advance.basis_t);
        Report {
            entities: entities as u64,
            datoms: datoms as u64,
            digest: forms::id_bytes(digest),
            bases: self.history.bases(&self.wanted).filter(|t| Some(*t) < current).chain(current).collect(),
            scopes: scopes.filter_map(|key| wire::LiveScope::decode(key.clone()).ok()).collect(),
        }
    }
}

fn keys(scopes: &Scopes) -> impl Iterator<Item = Bytes> {
    scopes.scopes.iter().map(|scope| scope.encode_to_vec().into())
}
