//! Replays a log onto a snapshot, and finds the transactions that lead to the final state of each database.
//!
//! The state machine determines the final t and lineage. The transactions are then collected backwards along the
//! lineage. That omits the sections that had no effect, and includes those before the snapshot and the copies of a
//! damaged database's novelty, which the state machine never applies.

use std::collections::{BTreeMap, HashMap};

use annals_db::{Incarnation, Options};
use annals_wire::v1;
use bytes::Bytes;
use openraft::EntryPayload;

use crate::encoding::Malformed;
use crate::machine::{Command, Database, Lineage, LogPosition, Machine, NO_ROOT, RootRef, State};
use crate::raft::codec::payload_from_bytes;
use crate::raft::log_store::read_only::LogContents;

/// A database at the end of a member's log.
#[derive(Debug)]
pub struct LoggedDatabase {
    /// Its name.
    pub name: String,
    /// Its identity.
    pub incarnation: Incarnation,
    /// The options that it was created with.
    pub options: Options,
    /// Its last transaction.
    pub t: u64,
    /// Its last transaction at the commit mark. Later ones may not have been acknowledged.
    pub committed_t: u64,
    /// The `:db/txInstant` of `t`, in milliseconds.
    pub last_instant: i64,
    /// The roots that the member knows, in no order. One from a snapshot may cover more than `t`.
    pub roots: Vec<RootRef>,
    /// The lineage up to `t`.
    lineage: Lineage,
    /// The consecutive transactions up to `t` that the log has.
    transactions: Vec<LoggedTransaction>,
}

/// A transaction in the log.
#[derive(Debug)]
pub struct LoggedTransaction {
    /// The encoded `TxBody`.
    pub body: Bytes,
    prev_lineage: Lineage,
}

/// The content of a snapshot.
pub(super) struct Checkpoint {
    pub(super) position: LogPosition,
    pub(super) state: State,
    pub(super) adopted: BTreeMap<Incarnation, RootRef>,
}

/// The result of a replay.
pub(super) struct ReplayedLog {
    /// The last entry before the end of the log, or before its first gap.
    pub(super) end: LogPosition,
    pub(super) committed_index: u64,
    pub(super) databases: Vec<LoggedDatabase>,
    pub(super) uncommitted_deletions: BTreeMap<Incarnation, String>,
    pub(super) rules: v1::AccessRules,
}

/// Transactions by their database and the lineage after them.
type TransactionsByLineage = HashMap<(Incarnation, [u8; 16]), LoggedTransaction>;

impl LoggedDatabase {
    /// The earliest t that the log can continue from.
    #[must_use]
    pub fn log_start(&self) -> u64 {
        self.t - self.transactions.len() as u64
    }

    /// All transactions after `t`. `None` if the log does not have them, or has another lineage at `t`.
    #[must_use]
    pub fn transactions_after(&self, t: u64, lineage: Lineage) -> Option<&[LoggedTransaction]> {
        let later = self.transactions.get(usize::try_from(t.checked_sub(self.log_start())?).ok()?..)?;
        (later.first().map_or(self.lineage, |next| next.prev_lineage) == lineage).then_some(later)
    }
}

/// Applies the entries that follow `checkpoint`, up to the first gap.
///
/// # Errors
/// An entry has an unknown format.
pub(super) fn replay(checkpoint: Option<Checkpoint>, log: &LogContents) -> Result<ReplayedLog, Malformed> {
    let (mut machine, mut end, mut adopted) = (Machine::default(), None, BTreeMap::new());
    if let Some(checkpoint) = checkpoint {
        machine.install(checkpoint.position, checkpoint.state);
        (end, adopted) = (Some(checkpoint.position), checkpoint.adopted);
    }
    let mut committed_index = end.map_or(0, |end| end.index);
    let (mut transactions, mut committed) = (TransactionsByLineage::new(), None);
    for (position, payload) in &log.entries {
        let command = match payload_from_bytes(payload.clone())? {
            EntryPayload::Normal(command) => Some(command.0),
            _ => None,
        };
        command.iter().try_for_each(|command| collect(command, &mut transactions))?;
        // An entry of an earlier term is left from before the snapshot was installed.
        if position.index != end.map_or(0, |end| end.index + 1) || Some(*position) < end {
            continue;
        }
        if Some(*position) > log.committed {
            committed.get_or_insert_with(|| machine.state().databases.clone());
        } else {
            committed_index = position.index;
        }
        match command {
            Some(command) => drop(machine.apply(*position, command, &mut Vec::new())?),
            None => machine.skip(*position),
        }
        end = Some(*position);
    }
    let state = machine.state();
    let committed = committed.as_ref().unwrap_or(&state.databases);
    let describe = |(id, database): (&Incarnation, &Database)| {
        let adopted = adopted.get(id).filter(|root| root.hash != NO_ROOT);
        LoggedDatabase {
            name: database.name.clone(),
            incarnation: *id,
            options: database.options,
            t: database.t,
            committed_t: committed.get(id).map_or(0, |it| it.t),
            last_instant: database.last_instant,
            roots: database.roots.iter().chain(adopted).copied().collect(),
            lineage: database.lineage,
            transactions: take_chain(&mut transactions, *id, database),
        }
    };
    let mut databases: Vec<_> = state.databases.iter().map(describe).collect();
    databases.sort_by(|x, y| x.name.cmp(&y.name));
    let deleted = committed.iter().filter(|(id, _)| !state.databases.contains_key(*id));
    let uncommitted_deletions = deleted.map(|(id, database)| (*id, database.name.clone())).collect();
    let (end, rules) = (end.unwrap_or_default(), state.rules().to_listing());
    Ok(ReplayedLog { end, committed_index, databases, uncommitted_deletions, rules })
}

/// Adds the transactions of `command`, whether or not it has any effect.
fn collect(command: &Bytes, transactions: &mut TransactionsByLineage) -> Result<(), Malformed> {
    let Command::Batch { sections, .. } = Command::decode(command.clone())? else { return Ok(()) };
    for section in sections {
        let mut prev_lineage = section.prev_lineage;
        for tx in section.txs {
            let lineage = prev_lineage.next(&tx.body);
            transactions
                .insert((section.incarnation, lineage.0), LoggedTransaction { body: tx.body, prev_lineage });
            prev_lineage = lineage;
        }
    }
    Ok(())
}

/// Takes the consecutive transactions that end with the last one of `database`, oldest first.
fn take_chain(
    transactions: &mut TransactionsByLineage,
    id: Incarnation,
    database: &Database,
) -> Vec<LoggedTransaction> {
    let mut lineage = database.lineage;
    let previous = |_| transactions.remove(&(id, lineage.0)).inspect(|tx| lineage = tx.prev_lineage);
    let mut chain: Vec<_> = (0..database.t).map_while(previous).collect();
    chain.reverse();
    chain
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Provenance;
    use crate::machine::{COPY_EPOCH, CreateDb, Section, Tx};
    use crate::raft::codec::payload_to_bytes;
    use crate::raft::types::CommandBytes;

    const ID: Incarnation = Incarnation(7);

    fn at(index: u64) -> LogPosition {
        LogPosition { term: 1, index }
    }

    fn create() -> Command {
        Command::CreateDb(CreateDb {
            incarnation: ID,
            name: "shop".to_owned(),
            options: Options::default(),
            provenance: Provenance::default(),
        })
    }

    /// A batch with the last letter of `history` as its transaction, and the others before it.
    fn batch(epoch: u64, history: &str) -> Command {
        let (body, earlier) = history.as_bytes().split_last().unwrap();
        let prev_lineage = earlier.iter().fold(Lineage::default(), |lineage, body| lineage.next(&[*body]));
        let txs = vec![Tx { instant: 1, next_counter: 0, body: vec![*body].into() }];
        let section = Section { incarnation: ID, first_t: history.len() as u64, prev_lineage, txs };
        Command::Batch { epoch, sections: vec![section] }
    }

    fn log(committed: u64, commands: impl IntoIterator<Item = (u64, Command)>) -> LogContents {
        let encode =
            |command: Command| payload_to_bytes(&EntryPayload::Normal(CommandBytes(command.encode())));
        let entries = commands.into_iter().map(|(index, command)| (at(index), encode(command))).collect();
        LogContents { entries, committed: Some(at(committed)), ..LogContents::default() }
    }

    fn history(database: &LoggedDatabase) -> String {
        let all = database.transactions_after(0, Lineage::default()).unwrap();
        all.iter().map(|tx| char::from(tx.body[0])).collect()
    }

    #[test]
    fn entries_after_the_commit_mark_count_and_stale_sections_do_not() {
        let commands =
            [create(), batch(0, "a"), batch(9, "ax"), batch(0, "ab"), batch(0, "axy"), batch(0, "abc")];
        let replayed = replay(None, &log(3, (0..).zip(commands))).unwrap();
        let shop = &replayed.databases[0];
        assert_eq!((history(shop).as_str(), shop.committed_t, shop.t), ("abc", 2, 3));
        assert!(shop.transactions_after(1, Lineage::default()).is_none(), "another history");
        assert!(shop.transactions_after(4, shop.lineage).is_none());
    }

    #[test]
    fn a_gap_ends_the_replay() {
        let replayed =
            replay(None, &log(3, [(0, create()), (1, batch(0, "a")), (3, batch(0, "ab"))])).unwrap();
        assert_eq!((replayed.end, history(&replayed.databases[0]).as_str()), (at(1), "a"));
    }

    #[test]
    fn copies_replace_the_entries_before_a_snapshot() {
        let mut machine = Machine::default();
        for (index, command) in (0..).zip([create(), batch(0, "a")]) {
            machine.apply(at(index), command.encode(), &mut Vec::new()).unwrap();
        }
        let checkpoint =
            Checkpoint { position: at(1), state: machine.state().clone(), adopted: BTreeMap::new() };
        let replayed = replay(Some(checkpoint), &log(3, [(2, batch(COPY_EPOCH, "a")), (3, batch(0, "ab"))]));
        assert_eq!(history(&replayed.unwrap().databases[0]), "ab");
    }

    #[test]
    fn a_deletion_after_the_commit_mark_is_reported() {
        for (committed, reported) in [(0, 1), (1, 0)] {
            let replayed = replay(
                None,
                &log(committed, [(0, create()), (1, Command::DropDb { incarnation: ID, wall_ms: None })]),
            )
            .unwrap();
            assert_eq!((replayed.databases.len(), replayed.uncommitted_deletions.len()), (0, reported));
        }
    }
}
