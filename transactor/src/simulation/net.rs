//! The network between simulated processes. Every message of a call or stream has a latency, and is either delayed by a
//! partition or lost with its connection.
//!
//! A message is a closure that runs in the destination process. Processes communicate in no other way.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::oneshot;

use super::node::Node;

/// A process: a member by its number, or the one in which all clients run.
pub(super) type Id = u64;

/// The process of the clients.
pub(super) const CLIENTS: Id = 0;

/// How long a message takes, milliseconds. Never less than a step of the world.
const USUAL_MS: RangeInclusive<u64> = 1..=3;
const SLOW_MS: RangeInclusive<u64> = 10..=80;
/// One call in so many is lost, and one between members is delivered twice.
const ONE_IN: u32 = 400;

/// What a message does where it arrives. A process that is still starting has no node.
pub(super) type Deliver = Box<dyn FnOnce(Option<&Arc<Node>>) + Send>;

struct Packet {
    /// The run of the receiver that it was sent to.
    run: u64,
    order: Order,
    deliver: Deliver,
}

/// Who comes first of those that arrive together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Order {
    /// Messages, as they were sent.
    Sent(u64),
    /// The end of a call or stream whose holder is gone, by the number of that. A process that is killed lets go of what it
    /// held in any order.
    Ended(u64),
}

/// The network. Clones are one.
#[derive(Clone)]
pub(super) struct Net {
    inner: Arc<Mutex<State>>,
}

struct State {
    now_ms: u64,
    /// Numbers messages, calls and streams.
    count: u64,
    /// By receiver: what is on its way, by arrival.
    queues: BTreeMap<Id, BTreeMap<(u64, Order), Packet>>,
    /// What waits for a cut link.
    held: BTreeMap<(Id, Id), Vec<Packet>>,
    cut: BTreeSet<(Id, Id)>,
    slow: BTreeSet<(Id, Id)>,
    /// The members whose log entries are lost, although their other messages arrive.
    narrow: BTreeSet<Id>,
    /// When the last held message of a healed link arrives: nothing overtakes it.
    behind: BTreeMap<(Id, Id), u64>,
    /// Counts the starts of each process; none while it is down.
    runs: BTreeMap<Id, u64>,
    /// Lost for good. Kept, so that nobody notices before their own deadline.
    lost: Vec<Deliver>,
    rng: fastrand::Rng,
    /// Follows from all that was ever sent.
    trace: u64,
}

/// What a caller waits for. Going away unanswered is news, too, and takes as long.
struct Promise<T: Send + 'static> {
    net: Net,
    from: Id,
    to: Id,
    number: u64,
    caller: Mutex<Option<oneshot::Sender<T>>>,
}

impl<T: Send + 'static> Promise<T> {
    fn keep(&self, answer: T) {
        // Answered before where the call was delivered twice; nobody listens any more where it took too long.
        let _ = self.caller.lock().unwrap().take().map(|caller| caller.send(answer));
    }
}

impl<T: Send + 'static> Drop for Promise<T> {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.lock().unwrap().take() {
            self.net.end(self.from, self.to, 0, self.number, Box::new(move |_| drop(caller)));
        }
    }
}

impl Net {
    pub(super) fn new(seed: u64) -> Self {
        let state = State {
            now_ms: 0,
            count: 0,
            queues: BTreeMap::new(),
            held: BTreeMap::new(),
            cut: BTreeSet::new(),
            slow: BTreeSet::new(),
            narrow: BTreeSet::new(),
            behind: BTreeMap::new(),
            runs: BTreeMap::new(),
            lost: Vec::new(),
            rng: fastrand::Rng::with_seed(seed),
            trace: seed,
        };
        Self { inner: Arc::new(Mutex::new(state)) }
    }

    /// Calls `serve` in the process `to` and brings its answer back. None when the connection breaks; nothing at all
    /// when a message is lost: callers have deadlines.
    pub(super) async fn call<T, F>(
        &self,
        from: Id,
        to: Id,
        serve: impl FnOnce(Arc<Node>) -> F + Clone + Send + Sync + 'static,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (caller, answered) = oneshot::channel();
        let (net, number, caller) = (self.clone(), self.number(), Mutex::new(Some(caller)));
        let promise = Arc::new(Promise { net, from: to, to: from, number, caller });
        let request = || -> Deliver {
            let (promise, serve) = (Arc::clone(&promise), serve.clone());
            Box::new(move |node| {
                let Some(node) = node.cloned() else { return };
                tokio::spawn(async move {
                    let answer = serve(node).await;
                    let net = promise.net.clone();
                    net.send(to, from, Box::new(move |_| promise.keep(answer)));
                });
            })
        };
        let chance = self.lock().rng.u32(..ONE_IN);
        if chance == 0 {
            self.lock().lost.push(request());
        } else {
            self.send(from, to, request());
        }
        // Clients repeat their calls by themselves, and count them.
        if chance == 1 && from != CLIENTS {
            self.send(from, to, request());
        }
        drop((promise, serve));
        answered.await.ok()
    }

    /// Names a call or a stream.
    pub(super) fn number(&self) -> u64 {
        let mut state = self.lock();
        state.count += 1;
        state.count
    }

    /// Sends one message by itself.
    pub(super) fn send(&self, from: Id, to: Id, deliver: Deliver) {
        self.send_behind(from, to, &mut 0, deliver);
    }

    /// Sends the next message of a stream: it arrives after the one before, which arrived at `last_ms`.
    pub(super) fn send_behind(&self, from: Id, to: Id, last_ms: &mut u64, deliver: Deliver) {
        let refused = self.lock().enter(from, to, last_ms, deliver);
        // Outside of the lock: what is dropped may send word of it.
        drop(refused);
    }

    /// Sends word that the holder of a call or stream is gone, behind all that it sent.
    pub(super) fn end(&self, from: Id, to: Id, last_ms: u64, number: u64, deliver: Deliver) {
        let refused = self.lock().leave((from, to), last_ms, number, deliver);
        drop(refused);
    }

    /// What arrives at `to` by now, in order.
    pub(super) fn arrivals(&self, to: Id, now_ms: u64) -> Vec<Deliver> {
        let mut state = self.lock();
        state.now_ms = now_ms;
        let run = state.runs.get(&to).copied();
        let Some(queue) = state.queues.get_mut(&to) else { return Vec::new() };
        let later = queue.split_off(&(now_ms + 1, Order::Sent(0)));
        let due = std::mem::replace(queue, later);
        drop(state);
        due.into_values().filter(|packet| Some(packet.run) == run).map(|packet| packet.deliver).collect()
    }

    /// A process starts: connections to its last run are over.
    pub(super) fn up(&self, id: Id, run: u64) {
        self.lock().runs.insert(id, run);
    }

    /// A process ends: whoever connects is refused.
    pub(super) fn down(&self, id: Id) {
        self.lock().runs.remove(&id);
    }

    /// Nothing passes from `from` to `to`; the other way is another link.
    pub(super) fn cut(&self, from: Id, to: Id) {
        self.lock().cut.insert((from, to));
    }

    pub(super) fn slow(&self, from: Id, to: Id) {
        self.lock().slow.insert((from, to));
    }

    /// From now on, a stream of `from` delivers nothing more once it has sent log entries, as in an MTU black hole.
    pub(super) fn narrow(&self, from: Id) {
        self.lock().narrow.insert(from);
    }

    /// Ends [`Net::narrow`] for one member.
    pub(super) fn widen(&self, from: Id) {
        self.lock().narrow.remove(&from);
    }

    pub(super) fn is_narrow(&self, from: Id) -> bool {
        self.lock().narrow.contains(&from)
    }

    /// All links are well; what waited for them goes on its way.
    pub(super) fn heal(&self) {
        let mut state = self.lock();
        let state = &mut *state;
        state.cut.clear();
        state.slow.clear();
        state.narrow.clear();
        for ((from, to), packets) in std::mem::take(&mut state.held) {
            let at = state.now_ms + 1 + state.rng.u64(0..20);
            state.behind.insert((from, to), at);
            let packets = packets.into_iter().map(|packet| ((at, packet.order), packet));
            state.queues.entry(to).or_default().extend(packets);
        }
    }

    /// The end of the world: nobody is up, nothing is on its way. Answers a number that equal runs have in common.
    pub(super) fn close(&self) -> u64 {
        let mut state = self.lock();
        state.runs.clear();
        let rest = (
            std::mem::take(&mut state.queues),
            std::mem::take(&mut state.held),
            std::mem::take(&mut state.lost),
        );
        let trace = state.trace;
        drop(state);
        drop(rest);
        trace
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.inner.lock().unwrap()
    }
}

impl State {
    /// Puts a message on its way. It comes back when the receiver is down.
    fn enter(&mut self, from: Id, to: Id, last_ms: &mut u64, deliver: Deliver) -> Option<Deliver> {
        let takes = if self.slow.contains(&(from, to)) { SLOW_MS } else { USUAL_MS };
        let at = (self.now_ms + self.rng.u64(takes)).max(*last_ms);
        self.count += 1;
        self.trace =
            (self.trace ^ (at << 16 | from << 8 | to)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        *last_ms = at;
        self.put((from, to), at, Order::Sent(self.count), deliver)
    }

    /// The same for an end, which draws no random number.
    fn leave(&mut self, link: (Id, Id), last_ms: u64, number: u64, deliver: Deliver) -> Option<Deliver> {
        self.put(link, (self.now_ms + 1).max(last_ms), Order::Ended(number), deliver)
    }

    fn put(&mut self, link: (Id, Id), at: u64, order: Order, deliver: Deliver) -> Option<Deliver> {
        let Some(run) = self.runs.get(&link.1).copied() else { return Some(deliver) };
        let packet = Packet { run, order, deliver };
        if self.cut.contains(&link) {
            self.held.entry(link).or_default().push(packet);
        } else {
            let behind = self.behind.get(&link).copied().unwrap_or_default();
            self.queues.entry(link.1).or_default().insert((at.max(behind), order), packet);
        }
        None
    }
}
