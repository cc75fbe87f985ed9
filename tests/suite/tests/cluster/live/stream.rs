//! A client of the raw protocol. It is independent of the library's session, and checks every response against the
//! rules of live.proto.

use std::collections::{BTreeMap, BTreeSet};

use annals_client::{Bearer, Client, Edn, Profile, Read, Subject, With};
use annals_edn::Error;
use annals_suite::harness::{Folder, PATIENCE};
use annals_transport::{Channel, TlsIdentity};
use annals_wire::v1::live_service_client::LiveServiceClient;
use annals_wire::v1::subscription::Subject as Kind;
use annals_wire::{Message, decode_error, from_status, v1};
use bytes::Bytes;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Streaming};

use super::query;
use crate::wire;

/// The ids from here on belong to the subscriptions of [`Stream::reach`].
const FIRST_BARRIER: u64 = 1 << 40;
const DATOMS: &str = "[:find ?e ?ident ?v :in $ [?e ...] :where [?e ?a ?v] [?a :db/ident ?ident]]";

/// A principal with a connection of its own to one peer server.
#[derive(Clone)]
pub struct Caller {
    pub channel: Channel,
    bearer: Option<Bearer>,
    pub client: Client,
}

/// An open live stream, and the results that its responses describe.
pub struct Stream {
    caller: Caller,
    pub database: v1::DatabaseValue,
    requests: Option<mpsc::UnboundedSender<v1::LiveRequest>>,
    responses: Streaming<v1::LiveResponse>,
    pub subscriptions: BTreeMap<u64, Subscription>,
    pub basis: v1::LiveAdvance,
    /// The responses so far.
    pub frames: Vec<v1::LiveResponse>,
    last_id: u64,
}

/// The client's state of a subscription.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    /// The message that resumes it.
    pub message: v1::Subscription,
    pub header: Option<v1::ResultHeader>,
    pub rows: Vec<String>,
    pub datoms: BTreeSet<(u64, String)>,
    pub error: Option<Error>,
    pub ended: bool,
    /// Whether it has had a change on this stream.
    is_loaded: bool,
}

/// The contents of the responses up to an advance.
#[derive(Debug, Default)]
pub struct Update {
    pub changes: Vec<v1::LiveChange>,
    pub outcomes: Vec<v1::LiveOutcome>,
}

impl Caller {
    /// The administrator of `annals dev`.
    pub fn admin(folder: &Folder, peer: usize) -> Caller {
        Caller::admin_at(folder, &folder.profile().endpoints[peer])
    }

    pub fn admin_at(folder: &Folder, endpoint: &str) -> Caller {
        let profile = Profile { endpoints: vec![endpoint.to_owned()], ..folder.profile() };
        let client = Client::new(&profile).expect("a valid profile");
        Caller { channel: wire::channel(&profile, endpoint), bearer: None, client }
    }

    pub fn with_bearer(folder: &Folder, peer: usize, credential: &str) -> Caller {
        let mut profile = folder.profile();
        profile.endpoints = vec![profile.endpoints.remove(peer)];
        let identity = TlsIdentity::anonymous(&profile.ca).expect("the CA is there");
        let channel = wire::open(&profile.endpoints[0], &identity);
        let bearer = Bearer::new(credential).expect("a credential");
        let client = Client::with_bearer(&profile, bearer.clone()).expect("a valid profile");
        Caller { channel, bearer: Some(bearer), client }
    }

    pub fn service(&self) -> LiveServiceClient<Channel> {
        LiveServiceClient::new(self.channel.clone())
    }

    pub fn request<T>(&self, message: T) -> Request<T> {
        match &self.bearer {
            Some(bearer) => bearer.request(message).expect("a header value"),
            None => Request::new(message),
        }
    }

    /// Starts a call with `first`, which need not be valid.
    pub async fn call(&self, first: v1::LiveRequest) -> Result<Stream, Error> {
        let database = first.open.clone().and_then(|open| open.database).unwrap_or_default();
        let subscriptions =
            first.subscribe.iter().map(|message| (message.id, Subscription::of(message.clone())));
        let subscriptions: BTreeMap<_, _> = subscriptions.collect();
        let (requests, outbound) = mpsc::unbounded_channel();
        requests.send(first).expect("the receiver is alive");
        let (mut service, request) = (self.service(), self.request(UnboundedReceiverStream::new(outbound)));
        let responses =
            tokio::time::timeout(PATIENCE, service.live(request)).await.expect("a response in time");
        Ok(Stream {
            caller: self.clone(),
            database,
            requests: Some(requests),
            responses: responses.map_err(|status| from_status(&status))?.into_inner(),
            last_id: subscriptions.keys().copied().max().unwrap_or(0),
            subscriptions,
            basis: v1::LiveAdvance::default(),
            frames: Vec::new(),
        })
    }

    /// Subscribes to `subjects` under the ids 0, 1 and so on, and applies the first update.
    pub async fn open(&self, database: v1::DatabaseValue, subjects: &[Subject]) -> Stream {
        let mut stream = self.call(first_request(database, subjects)).await.expect("a stream");
        stream.update().await;
        assert!(stream.subscriptions.values().all(|one| one.is_loaded), "not all in the first update");
        stream
    }

    /// Continues `subscriptions` with their tokens on a new stream. Returns it with its first update.
    pub async fn resume(
        &self,
        database: v1::DatabaseValue,
        subscriptions: &BTreeMap<u64, Subscription>,
    ) -> (Stream, Update) {
        let subscribe = subscriptions.values().map(|one| one.message.clone()).collect();
        let first = v1::LiveRequest { subscribe, ..first_request(database, &[]) };
        let mut stream = self.call(first).await.expect("a stream");
        stream.subscriptions = subscriptions.clone();
        stream.subscriptions.values_mut().for_each(|one| one.is_loaded = false);
        let update = stream.update().await;
        assert!(stream.subscriptions.values().all(|one| one.is_loaded), "not all in the first update");
        (stream, update)
    }
}

pub fn first_request(database: v1::DatabaseValue, subjects: &[Subject]) -> v1::LiveRequest {
    v1::LiveRequest {
        open: Some(v1::LiveOpen { database: Some(database), row_format: 3, ..Default::default() }),
        subscribe: subjects.iter().zip(0..).map(|(subject, id)| subject.message(id)).collect(),
        ..Default::default()
    }
}

impl Stream {
    pub fn send(&self, request: v1::LiveRequest) {
        // The responses tell why a call has ended.
        let _ = self.requests.as_ref().expect("the stream is not half-closed").send(request);
    }

    pub fn half_close(&mut self) {
        self.requests = None;
    }

    /// Sends a subscription under a new id, and returns that.
    pub fn subscribe(&mut self, subscription: Subscription) -> u64 {
        self.last_id += 1;
        let message = v1::Subscription { id: self.last_id, ..subscription.message };
        self.send(v1::LiveRequest { subscribe: vec![message.clone()], ..Default::default() });
        self.subscriptions.insert(self.last_id, Subscription { message, is_loaded: false, ..subscription });
        self.last_id
    }

    /// Subscribes, and waits for the first change.
    pub async fn add(&mut self, subject: &Subject) -> &Subscription {
        let id = self.subscribe(Subscription::of(subject.message(0)));
        while !self.subscriptions[&id].is_loaded {
            self.update().await;
        }
        &self.subscriptions[&id]
    }

    pub fn unsubscribe(&mut self, id: u64) -> Subscription {
        self.send(v1::LiveRequest { unsubscribe: vec![id], ..Default::default() });
        self.subscriptions.remove(&id).expect("a known id")
    }

    pub async fn update(&mut self) -> Update {
        self.try_update().await.expect("the stream continues")
    }

    /// Reads and applies one update, or returns the error that ends the stream.
    pub async fn try_update(&mut self) -> Result<Update, Error> {
        let mut update = Update::default();
        let advance = loop {
            let response =
                tokio::time::timeout(PATIENCE, self.responses.message()).await.expect("no silence");
            let response = response.map_err(|status| from_status(&status))?.expect("only an error ends it");
            assert!(response.encoded_len() <= 1 << 20, "a response of {} bytes", response.encoded_len());
            self.frames.push(response.clone());
            update.changes.extend(response.changes);
            update.outcomes.extend(response.outcomes);
            if let Some(advance) = response.advance {
                break advance;
            }
        };
        assert!(advance.basis_t >= self.basis.basis_t && advance.incarnation.len() == 16, "{advance:?}");
        self.basis = advance;
        for change in &update.changes {
            if let Some(subscription) = self.subscriptions.get_mut(&change.id) {
                subscription.apply(change);
            }
        }
        Ok(update)
    }

    /// Reads updates until they have had `count` outcomes, and returns those.
    pub async fn outcomes(&mut self, count: usize) -> Vec<v1::LiveOutcome> {
        let mut outcomes = Vec::new();
        while outcomes.len() < count {
            outcomes.extend(self.update().await.outcomes);
        }
        outcomes
    }

    /// Reads updates until the stream ends, and returns its error.
    pub async fn end(&mut self) -> Error {
        let ended = async {
            loop {
                if let Err(error) = self.try_update().await {
                    return error;
                }
            }
        };
        tokio::time::timeout(PATIENCE, ended).await.expect("the stream ends")
    }

    /// Makes the server send an update with a basis of at least `t`, even if nothing has changed. Returns the id of the
    /// subscription that marks this update.
    pub fn request_basis(&mut self, t: u64) -> u64 {
        self.last_id += 1;
        let id = FIRST_BARRIER + self.last_id;
        let subscribe = vec![query("[:find ?x :where [(ground 1) ?x]]").message(id)];
        self.send(v1::LiveRequest { subscribe, at_least_t: t, ..Default::default() });
        id
    }

    /// Applies updates until the basis is at least `t`, and returns them without the changes that this causes.
    pub async fn reach(&mut self, t: u64) -> Vec<Update> {
        let (barrier, mut updates) = (self.request_basis(t), Vec::new());
        loop {
            let mut update = self.update().await;
            let is_last = update.has(barrier);
            update.changes.retain(|change| change.id < FIRST_BARRIER);
            updates.push(update);
            if is_last {
                assert!(self.basis.basis_t >= t, "at_least_t is {t}: {:?}", self.basis);
                self.send(v1::LiveRequest { unsubscribe: vec![barrier], ..Default::default() });
                return updates;
            }
        }
    }

    /// Asserts that every subscription equals a normal read at the basis of the last update.
    pub async fn assert_fresh(&self) {
        for subscription in self.subscriptions.values().filter(|one| one.is_loaded) {
            let (actual, expected) =
                (subscription.outcome(), self.fresh(subscription, self.basis.basis_t).await);
            if actual != expected {
                let at = actual.iter().zip(&expected).take_while(|(a, b)| a == b).count();
                let [actual, expected] = [actual, expected].map(|rows| {
                    format!("{} rows: {:?}", rows.len(), rows.iter().skip(at).take(4).collect::<Vec<_>>())
                });
                panic!(
                    "{:?} of {:?} differs at t {} from row {at}\nlive  {actual}\nfresh {expected}\n{:?}",
                    subscription.message.subject, self.database, self.basis.basis_t, subscription.error
                );
            }
        }
    }

    /// What [`Subscription::outcome`] must be at `t`.
    pub async fn fresh(&self, subscription: &Subscription, t: u64) -> Vec<String> {
        let (view, filters) = (self.database.view.unwrap_or_default(), self.database.filters.clone());
        let read = Read { view, filters, with: With::new().at(t), ..Read::default() };
        let reader = Reader { client: &self.caller.client, name: &self.database.name, read };
        let rows = match subscription.message.subject.as_ref().expect("a subject") {
            Kind::Query(query) => reader.rows(&query.query, &texts(&query.inputs)).await,
            Kind::Pull(pull) => reader.pull(pull).await,
            Kind::Scope(scope) => reader.scope(scope).await,
        };
        rows.unwrap_or_else(|error| vec![error.code().as_str().to_owned()])
    }
}

impl Update {
    pub fn has(&self, id: u64) -> bool {
        self.changes.iter().any(|change| change.id == id)
    }

    pub fn has_reset(&self, id: u64) -> bool {
        self.changes.iter().any(|change| change.id == id && change.reset)
    }

    /// The number of rows and datoms that were sent for a subscription.
    pub fn rows_sent(&self, id: u64) -> u32 {
        let changes = self.changes.iter().filter(|change| change.id == id);
        let chunks = changes.flat_map(|change| [&change.rows, &change.retracted, &change.asserted]);
        chunks.flatten().map(|chunk| chunk.row_count).sum()
    }
}

impl Subscription {
    pub fn of(message: v1::Subscription) -> Subscription {
        Subscription { message, ..Subscription::default() }
    }

    /// The rows, the sorted datoms, or the code of the error.
    pub fn outcome(&self) -> Vec<String> {
        let datoms = self.datoms.iter().map(|(e, rest)| format!("{e} {rest}"));
        let error = self.error.iter().map(|error| error.code().as_str().to_owned());
        self.rows.iter().cloned().chain(datoms).chain(error).collect()
    }

    pub fn apply(&mut self, change: &v1::LiveChange) {
        assert!(!self.ended, "a change after the end: {change:?}");
        let is_scope = matches!(self.message.subject, Some(Kind::Scope(_)));
        let needs_reset = self.error.is_some() || !self.is_loaded && self.message.resume_token.is_empty();
        (self.is_loaded, self.ended) = (true, change.ended);
        self.error = (!change.error.is_empty()).then(|| decode_error(change.error.clone()));
        self.message.resume_token =
            if self.error.is_some() { Bytes::new() } else { change.resume_token.clone() };
        if self.error.is_some() || change.reset {
            (self.rows, self.datoms, self.header) = (Vec::new(), BTreeSet::new(), change.header.clone());
        }
        if self.error.is_some() {
            return;
        }
        assert!(!change.ended && (change.reset || !needs_reset), "{change:?}");
        assert!(is_scope || self.header.is_some(), "no header: {change:?}");
        let mut inserted = rows_of(change.rows.as_ref()).into_iter();
        for splice in &change.splices {
            let rows: Vec<String> =
                inserted.by_ref().take(splice.inserted as usize).map(|row| line(&row)).collect();
            assert_eq!(rows.len(), splice.inserted as usize);
            self.rows.splice(splice.at as usize..(splice.at + splice.removed) as usize, rows);
        }
        assert_eq!(inserted.next(), None, "a row without a splice");
        for id in &change.left {
            let before = self.datoms.len();
            self.datoms.retain(|(e, _)| e != id);
            assert!(self.datoms.len() < before, "{id} left, but was not a member");
        }
        for row in rows_of(change.retracted.as_ref()) {
            assert!(self.datoms.remove(&datom(&row)), "retracted, but not present: {row:?}");
        }
        for row in rows_of(change.asserted.as_ref()) {
            assert!(self.datoms.insert(datom(&row)), "asserted twice: {row:?}");
        }
    }
}

/// Normal reads of one database value.
struct Reader<'a> {
    client: &'a Client,
    name: &'a str,
    read: Read,
}

impl Reader<'_> {
    async fn query(&self, text: &str, args: &[String]) -> Result<Vec<Vec<Edn>>, Error> {
        let (mut results, mut rows) =
            (self.client.query(self.name, text, args, &self.read).await?, Vec::new());
        while let Some(row) = results.next().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    async fn rows(&self, text: &str, args: &[String]) -> Result<Vec<String>, Error> {
        Ok(self.query(text, args).await?.iter().map(|row| line(row)).collect())
    }

    async fn pull(&self, pull: &v1::LivePull) -> Result<Vec<String>, Error> {
        let text = |entity: &v1::EntityRef| match &entity.r#ref {
            Some(v1::entity_ref::Ref::Edn(text)) => text.clone(),
            other => panic!("not EDN: {other:?}"),
        };
        let entities: Vec<String> = pull.entities.iter().map(text).collect();
        let values = self.client.pull(self.name, &pull.pattern, &entities, &self.read).await?;
        Ok(values.iter().map(ToString::to_string).collect())
    }

    /// The scope's pattern must select `:db/id` at every level. It cannot have a plain reference or a recursion limit,
    /// where a pull shows the id of an entity that it does not reach.
    async fn scope(&self, scope: &v1::LiveScope) -> Result<Vec<String>, Error> {
        let mut members = self.rows(&scope.query, &texts(&scope.inputs)).await?;
        if !scope.pattern.is_empty() && !members.is_empty() {
            let trees = self.client.pull(self.name, &scope.pattern, &members, &self.read).await?;
            trees.iter().for_each(|tree| collect_ids(tree, &mut members));
        }
        let rows = self.query(DATOMS, &[format!("[{}]", members.join(" "))]).await?;
        Ok(Subscription { datoms: rows.iter().map(|row| datom(row)).collect(), ..Default::default() }
            .outcome())
    }
}

fn collect_ids(tree: &Edn, ids: &mut Vec<String>) {
    ids.extend(tree.get("db/id").map(ToString::to_string));
    let values = tree.as_map().into_iter().flatten().map(|(_, value)| value);
    values.chain(tree.as_seq().into_iter().flatten()).for_each(|child| collect_ids(child, ids));
}

fn texts(inputs: &[v1::QueryInput]) -> Vec<String> {
    let text = |input: &v1::QueryInput| match &input.input {
        Some(v1::query_input::Input::Edn(text)) => text.clone(),
        other => panic!("not EDN: {other:?}"),
    };
    inputs.iter().map(text).collect()
}

fn rows_of(chunk: Option<&v1::Chunk>) -> Vec<Vec<Edn>> {
    chunk.map(wire::rows_of).unwrap_or_default()
}

fn line(row: &[Edn]) -> String {
    row.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn datom(row: &[Edn]) -> (u64, String) {
    (row[0].as_long().expect("an entity id") as u64, line(&row[1..]))
}
