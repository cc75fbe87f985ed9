//! The effect of each command on the state. These rules alone determine what is committed.
//!
//! A batch applies only in the open epoch. A section applies only if it continues its database's lineage: `first_t`
//! must be the next t, and `prev_lineage` the current lineage. Entries left by an old leader, and transactions
//! evaluated on a value that was never committed, therefore have no effect even if Raft commits them.

use std::sync::Arc;

use annals_db::Incarnation;
use annals_server::auth::widening::ANY_DATABASE;
use annals_store::is_self_contained;
use bytes::Bytes;

use super::LogPosition;
use super::checkpoint::Journal;
use super::command::{
    BuildStart, COPY_EPOCH, Command, CreateDb, Provenance, PublishRoot, RestoreDb, RetireRoots, Section,
};
use super::history::{History, Timeline};
use super::result::{CommandResult, Refusal, SectionResult};
use super::rules::{Finalize, RESTRICTIONS_VERSION, Rules};
use super::state::{Build, Database, Lineage, RootRef, State};
use crate::encoding::Malformed;

/// One committed transaction, as every member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedTx {
    /// The database.
    pub incarnation: Incarnation,
    /// The epoch in which it was evaluated.
    pub epoch: u64,
    /// Its number.
    pub t: u64,
    /// The lineage before it.
    pub prev_lineage: Lineage,
    /// The lineage after it.
    pub lineage: Lineage,
    /// `:db/txInstant`, milliseconds.
    pub instant: i64,
    /// The encoded `TxBody`.
    pub body: Bytes,
}

/// A side effect of an applied entry. Every member performs the actions in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A leader opened this epoch.
    Epoch(u64),
    /// A transaction is committed.
    Committed(CommittedTx),
    /// A database was created.
    Created(Incarnation),
    /// A database was deleted.
    Dropped(Incarnation),
    /// A root was published. That of a bulk load covers transactions that were not committed before.
    Published(Incarnation, RootRef),
    /// The access rules or the cluster version changed.
    RulesChanged,
}

/// The state and the journal from which covered snapshots are made.
#[derive(Debug, Default)]
pub struct Machine {
    pub(super) state: State,
    pub(super) journal: Journal,
    pub(super) history: Arc<History>,
}

impl Machine {
    /// The replicated state after the last applied entry.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// What has been applied, for comparisons with other members.
    pub(crate) fn history(&self) -> &Arc<History> {
        &self.history
    }

    /// Replaces the state with that of a snapshot.
    pub fn install(&mut self, position: LogPosition, state: State) {
        self.install_with(position, state, Timeline::default());
    }

    /// Like [`Machine::install`], with the timeline of the snapshot.
    pub(crate) fn install_with(&mut self, position: LogPosition, state: State, timeline: Timeline) {
        self.history.reset(position, &state, timeline);
        self.journal = Journal::starting_at(position, state.clone());
        self.state = state;
    }

    /// Records an entry that has no command.
    pub fn skip(&mut self, position: LogPosition) {
        self.history.push(position, None, &self.state, &[]);
        self.journal.skip(position);
    }

    /// Applies the command at `position` and appends its side effects to `actions`.
    ///
    /// # Errors
    /// The command has an unknown kind or version. The member must then stop, because skipping it would make its state
    /// diverge.
    pub fn apply(
        &mut self,
        position: LogPosition,
        command: Bytes,
        actions: &mut Vec<Action>,
    ) -> Result<CommandResult, Malformed> {
        let bytes = command.len();
        let command = Command::decode(command)?;
        let earlier_actions = actions.len();
        let result = apply(&mut self.state, position.index, &command, actions);
        let epoch = if let Command::OpenEpoch(epoch) = &command { Some(epoch) } else { None };
        self.history.push(position, epoch, &self.state, &actions[earlier_actions..]);
        match &command {
            Command::Batch { epoch, sections } => {
                self.journal.advance(position, bytes, &self.state, sections);
                if *epoch == COPY_EPOCH {
                    self.journal.record_copies(position, &self.state, sections);
                }
            }
            // A snapshot would wait for a root that covers it.
            Command::RestoreDb(load) if load.is_load() && result != CommandResult::Done => {
                self.journal.skip(position)
            }
            _ => self.journal.record(position, bytes, command),
        }
        Ok(result)
    }
}

/// Pure: the new state and the actions are a function of the old state, the index and the command.
pub(super) fn apply(
    state: &mut State,
    index: u64,
    command: &Command,
    actions: &mut Vec<Action>,
) -> CommandResult {
    match command {
        Command::OpenEpoch(_) => open_epoch(state, index, actions),
        Command::Batch { epoch, sections } => batch(state, *epoch, sections, actions),
        Command::CreateDb(create) => create_db(state, index, create, actions),
        Command::DropDb { incarnation, wall_ms } => drop_db(state, index, *incarnation, *wall_ms, actions),
        Command::BuildStart(start) => build_start(state, index, start),
        Command::BuildAbort(build) => {
            state.builds.remove(build);
            CommandResult::Done
        }
        Command::PublishRoot(publish) => publish_root(state, publish, actions),
        Command::RetireRoots(retire) => retire_roots(state, retire),
        Command::RestoreDb(load) if load.is_load() => load_db(state, load, actions),
        Command::RestoreDb(restore) => restore_db(state, index, restore, actions),
        Command::Finalize(command) => finalize(state, index, command, actions),
        Command::ChangeAccess(access) => change_rules(state, actions, |rules| rules.change(index, access)),
    }
}

fn finalize(state: &mut State, index: u64, command: &Finalize, actions: &mut Vec<Action>) -> CommandResult {
    let has_recorded_deletions = state.rules.cluster_version() >= RESTRICTIONS_VERSION;
    let result = change_rules(state, actions, |rules| Ok(vec![rules.finalize(index, command)]));
    if !has_recorded_deletions {
        let mut rules = Arc::clone(&state.rules);
        rules.record_missing(index, |name| state.named(name).is_some());
        // Earlier versions did not record the source of a copy.
        let unknown = Provenance { sources: vec![ANY_DATABASE.to_owned()], ..Provenance::default() };
        for (incarnation, copy) in state.databases.iter().filter(|(id, _)| !is_self_contained(**id)) {
            rules.begin_history(index, &copy.name, *incarnation, &unknown);
        }
        state.rules = rules;
    }
    result
}

fn change_rules(
    state: &mut State,
    actions: &mut Vec<Action>,
    change: impl FnOnce(&mut Rules) -> Result<Vec<bool>, Refusal>,
) -> CommandResult {
    match change(Arc::make_mut(&mut state.rules)) {
        Ok(changed) => {
            if changed.contains(&true) {
                actions.push(Action::RulesChanged);
            }
            CommandResult::Rules { revision: state.rules.revision(), changed }
        }
        Err(refusal) => CommandResult::Refused(refusal),
    }
}

fn open_epoch(state: &mut State, index: u64, actions: &mut Vec<Action>) -> CommandResult {
    state.epoch = index;
    state.builds.clear();
    actions.push(Action::Epoch(index));
    CommandResult::Epoch(index)
}

fn batch(state: &mut State, epoch: u64, sections: &[Section], actions: &mut Vec<Action>) -> CommandResult {
    if epoch != state.epoch {
        return CommandResult::Stale;
    }
    CommandResult::Batch(sections.iter().map(|section| one_section(state, section, actions)).collect())
}

fn one_section(state: &mut State, section: &Section, actions: &mut Vec<Action>) -> SectionResult {
    let Some(database) = state.databases.get_mut(&section.incarnation) else {
        return SectionResult::NotFound;
    };
    if section.first_t != database.t + 1 || section.prev_lineage != database.lineage {
        return SectionResult::Stale;
    }
    for tx in &section.txs {
        let prev_lineage = database.lineage;
        database.t += 1;
        database.lineage = prev_lineage.next(&tx.body);
        database.next_counter = tx.next_counter;
        database.last_instant = tx.instant;
        actions.push(Action::Committed(CommittedTx {
            incarnation: section.incarnation,
            epoch: state.epoch,
            t: database.t,
            prev_lineage,
            lineage: database.lineage,
            instant: tx.instant,
            body: tx.body.clone(),
        }));
    }
    SectionResult::Applied(database.lineage)
}

fn create_db(state: &mut State, index: u64, create: &CreateDb, actions: &mut Vec<Action>) -> CommandResult {
    let database = Database {
        name: create.name.clone(),
        options: create.options,
        t: 0,
        lineage: Lineage::default(),
        next_counter: 0,
        last_instant: 0,
        roots: Vec::new(),
    };
    insert(state, index, create.incarnation, database, &create.provenance, actions)
}

fn restore_db(
    state: &mut State,
    index: u64,
    restore: &RestoreDb,
    actions: &mut Vec<Action>,
) -> CommandResult {
    let database = Database {
        name: restore.name.clone(),
        options: restore.options,
        t: restore.root.covers_t,
        lineage: restore.root.lineage,
        next_counter: restore.next_counter,
        last_instant: restore.last_instant,
        roots: vec![restore.root],
    };
    insert(state, index, restore.incarnation, database, &restore.provenance, actions)
}

/// Roots are numbered consecutively, so the number of the loaded root identifies its base.
fn load_db(state: &mut State, load: &RestoreDb, actions: &mut Vec<Action>) -> CommandResult {
    let Some(database) = state.databases.get_mut(&load.incarnation) else {
        return CommandResult::Refused(Refusal::NotFound);
    };
    if database.root().is_none_or(|base| base.number + 1 != load.root.number || base.covers_t != database.t) {
        return CommandResult::Refused(Refusal::BaseMoved);
    }
    if load.root.covers_t <= database.t {
        return CommandResult::Refused(Refusal::Covers);
    }
    (database.t, database.lineage) = (load.root.covers_t, load.root.lineage);
    (database.next_counter, database.last_instant) = (load.next_counter, load.last_instant);
    database.roots.push(load.root);
    actions.push(Action::Published(load.incarnation, load.root));
    CommandResult::Done
}

fn insert(
    state: &mut State,
    index: u64,
    incarnation: Incarnation,
    database: Database,
    provenance: &Provenance,
    actions: &mut Vec<Action>,
) -> CommandResult {
    if let Some(known) = state.named(&database.name) {
        return CommandResult::Refused(Refusal::Exists(known));
    }
    if state.databases.contains_key(&incarnation) {
        return CommandResult::Refused(Refusal::Exists(incarnation));
    }
    // The leader has checked that the grants of a deleted database may apply to this one.
    let has_grants = state.rules.record_creation(index, &database.name);
    if state.rules.begin_history(index, &database.name, incarnation, provenance) || has_grants {
        actions.push(Action::RulesChanged);
    }
    state.insert(incarnation, database);
    actions.push(Action::Created(incarnation));
    CommandResult::Created(incarnation)
}

fn drop_db(
    state: &mut State,
    index: u64,
    incarnation: Incarnation,
    wall_ms: Option<i64>,
    actions: &mut Vec<Action>,
) -> CommandResult {
    let Some(database) = state.remove(incarnation) else {
        return CommandResult::Refused(Refusal::NotFound);
    };
    state.rules.record_deletion(index, &database.name, incarnation);
    // The time is missing if the entry was proposed just before version 6 was finalized.
    let deleted_ms = wall_ms.unwrap_or(database.last_instant);
    if state.rules.end_history(index, &database.name, incarnation, deleted_ms) {
        actions.push(Action::RulesChanged);
    }
    state.builds.retain(|_, build| build.incarnation != incarnation);
    actions.push(Action::Dropped(incarnation));
    CommandResult::Dropped(incarnation)
}

fn build_start(state: &mut State, index: u64, start: &BuildStart) -> CommandResult {
    let Some(database) = state.databases.get(&start.incarnation) else {
        return CommandResult::Refused(Refusal::NotFound);
    };
    if database.root().map(|root| root.hash) != start.base {
        return CommandResult::Refused(Refusal::BaseMoved);
    }
    state.builds.insert(index, Build { incarnation: start.incarnation, base: start.base });
    CommandResult::Build(index)
}

fn publish_root(state: &mut State, publish: &PublishRoot, actions: &mut Vec<Action>) -> CommandResult {
    let running = state.builds.get(&publish.build);
    if running.is_none_or(|build| build.incarnation != publish.incarnation || build.base != publish.base) {
        return CommandResult::Refused(Refusal::BuildOver);
    }
    let Some(database) = state.databases.get_mut(&publish.incarnation) else {
        return CommandResult::Refused(Refusal::NotFound);
    };
    if database.root().map(|root| root.hash) != publish.base {
        return CommandResult::Refused(Refusal::BaseMoved);
    }
    let covered = database.root().map_or(0, |root| root.covers_t);
    if publish.root.covers_t <= covered || publish.root.covers_t > database.t {
        return CommandResult::Refused(Refusal::Covers);
    }
    database.roots.push(publish.root);
    state.builds.remove(&publish.build);
    actions.push(Action::Published(publish.incarnation, publish.root));
    CommandResult::Done
}

fn retire_roots(state: &mut State, retire: &RetireRoots) -> CommandResult {
    let Some(database) = state.databases.get_mut(&retire.incarnation) else {
        return CommandResult::Refused(Refusal::NotFound);
    };
    let newest = database.root().map(|root| root.hash);
    database.roots.retain(|root| Some(root.hash) == newest || !retire.hashes.contains(&root.hash));
    CommandResult::Done
}

#[cfg(test)]
mod tests;
