//! Serializable transactions from 16 clients, next to PostgreSQL's SERIALIZABLE.
//!
//! Each client has a connection of its own, and one transaction in flight. All commits are durable.

use std::time::{Duration, Instant};

use annals_client::{Client, Edn, Read, ReadLevel};
use anyhow::{Result, ensure};
use tokio::task::JoinSet;

use crate::measure::Figure;
use crate::node::Node;
use crate::postgres::Postgres;
use crate::report::Report;

const SUITE: &str = "serializable";
const CLIENTS: i64 = 16;
/// The workloads take turns, so that a change in the speed of the host affects all of them.
const ROUNDS: i64 = 5;
const ROUND: Duration = Duration::from_secs(2);

const SCHEMA: &str = "[
 {:db/ident :booking/room :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :booking/guest :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :counter/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
const BOOKED: &str = "[:find ?b . :in $ ?room :where [?b :booking/room ?room] :limit 1]";
const COUNTER: &str = "[:find ?n . :where [1 :counter/n ?n]]";

const TABLES: &str = "create table booking (id bigserial primary key, room bigint, guest text);
    create index on booking (room); create table counter (id int primary key, n bigint); insert into counter values (1, 0);
    insert into booking (room) select random() * 1e12 from generate_series(1, 10000); analyze booking;";
const BOOK: &str =
    "select id from booking where room = :room;\ninsert into booking (room, guest) values (:room, 'Ann');";
const INCREMENT: &str =
    "select n from counter where id = 1 \\gset\nupdate counter set n = :n::bigint + 1 where id = 1;";

#[derive(Clone, Copy, PartialEq)]
enum Workload {
    /// A query and an insert, as separate calls.
    Unchecked(ReadLevel),
    /// The same in a transaction.
    Checked,
    /// All clients increment one counter.
    Hot,
}

const WORKLOADS: [(&str, Workload); 4] = [
    ("read and insert, unchecked", Workload::Unchecked(ReadLevel::Session)),
    ("read and insert, unchecked, linearizable", Workload::Unchecked(ReadLevel::Linearizable)),
    ("read and insert", Workload::Checked),
    ("hot entity", Workload::Hot),
];

/// What one client has done in one round.
#[derive(Default)]
struct Tally {
    commits: f64,
    attempts: f64,
    slowest: Duration,
}

pub fn serializable(report: &mut Report, with_postgres: bool) -> Result<()> {
    for (layout, flags) in [("1 node", &[][..]), ("3+2", &["--nodes=3", "--peers=2"])] {
        if report.wants(layout) {
            Node::start(flags)?.measure(async |node, client| annals(report, layout, node, client).await)?;
        }
    }
    match with_postgres.then(|| Postgres::start(&[])) {
        Some(Ok(server)) => postgres(report, &server)?,
        Some(Err(error)) => report.note(SUITE, &format!("SKIPPED postgres: {error}")),
        None => {}
    }
    Ok(())
}

async fn annals(report: &mut Report, layout: &str, node: &Node, admin: &Client) -> Result<()> {
    admin.create_database(SUITE, Default::default(), false).await?;
    admin.transact(SUITE, SCHEMA).await?;
    admin.transact(SUITE, "[[:db/add 1 :counter/n 0]]").await?;
    let clients = (0..CLIENTS).map(|_| Ok(node.client()?.balanced())).collect::<Result<Vec<_>>>()?;
    let (mut rounds, mut rooms) = (WORKLOADS.map(|_| Vec::new()), (0..).step_by(1 << 24));
    for _ in 0..ROUNDS {
        for ((_, workload), rounds) in WORKLOADS.iter().zip(&mut rounds) {
            let started = Instant::now();
            let tasks: JoinSet<_> = clients
                .iter()
                .zip(&mut rooms)
                .map(|(client, room)| work(client.clone(), *workload, room))
                .collect();
            rounds.push((
                tasks.join_all().await.into_iter().collect::<Result<Vec<Tally>>>()?,
                started.elapsed(),
            ));
        }
    }
    let commits = |tallies: &[Tally]| tallies.iter().map(|tally| tally.commits).sum::<f64>();
    for ((name, workload), rounds) in WORKLOADS.iter().zip(rounds) {
        let rates = rounds.iter().map(|(tallies, time)| commits(tallies) / time.as_secs_f64());
        report.figure(SUITE, &format!("{layout}: {name}"), Figure::of(rates.collect()), "commits/s");
        let all: Vec<Tally> = rounds.into_iter().flat_map(|(tallies, _)| tallies).collect();
        let mut value =
            |row: &str, value, unit| report.value(SUITE, &format!("{layout}: {name}, {row}"), value, unit);
        if !matches!(workload, Workload::Unchecked(_)) {
            value(
                "retries",
                all.iter().map(|tally| tally.attempts).sum::<f64>() / commits(&all) - 1.0,
                "per commit",
            );
        }
        if *workload == Workload::Hot {
            value(
                "fewest of a client in a round",
                all.iter().map(|tally| tally.commits).fold(f64::MAX, f64::min),
                "commits",
            );
            value(
                "slowest",
                all.iter().map(|tally| tally.slowest.as_secs_f64() * 1e3).fold(0.0, f64::max),
                "ms",
            );
            let counted = admin.db(SUITE).await?.query(COUNTER, &[]).await?;
            ensure!(
                counted == Edn::long(commits(&all) as i64),
                "the counter is {counted} after {} commits",
                commits(&all)
            );
        }
    }
    Ok(())
}

async fn work(client: Client, workload: Workload, first_room: i64) -> Result<Tally> {
    let (mut tally, end) = (Tally::default(), Instant::now() + ROUND);
    for room in (first_room..).take_while(|_| Instant::now() < end) {
        let (started, insert) =
            (Instant::now(), &format!(r#"[{{:booking/room {room} :booking/guest "Ann"}}]"#));
        if let Workload::Unchecked(level) = workload {
            let booked = client
                .with_read_level(level)
                .query(SUITE, BOOKED, &[room.to_string()], &Read::default())
                .await?;
            ensure!(booked.answer().await?.is_nil(), "room {room} is booked");
            client.transact(SUITE, insert).await?;
        } else {
            let run = client.run_transaction(SUITE, |tx| {
                tally.attempts += 1.0;
                async move {
                    if workload == Workload::Hot {
                        let n = tx.query(COUNTER, &[]).await?.as_long().unwrap_or_default();
                        return Ok(tx.transact(&format!("[[:db/add 1 :counter/n {}]]", n + 1))?);
                    }
                    ensure!(tx.query(BOOKED, &[Edn::long(room)]).await?.is_nil(), "room {room} is booked");
                    Ok(tx.transact(insert)?)
                }
            });
            run.await?;
        }
        tally.commits += 1.0;
        tally.slowest = tally.slowest.max(started.elapsed());
    }
    Ok(tally)
}

/// pgbench uses prepared statements over a Unix socket, and retries without a delay.
fn postgres(report: &mut Report, server: &Postgres) -> Result<()> {
    server.sql("bench", TABLES)?;
    let flags = format!("-M prepared --max-tries=0 -c {CLIENTS} -T {}", ROUND.as_secs() * ROUNDS as u64);
    let isolated = |statements| format!("begin isolation level serializable;\n{statements}\ncommit;");
    for (name, workload) in WORKLOADS {
        let script = match workload {
            Workload::Unchecked(ReadLevel::Session) => BOOK.to_owned(),
            Workload::Unchecked(_) => continue,
            Workload::Checked => isolated(BOOK),
            Workload::Hot => isolated(INCREMENT),
        };
        let (rate, retries) = server.pgbench_with_retries(
            "bench",
            &format!("\\set room random(1, 1000000000000)\n{script}"),
            &flags,
        )?;
        report.system(SUITE, &format!("1 node: {name}"), "postgres", Figure::of(vec![rate]), "commits/s");
        if !matches!(workload, Workload::Unchecked(_)) {
            report.system(
                SUITE,
                &format!("1 node: {name}, retries"),
                "postgres",
                Figure::of(vec![retries]),
                "per commit",
            );
        }
    }
    Ok(())
}
