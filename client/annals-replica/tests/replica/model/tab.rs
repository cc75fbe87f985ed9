//! A driver of the state machine. Its writes to the store and its messages wait in queues until a test moves them.

use std::collections::{BTreeMap, VecDeque};

use annals_edn::{Code, Error};
use annals_replica::Replica;
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Empty, LocalChange, Output, Read, Settled, StoreWrite, Transact};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Rows, decode_error, encode_error, v1};
use bytes::Bytes;

use super::store::{Cursor, basis_of};
use super::stream::Stream;
use super::{Server, Store, code, conflict_texts, count, row_text};

pub struct Tab {
    pub replica: Replica,
    pub user: String,
    pub now_ms: i64,
    server: Server,
    pub store: Store,
    /// `None` if the next read must be whole.
    cursor: Option<Cursor>,
    pub writes: VecDeque<Write>,
    /// Set while it believes that it owns the connection.
    pub ownership: Option<Ownership>,
    pub link: Option<Link>,
    pub wanted: Vec<v1::LiveScope>,
    pub subscriptions: BTreeMap<u64, (Read, Local)>,
    pub status: protocol::Status,
    /// The incarnation of its latest update or record, or 0.
    pub incarnation: u128,
    pub reported: Reported,
    pub rejections: Vec<Settled>,
}

/// What the state machine has reported since a test last looked.
#[derive(Default)]
pub struct Reported {
    pub settled: Vec<Settled>,
    pub aliases: Vec<protocol::Alias>,
    /// The errors of inputs that have no caller.
    pub errors: Vec<Error>,
    /// Whether an input may have changed what it shows.
    pub has_changed: bool,
    /// Whether the tab has lost the connection to another, and with it the updates that it had not stored.
    pub was_deposed: bool,
}

pub struct Ownership {
    epoch: u64,
    /// Whether a record could not be written since the last snapshot.
    pub has_failed: bool,
    /// The number of snapshots that it has requested since then.
    pub repairs: u32,
}

pub enum Write {
    Entry(Bytes, Bytes),
    Record(StoreWrite),
}

/// A connection, with the messages in transit.
pub struct Link {
    pub requests: VecDeque<v1::LiveRequest>,
    stream: Stream,
    pub responses: VecDeque<Result<v1::LiveResponse, Error>>,
    pub is_in_update: bool,
}

/// The result of a local read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Local {
    pub rows: Vec<String>,
    pub pending: bool,
    pub error: Option<Code>,
}

pub fn query(query: &str) -> Read {
    let subject =
        v1::subscription::Subject::Query(v1::LiveQuery { query: query.to_owned(), inputs: Vec::new() });
    Read {
        subscription: Some(v1::Subscription { subject: Some(subject), ..Default::default() }),
        ..Read::default()
    }
}

/// The application's side.
impl Tab {
    /// A tab that has read the store, and does not own the connection.
    pub fn open(server: &Server, store: &Store, user: &str, settings: protocol::Settings) -> Tab {
        let mut tab = Tab {
            replica: Replica::default(),
            user: user.to_owned(),
            now_ms: 1_800_000_000_000,
            server: server.clone(),
            store: store.clone(),
            cursor: None,
            writes: VecDeque::new(),
            ownership: None,
            link: None,
            wanted: Vec::new(),
            subscriptions: BTreeMap::new(),
            status: protocol::Status::default(),
            incarnation: 0,
            reported: Reported::default(),
            rejections: Vec::new(),
        };
        tab.notify(Input::Start(protocol::Settings { database: "tasks".to_owned(), ..settings }));
        tab.read_store();
        tab
    }

    pub fn want(&mut self, scopes: Vec<v1::LiveScope>) {
        self.wanted.clone_from(&scopes);
        self.notify(Input::Want(protocol::Scopes { scopes }));
    }

    /// Queues a transaction or a command of a draft under a new id. The entry is not yet stored.
    pub fn enqueue(
        &mut self,
        input: impl FnOnce(Bytes) -> Input,
    ) -> Result<(Bytes, protocol::Queued), Error> {
        let mut server = self.server.0.borrow_mut();
        server.last_serial += 1;
        let serial = u128::from(server.last_serial);
        drop(server);
        let tx_id =
            Bytes::copy_from_slice(&(0x01a3_185c_5000_7000_8000_0000_0000_0000 + serial).to_be_bytes());
        let queued = self.call(input(tx_id.clone()))?.queued.expect("an entry");
        self.writes.push_back(Write::Entry(tx_id.clone(), queued.entry.clone()));
        Ok((tx_id, queued))
    }

    pub fn transact(&mut self, data: &str, options: Transact) -> Result<(Bytes, protocol::Queued), Error> {
        let data = Some(v1::TransactionData { data: Some(v1::transaction_data::Data::Edn(data.to_owned())) });
        self.enqueue(|tx_id| Input::Transact(Transact { tx_id, data, ..options }))
    }

    /// Queues an optimistic transaction, and returns the predicted id of its first tempid, or 0.
    pub fn edit(&mut self, data: &str) -> u64 {
        let (_, queued) = self.transact(data, Transact::default()).unwrap();
        queued.tempids.first().map_or(0, |tempid| tempid.entity)
    }

    pub fn read(&mut self, read: Read) -> Local {
        let mut local = Local::default();
        match self.call(Input::Read(read)) {
            Ok(output) => local.apply(output.result.expect("a result")),
            Err(error) => local.error = Some(error.code()),
        }
        local
    }

    /// The rows of a query that must succeed.
    pub fn rows(&mut self, text: &str) -> Vec<String> {
        let local = self.read(query(text));
        assert_eq!(local.error, None, "{text}");
        local.rows
    }

    pub fn subscribe(&mut self, id: u64, mut read: Read) {
        read.subscription.as_mut().unwrap().id = id;
        self.subscriptions.insert(id, (read.clone(), Local::default()));
        self.call(Input::Subscribe(read)).unwrap();
    }

    pub fn report(&mut self) -> protocol::Report {
        self.call(Input::Inspect(Empty {})).unwrap().report.expect("a report")
    }

    /// The conflicts of the outcomes that were reported.
    pub fn conflicts(&self) -> Vec<String> {
        conflict_texts(&self.reported.settled)
    }

    /// Removes the outcomes that were reported: `None` for a commit, or the code of a rejection.
    pub fn take_outcomes(&mut self) -> Vec<Option<Code>> {
        let outcome = |settled: Settled| match settled.outcome.unwrap().outcome.unwrap() {
            Outcome::Committed(_) => None,
            Outcome::Rejected(error) => code(&error),
        };
        self.reported.settled.drain(..).map(outcome).collect()
    }

    pub fn call(&mut self, input: Input) -> Result<Output, Error> {
        let is_news = matches!(
            &input,
            Input::StoreRead(_) | Input::Received(v1::LiveResponse { advance: Some(_), .. })
        );
        let mut output = self.replica.handle(protocol::Input { now_ms: self.now_ms, input: Some(input) });
        self.reported.has_changed |=
            is_news || output.status.is_some() || !output.changes.is_empty() || !output.writes.is_empty();
        for local in output.changes.drain(..) {
            let id = local.change.as_ref().unwrap().id;
            self.subscriptions.get_mut(&id).expect("a known subscription").1.apply(local);
        }
        if self.ownership.is_some() {
            self.writes.extend(output.writes.drain(..).map(Write::Record));
        }
        self.rejections.retain(|it| !output.dismissed.contains(&it.outcome.as_ref().unwrap().tx_id));
        for rejection in output.rejections.drain(..) {
            let id = |it: &Settled| it.outcome.as_ref().unwrap().tx_id.clone();
            match self.rejections.iter_mut().find(|known| id(known) == id(&rejection)) {
                Some(known) => *known = rejection,
                None => self.rejections.push(rejection),
            }
        }
        self.reported.settled.append(&mut output.settled);
        self.reported.aliases.append(&mut output.aliases);
        self.status = output.status.take().unwrap_or_else(|| self.status.clone());
        match &mut self.link {
            _ if output.reconnect => self.drop_link(),
            Some(link) => link.requests.extend(output.requests.drain(..)),
            None => assert_eq!(output.requests, [], "requests without a connection"),
        }
        if output.error.is_empty() { Ok(output) } else { Err(decode_error(output.error)) }
    }

    pub fn notify(&mut self, input: Input) {
        let error = self.call(input).err();
        self.reported.errors.extend(error);
    }
}

/// The store's side. Each step returns whether it did anything.
impl Tab {
    /// Whether another tab has taken over, and this one has not noticed it yet.
    fn is_fenced(&self) -> bool {
        self.ownership.as_ref().is_some_and(|it| it.epoch != self.store.0.borrow().epoch)
    }

    pub fn read_store(&mut self) -> bool {
        if self.is_fenced() {
            self.resign();
        }
        let (read, cursor) = self.store.read(self.cursor);
        self.cursor = Some(cursor);
        let is_new = read != protocol::StoreRead::default();
        if read.is_whole || !read.records.is_empty() {
            self.incarnation = self.store.basis().0;
        }
        if is_new {
            self.notify(Input::StoreRead(read));
        }
        is_new
    }

    /// Carries out the oldest write, or lets it fail.
    pub fn write_store(&mut self, fails: bool) -> bool {
        let epoch = self.store.0.borrow().epoch;
        match (self.writes.pop_front(), &mut self.ownership) {
            (None, _) => return false,
            (Some(Write::Entry(tx_id, _)), _) if fails => {
                count("failed write of an entry");
                self.notify(Input::Withdraw(tx_id));
            }
            (Some(Write::Entry(tx_id, entry)), _) => self.store.append(tx_id, entry),
            (Some(Write::Record(write)), Some(ownership)) if ownership.epoch == epoch => {
                ownership.has_failed = fails || (ownership.has_failed && !write.is_snapshot);
                ownership.repairs *= u32::from(ownership.has_failed);
                if ownership.has_failed {
                    count("failed write of a record");
                    self.store.0.borrow_mut().entries.retain(|(_, id, _)| !write.removable.contains(id));
                } else {
                    let number = write.number;
                    self.cursor.as_mut().unwrap().record = self.store.write(write);
                    self.notify(Input::Written(number));
                }
            }
            (Some(write), _) => {
                count("fenced write");
                self.writes.push_front(write);
                self.read_store();
            }
        }
        true
    }

    /// Requests a snapshot if a write has failed.
    pub fn repair_store(&mut self) -> bool {
        let is_due = self.writes.is_empty() && self.ownership.as_ref().is_some_and(|it| it.has_failed);
        if is_due {
            self.ownership.iter_mut().for_each(|it| it.repairs += 1);
            self.notify(Input::WriteSnapshot(Empty {}));
        }
        is_due
    }

    /// Becomes the owner of the connection. The former owner notices that when it next uses the store.
    pub fn take_over(&mut self) {
        self.resign();
        self.store.0.borrow_mut().epoch += 1;
        self.read_store();
        self.ownership =
            Some(Ownership { epoch: self.store.0.borrow().epoch, has_failed: false, repairs: 0 });
    }

    fn resign(&mut self) {
        let Some(ownership) = self.ownership.take() else { return };
        self.disconnect(None);
        let before = self.writes.len();
        self.writes.retain(|write| matches!(write, Write::Entry(..)));
        if ownership.has_failed || self.writes.len() < before {
            self.cursor = None;
        }
        self.reported.was_deposed = true;
    }
}

/// The network's side. Each step returns whether it did anything.
impl Tab {
    pub fn connect(&mut self) -> bool {
        let is_due = self.ownership.is_some() && self.link.is_none();
        if is_due {
            let (requests, responses) = Default::default();
            self.link =
                Some(Link { requests, stream: Stream::new(&self.user), responses, is_in_update: false });
            self.notify(Input::Connected(Empty {}));
        }
        is_due
    }

    pub fn disconnect(&mut self, error: Option<&Error>) {
        if self.link.is_some() {
            self.drop_link();
            self.notify(Input::Disconnected(error.map(encode_error).unwrap_or_default()));
        }
    }

    /// Lets the server read one request, and pass one transaction to the writer.
    pub fn send(&mut self) -> bool {
        let Some(link) = self.link.as_mut().filter(|link| !link.has_ended()) else { return false };
        let (request, server) = (link.requests.pop_front(), &mut *self.server.0.borrow_mut());
        let is_busy =
            request.is_some() || (!link.stream.unwritten.is_empty() && link.stream.is_valid(server));
        match request.map_or(Ok(()), |request| link.stream.receive(server, request)) {
            Ok(()) => link.stream.write(server),
            Err(error) => link.responses.push_back(Err(error)),
        }
        is_busy
    }

    /// Lets the server send an update, from a peer server that is up to `lag` transactions behind.
    pub fn update(&mut self, lag: u64) -> bool {
        let Some(link) = self.link.as_mut().filter(|link| !link.has_ended()) else { return false };
        let before = link.responses.len();
        match link.stream.update(&mut self.server.0.borrow_mut(), lag) {
            Ok(responses) => link.responses.extend(responses.into_iter().map(Ok)),
            Err(error) => link.responses.push_back(Err(error)),
        }
        link.responses.len() > before
    }

    /// Receives one response. While transactions are pending, it checks its epoch before the end of an update.
    pub fn receive(&mut self) -> bool {
        let fails_check = self.status.pending > 0 && self.is_fenced();
        let Some(link) = &mut self.link else { return false };
        match link.responses.pop_front() {
            Some(Ok(response)) if response.advance.is_some() && fails_check => _ = self.read_store(),
            Some(Ok(response)) => {
                link.is_in_update = response.advance.is_none();
                self.incarnation = response.advance.as_ref().map_or(self.incarnation, |it| basis_of(it).0);
                self.notify(Input::Received(response));
            }
            Some(Err(error)) => {
                count(&format!("stream ended with {}", error.code().as_str()));
                self.disconnect(Some(&error));
            }
            None => return false,
        }
        true
    }

    /// Carries out all writes, and reads the store.
    pub fn flush(&mut self) -> bool {
        let mut is_busy = false;
        while self.write_store(false) || self.repair_store() || self.read_store() {
            is_busy = true;
        }
        is_busy
    }

    /// Runs without faults until nothing is left to do. Returns whether there was anything.
    pub fn sync(&mut self) -> bool {
        let mut step = || self.flush() || self.connect() || self.send() || self.receive() || self.update(0);
        let steps = (0..100_000).find(|_| !step());
        steps.expect("the replica comes to rest") > 0
    }

    fn drop_link(&mut self) {
        let Some(Link { stream, .. }) = self.link.take() else { return };
        let mut server = self.server.0.borrow_mut();
        if !stream.unwritten.is_empty() && stream.is_valid(&server) {
            server.delayed.push(stream.unwritten);
        }
    }
}

/// Dropping a tab is a crash.
impl Drop for Tab {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.drop_link();
        }
    }
}

impl Link {
    fn has_ended(&self) -> bool {
        matches!(self.responses.back(), Some(Err(_)))
    }
}

impl Local {
    fn apply(&mut self, LocalChange { change, pending }: LocalChange) {
        let change = change.expect("a change");
        self.pending = pending;
        if change.reset || !change.error.is_empty() {
            (self.rows, self.error) = (Vec::new(), code(&change.error));
        }
        let chunk = change.rows.unwrap_or_default();
        let rows = Rows::new(&chunk).unwrap();
        let mut inserted = (0..rows.len()).map(|at| row_text(rows.row(at).unwrap()));
        for v1::Splice { at, removed, inserted: count } in change.splices {
            self.rows.splice(at as usize..(at + removed) as usize, inserted.by_ref().take(count as usize));
        }
        assert_eq!(inserted.next(), None);
    }
}
