//! The operations that keep several clients busy in the background.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use annalsdb::{Client, LiveOptions, Read, Result};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::values::{items, string};

/// The loops of a `load` request. Dropping it ends them.
#[derive(Default)]
pub struct Load {
    loops: JoinSet<()>,
    is_stopped: Arc<AtomicBool>,
    counts: Arc<Mutex<BTreeMap<&'static str, u64>>>,
}

/// The subscribers of a `watch` request. Dropping it ends them.
#[derive(Default)]
pub struct Watch {
    subscribers: JoinSet<()>,
    counts: Vec<Arc<Mutex<Value>>>,
}

impl Load {
    pub fn start(clients: &[Client], request: &Value, read: &Read) -> Load {
        let (mut load, tasks) = (Load::default(), request["tasks"].as_u64().expect("a number of tasks"));
        for client in (0..tasks).flat_map(|_| clients.iter().cloned()) {
            let (request, read) = (request.clone(), read.clone());
            let (is_stopped, counts) = (load.is_stopped.clone(), load.counts.clone());
            load.loops.spawn(async move {
                let (databases, query) = (items(&request["dbs"]), string(&request["query"]));
                while !is_stopped.load(Relaxed) {
                    let db = string(&databases[RandomState::new().hash_one(0) as usize % databases.len()]);
                    let outcome = read_all(&client, db, query, &read).await;
                    let name = outcome.map_or_else(|error| error.code().as_str(), |()| "ok");
                    *counts.lock().expect("no holder panics").entry(name).or_default() += 1;
                }
            });
        }
        load
    }

    pub async fn counts(&mut self, stops: bool) -> Value {
        if stops {
            self.is_stopped.store(true, Relaxed);
            std::mem::take(&mut self.loops).join_all().await;
        }
        json!(*self.counts.lock().expect("no holder panics"))
    }
}

async fn read_all(client: &Client, db: &str, query: &str, read: &Read) -> Result<()> {
    let mut results = client.query(db, query, &[], read).await?;
    while results.next().await?.is_some() {}
    Ok(())
}

impl Watch {
    pub async fn start(clients: &[Client], request: &Value) -> Result<Watch> {
        let mut watch = Watch::default();
        for client in clients {
            let session = client.live(string(&request["db"]), LiveOptions::default());
            let mut subscription = session.subscribe(string(&request["query"]), &[]);
            let (mut added, mut removed) = (subscription.next().await?.change.added.len(), 0);
            let counts =
                Arc::new(Mutex::new(json!({"rows": added, "added": added, "removed": 0, "error": null})));
            watch.counts.push(counts.clone());
            watch.subscribers.spawn(async move {
                let error = loop {
                    let snapshot = match subscription.next().await {
                        Ok(snapshot) => snapshot,
                        Err(error) => break error,
                    };
                    if let Some(error) = &snapshot.error {
                        break error.clone();
                    }
                    (added, removed) =
                        (added + snapshot.change.added.len(), removed + snapshot.change.removed.len());
                    let rows = snapshot.result.iter().count();
                    *counts.lock().expect("no holder panics") =
                        json!({"rows": rows, "added": added, "removed": removed, "error": null});
                };
                counts.lock().expect("no holder panics")["error"] = error.code().as_str().into();
                session.close();
            });
        }
        Ok(watch)
    }

    pub fn counts(&self) -> Value {
        self.counts.iter().map(|counts| counts.lock().expect("no holder panics").clone()).collect()
    }
}
