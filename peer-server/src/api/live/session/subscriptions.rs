//! The subscriptions of a session: adding and removing them, and sending each what it has not seen.

use std::collections::HashMap;
use std::sync::Arc;

use annals_edn::{Code, Error, Kind};
use annals_live::{Answer, Definition as _, Update, ViewId, ViewKey};
use annals_peer::db::Db;
use annals_wire::{encode_error, v1};

use super::{Session, back_off};
use crate::Result;
use crate::api::live::definition::Definition;
use crate::api::live::evaluator::is_cancellation;
use crate::api::live::requests::{Command, invalid};
use crate::api::live::token::Receipt;
use crate::api::read::cursor::seal::Seal;
use crate::api::read::speculate::clock;

/// The subscriptions of one stream.
#[derive(Default)]
pub(super) struct Subscriptions {
    by_id: HashMap<u64, Subscription>,
    /// The ids of the subscriptions to each view.
    by_view: HashMap<ViewId, Vec<u64>>,
}

struct Subscription {
    view: ViewId,
    definition: Arc<Definition>,
    seen: Seen,
}

/// What the client has.
#[derive(Clone)]
enum Seen {
    Nothing,
    /// A result from another stream, or `None` if its token cannot be used.
    Resumed(Option<Receipt>),
    Answer(Arc<Answer>),
}

impl Subscriptions {
    /// The view of each subscription.
    pub(super) fn keys(&self) -> impl Iterator<Item = &ViewKey> {
        self.by_id.values().map(|subscription| &subscription.definition.key)
    }
}

impl Session<'_> {
    /// Removes and adds subscriptions. One that is invalid is reported in the next update.
    pub(super) async fn apply(&mut self, command: Command) -> Result<()> {
        let Command { unsubscribe, subscribe, at_least_t } = command;
        unsubscribe.into_iter().for_each(|id| self.remove(id));
        if !subscribe.is_empty() || at_least_t > 0 {
            self.require(at_least_t);
        }
        let seal = self.seal();
        for subscription in subscribe {
            let id = subscription.id;
            if self.subscriptions.by_id.contains_key(&id) {
                return Err(invalid(format!("the stream already has a subscription with the id {id}")));
            }
            if let Err(error) = self.add(subscription, &seal) {
                self.report(id, &error, true).await?;
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    fn add(&mut self, subscription: v1::Subscription, seal: &Seal) -> Result<()> {
        let v1::Subscription { id, subject, resume_token } = subscription;
        let definition = self.lens.define(subject, &self.hub.database.db())?;
        self.api.live.accounts.add(&self.payer, &definition.key, definition.bytes())?;
        let (view, definition) =
            self.hub.with(|registry| registry.subscribe(self.stream, definition.key, definition));
        let seen = match resume_token.is_empty() {
            true => Seen::Nothing,
            false => Seen::Resumed(Receipt::open(&resume_token, seal, &definition.request, clock())),
        };
        self.subscriptions.by_view.entry(view).or_default().push(id);
        self.subscriptions.by_id.insert(id, Subscription { view, definition, seen });
        Ok(())
    }

    fn remove(&mut self, id: u64) {
        let Some(Subscription { view, definition, .. }) = self.subscriptions.by_id.remove(&id) else {
            return;
        };
        self.api.live.accounts.remove(&self.payer, &definition.key);
        let ids = self.subscriptions.by_view.entry(view).or_default();
        ids.retain(|other| *other != id);
        if ids.is_empty() {
            self.subscriptions.by_view.remove(&view);
            self.hub.with(|registry| registry.unsubscribe(self.stream, view));
        }
    }

    /// Adds the changes of `update` to the outbox. Returns whether one of them is the first of its subscription.
    pub(super) async fn deliver(&mut self, Update { db, answers }: Update) -> Result<bool> {
        let of_view = |(view, answer): &(ViewId, Arc<Answer>)| {
            let answer = answer.clone();
            self.subscriptions.by_view.get(view).into_iter().flatten().map(move |id| (*id, answer.clone()))
        };
        let mut changed: Vec<(u64, Arc<Answer>)> = answers.iter().flat_map(of_view).collect();
        // The order of the answers depends on other streams.
        changed.sort_unstable_by_key(|(id, _)| *id);
        let (seal, mut has_new) = (self.seal(), false);
        for (id, answer) in changed {
            let Some(subscription) = self.subscriptions.by_id.get_mut(&id) else { continue };
            let seen = std::mem::replace(&mut subscription.seen, Seen::Answer(answer.clone()));
            let definition = subscription.definition.clone();
            has_new |= !matches!(seen, Seen::Answer(_));
            let bytes = definition.bytes() + answer.bytes();
            let is_cancelled = answer.error().is_some_and(is_cancellation)
                && self.api.live.accounts.is_cancelled(&self.payer, &definition.key);
            match (self.api.live.accounts.resize(&self.payer, &definition.key, bytes), answer.error()) {
                (Err(error), _) => self.report(id, &error, true).await?,
                (Ok(()), Some(error)) if is_cancelled => self.report(id, error, true).await?,
                (Ok(()), Some(error)) if is_repeated(error, &seen) => {}
                (Ok(()), Some(error)) => self.report(id, error, is_final(error, &definition, &seen)).await?,
                (Ok(()), None) => self.send(id, (&definition, seen), (&answer, &db), &seal).await?,
            }
            tokio::task::consume_budget().await;
        }
        Ok(has_new)
    }

    /// Sends what turns `seen` into `answer`.
    async fn send(
        &mut self,
        id: u64,
        (definition, seen): (&Arc<Definition>, Seen),
        (answer, db): (&Arc<Answer>, &Db),
        seal: &Seal,
    ) -> Result<()> {
        let is_first = !matches!(seen, Seen::Answer(_));
        let old = match seen {
            Seen::Nothing => None,
            Seen::Answer(old) => Some(old).filter(|old| old.error().is_none()),
            Seen::Resumed(receipt) => Box::pin(self.recover(receipt, definition, answer, db)).await?,
        };
        let difference = answer.difference(old.as_deref().unwrap_or(&Answer::default()));
        let reset = old.is_none();
        if difference.is_empty() && !reset && !is_first {
            return Ok(());
        }
        let header = reset.then(|| definition.statement.header()).flatten();
        let receipt = Receipt { digest: answer.digest(), basis: db.basis() };
        let token = receipt.seal(seal, &definition.request, clock());
        // The digest of a list also covers entities that are not in its rows.
        let digest = if answer.is_scope() { answer.digest().to_be_bytes().to_vec() } else { Vec::new() };
        let first = v1::LiveChange { id, reset, header, ..Default::default() };
        self.outbox.change(first, &difference, (token, digest.into())).await
    }

    /// The result that a client received on another stream, if this server can reproduce it.
    async fn recover(
        &self,
        receipt: Option<Receipt>,
        definition: &Arc<Definition>,
        answer: &Arc<Answer>,
        db: &Db,
    ) -> Result<Option<Arc<Answer>>> {
        let (caller, tally) = (self.caller.borrow().clone(), &self.api.live.tally);
        let old = match receipt {
            Some(Receipt { digest, .. }) if digest == answer.digest() => Some(answer.clone()),
            Some(Receipt { digest, basis }) if basis < db.basis() => loop {
                match self.evaluator(&caller).past(definition, db, basis).await {
                    Ok(past) => break past.filter(|past| past.digest() == digest),
                    Err(error) => back_off(error).await?,
                }
            },
            _ => None,
        };
        if old.is_some() { &tally.resumed } else { &tally.reset }.add(1);
        Ok(old)
    }

    /// Sends the error of a subscription, and removes the subscription if it has `ended`.
    async fn report(&mut self, id: u64, error: &Error, ended: bool) -> Result<()> {
        self.api.live.accounts.count(error);
        if ended {
            self.remove(id);
        }
        self.outbox
            .notice(v1::LiveChange { id, error: encode_error(error), ended, ..Default::default() })
            .await
    }

    fn seal(&self) -> Seal {
        Seal::new(&self.api.peer.access(), self.caller.borrow().principal())
    }
}

fn is_repeated(error: &Error, seen: &Seen) -> bool {
    let is_same = |old: &Error| old.code() == error.code() && old.message() == error.message();
    matches!(seen, Seen::Answer(old) if old.error().is_some_and(is_same))
}

/// Whether an error ends a subscription. A new one whose query is invalid is rejected, unless it may only be waiting for
/// its schema. Once a query has been valid, it can become so again.
fn is_final(error: &Error, definition: &Definition, seen: &Seen) -> bool {
    match error.code() {
        Code::Unsupported | Code::Overloaded => true,
        Code::NotAnEntity | Code::NotAnAttribute | Code::PolicyDenied => false,
        _ => {
            error.kind() == Kind::Incorrect
                && !definition.statement.was_prepared()
                && matches!(seen, Seen::Nothing)
        }
    }
}
