//! The `http` suite: the native API and Datomic's protocol next to gRPC, on one TLS port with one key pair.
//!
//! It measures a point query, a result of a million rows, and that result in the chunks that Datomic's client asks for.

mod connection;
mod datomic;

use std::time::{Duration, Instant};

use annals_client::Bearer;
use annals_edn::Edn;
use anyhow::{Result, ensure};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Version};
use serde_json::json;

pub use self::connection::HttpConnection;
use self::datomic::DatomicClient;
use crate::calls::{self, DATABASE, POINT};
use crate::measure::Figure;
use crate::point_queries::{self, Target, point_key, runtime};
use crate::report::Report;

const SUITE: &str = "http";
const KEY: &str = "bench";
const SECRET: &str = "secret";

const ROWS: usize = 1_000_000;
const ROW_SCHEMA: &str =
    "[{:db/ident :row/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :row/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const ROW_QUERY: &str = "[:find ?e ?number ?name :where [?e :row/number ?number] [?e :row/name ?name]]";
const RUNS: usize = 7;

/// Reports the latency and the throughput of each protocol.
pub fn http(report: &mut Report) -> Result<()> {
    runtime()?.block_on(async {
        let target = Target::start(None, &[&format!("auth.pairs=[\"{KEY},{SECRET}\"]")]).await?;
        if report.wants("point") {
            points(report, &target).await?;
        }
        if report.wants("rows") {
            load_rows(&target).await?;
            streams(report, &target).await?;
            chunks(report, &target).await?;
        }
        Ok(())
    })
}

fn bearer() -> Result<Bearer> {
    Ok(Bearer::new(&format!("{KEY}:{SECRET}"))?)
}

/// A native query. Like those over gRPC, it is linearizable.
fn native(query: &str, inputs: &[usize], limit: Option<usize>) -> Result<Request<Vec<u8>>> {
    let body = json!({"query": query, "inputs": inputs, "limit": limit});
    let request = Request::post(format!("/v1/databases/{DATABASE}/query"))
        .header(AUTHORIZATION, format!("Bearer {KEY}:{SECRET}"))
        .header(CONTENT_TYPE, "application/json");
    Ok(request.body(body.to_string().into_bytes())?)
}

/// Each time includes the client's encoding, signing and decoding.
async fn points(report: &mut Report, target: &Target) -> Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..point_queries::ROUNDS {
        let mut grpc = target.connect_with(&bearer()?)?;
        let mut json = [
            HttpConnection::open(&target.node, Version::HTTP_11).await?,
            HttpConnection::open(&target.node, Version::HTTP_2).await?,
        ];
        let mut datomic = DatomicClient::connect(target).await?;
        let point = async |variant: usize, n: usize| {
            let (key, started) = (point_key(n), Instant::now());
            let rows = match variant {
                0 => return grpc.point(n).await,
                1 | 2 => {
                    let body = json[variant - 1].fetch(native(POINT, &[key], None)?).await?;
                    let response: serde_json::Value = serde_json::from_slice(&body)?;
                    response["result"].as_array().map_or(0, Vec::len)
                }
                _ => datomic.query(POINT, vec![Edn::long(key as i64)], 1).await?.rows,
            };
            ensure!(rows == 1, "{rows} rows for item {key}");
            Ok(started.elapsed().as_secs_f64() * 1e6)
        };
        rounds.push(point_queries::alternate(4, point).await?);
    }
    point_queries::compare(
        report,
        SUITE,
        "point",
        &["grpc", "json", "json-http2", "transit"],
        &rounds,
        |_| 0,
    );
    Ok(())
}

async fn load_rows(target: &Target) -> Result<()> {
    let client = target.node.client()?;
    client.transact(DATABASE, ROW_SCHEMA).await?;
    calls::load(&client, ROWS, |n| format!("{{:row/number {n} :row/name \"row {n}\"}}")).await?;
    client.checkpoint(DATABASE, Duration::from_secs(120)).await?;
    Ok(())
}

/// Neither client decodes the values: one adds up the row counts of chunks, and the other counts brackets.
async fn streams(report: &mut Report, target: &Target) -> Result<()> {
    let mut grpc = target.connect_with(&bearer()?)?;
    let mut json = HttpConnection::open(&target.node, Version::HTTP_11).await?;
    let (mut rates, mut first_bytes) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    let mut peaks = Vec::new();
    for run in 0..=RUNS {
        for variant in 0..2 {
            let (started, mut first, mut rows) = (Instant::now(), None, 0);
            let mut received = |count: usize| {
                first.get_or_insert_with(|| started.elapsed());
                rows += count;
            };
            if variant == 0 {
                grpc.stream(ROW_QUERY, Vec::new(), Duration::from_secs(60), &mut received).await?;
            } else {
                let brackets = |data: &[u8]| received(data.iter().filter(|byte| **byte == b'[').count());
                json.stream(native(ROW_QUERY, &[], None)?, brackets).await?;
                // Those of `columns` and `result`.
                rows -= 2;
            }
            ensure!(rows == ROWS, "{rows} rows instead of {ROWS}");
            if run == 0 {
                peaks.push(target.memory_mib("VmHWM")?);
                continue;
            }
            rates[variant].push(ROWS as f64 / started.elapsed().as_secs_f64());
            first_bytes[variant].push(first.unwrap_or_default().as_secs_f64() * 1e3);
        }
    }
    for ((name, rates), first_bytes) in ["grpc", "json"].iter().zip(rates).zip(first_bytes) {
        report.figure(SUITE, &format!("rows-{name}"), Figure::of(rates), "rows/s");
        report.figure(SUITE, &format!("rows-first-byte-{name}"), Figure::of(first_bytes), "ms");
    }
    report.value(SUITE, "rows-json-added-peak-memory", peaks[1] - peaks[0], "MiB");
    Ok(())
}

async fn chunks(report: &mut Report, target: &Target) -> Result<()> {
    let mut client = DatomicClient::connect(target).await?;
    for limit in [ROWS / 10, ROWS / 2, ROWS] {
        let (mut wholes, mut firsts) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            let started = Instant::now();
            let result = client.query(ROW_QUERY, Vec::new(), limit).await?;
            ensure!(result.rows == limit, "{} rows instead of {limit}", result.rows);
            wholes.push(started.elapsed().as_secs_f64() * 1e3);
            firsts.push(result.first_chunk.as_secs_f64() * 1e3);
        }
        report.figure(SUITE, &format!("rows-transit-{limit}"), Figure::of(wholes), "ms");
        report.figure(SUITE, &format!("rows-transit-{limit}-first-chunk"), Figure::of(firsts), "ms");
    }
    Ok(())
}
