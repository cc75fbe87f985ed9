//! Records the history of each database name that is copied to, deleted or reused, from cluster version 6 on.
//!
//! The limits here are part of the state machine, so a change of them needs a new cluster version.

use std::sync::Arc;

use annals_db::Incarnation;
use annals_server::auth::widening::ANY_DATABASE;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1::NameHistory;
use bytes::Bytes;

use super::{Kind, RESTRICTIONS_VERSION, Rule, Rules, Undo};
use crate::machine::Provenance;

/// Beyond this number, the oldest deletion is remembered only by its time, under [`ANY_DATABASE`].
pub(super) const MAX_DELETIONS: usize = 5_000;
/// Further sources count as unknown.
const MAX_SOURCES: usize = 32;
/// The first incarnation and the latest ones are kept.
const MAX_INCARNATIONS: usize = 8;

impl Rules {
    /// The histories, in the order of their names.
    pub(crate) fn histories(&self) -> impl Iterator<Item = &NameHistory> {
        self.by_name.range((Kind::History, Arc::<str>::from(""))..).filter_map(|(_, rule)| match &**rule {
            Rule::History(history) => Some(history),
            _ => None,
        })
    }

    /// The history of `name`.
    pub(crate) fn history(&self, name: &str) -> Option<&NameHistory> {
        match &**self.by_name.get(&(Kind::History, name.into()))? {
            Rule::History(history) => Some(history),
            _ => None,
        }
    }

    /// Records that a database has taken `name` at `index`. Returns whether the rules have changed.
    pub(in crate::machine) fn begin_history(
        self: &mut Arc<Self>,
        index: u64,
        name: &str,
        incarnation: Incarnation,
        provenance: &Provenance,
    ) -> bool {
        if self.cluster_version < RESTRICTIONS_VERSION {
            return false;
        }
        let predecessor = provenance.predecessor.map(incarnation_to_wire);
        let mut history = self.history_or_empty(name);
        if self.history(name).is_none() && predecessor.is_none() {
            history.deleted_ms = self.history_or_empty(ANY_DATABASE).deleted_ms;
            if history.deleted_ms == 0 && provenance.sources.is_empty() {
                return false;
            }
        }
        if predecessor.as_ref().is_none_or(|it| !history.incarnations.contains(it)) {
            history.incarnations = Vec::from_iter(predecessor);
            if history.deleted_ms != 0 {
                history.reused_ms = history.reused_ms.max(history.deleted_ms);
                history.creator.clone_from(&provenance.creator);
            }
        }
        history.deleted_ms = 0;
        history.sources.clear();
        add_sources(&mut history, &provenance.sources);
        add_incarnation(&mut history, incarnation_to_wire(incarnation));
        Arc::make_mut(self).store_history(index, history);
        true
    }

    /// Records that the database `name` was deleted at `index` and at the time `deleted_ms`. Returns whether the rules
    /// have changed. O(rules).
    pub(in crate::machine) fn end_history(
        self: &mut Arc<Self>,
        index: u64,
        name: &str,
        incarnation: Incarnation,
        deleted_ms: i64,
    ) -> bool {
        if self.cluster_version < RESTRICTIONS_VERSION {
            return false;
        }
        let mut history = self.history_or_empty(name);
        history.deleted_ms = deleted_ms.max(1);
        add_incarnation(&mut history, incarnation_to_wire(incarnation));
        let rules = Arc::make_mut(self);
        rules.store_history(index, history);
        let deleted = || rules.histories().filter(|it| it.deleted_ms != 0 && it.name != ANY_DATABASE);
        if deleted().count() > MAX_DELETIONS
            && let Some(oldest) = deleted().min_by_key(|it| it.deleted_ms).cloned()
        {
            let mut discarded = rules.history_or_empty(ANY_DATABASE);
            discarded.deleted_ms = discarded.deleted_ms.max(oldest.deleted_ms);
            rules.set((Kind::History, oldest.name.as_str().into()), None);
            rules.store_history(index, discarded);
        }
        true
    }

    /// Adds what `other` knows about a name. Returns whether that had an effect.
    pub(super) fn merge_history(&mut self, other: &NameHistory, undo: &mut Undo) -> bool {
        let known = self.history_or_empty(&other.name);
        let mut history = known.clone();
        add_sources(&mut history, &other.sources);
        if other.deleted_ms > history.deleted_ms {
            history.deleted_ms = other.deleted_ms;
            history.incarnations.clone_from(&other.incarnations);
        }
        if other.reused_ms > history.reused_ms {
            history.reused_ms = other.reused_ms;
            history.creator.clone_from(&other.creator);
        }
        history != known && self.put(Rule::History(history), undo)
    }

    fn history_or_empty(&self, name: &str) -> NameHistory {
        let empty = || NameHistory { name: name.to_owned(), ..NameHistory::default() };
        self.history(name).cloned().unwrap_or_else(empty)
    }

    fn store_history(&mut self, index: u64, history: NameHistory) {
        let rule = Rule::History(history);
        self.revision = index;
        self.set(rule.name(), Some(Arc::new(rule)));
    }
}

fn add_sources(history: &mut NameHistory, sources: &[String]) {
    for source in sources {
        if history.sources.contains(source) {
            continue;
        }
        if history.sources.len() < MAX_SOURCES {
            history.sources.push(source.clone());
        } else if !history.sources.iter().any(|known| known == ANY_DATABASE) {
            history.sources.push(ANY_DATABASE.to_owned());
        }
    }
}

fn add_incarnation(history: &mut NameHistory, incarnation: Bytes) {
    if !history.incarnations.contains(&incarnation) {
        history.incarnations.push(incarnation);
    }
    if history.incarnations.len() > MAX_INCARNATIONS {
        history.incarnations.remove(1);
    }
}
