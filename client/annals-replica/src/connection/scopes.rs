//! The subscriptions of one stream. One that fails for a temporary reason is replaced after a delay. There is no timer:
//! the server's heartbeats are inputs too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use annals_edn::{Code, Kind};
use annals_wire::{Message, decode_error, v1 as wire};
use bytes::Bytes;

use crate::confirmed::{Confirmed, schema_scope};
use crate::v1::ScopeChange;

/// The delays before a scope is subscribed again, which double in between.
const RETRY_FIRST_MS: u64 = 500;
const RETRY_MAX_MS: u64 = 16_000;

/// The subscriptions, by the encoded scope.
#[derive(Default)]
pub(super) struct Scopes {
    subscriptions: BTreeMap<Bytes, Subscription>,
    by_id: HashMap<u64, Bytes>,
    last_id: u64,
    /// The subscriptions of the first request that have had no change.
    awaited: BTreeSet<u64>,
}

#[derive(Default)]
struct Subscription {
    id: u64,
    /// Set while it has an error that is retried.
    failed_ms: Option<i64>,
    delay_ms: u64,
}

impl Scopes {
    pub(super) fn hold(
        &mut self,
        held: &BTreeSet<Bytes>,
        confirmed: &Confirmed,
        now_ms: i64,
        request: &mut wire::LiveRequest,
    ) {
        let is_first = self.last_id == 0;
        for (_, Subscription { id, .. }) in self.subscriptions.extract_if(.., |key, _| !held.contains(key)) {
            self.by_id.remove(&id);
            self.awaited.remove(&id);
            request.unsubscribe.push(id);
        }
        let is_due = |it: &Subscription| it.failed_ms.is_some_and(|at| now_ms.abs_diff(at) >= it.delay_ms);
        let mut due: Vec<&Bytes> =
            held.iter().filter(|key| self.subscriptions.get(*key).is_none_or(is_due)).collect();
        // If a quota leaves room for only some, the schema must be among them.
        if let Some(at) = due.iter().position(|key| **key == schema_scope()) {
            due[..=at].rotate_right(1);
        }
        for key in due {
            let Ok(scope) = wire::LiveScope::decode(key.clone()) else { continue };
            self.last_id += 1;
            let subscription = self.subscriptions.entry(key.clone()).or_default();
            request.unsubscribe.extend(self.by_id.remove(&subscription.id).map(|_| subscription.id));
            self.awaited.remove(&subscription.id);
            // The failure may be in an update that is not complete yet.
            let stored = confirmed.scopes.get(key).filter(|_| subscription.failed_ms.is_none());
            let resume_token = stored.map(|scope| scope.token.clone()).unwrap_or_default();
            (subscription.id, subscription.failed_ms) = (self.last_id, None);
            self.by_id.insert(self.last_id, key.clone());
            self.awaited.extend(is_first.then_some(self.last_id));
            let subject = Some(wire::subscription::Subject::Scope(scope));
            request.subscribe.push(wire::Subscription { id: self.last_id, subject, resume_token });
        }
    }

    /// `None` if the subscription has been removed.
    pub(super) fn receive(&mut self, change: wire::LiveChange, now_ms: i64) -> Option<ScopeChange> {
        let scope = self.by_id.get(&change.id)?.clone();
        self.awaited.remove(&change.id);
        let subscription = self.subscriptions.get_mut(&scope)?;
        (subscription.failed_ms, subscription.delay_ms) = match is_retried(&change.error) {
            true => (Some(now_ms), (2 * subscription.delay_ms).clamp(RETRY_FIRST_MS, RETRY_MAX_MS)),
            false => (None, 0),
        };
        Some(ScopeChange { scope, change: Some(wire::LiveChange { id: 0, ..change }) })
    }

    pub(super) fn are_awaited(&self) -> bool {
        !self.awaited.is_empty()
    }
}

/// Whether `error` is an encoded error that may pass without a change of the query or the data.
pub(crate) fn is_retried(error: &Bytes) -> bool {
    let error = (!error.is_empty()).then(|| decode_error(error.clone()));
    error.is_some_and(|error| {
        error.kind() == Kind::Unavailable || matches!(error.code(), Code::Overloaded | Code::DeadlineExceeded)
    })
}
