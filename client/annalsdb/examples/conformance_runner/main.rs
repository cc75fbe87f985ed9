//! The Rust runner of the client conformance suite: executes JSON requests from standard input with this crate.
//! tests/clients/conformance/README.md defines the protocol.

mod live;
mod load;
mod models;
mod serializable;
mod values;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use annals_edn::read_one;
use annalsdb::v1::time_point::Point;
use annalsdb::v1::{self, DatomsMode, IndexKind};
use annalsdb::{
    Bearer, Client, Code, Config, Error, Node, Outcome, Profile, Read, ReadLevel, Report, Result, Results,
    StreamOptions, TxId, With,
};
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use values::{edn_text, from_json, items, string, to_json};

/// The client of the last `connect` request, the results of `open`, the calls of `start`, and the live streams.
struct Runner {
    client: Client,
    /// That request, for further clients.
    settings: Value,
    timeout_ms: u32,
    open: Vec<Cursor>,
    started: JoinSet<Result<Value>>,
    live: live::Live,
    load: load::Load,
    watch: load::Watch,
}

struct Cursor {
    results: Results,
    count: u64,
    sum: i64,
}

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let mut runner: Option<Runner> = None;
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let result = match string(&request["op"]) {
            "connect" => Runner::connect(&request).await.map(|new| runner = Some(new)).map(Value::from),
            op => runner.as_mut().expect("connect is the first request").execute(op, &request).await,
        };
        let response = match result {
            Ok(value) => json!({"ok": value}),
            Err(error) => json!({"error": describe(&error, &request)}),
        };
        writeln!(std::io::stdout(), "{response}")?;
    }
    Ok(())
}

impl Runner {
    async fn connect(request: &Value) -> Result<Runner> {
        let (client, timeout_ms) =
            (connect(request).await?.balanced(), timeout_ms(request).expect("connect has a timeout"));
        Ok(Runner { settings: request.clone(), ..Runner::new(client, timeout_ms) })
    }

    fn new(client: Client, timeout_ms: u32) -> Runner {
        let (settings, open, started, live, load, watch) = Default::default();
        Runner { client, settings, timeout_ms, open, started, live, load, watch }
    }

    async fn in_background(&mut self, op: &str, request: &Value) -> Result<Value> {
        let mut clients = Vec::new();
        for _ in 0..request["clients"].as_u64().unwrap_or(0) {
            clients.push(connect(&self.settings).await?);
        }
        Ok(match op {
            "load" => {
                self.load = load::Load::start(&clients, request, &self.read(request));
                Value::Null
            }
            "watch" => {
                self.watch = load::Watch::start(&clients, request).await?;
                Value::Null
            }
            "load_counts" => self.load.counts(request["stop"] == true).await,
            _ => self.watch.counts(),
        })
    }

    async fn execute(&mut self, op: &str, request: &Value) -> Result<Value> {
        let (client, db, read) = (&self.client, string(&request["db"]), self.read(request));
        let text = |field: &str| edn_text(&request[field]);
        let texts = |field: &str| items(&request[field]).iter().map(edn_text).collect::<Vec<_>>();
        Ok(match op {
            "create" => self.create(db, request).await?,
            "whoami" => identity(&client.who_am_i().await?),
            "delete" => client.delete_database(db).await?.into(),
            "list" => client.list_databases().await?.into_iter().map(|database| database.name).collect(),
            "transact" => {
                report(&client.transact_as(db, &text("data"), TxId::random(), self.timeout()).await?)
            }
            "run_transaction" => self.run_transaction(request).await?,
            "read_token" => {
                client.read_token(db).split('.').nth(1).and_then(|t| t.parse::<u64>().ok()).into()
            }
            "pipeline" => self.pipeline(db, texts("transactions")).await?,
            "speculate" => report(client.with(db, &read).await?.1.last().expect("a report for the data")),
            "query" => {
                rows(client.query(db, string(&request["query"]), &texts("args"), &read).await?).await?
            }
            "pull" => {
                to_json(&client.pull(db, string(&request["pattern"]), &[text("entity")], &read).await?[0])
            }
            "entity" => to_json(&client.db(db).await?.entity(&read_one(&text("entity"))?).await?),
            "fill" => models::fill(&client.db(db).await?, request).await?,
            "datoms" => {
                let name = format!("INDEX_KIND_{}", string(&request["index"]).to_uppercase());
                let index = IndexKind::from_str_name(&name).expect("a known index");
                rows(client.datoms(db, index, DatomsMode::Datoms, &texts("components"), &read).await?).await?
            }
            "index_range" => {
                let range = [format!(":{}", string(&request["attribute"])), text("start"), text("end")];
                rows(client.datoms(db, IndexKind::Avet, DatomsMode::Range, &range, &read).await?).await?
            }
            "log" => {
                rows(client.log(db, point(&request["start"]), point(&request["end"]), &read).await?).await?
            }
            "explain" => {
                client.explain(db, string(&request["query"]), &texts("args"), &read, false).await?.text.into()
            }
            "open" => {
                let results = client.query(db, string(&request["query"]), &texts("args"), &read).await?;
                self.open.push(Cursor { results, count: 0, sum: 0 });
                Value::Null
            }
            "start" => {
                self.start(db, request);
                Value::Null
            }
            "load" | "load_counts" | "watch" | "watch_counts" => self.in_background(op, request).await?,
            "finish" => self.finish().await,
            "take" => self.take(request["count"].as_u64().expect("a count")).await?,
            _ => self.live.execute(client, op, request, self.timeout()).await?,
        })
    }

    async fn create(&self, db: &str, request: &Value) -> Result<Value> {
        let flexibility = match request["schema_on_read"].as_bool() {
            Some(true) => v1::SchemaFlexibility::Read,
            _ => v1::SchemaFlexibility::Write,
        };
        let keep_history = request["keep_history"].as_bool();
        let options = v1::DatabaseOptions { schema_flexibility: flexibility.into(), keep_history };
        self.client.create_database(db, options, request["if_not_exists"] == true).await?;
        Ok(Value::Null)
    }

    async fn pipeline(&self, db: &str, transactions: Vec<String>) -> Result<Value> {
        let mut stream =
            self.client.transact_stream(db, StreamOptions { datoms: false, timeout: self.timeout() });
        let (mut unsent, mut committed) = (transactions.into_iter(), Vec::new());
        loop {
            while !stream.is_full()
                && let Some(data) = unsent.next()
            {
                stream.send(TxId::random(), data).await?;
            }
            match stream.next().await? {
                Some((_, Outcome::Committed(report))) => committed.push(report.t),
                Some((_, Outcome::Refused(error))) => {
                    return Err(error.with("transaction", committed.len() + 1));
                }
                Some((_, Outcome::NotApplied)) | None => return Ok(committed.into()),
            }
        }
    }

    fn start(&mut self, db: &str, request: &Value) {
        for _ in 0..request["count"].as_u64().expect("a count") {
            let (client, db, request) = (self.client.clone(), db.to_owned(), request.clone());
            let (read, timeout) = (self.read(&request), self.timeout());
            self.started.spawn(async move {
                let Some(query) = request["query"].as_str() else {
                    let data = edn_text(&request["data"]);
                    return Ok(report(&client.transact_as(&db, &data, TxId::random(), timeout).await?));
                };
                let args: Vec<String> = items(&request["args"]).iter().map(edn_text).collect();
                rows(client.query(&db, query, &args, &read).await?).await
            });
        }
    }

    async fn finish(&mut self) -> Value {
        let mut counts = BTreeMap::<&str, u64>::new();
        for outcome in std::mem::take(&mut self.started).join_all().await {
            *counts.entry(outcome.map_or_else(|error| error.code().as_str(), |_| "ok")).or_default() += 1;
        }
        json!(counts)
    }

    async fn take(&mut self, count: u64) -> Result<Value> {
        let cursor = self.open.last_mut().expect("open precedes take");
        for _ in 0..count {
            let Some(row) = cursor.results.next().await? else { break };
            cursor.count += 1;
            cursor.sum += row[0].as_long().expect("the first column is a long");
        }
        Ok(json!({"count": cursor.count, "sum": cursor.sum.to_string()}))
    }

    fn read(&self, request: &Value) -> Read {
        let (as_of, since) = (point(&request["as_of"]), point(&request["since"]));
        let timeout_ms = timeout_ms(request).unwrap_or(self.timeout_ms);
        Read {
            view: v1::View { as_of, since, history: request["history"] == true },
            options: v1::StreamOptions { timeout_ms, ..v1::StreamOptions::default() },
            with: speculation(request),
            filters: Vec::new(),
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }
}

async fn connect(request: &Value) -> Result<Client> {
    let field = |name: &str| request[name].as_str();
    let profile = || Profile::find(field("profile").map(Path::new));
    let client = match (field("target"), field("access_key"), field("access_key_file")) {
        (Some(target), ..) => annalsdb::connect(target).await,
        (_, Some(key), _) => Client::with_bearer(&profile()?, Bearer::new(key)?),
        (_, _, Some(file)) => Client::with_bearer(&profile()?, bearer_in(file.to_owned())),
        _ => Config::thin(profile()?).connect().await,
    }?;
    let client = match field("read_level") {
        Some("session") => client.with_read_level(ReadLevel::Session),
        _ => client,
    };
    Ok(if request["route_by_database"] == true { client.route_by_database() } else { client })
}

/// The transactions of `with`, followed by the `data` of a `speculate` request.
fn speculation(request: &Value) -> With {
    let data = (request["op"] == "speculate").then_some(&request["data"]);
    items(&request["with"]).iter().chain(data).map(edn_text).fold(With::new(), With::and)
}

fn timeout_ms(request: &Value) -> Option<u32> {
    request["timeout_ms"].as_u64()?.try_into().ok()
}

/// A `t` as a JSON number, or a `long` or `instant` value.
fn point(value: &Value) -> Option<v1::TimePoint> {
    let point = match value.as_i64() {
        Some(t) => Point::TOrTx(t),
        None => match from_json(value).node {
            Node::Long(t) => Point::TOrTx(t),
            Node::Instant(millis) => Point::InstantMs(millis),
            _ => return None,
        },
    };
    Some(v1::TimePoint { point: Some(point) })
}

async fn rows(mut results: Results) -> Result<Value> {
    let mut rows: Vec<Value> = Vec::new();
    while let Some(row) = results.next().await? {
        rows.push(row.iter().map(to_json).collect());
    }
    Ok(rows.into())
}

fn report(report: &Report) -> Value {
    let tempids: Map<String, Value> =
        report.tempids.iter().map(|(name, id)| (name.clone(), id.to_string().into())).collect();
    json!({"t": report.t, "tx": report.tx.to_string(), "instant": report.instant_ms.to_string(), "tempids": tempids})
}

fn describe(error: &Error, request: &Value) -> Value {
    let (kind, code) = (error.kind().name(), error.code().as_str());
    let request_id = error.detail("request_id");
    json!({
        "kind": kind,
        "code": code,
        "hint": error.hint_text(),
        "where": marked_line(error, request),
        "request_id": request_id,
        "text": format!("{error:?}"),
    })
}

/// The line of the request that the span of an error refers to, with carets under the span.
fn marked_line(error: &Error, request: &Value) -> Option<String> {
    let numbered = |detail: &str, field: &str| {
        let number = error.detail(detail)?;
        items(&request[field]).get(number.parse::<usize>().ok()?.checked_sub(1)?).map(edn_text)
    };
    let source = numbered("argument", "args")
        .or_else(|| numbered("transaction", "transactions"))
        .or_else(|| request["query"].as_str().or(request["pattern"].as_str()).map(str::to_owned))
        .unwrap_or_else(|| edn_text(&request["data"]));
    let with = speculation(request);
    let (source, span) = with.locate(error).or_else(|| Some((source.as_str(), error.span()?)))?;
    let (before, rest) = source.split_at_checked(span.start as usize)?;
    let (before, rest) = (before.rsplit('\n').next()?, rest.lines().next()?);
    let indent: String = before.chars().map(|c| if c == '\t' { c } else { ' ' }).collect();
    let width = rest.char_indices().take_while(|(at, _)| *at < (span.end - span.start) as usize).count();
    Some(format!("{before}{rest}\n{indent}{}", "^".repeat(width)))
}

/// A credential that is read from `file` before every request.
fn bearer_in(file: String) -> Bearer {
    Bearer::refreshed_by(move || {
        std::fs::read_to_string(&file)
            .map_err(|error| Error::new(Code::Unauthenticated, format!("cannot read {file}: {error}")))
    })
}

fn identity(me: &v1::WhoAmIResponse) -> Value {
    let grant = |grant: &v1::Grant| {
        let role = grant.role().as_str_name().trim_start_matches("ACCESS_ROLE_").to_lowercase();
        json!([role, grant.databases, grant.policy.is_some()])
    };
    let grants: Vec<Value> = me.grants.iter().map(grant).collect();
    let claims: Map<String, Value> =
        me.claims.iter().map(|claim| (claim.name.clone(), json!(claim.edn))).collect();
    json!({"principal": me.principal, "expires": me.expires_ms != 0, "claims": claims, "grants": grants})
}
