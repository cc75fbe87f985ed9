//! Heavy but legitimate load: busy cores, and one import after another.

use std::fmt::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_wire::v1;
use anyhow::Result;

use super::workload::random_text;
use crate::cluster::Cluster;

/// Enough for an index job with the default threshold.
const IMPORT_ROWS: usize = 200_000;
/// Limits the garbage that a fast host accumulates.
const MIN_IMPORT_INTERVAL: Duration = Duration::from_secs(15);

/// Keeps every core busy and imports for `duration`. The last import is completed.
pub(super) async fn apply(cluster: &Cluster, duration: Duration) -> Result<()> {
    let file = cluster.folder().join("rows.csv");
    let mut rows = String::from("key,name,amount\n");
    for key in 0..IMPORT_ROWS {
        writeln!(rows, "{key},n{},{}", random_text(24), fastrand::u16(..))?;
    }
    // With a repeated key, the import uses transactions, which load the servers more than a bulk load does.
    std::fs::write(&file, rows + "0,again,0\n")?;

    // The threads spin until this is dropped.
    let running = Arc::new(());
    for _ in 0..std::thread::available_parallelism()?.get() {
        let running = Arc::downgrade(&running);
        std::thread::spawn(move || while running.strong_count() > 0 {});
    }
    let (client, end, mut imports) = (cluster.client(1)?, Instant::now() + duration, 0);
    while Instant::now() < end {
        let (database, next) = (format!("import-{imports}"), Instant::now() + MIN_IMPORT_INTERVAL);
        client.create_database(&database, v1::DatabaseOptions::default(), true).await?;
        cluster.annals(&["import", &database, &file.to_string_lossy(), "--key", "key", "--yes"]).await?;
        client.delete_database(&database).await?;
        imports += 1;
        tokio::time::sleep_until(next.into()).await;
    }
    println!("{imports} imports of {IMPORT_ROWS} rows");
    Ok(())
}
