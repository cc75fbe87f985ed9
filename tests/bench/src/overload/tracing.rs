//! The latency of point queries with tracing off and at 1% sampling.
//!
//! Each variant has its own server, and one client alternates between them in short turns. Two processes of the same
//! program differ slightly, so the servers are restarted for each round, and the error is computed from the rounds.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Result, ensure};

use super::{SUITE, Target};
use crate::measure::{Figure, percentile};
use crate::report::Report;

const ROUNDS: usize = 7;
const TURNS: usize = 120;
/// The queries of a turn.
const CALLS: usize = 100;
/// The turns that are not measured.
const WARM_UP: usize = 10;

/// The latency of one variant in one round, in microseconds.
#[derive(Clone, Copy)]
struct Latency {
    p50: f64,
    /// The median of the means of the turns, which includes the sampled queries but not the machine's rare stalls.
    mean: f64,
}

/// Reports each variant's latency, and its difference from the one before it.
pub async fn measure(report: &mut Report, before: Option<&Path>) -> Result<()> {
    let (endpoint, received) = collector()?;
    let sampled = [endpoint.as_str(), "tracing.sample_ratio=0.01"];
    let mut variants = vec![("tracing-off", None, &[][..]), ("tracing-1%", None, &sampled[..])];
    variants.splice(..0, before.map(|before| ("earlier-release", Some(before), &[][..])));
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let mut targets = Vec::new();
        for (_, program, settings) in &variants {
            targets.push(Target::start(*program, settings).await?);
        }
        rounds.push(round(&targets).await?);
    }
    ensure!(received.load(Relaxed) > 0, "the collector received no spans");
    let p50: fn(Latency) -> f64 = |latency| latency.p50;
    for (statistic, of) in [("p50", p50), ("mean", |latency| latency.mean)] {
        for (at, (name, ..)) in variants.iter().enumerate() {
            let figure = Figure::of(rounds.iter().map(|round| of(round[at])).collect());
            report.figure(SUITE, &format!("point-{statistic}-{name}"), figure, "us");
        }
        for at in 1..variants.len() {
            let added: Vec<f64> =
                rounds.iter().map(|round| 100.0 * (of(round[at]) / of(round[at - 1]) - 1.0)).collect();
            let ((mean, error), name, base) = (mean_and_error(&added), variants[at].0, variants[at - 1].0);
            report.note(
                SUITE,
                &format!("{statistic}, {name} over {base}: {mean:+.1}%, standard error {error:.1}%"),
            );
        }
    }
    Ok(())
}

async fn round(targets: &[Target]) -> Result<Vec<Latency>> {
    let mut connections = targets.iter().map(|target| target.connect("shop")).collect::<Result<Vec<_>>>()?;
    let mut times = vec![Vec::new(); targets.len()];
    for turn in 0..WARM_UP + TURNS {
        for at in (turn..turn + targets.len()).map(|at| at % targets.len()) {
            for n in turn * CALLS..(turn + 1) * CALLS {
                times[at].push(connections[at].point(n).await?);
            }
        }
    }
    let latency = |times: &Vec<f64>| {
        let times = &times[WARM_UP * CALLS..];
        let means = times.chunks(CALLS).map(|turn| mean_and_error(turn).0).collect();
        Latency { p50: percentile(times.to_vec(), 0.5), mean: percentile(means, 0.5) }
    };
    Ok(times.iter().map(latency).collect())
}

/// The mean and its standard error.
fn mean_and_error(values: &[f64]) -> (f64, f64) {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (mean, (variance / count).sqrt())
}

/// Starts an OTLP/HTTP sink on loopback. Returns the setting that names it, and its count of received bytes.
fn collector() -> Result<(String, Arc<AtomicU64>)> {
    let (listener, received) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(AtomicU64::new(0)));
    let (setting, counter) =
        (format!("tracing.endpoint=http://{}", listener.local_addr()?), received.clone());
    // One server exports at a time, and its connection ends when it is stopped.
    std::thread::spawn(move || {
        listener.incoming().flatten().for_each(|stream| drop(discard(&stream, &counter)))
    });
    Ok((setting, received))
}

/// Accepts every request on a connection.
fn discard(mut stream: &TcpStream, received: &AtomicU64) -> Result<()> {
    let (mut reader, mut length, mut line) = (BufReader::new(stream), 0, String::new());
    while reader.read_line(&mut line)? > 0 {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        } else if line == "\r\n" {
            received
                .fetch_add(std::io::copy(&mut reader.by_ref().take(length), &mut std::io::sink())?, Relaxed);
            stream.write_all(
                b"HTTP/1.1 200 OK\r\ncontent-type: application/x-protobuf\r\ncontent-length: 0\r\n\r\n",
            )?;
        }
        line.clear();
    }
    Ok(())
}
