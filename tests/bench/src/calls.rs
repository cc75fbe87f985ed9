//! What the suites with a server share: loading data through a client, and measuring the latency and rate of calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use annals_client::Client;
use anyhow::Result;
use tokio::task::JoinSet;

/// The database of the measurements.
pub const DATABASE: &str = "bench";
/// The name of the item with a key.
pub const POINT: &str = "[:find ?n :in $ ?k :where [?e :item/key ?k] [?e :item/name ?n]]";
const ITEM_SCHEMA: &str = "[
 {:db/ident :item/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :item/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
/// The forms of one transaction of a load.
const BATCH: usize = 10_000;

/// Creates [`DATABASE`] with `schema`.
pub async fn create(client: &Client, schema: &str) -> Result<()> {
    client.create_database(DATABASE, Default::default(), false).await?;
    client.transact(DATABASE, schema).await?;
    Ok(())
}

/// Creates [`DATABASE`] with the items of the keys `0..count`.
pub async fn create_items(client: &Client, count: usize, name: fn(usize) -> String) -> Result<()> {
    create(client, ITEM_SCHEMA).await?;
    load(client, count, |key| format!("{{:item/key {key} :item/name {:?}}}", name(key))).await
}

/// Commits the forms with the numbers `0..count`.
pub async fn load(client: &Client, count: usize, form: impl Fn(usize) -> String) -> Result<()> {
    for from in (0..count).step_by(BATCH) {
        let forms: String = (from..count.min(from + BATCH)).map(&form).collect();
        client.transact(DATABASE, &format!("[{forms}]")).await?;
    }
    Ok(())
}

/// The latency of a call, in microseconds.
pub async fn timed(call: impl Future<Output = Result<()>>) -> Result<f64> {
    let started = Instant::now();
    call.await?;
    Ok(started.elapsed().as_secs_f64() * 1e6)
}

/// The latencies of `count` calls in sequence, in microseconds. Each call gets its number.
pub async fn latencies(count: usize, call: impl AsyncFn(usize) -> Result<()>) -> Result<Vec<f64>> {
    let mut times = Vec::new();
    for n in 0..count {
        times.push(timed(call(n)).await?);
    }
    Ok(times)
}

/// The calls per second during one second, with one call in flight for each of `connections`. Each call gets its number.
pub async fn rate<C: Clone + Send + 'static, F: Future<Output = Result<()>> + Send + 'static>(
    connections: impl Iterator<Item = C>,
    call: impl Fn(C, usize) -> F + Clone + Send + 'static,
) -> Result<f64> {
    let (started, calls, mut tasks) = (Instant::now(), Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for connection in connections {
        let (call, calls) = (call.clone(), calls.clone());
        tasks.spawn(async move {
            while started.elapsed() < Duration::from_secs(1) {
                call(connection.clone(), calls.fetch_add(1, Ordering::Relaxed)).await?;
            }
            anyhow::Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(calls.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64())
}
