//! Random transactions, which must give the same reads when they are replayed in commit order against a model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use annals_client::{Client, Edn, Error, Tx};
use annals_db::split_mix;
use annals_edn::read_one;
use annals_suite::harness::{Folder, Signal, accept, eventually, signal};
use annals_wire::v1;
use futures_util::future::join_all;

use super::{ROWS, create_rows, current};
use crate::load;

const IDS: u64 = 10;
const REACHES: &str =
    "[[(reaches ?x ?y) [?x :row/next ?y]] [(reaches ?x ?y) [?x :row/next ?z] (reaches ?z ?y)]]";

/// The `n` and the `next` of each row.
type Model = BTreeMap<i64, (Option<i64>, Option<i64>)>;

#[derive(Clone, Copy, Debug)]
enum Operation {
    Get(i64),
    PullNext(i64),
    Range(i64),
    Reach(i64),
    CountDatoms(i64),
    Put(i64, i64),
    Link(i64, i64),
    Delete(i64),
}

/// A committed transaction. Without writes, it follows the transaction of its t.
#[derive(Debug)]
struct Record {
    order: (u64, bool),
    steps: Vec<(Operation, Vec<i64>)>,
}

/// The shared state of the clients.
#[derive(Default)]
struct Load {
    /// The greatest t that has been acknowledged.
    t: AtomicU64,
    is_stopped: AtomicBool,
    /// Plants a fault: a range that is read first is left out of the read set.
    forgets_ranges: bool,
}

impl Operation {
    fn random(state: &mut u64) -> Operation {
        use Operation::*;
        let [kind, x, y] = [10, IDS, IDS].map(|n| (split_mix::next(state) % n) as i64);
        [
            Get(x),
            PullNext(x),
            Range(x),
            Range(y),
            Reach(x),
            CountDatoms(x),
            Put(x, y),
            Put(y, x),
            Link(x, y),
            Delete(x),
        ][kind as usize]
    }

    fn is_write(self) -> bool {
        matches!(self, Operation::Put(..) | Operation::Link(..) | Operation::Delete(_))
    }

    async fn run(self, tx: &Tx) -> Result<Vec<i64>, Error> {
        let write = |data: String| tx.transact(&data).map(|()| Edn::nil());
        Ok(numbers(&match self {
            Operation::Get(id) => {
                tx.query("[:find ?n :in $ ?id :where [?r :row/id ?id] [?r :row/n ?n]]", &[Edn::long(id)])
                    .await?
            }
            Operation::PullNext(id) => {
                tx.pull("[{:row/next [:row/n]}]", &read_one(&format!("[:row/id {id}]"))?).await?
            }
            Operation::Range(n) => tx.query(&range(n), &[]).await?,
            Operation::Reach(id) => {
                let query =
                    "[:find ?to :in $ % ?id :where [?x :row/id ?id] (reaches ?x ?y) [?y :row/id ?to]]";
                tx.query(query, &[read_one(REACHES)?, Edn::long(id)]).await?
            }
            Operation::CountDatoms(n) => {
                let datoms = tx
                    .datoms(
                        v1::IndexKind::Avet,
                        v1::DatomsMode::Datoms,
                        &[Edn::keyword("row/n"), Edn::long(n)],
                    )
                    .await?;
                Edn::long(datoms.to_string().matches(":row/n").count() as i64)
            }
            Operation::Put(id, n) => write(format!("[{{:row/id {id} :row/n {n}}}]"))?,
            Operation::Link(id, to) => write(format!("[{{:row/id {id} :row/next {{:row/id {to}}}}}]"))?,
            Operation::Delete(id) => write(format!("[[:db/retractEntity [:row/id {id}]]]"))?,
        }))
    }

    fn replay(self, model: &mut Model) -> Vec<i64> {
        let (n_of, next_of) = (|id: i64| model.get(&id)?.0, |id: &i64| model.get(id)?.1);
        let within =
            |low, high| model.keys().copied().filter(move |id| (Some(low)..Some(high)).contains(&n_of(*id)));
        match self {
            Operation::Get(id) => return n_of(id).into_iter().collect(),
            Operation::PullNext(id) => return next_of(&id).and_then(n_of).into_iter().collect(),
            Operation::Range(n) => return within(n, n + 3).collect(),
            Operation::CountDatoms(n) => return vec![within(n, n + 1).count() as i64],
            Operation::Reach(id) => {
                let reached: BTreeSet<i64> =
                    std::iter::successors(next_of(&id), next_of).take(IDS as usize).collect();
                return reached.into_iter().collect();
            }
            Operation::Put(id, n) => model.entry(id).or_default().0 = Some(n),
            Operation::Link(id, to) => {
                model.entry(to).or_default();
                model.entry(id).or_default().1 = Some(to);
            }
            Operation::Delete(id) => {
                model.remove(&id);
                model.values_mut().for_each(|row| _ = row.1.take_if(|to| *to == id));
            }
        }
        Vec::new()
    }
}

fn range(n: i64) -> String {
    format!("[:find ?id :where [?r :row/n ?n] [(>= ?n {n})] [(< ?n {})] [?r :row/id ?id]]", n + 3)
}

fn numbers(result: &impl ToString) -> Vec<i64> {
    result.to_string().split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
}

impl Load {
    /// Runs clients until `meanwhile` ends, and returns the transactions in their serial order.
    async fn run(&self, connect: impl Fn() -> Client, meanwhile: impl Future<Output = ()>) -> Vec<Record> {
        let client = async |mut state: u64| {
            let (client, mut records) = (connect(), Vec::new());
            while !self.is_stopped.load(SeqCst) {
                let operations: Vec<Operation> =
                    (0..=split_mix::next(&mut state) % 4).map(|_| Operation::random(&mut state)).collect();
                records.push(self.transact(&client, &operations).await);
            }
            records
        };
        let (records, ()) = tokio::join!(join_all((0..6).map(client)), async {
            meanwhile.await;
            self.is_stopped.store(true, SeqCst);
        });
        let mut records: Vec<Record> = records.into_iter().flatten().collect();
        records.sort_by_key(|record| record.order);
        records
    }

    async fn transact(&self, client: &Client, operations: &[Operation]) -> Record {
        let (acknowledged, writes) =
            (self.t.load(SeqCst), operations.iter().any(|operation| operation.is_write()));
        let run = client.run_transaction(ROWS, |tx| async move {
            let mut steps = Vec::new();
            for &operation in operations {
                let result = match operation {
                    Operation::Range(n) if self.forgets_ranges && writes && steps.is_empty() => {
                        numbers(&current(client, ROWS, &range(n)).await)
                    }
                    _ => operation.run(&tx).await?,
                };
                steps.push((operation, result));
            }
            Ok::<_, Error>((steps, if writes { 0 } else { tx.preview().await?.t - 1 }))
        });
        let committed = run.await.expect("it commits");
        let (steps, snapshot) = committed.value;
        let t = committed.report.map_or(snapshot, |report| report.t);
        assert!(t >= acknowledged, "a transaction at t {t} started after t {acknowledged} was acknowledged");
        self.t.fetch_max(t, SeqCst);
        Record { order: (t, !writes), steps }
    }

    async fn wait(&self, commits: u64) {
        let target = self.t.load(SeqCst) + commits;
        eventually("the clients make progress", async || accept(self.t.load(SeqCst), |t| *t >= target)).await;
    }
}

/// The first transaction whose reads differ in the replay.
fn first_anomaly(records: &[Record]) -> Option<&Record> {
    let mut model = Model::from([(1, (Some(10), None)), (2, (Some(20), None))]);
    records
        .iter()
        .find(|record| record.steps.iter().any(|(operation, result)| operation.replay(&mut model) != *result))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_strictly_serializable_while_servers_are_killed() {
    let folder =
        Folder::serving(&["--nodes", "3", "--peers", "2", "--set", "transactor.index.threshold_bytes=20000"]);
    let (load, admin) = (Load::default(), folder.client());
    create_rows(&admin, ROWS).await;
    let kills = async {
        for pid in [load::leader(&admin).await.pid, load::peer_pid(&folder, 0).await] {
            load.wait(150).await;
            signal(Signal::KILL, pid);
        }
        load.wait(150).await;
    };
    let records = load.run(|| folder.client().balanced(), kills).await;
    assert!(first_anomaly(&records).is_none(), "{:?}", first_anomaly(&records));
    let commits: Vec<u64> =
        records.iter().filter(|record| !record.order.1).map(|record| record.order.0).collect();
    // The final rejection of a resent commit uses up a t with an empty transaction, in which each `e` is the `tx`.
    let basis = admin.db(ROWS).await.expect("a value").basis_t();
    let log = load::rows(admin.log(ROWS, None, None, &Default::default()).await.expect("the log")).await;
    let with_effect: BTreeSet<String> =
        log.iter().filter(|datom| datom[1] != datom[4]).map(|datom| datom[0].to_string()).collect();
    assert!(commits.iter().any(|t| with_effect.contains(&t.to_string())), "the log has the commits");
    let is_commit = |t: &u64| with_effect.contains(&t.to_string()) || commits.contains(t);
    assert_eq!(commits, (3..=basis).filter(is_commit).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replay_detects_a_read_that_is_not_recorded() {
    let (load, client) = (
        Load { forgets_ranges: true, ..Load::default() },
        annalsdb::connect("memory:").await.expect("a store"),
    );
    create_rows(&client, ROWS).await;
    assert!(first_anomaly(&load.run(|| client.clone(), load.wait(400)).await).is_some());
}
