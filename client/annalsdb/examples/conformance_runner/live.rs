//! The operations on live sessions and on followed logs.

use std::collections::HashMap;
use std::time::Duration;

use annalsdb::live::{Datom, LiveResult, Scope};
use annalsdb::{Client, Edn, Follow, LiveOptions, Read, Result, Row, Session, Snapshot, Subscription, TxId};
use serde_json::{Value, json};

use crate::values::{edn_text, items, string, to_json};

/// The session of the last `live` request, and the sources of `next` by name.
#[derive(Default)]
pub struct Live {
    session: Option<Session>,
    sources: HashMap<String, Source>,
}

enum Source {
    Rows(Subscription),
    Scope(Subscription<Scope>),
    Log(Follow),
}

impl Live {
    pub async fn execute(
        &mut self,
        client: &Client,
        op: &str,
        request: &Value,
        timeout: Duration,
    ) -> Result<Value> {
        let (db, name) = (string(&request["db"]), request["name"].as_str().unwrap_or_default().to_owned());
        match op {
            "live" => {
                let min_interval = Duration::from_millis(request["min_interval_ms"].as_u64().unwrap_or(0));
                let session =
                    client.live(db, LiveOptions { min_interval, timeout, ..LiveOptions::default() });
                self.session.replace(session).inspect(Session::close);
            }
            "subscribe" => drop(self.sources.insert(name, self.subscribe(request))),
            "unsubscribe" => drop(self.sources.remove(&name)),
            "follow" => {
                let log = match request["position"].as_str() {
                    Some(position) => client.follow_from(db, position, &Read::default()).await?,
                    None => client.follow(db, request["after_t"].as_u64(), &Read::default()).await?,
                };
                self.sources.insert(name, Source::Log(log));
            }
            "submit" => return self.submit(items(&request["transactions"])).await,
            "next" => return self.sources.get_mut(&name).expect("a known name").next().await,
            _ => panic!("unknown operation {op}"),
        }
        Ok(Value::Null)
    }

    fn session(&self) -> &Session {
        self.session.as_ref().expect("live precedes the operations on its session")
    }

    fn subscribe(&self, request: &Value) -> Source {
        let texts = |field: &str| items(&request[field]).iter().map(edn_text).collect::<Vec<_>>();
        let (session, query, pattern) = (self.session(), &request["query"], &request["pattern"]);
        match string(&request["kind"]) {
            "query" => Source::Rows(session.subscribe(string(query), &texts("args"))),
            "pull" => Source::Rows(session.subscribe_pull(string(pattern), &texts("entities"))),
            _ => Source::Scope(session.subscribe_scope(string(query), &texts("args"), pattern.as_str())),
        }
    }

    async fn submit(&self, transactions: &[Value]) -> Result<Value> {
        let (mut pending, mut outcomes) = (Vec::new(), Vec::new());
        for data in transactions {
            pending.push(self.session().send(TxId::random(), edn_text(data)).await);
        }
        for transaction in pending {
            let outcome = async { transaction?.outcome().await }.await;
            outcomes
                .push(outcome.map_or_else(|error| json!(error.code().as_str()), |report| json!(report.t)));
        }
        Ok(outcomes.into())
    }
}

impl Source {
    async fn next(&mut self) -> Result<Value> {
        Ok(match self {
            Source::Rows(subscription) => describe(
                &subscription.next().await?,
                |result, change| json!({"rows": rows(result.iter()), "added": rows(&change.added), "removed": rows(&change.removed)}),
            ),
            Source::Scope(subscription) => describe(&subscription.next().await?, |scope, change| {
                let all = scope.iter().flat_map(|entity| {
                    entity
                        .datoms
                        .iter()
                        .map(|(attribute, value)| (entity.id, attribute.clone(), value.clone()))
                });
                let ids = |ids: &[u64]| ids.iter().copied().map(id).collect::<Value>();
                json!({
                    "rows": datoms(&all.collect::<Vec<_>>()),
                    "added": datoms(&change.added),
                    "removed": datoms(&change.removed),
                    "entered": ids(&change.entered),
                    "left": ids(&change.left),
                })
            }),
            Source::Log(log) => {
                let transaction = log.next().await?;
                let datoms = to_json(&Edn::vector(transaction.datoms));
                json!({"t": transaction.t, "position": transaction.position, "datoms": datoms})
            }
        })
    }
}

fn describe<R: LiveResult>(snapshot: &Snapshot<R>, fields: impl Fn(&R, &R::Change) -> Value) -> Value {
    let mut value = match &snapshot.error {
        Some(error) => json!({"error": error.code().as_str()}),
        None => fields(&snapshot.result, &snapshot.change),
    };
    value["t"] = snapshot.t.into();
    value
}

fn rows<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Value {
    rows.into_iter().map(|row| row.iter().map(to_json).collect::<Value>()).collect()
}

fn datoms(datoms: &[Datom]) -> Value {
    datoms.iter().map(|(e, a, v)| json!([id(*e), {"keyword": a.as_str()}, to_json(v)])).collect()
}

fn id(id: u64) -> Value {
    json!({"long": id.to_string()})
}
