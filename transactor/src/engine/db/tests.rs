//! Tests of the production engine behind the writer: schema, data, resends, rejections and restarts.

mod authors;

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::time::Duration;

use annals_db::{EntityId, Lineage};
use tokio::time::Instant;

use super::*;
use crate::config::IndexConfig;
use crate::group::{CollectorState, GroupMember, Parts, ProcessInfo};
use crate::indexing::collector::{scrub, unregister_dropped};
use crate::indexing::segment_quorum;
use crate::intake::{Answer, Intake, Phase};
use crate::machine::{
    BuildStart, Command, CommandResult, LogPosition, OpenEpoch, Provenance, PublishRoot, RestoreDb, Section,
};
use crate::raft::{Channels, Member, RaftConfig, RaftHandle, Replicated as _};
use crate::replica::Replica;
use crate::replica::committed::Committed;
use crate::replica::subscribers::Subscribers;

const DEADLINE: Duration = Duration::from_secs(10);
const DB: Incarnation = Incarnation(7);
const SCHEMA: &str = "[{:db/ident :p/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
  {:db/ident :p/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

async fn group(dir: Option<&Path>) -> GroupMember<DbEngine> {
    group_with(None, dir).await
}

async fn group_with(store: Option<Store>, dir: Option<&Path>) -> GroupMember<DbEngine> {
    let engine = Arc::new(DbEngine { store, ..DbEngine::default() });
    let committed = Arc::new(Committed::default());
    let replica = Replica::new(Arc::clone(&engine), Arc::clone(&committed));
    let channels = Channels::new(Arc::new(|_, _: &Member| {
        tonic::transport::Channel::from_static("http://127.0.0.1:9").connect_lazy()
    }));
    let config = RaftConfig::new("test", 1, dir.map(Path::to_owned));
    let raft = RaftHandle::start(config, Box::new(replica.clone()), channels.clone()).await.unwrap();
    raft.initialize(BTreeMap::from([(raft.node_id(), Member::default())])).await.unwrap();
    let intake = Intake::start(Arc::clone(&engine), committed, raft.clone(), 1, None);
    let process = ProcessInfo { endpoint: String::new(), version: "" };
    let subscribers = Subscribers::default();
    let collector = CollectorState::new(IndexConfig::default());
    let group =
        GroupMember::new(Parts { engine, replica, raft, intake, channels, subscribers, collector, process });
    let mut phase = group.parts().intake.phase();
    let serving = phase.wait_for(|phase| matches!(phase, Phase::Serving(_)));
    drop(tokio::time::timeout(DEADLINE, serving).await.unwrap().unwrap());
    group
        .create("people", Options::default(), DB)
        .await
        .or_else(|error| {
            let exists = error.code() == Code::DbExists;
            if exists { group.database("people", None) } else { Err(error) }
        })
        .unwrap();
    group
}

async fn transact(group: &GroupMember<DbEngine>, id: u128, text: &str) -> Answer {
    let request = Request::new(id, Bytes::copy_from_slice(text.as_bytes()));
    group.transact(None, DB, request, Instant::now() + DEADLINE).await
}

async fn stop(group: GroupMember<DbEngine>) {
    group.parts().intake.stop();
    group.parts().raft.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_come_back_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let running = group(Some(dir.path())).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    let ada = transact(&running, 2, r#"[{:db/id "ada" :p/name "Ada" :p/n 1}]"#).await.unwrap();
    let report = running
        .parts()
        .engine
        .report(
            &running.database("people", None).unwrap().tip().value,
            &ada,
            &Author::of_key("key:test", None),
            true,
        )
        .unwrap();
    let entity = report.tempids[0].entity;
    let refused = transact(&running, 3, r#"[{:p/name "Ada"}]"#).await.unwrap_err();
    assert_eq!(refused.code(), Code::UniqueConflict);
    stop(running).await;

    let running = group(Some(dir.path())).await;
    let again = transact(&running, 2, r#"[{:db/id "ada" :p/name "Ada" :p/n 1}]"#).await.unwrap();
    assert_eq!((again.t, again.replayed, &again.body), (2, true, &ada.body));
    let next = transact(&running, 4, &format!("[[:db/add {entity} :p/n 2]]")).await.unwrap();
    assert_eq!(next.t, 3);
    let db = running.database("people", None).unwrap().tip().value;
    let n = db.schema().attribute_of(&annals_edn::Keyword::new("p/n")).unwrap().id;
    let values = db.values(EntityId(entity), n).unwrap();
    assert_eq!(
        values.iter().map(|(value, t)| (value.clone(), t.0)).collect::<Vec<_>>(),
        [(annals_db::Value::Long(2), 3)]
    );
    stop(running).await;
}

/// A store may be all that is left of a group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_names_the_roots_that_it_reads_and_holds_what_they_need() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let other = Store::own(other.path(), Arc::new(|_: &[_]| Ok(Vec::new()))).unwrap();
    let lender = other.clone();
    let store =
        Store::own(&dir.path().join("store"), Arc::new(move |names: &[_]| lender.lend(names))).unwrap();
    let running = group_with(Some(store.clone()), Some(dir.path())).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    let root = running.checkpoint("people").await.unwrap().tip().root.unwrap().hash;

    let lose_names = || std::fs::remove_dir_all(dir.path().join("store/roots")).unwrap();
    lose_names();
    running.parts().replica.mark_unchecked([DB]);
    assert!(segment_quorum::complete(&running).await);
    assert_eq!(store.newest_root(DB, 1).unwrap(), Some((1, Hash(root))));
    // The second call finds what a first one has left that was cut off.
    for _ in 0..2 {
        running.restore("copy", root, Incarnation(8), None).await.unwrap();
        assert!(store.newest_root(Incarnation(8), 1).unwrap().is_some());
        lose_names();
    }

    let all = store.open_root(DB, Hash(root)).unwrap().0.reachable().unwrap();
    other.keep(all.iter().map(|hash| store.stored_anywhere(hash).unwrap())).unwrap();
    let lost = all.iter().find(|hash| hash.0 != root).unwrap();
    let hex = lost.to_hex();
    std::fs::remove_file(dir.path().join("store/seg").join(&hex[..2]).join(&hex)).unwrap();
    scrub(&running).await;
    assert!(store.stored(lost).unwrap().is_some(), "it is fetched though nobody reads it");
    stop(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpoint_completes_an_excision_whose_root_another_job_has_just_published() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
    let running = group_with(Some(store), Some(dir.path())).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    transact(&running, 2, "[{:db/excise :p/n}]").await.unwrap();
    let (slot, incarnation, base) = (running.database("people", None).unwrap(), DB, None);
    let started = running.command(&Command::BuildStart(BuildStart { incarnation, base })).await;
    let Ok(CommandResult::Build(build)) = started else { panic!("{started:?}") };
    let (lineage, progress) = (slot.tip().lineage, Arc::default());
    let job = IndexJob { incarnation, build, base: None, number: 1, lineage, progress };
    let root = running.parts().engine.build(&slot.tip().value, &job).unwrap();
    let publish = PublishRoot { incarnation, build, base, root, holders: Vec::new() };
    assert_eq!(running.command(&Command::PublishRoot(publish)).await.unwrap(), CommandResult::Done);
    assert!(running.parts().replica.may_have_excised(&slot));

    running.checkpoint("people").await.unwrap();
    assert!(!running.parts().replica.may_have_excised(&slot));
    stop(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpoint_fails_until_its_root_is_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
    store.keep([b"creates the store"]).unwrap();
    let running = group_with(Some(store), Some(dir.path())).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    // An index job writes only segments, and adoption registers the root.
    let obstacle = dir.path().join("store/roots");
    std::fs::write(&obstacle, "a file").unwrap();
    let error = running.checkpoint("people").await.err().unwrap();
    assert_eq!((error.code(), error.detail("database")), (Code::Storage, Some("people")));
    let slot = running.database("people", None).unwrap();
    assert!(slot.root().is_some() && running.parts().replica.adopted(DB).is_none());

    std::fs::remove_file(&obstacle).unwrap();
    running.checkpoint("people").await.unwrap();
    assert_eq!(running.parts().replica.adopted(DB), slot.root());
    stop(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_database_is_garbage_of_a_shared_store_for_processes_that_never_knew_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
    let running = group_with(Some(store.clone()), Some(dir.path())).await;
    transact(&running, 1, SCHEMA).await.unwrap();
    running.checkpoint("people").await.unwrap();
    let mut living = HashSet::new();
    unregister_dropped(&running, &mut living).await;
    assert_eq!(store.databases().unwrap().len(), 1);
    running.command(&running.deletion_of(DB)).await.unwrap();
    unregister_dropped(&running, &mut living).await;
    assert_eq!(store.databases().unwrap(), []);
    stop(running).await;
}

#[test]
fn what_no_follower_could_take_is_refused() {
    const MIB: usize = 1 << 20;
    let limits = Limits { bytes: 100 * MIB, ..Limits::default() };
    let engine = DbEngine { limits, ..DbEngine::default() };
    let evaluate = |value: &Db, id: u128, text: String| {
        engine
            .evaluate(value, &annals_transactions::Evaluation::new(&Request::new(id, Bytes::from(text)), 0))
            .map(|decision| decision.after)
    };
    let of_a_mebibyte = |from: usize, to: usize| {
        let person = |n: usize| format!("{{:db/id {n} :p/name \"{n:02}{}\"}}", "x".repeat(MIB - 2));
        format!("[{}]", (from..to).map(person).collect::<String>())
    };
    let mut value = evaluate(&Db::empty(DB, Options::default()), 1, SCHEMA.to_owned()).unwrap();
    let refused = evaluate(&value, 2, of_a_mebibyte(1, 50)).err().unwrap();
    assert_eq!(refused.code(), Code::TransactionTooLarge);
    for (id, from) in [(3, 1), (4, 26)] {
        value = evaluate(&value, id, of_a_mebibyte(from, from + 25)).unwrap();
    }
    // Small by itself, but the log has what it replaces, too.
    let small: String = (1..51).map(|n| format!("[:db/add {n} :p/name \"{n}\"]")).collect();
    let refused = evaluate(&value, 5, format!("[{small}]")).err().unwrap();
    assert_eq!(refused.code(), Code::TransactionTooLarge);
}

/// A small transaction stays in memory: an index job for each would write a root, and sync it, on every member.
#[test]
fn only_what_lacks_its_index_waits_for_a_job() {
    let (engine, mut value) = (DbEngine::default(), Db::empty(DB, Options::default()));
    let steps = [
        (SCHEMA, false),
        (r#"[{:p/name "Ada" :p/n 1}]"#, false),
        ("[{:db/ident :p/n :db/index true}]", true),
    ];
    for (id, (text, waits)) in (1..).zip(steps) {
        let request = Request::new(id, Bytes::copy_from_slice(text.as_bytes()));
        value = engine.evaluate(&value, &annals_transactions::Evaluation::new(&request, 1)).unwrap().after;
        assert_eq!(engine.awaits_index(&value), waits, "{text}");
    }
}

/// A member that reads its log again, or was away for long, meets roots that newer ones have replaced since.
#[test]
fn a_database_whose_first_root_is_gone_is_read_from_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::own(dir.path(), Arc::new(|_: &[_]| Ok(Vec::new()))).unwrap();
    let engine = Arc::new(DbEngine { store: Some(store), ..DbEngine::default() });
    let (mut value, mut lineages) = (Db::empty(DB, Options::default()), vec![Lineage::default()]);
    let (mut txs, mut values) = (Vec::new(), Vec::new());
    for (id, text) in (1..).zip([SCHEMA, r#"[{:p/name "Ada"}]"#, r#"[{:p/name "Bob"}]"#]) {
        let request = Request::new(id, Bytes::copy_from_slice(text.as_bytes()));
        let decision = engine.evaluate(&value, &annals_transactions::Evaluation::new(&request, 1)).unwrap();
        lineages.push(lineages[lineages.len() - 1].next(&decision.tx.body));
        value = decision.after;
        txs.push(decision.tx);
        values.push(value.clone());
    }
    let mut replica = Replica::new(engine.clone(), Arc::new(Committed::default()));
    let mut index = 0;
    let mut apply = |command: Command| {
        index += 1;
        let position = LogPosition { index, ..LogPosition::default() };
        replica.apply(position, &command.encode()).unwrap()
    };
    let committed = |t: usize| Command::Batch {
        epoch: 1,
        sections: vec![Section {
            incarnation: DB,
            first_t: t as u64,
            prev_lineage: lineages[t - 1],
            txs: vec![txs[t - 1].clone()],
        }],
    };
    apply(Command::OpenEpoch(OpenEpoch { node: 1, boot_id: 1, wall_ms: 1 }));
    let gone = RootRef { number: 1, hash: [7; 32], covers_t: 1, lineage: lineages[1] };
    apply(Command::RestoreDb(RestoreDb {
        incarnation: DB,
        name: "people".to_owned(),
        options: Options::default(),
        root: gone,
        next_counter: txs[0].next_counter,
        last_instant: txs[0].instant,
        provenance: Provenance::default(),
    }));
    apply(committed(2));
    let base = Some(gone.hash);
    let CommandResult::Build(build) = apply(Command::BuildStart(BuildStart { incarnation: DB, base })) else {
        panic!("the build is let in");
    };
    let (lineage, progress) = (lineages[2], Arc::default());
    let job = IndexJob { incarnation: DB, build, base: Some(gone), number: 2, lineage, progress };
    let root = engine.build(&values[1], &job).unwrap();
    let publish = PublishRoot { incarnation: DB, build, base, root, holders: Vec::new() };
    assert_eq!(apply(Command::PublishRoot(publish)), CommandResult::Done);
    apply(committed(3));
    let slot = replica.committed().get(DB).unwrap();
    assert_eq!(slot.readable().unwrap_err().code(), Code::SegmentUnavailable);
    assert!(replica.adopt(DB, gone).is_err());
    replica.adopt(DB, root).unwrap();
    replica.adopt(DB, gone).expect("a root that a concurrent call has superseded is ignored");
    assert_eq!(replica.adopted(DB), Some(root));
    slot.readable().unwrap();
    let read = slot.tip().value;
    let names = |db: &Db| {
        let name = db.schema().attribute_of(&annals_edn::Keyword::new("p/name")).unwrap().id;
        let named = |text: &str| db.lookup(name, &annals_db::ValueRef::String(text)).unwrap();
        (db.basis(), named("Ada"), named("Bob"))
    };
    assert_eq!(names(&read), names(&value));
    assert!(names(&read).2.is_some());
}
