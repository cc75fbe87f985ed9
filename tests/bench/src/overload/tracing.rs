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
use crate::point_queries::{ROUNDS, compare, round};
use crate::report::Report;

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
        let connections = targets.iter().map(|target| target.connect("shop")).collect::<Result<_>>()?;
        rounds.push(round(connections).await?);
    }
    ensure!(received.load(Relaxed) > 0, "the collector received no spans");
    let names: Vec<&str> = variants.iter().map(|(name, ..)| *name).collect();
    compare(report, SUITE, "point", &names, &rounds, |at| at - 1);
    Ok(())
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
