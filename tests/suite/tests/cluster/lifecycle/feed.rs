//! The change feed, and a consumer that keeps a copy of the facts with it, as a cache or a search index does.
//!
//! The admin follows the log with the Rust client, and the tenants read the server-sent events of `/changes`.

use annals_client::{Client, Edn, Follow, Read};
use serde_json::Value;

use super::model::{Datoms, Fact, Facts, Model, Reader, apply};
use super::observer::{datom, net};
use super::schema::Schema;
use super::site::{Tenant, call};

/// The feed of one database for one reader.
pub struct Source {
    pub client: Client,
    pub tenant: Option<Tenant>,
    pub database: String,
}

enum Stream {
    Grpc(Box<Follow>),
    /// The response, and what has been received of its next events.
    Http(reqwest::Response, String),
}

/// One transaction of the feed.
struct Event {
    t: u64,
    datoms: Datoms,
    resync: bool,
}

/// Applies the feed, and reloads at a resync mark.
#[derive(Default)]
pub struct Consumer {
    facts: Facts,
    /// The last transaction that it has applied; `None` before the first load.
    t: Option<u64>,
    stream: Option<Stream>,
    /// The facts that the reader could read at `t`, if the stream was open then. Their retractions reveal nothing.
    known: Facts,
    /// The facts whose assertions the stream has sent since the last reload.
    followed: Facts,
    must_reload: bool,
    /// The number of steps for which it stays disconnected.
    absence: u32,
}

impl Source {
    /// The datoms of a new stream from t 0.
    pub fn replay(&self, model: &Model) -> Datoms {
        let (mut stream, schema) = (self.open(0), model.schema());
        (1..=model.t()).flat_map(|t| stream.expect(t, &schema).datoms).collect()
    }

    fn open(&self, after: u64) -> Stream {
        let Some(Tenant { http, url, key, .. }) = &self.tenant else {
            let follow = call("the feed", self.client.follow(&self.database, Some(after), &Read::default()));
            return Stream::Grpc(Box::new(follow));
        };
        let url = format!("{url}/v1/databases/{}/changes?after={after}", self.database);
        let response = call("the feed", http.get(url).bearer_auth(key).send());
        assert!(response.status().is_success(), "the feed: {}", call("its error", response.text()));
        Stream::Http(response, String::new())
    }
}

impl Stream {
    /// Waits for the next event, which must be that of transaction `t`.
    fn expect(&mut self, t: u64, schema: &Schema) -> Event {
        let (found, datoms, resync) = match self {
            Stream::Grpc(follow) => {
                let transaction = call("the next transaction", follow.next());
                (Some(transaction.t), Edn::vector(transaction.datoms), false)
            }
            Stream::Http(response, received) => {
                let event = next_event(response, received);
                (event["t"].as_u64(), edn(&event["datoms"]), event["resync"] == true)
            }
        };
        assert_eq!(found, Some(t), "the next transaction of the feed");
        let convert = |form: &Edn| {
            let mut row = form.as_vector().expect("a datom").to_vec();
            // JSON has no keywords.
            row[1] = row[1].as_str().map_or(row[1].clone(), Edn::keyword);
            datom(&row, schema)
        };
        let datoms = datoms.as_vector().expect("a list of datoms").iter().filter_map(convert).collect();
        Event { t, datoms: net(datoms), resync }
    }
}

impl Consumer {
    /// Closes the stream, and resumes with another one after `steps`.
    pub fn disconnect(&mut self, steps: u32) {
        (self.stream, self.absence) = (None, steps);
        self.known.clear();
        self.followed.clear();
    }

    pub fn invalidate(&mut self) {
        self.must_reload = true;
    }

    /// Applies and checks the new transactions, and returns its facts unless it is disconnected. `visible` is the result
    /// of a query.
    pub fn catch_up(
        &mut self,
        source: &Source,
        model: &Model,
        reader: Reader,
        visible: &Facts,
    ) -> Option<&Facts> {
        if self.absence > 0 {
            self.absence -= 1;
            return None;
        }
        self.must_reload |= self.t.is_none();
        let after = self.t.replace(model.t()).unwrap_or(model.t());
        let is_live = self.stream.is_some() && after + 1 == model.t();
        let mut stream = self.stream.take().unwrap_or_else(|| source.open(after));
        let readable = model.readable(reader);
        for t in after + 1..=model.t() {
            let event = stream.expect(t, &model.schema());
            if event.resync && is_live && !self.must_reload {
                let is_needed = self.needs_resync(&event, model, visible, &readable);
                assert!(is_needed, "the feed of {reader:?} asks for a needless resync at t {t}");
            }
            for datom in &event.datoms {
                let is_permitted = readable(&datom.fact) || !datom.added && self.known.contains(&datom.fact);
                assert!(is_permitted, "the feed of {reader:?} reveals {datom:?}");
                apply(&mut self.facts, datom);
                apply(&mut self.followed, datom);
            }
            self.must_reload |= event.resync;
        }
        if std::mem::take(&mut self.must_reload) {
            self.facts = visible.clone();
            self.followed.clear();
        }
        (self.stream, self.known) = (Some(stream), visible.clone());
        Some(&self.facts)
    }

    /// Whether the latest transaction hides or reveals an existing row, or retracts a fact that cannot be sent.
    fn needs_resync(
        &self,
        event: &Event,
        model: &Model,
        visible: &Facts,
        readable: impl Fn(&Fact) -> bool,
    ) -> bool {
        let rows = model.rows();
        let is_lost =
            |fact: &Fact| !readable(fact) && (rows.contains(&fact.e) || !self.followed.contains(fact));
        let is_revealed = |fact: &Fact| {
            self.facts.iter().all(|held| held.e != fact.e)
                && model.log.iter().any(|earlier| earlier.t < event.t && earlier.fact.e == fact.e)
        };
        self.facts.iter().any(is_lost) || visible.iter().any(is_revealed)
    }
}

fn next_event(response: &mut reqwest::Response, received: &mut String) -> Value {
    loop {
        let Some(end) = received.find('\n') else {
            let chunk = call("the next event", response.chunk()).expect("the feed is still open");
            received.push_str(str::from_utf8(&chunk).expect("all values are ASCII"));
            continue;
        };
        let line: String = received.drain(..=end).collect();
        if let Some(data) = line.strip_prefix("data: ") {
            let event: Value = serde_json::from_str(data).expect("an event is JSON");
            assert!(event["datoms"].is_array(), "the feed failed: {event}");
            return event;
        }
    }
}

fn edn(value: &Value) -> Edn {
    match value {
        Value::Bool(flag) => Edn::bool(*flag),
        Value::Number(number) => Edn::long(number.as_i64().expect("all numbers are whole")),
        Value::String(text) => Edn::string(text.as_str()),
        Value::Array(items) => Edn::vector(items.iter().map(edn).collect()),
        Value::Null | Value::Object(_) => Edn::nil(),
    }
}
