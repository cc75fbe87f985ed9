//! The same histories as tables of versions in PostgreSQL. A PL/pgSQL loop times each question without a round trip.

use std::io::Write;

use anyhow::{Context, Result};

use super::data::{DataSet, Kind, Version, instant};
use super::question::{Answer, Question};
use crate::measure::{BATCHES, Figure, Timing};
use crate::postgres::Postgres;

const SETTINGS: [&str; 7] = [
    "fsync=off",
    "shared_buffers=2GB",
    "work_mem=256MB",
    "maintenance_work_mem=512MB",
    "random_page_cost=1.1",
    "max_parallel_workers_per_gather=0",
    "jit=off",
];
const METERS: &str = include_str!("../../../queries/history-meters.sql");
const TICKETS: &str = include_str!("../../../queries/history-tickets.sql");
const TABLES: &str = "drop schema public cascade; create schema public;
  create table loaded (tx bigint, at bigint, usr text, id bigint, value bigint, status text, assignee text)";
const TRANSACTIONS: &str = "
  create table tx as select distinct tx id, to_timestamp(at / 1000) at, usr from loaded order by 1;
  alter table tx add primary key (id); create index on tx (at); create index on tx (usr, id);
  create index on tx (usr, at); drop table loaded";

pub fn start() -> Result<Postgres> {
    Postgres::start(&SETTINGS)
}

/// Replaces all tables with those of `data`.
pub fn load(postgres: &Postgres, data: &DataSet) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let mut out = std::io::BufWriter::new(file.as_file());
    for tx in data.generate() {
        for version in tx.versions {
            write!(out, "{},{},u{},", tx.t, instant(tx.t), tx.user)?;
            match version {
                Version::Reading { meter, value } => writeln!(out, "{meter},{value},,")?,
                Version::Ticket { id, status, assignee } => writeln!(out, "{id},,{status},u{assignee}")?,
                Version::Deleted { id } => writeln!(out, "{id},,,")?,
            }
        }
    }
    out.flush()?;
    let copy = format!("\\copy loaded from '{}' csv", file.path().display());
    let own = if data.kind == Kind::Meters { METERS } else { TICKETS };
    [TABLES, &copy, own, TRANSACTIONS, "vacuum analyze"]
        .iter()
        .try_for_each(|sql| postgres.sql("bench", sql).map(drop))
}

/// Microseconds per run, and the answer to all sets of parameters.
pub fn measure(
    postgres: &Postgres,
    timing: Timing,
    question: &Question,
    data: &DataSet,
) -> Result<(Figure, Answer)> {
    let sets = question.parameters(data);
    let list =
        Vec::from_iter(sets.iter().map(|set| format!("({}, {}, 'u{}', {})", set[0], set[1], set[2], set[3])));
    let (sql, zero, step) = (&question.sql, instant(0) / 1000, (instant(1) - instant(0)) / 1000);
    let (warm_up, batch) = (timing.warm_up.as_secs_f64(), timing.batch.as_secs_f64());
    let script = format!(
        "create temporary table sets as select t::bigint, id::bigint, usr, last::bigint, to_timestamp({zero} + t * {step}::bigint) date,
           to_timestamp({zero} + last * 9 / 10 * {step}::bigint) late from (values {}) v (t, id, usr, last);
         create function pg_temp.run() returns setof text language plpgsql as $$
         declare p sets; all_sets sets[] := array(select sets from sets); found_rows bigint := 0; total numeric := 0;
           one record; started timestamptz; runs bigint; seconds float;
         begin
           foreach p in array all_sets loop
             select count(*) n, coalesce(sum(first), 0) s into one from ({sql}) q (first);
             found_rows := found_rows + one.n; total := total + one.s;
           end loop;
           return next found_rows; return next total;
           for number in 0..{BATCHES} loop
             started := clock_timestamp(); runs := 0;
             loop
               foreach p in array all_sets loop perform * from ({sql}) q; end loop;
               runs := runs + {}; seconds := extract(epoch from clock_timestamp() - started);
               exit when seconds >= case number when 0 then {warm_up} else {batch} end;
             end loop;
             if number > 0 then return next seconds * 1e6 / runs; end if;
           end loop;
         end $$;
         select pg_temp.run()",
        list.join(", "),
        sets.len(),
    );
    let output = postgres.sql("bench", &script)?;
    let mut lines = output.lines();
    let mut next = || lines.next().context("PostgreSQL printed too little");
    let answer = Answer { rows: next()?.parse()?, sum: next()?.parse()? };
    Ok((Figure::of(lines.map(str::parse).collect::<Result<_, _>>()?), answer))
}
