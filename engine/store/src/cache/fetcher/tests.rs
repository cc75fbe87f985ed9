//! Tests of the order, sharing, cancellation and memory of requests.

use std::sync::mpsc::{Receiver, Sender, channel};

use annals_db::segment::Stats;
use annals_edn::{Code, Error};

use super::*;
use crate::cache::Waiter;

const LONG: Duration = Duration::from_secs(60);

/// A source for which only the segments from 200 on are near.
impl<F: Fn(&Hash) -> Result<Fetched> + Send + Sync> Source for F {
    fn fetch(&self, hash: &Hash, _: bool) -> Result<Fetched> {
        self(hash)
    }

    fn is_near(&self, hash: &Hash) -> bool {
        hash.0[0] >= 200
    }
}

/// Gives up when a fetch has stalled.
struct Impatient;

impl Waiter for Impatient {
    fn wait(&self, poll: &dyn Fn(Duration) -> FetchStatus) -> Result<()> {
        loop {
            match poll(Duration::from_millis(10)) {
                FetchStatus::Done => return Ok(()),
                FetchStatus::Pending => {}
                FetchStatus::Stalled => return Err(Error::new(Code::Cancelled, "it has stalled")),
            }
        }
    }
}

/// A fetcher whose source reports each request, and responds when the test releases it.
struct Gated {
    fetcher: Arc<Fetcher>,
    begun: Receiver<u8>,
    respond: Sender<Result<(), Code>>,
}

fn gated(threads: usize) -> Gated {
    let ((begin, begun), (respond, responses)) = (channel(), channel::<Result<(), Code>>());
    let responses = Mutex::new(responses);
    let source = move |hash: &Hash| -> Result<Fetched> {
        let _ = begin.send(hash.0[0]);
        let response = responses.lock().unwrap().recv_timeout(LONG).unwrap_or(Err(Code::Internal));
        response.map_err(|code| Error::new(code, "the response"))?;
        Ok((Arc::new(Segment::Stats(Arc::new(Stats::default()))), Origin::Store, 1))
    };
    Gated { fetcher: Fetcher::new(Arc::new(source), MemoryCache::new(1 << 20), threads), begun, respond }
}

impl Gated {
    fn start(&self, number: u8) -> Arc<Request> {
        self.fetcher.start(&Hash([number; 32]), FetchHint::default())
    }

    fn next(&self) -> u8 {
        self.begun.recv_timeout(LONG).unwrap()
    }

    /// Ends a request, and returns the one that begins then.
    fn proceed(&self) -> u8 {
        self.respond.send(Ok(())).unwrap();
        self.next()
    }
}

#[test]
fn requests_run_at_once_and_each_segment_is_fetched_once() {
    let gated = gated(64);
    let requests: Vec<_> = (0..64).chain(0..64).map(|number| gated.start(number)).collect();
    let mut begun: Vec<u8> = (0..64).map(|_| gated.next()).collect();
    begun.sort_unstable();
    assert_eq!(begun, Vec::from_iter(0..64));
    (0..64).for_each(|_| gated.respond.send(Ok(())).unwrap());
    (0..64).for_each(|number| drop(gated.fetcher.get(&Hash([number; 32])).unwrap()));
    assert!(requests.iter().all(|request| request.is_done()) && gated.begun.try_recv().is_err());
}

#[test]
fn foreground_requests_go_first_and_dropped_ones_never_begin() {
    let gated = gated(4);
    let background = Background::begin();
    let mut requests: Vec<_> = (0..8).map(|number| gated.start(number)).collect();
    drop(background);
    assert_eq!([0; 3].map(|_| gated.next()).iter().max(), Some(&2));
    requests.extend([10, 11, 12, 7].map(|number| gated.start(number)));
    assert_eq!(gated.next(), 10, "a thread is kept for the foreground");
    requests.retain(|request| request.hash.0[0] != 11);
    assert_eq!([gated.proceed(), gated.proceed()], [12, 7]);
}

#[test]
fn a_reader_never_waits_for_a_thread() {
    let gated = gated(1);
    let _requests = [1, 2].map(|number| gated.start(number));
    assert_eq!(gated.next(), 1);
    let fetcher = gated.fetcher.clone();
    let reader = std::thread::spawn(move || fetcher.get(&Hash([2; 32])).is_ok());
    assert_eq!(gated.next(), 2);
    (0..2).for_each(|_| gated.respond.send(Ok(())).unwrap());
    assert!(reader.join().unwrap());
}

#[test]
fn a_supervised_reader_leaves_a_stalled_fetch_and_reads_near_segments_itself() {
    let gated = gated(1);
    let _supervised = Supervised::begin(Impatient);
    let request = gated.start(1);
    assert_eq!(gated.next(), 1);
    for number in [1, 2] {
        assert_eq!(gated.fetcher.get(&Hash([number; 32])).unwrap_err().code(), Code::Cancelled);
    }
    assert!(request.has_failed() && !request.is_done(), "attempts must not wait for it again");

    let fetcher = gated.fetcher.clone();
    let reader = std::thread::spawn(move || {
        let _supervised = Supervised::begin(Impatient);
        fetcher.get(&Hash([200; 32])).is_ok()
    });
    assert_eq!(gated.next(), 200, "it does not wait for the only thread");
    (0..2).for_each(|_| gated.respond.send(Ok(())).unwrap());
    assert!(reader.join().unwrap());
}

#[test]
fn a_supervised_reader_gets_the_panic_of_its_fetch() {
    let source = |_: &Hash| -> Result<Fetched> { panic!("a bug") };
    let fetcher = Fetcher::new(Arc::new(source), MemoryCache::new(1 << 20), 1);
    let reader = std::thread::spawn(move || {
        let _supervised = Supervised::begin(Impatient);
        // On a busy host, the fetch can appear stalled before it has begun.
        let request = fetcher.start(&Hash([7; 32]), FetchHint::default());
        while !request.progress().has_panicked {
            std::thread::yield_now();
        }
        request.wait();
    });
    assert!(reader.join().is_err());
}

#[test]
fn readers_share_the_memory_budget() {
    let gated = gated(0);
    let mut numbers = 0..=u8::MAX;
    let mut reader = || {
        let mut held = vec![gated.start(numbers.next().unwrap())];
        while held.len() < held[0].allowance() {
            held.push(gated.start(numbers.next().unwrap()));
        }
        held
    };
    let (readers, cache) = ([reader(), reader(), reader()], &gated.fetcher.cache);
    assert_eq!(readers.each_ref().map(Vec::len), [86, 28, 10]);
    assert!(cache.fetching.load(Ordering::Relaxed) <= cache.fetch_budget());
    drop(readers);
    assert_eq!(cache.fetching.load(Ordering::Relaxed), 0);
}

#[test]
fn an_error_is_returned_once_and_not_cached() {
    let gated = gated(1);
    let request = gated.start(1);
    gated.respond.send(Err(Code::DataLoss)).unwrap();
    assert_eq!(gated.fetcher.get(&request.hash).unwrap_err().code(), Code::DataLoss);
    gated.respond.send(Ok(())).unwrap();
    gated.fetcher.get(&request.hash).unwrap();
}

#[test]
fn a_task_that_waits_for_a_fetch_does_not_block_the_task_that_serves_it() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let gated = gated(1);
    let request = gated.start(7);
    gated.next();
    let waiter = runtime.spawn(async move {
        tokio::spawn(async move { gated.respond.send(Err(Code::DataLoss)) });
        gated.fetcher.get(&request.hash).err().map(|error| error.code())
    });
    assert_eq!(runtime.block_on(waiter).unwrap(), Some(Code::DataLoss));
}

#[test]
fn a_fetch_that_panics_is_repeated_by_the_next_reader_also_in_a_local_set() {
    let (calls, hash) = (AtomicU64::new(0), Hash([7; 32]));
    let source = move |_: &Hash| -> Result<Fetched> {
        match calls.fetch_add(1, Ordering::Relaxed) {
            0 => panic!("a bug"),
            _ => Err(Error::new(Code::DataLoss, "the response")),
        }
    };
    let fetcher = Fetcher::new(Arc::new(source), MemoryCache::new(1 << 20), 0);
    let (_request, other) = (fetcher.start(&hash, FetchHint::default()), fetcher.clone());
    assert!(std::thread::spawn(move || other.get(&hash)).join().is_err());
    let get = async { fetcher.get(&hash) };
    let outcome = tokio::task::LocalSet::new().block_on(&tokio::runtime::Runtime::new().unwrap(), get);
    assert_eq!(outcome.err().map(|error| error.code()), Some(Code::DataLoss));
}
