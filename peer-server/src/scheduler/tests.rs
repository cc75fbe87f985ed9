//! Tests of admission, turns and memory grants.

use std::num::NonZeroUsize;
use std::pin::pin;

use annals_peer::store::cache::{FetchStatus, Waiter};
use annals_server::Principal;
use annals_server::auth::routes;
use futures_util::FutureExt;

use super::fetches::Worker;
use super::*;
use crate::config::Quota;

const MIB: usize = 1 << 20;
/// Far above the size of a test process, so that the pressure is always normal.
const PLENTY: MemoryBudget = MemoryBudget { limit_bytes: 1 << 40, cache_bytes: 0, query_bytes: 1 << 30 };
/// Leaves 400 MiB for grants: 300 for the large job, and 100 to share.
const SCARCE: MemoryBudget = MemoryBudget { cache_bytes: (7 << 37) - (800 << 20), ..PLENTY };

fn scheduler(workers: usize, memory: MemoryBudget, quota: Quota) -> Arc<Scheduler> {
    Arc::new(Scheduler::new(&Capacity { workers, cores: 2, memory }, Quotas::new(quota, &[]).unwrap()))
}

fn job_with(name: &str, timeout: Duration) -> Job {
    let principal = Principal::new("dev", &[format!("annals://dev/client/{name}?roles=reader")], &[]);
    let route = routes::find("/annals.v1.QueryService/Query").unwrap();
    let caller = Caller::authorize(Arc::new(principal), route).unwrap();
    let (database, text) = Default::default();
    Job::new(Work { caller, operation: "query", database, text, deadline: Instant::now() + timeout })
}

fn job(name: &str) -> Job {
    job_with(name, Duration::from_secs(600))
}

/// A job that is admitted without waiting.
fn running(scheduler: &Arc<Scheduler>, name: &str) -> (Job, Slot) {
    let job = job(name);
    let slot = scheduler.admit(&job).now_or_never().expect("it is not queued").unwrap();
    (job, slot)
}

fn code_and_setting(error: &Error) -> (Code, &str) {
    (error.code(), error.detail(SETTING).unwrap_or(""))
}

fn until(condition: impl Fn() -> bool) {
    while !condition() {
        std::thread::yield_now();
    }
}

#[test]
fn roles_are_not_part_of_the_principal() {
    assert_eq!(job("ann").principal(), "ann");
}

#[tokio::test]
async fn a_principal_does_not_wait_behind_the_queue_of_another() {
    let scheduler = scheduler(4, PLENTY, Quota::default());
    let mut of_ann: Vec<_> = (0..4).map(|_| running(&scheduler, "ann")).collect();
    let (ann, bob) = (job("ann"), job("bob"));
    let mut ann_waits = pin!(scheduler.admit(&ann));
    assert!(ann_waits.as_mut().now_or_never().is_none());
    let _reserve = [running(&scheduler, "bob"), running(&scheduler, "bob")];
    let mut bob_waits = pin!(scheduler.admit(&bob));
    assert!(bob_waits.as_mut().now_or_never().is_none(), "he has his share");
    assert_eq!(scheduler.load(), (6, 2, 4));
    of_ann.truncate(1);
    assert_eq!((ann.state(), bob.state()), (State::Running, State::Queued), "she has fewer now");
    let _slot = ann_waits.await.unwrap();
}

#[tokio::test]
async fn a_full_queue_and_a_long_wait_are_rejected_with_a_retry_delay() {
    let quota = Quota { concurrency: NonZeroUsize::MIN, queue: 1, ..Quota::default() };
    let scheduler = scheduler(4, PLENTY, quota);
    let _first = running(&scheduler, "ann");
    let second = job_with("ann", Duration::from_secs(3));
    let mut waits = pin!(scheduler.admit(&second));
    assert!(waits.as_mut().now_or_never().is_none());
    let full = scheduler.admit(&job("ann")).await.err().unwrap();
    assert_eq!(code_and_setting(&full), (Code::Overloaded, "quotas.queue"));
    assert!(full.detail(RETRY_AFTER_MS).is_some());
    assert_eq!(code_and_setting(&waits.await.err().unwrap()), (Code::Overloaded, "quotas.concurrency"));
    assert_eq!(scheduler.load(), (1, 0, 4));
    assert_eq!(Rejection::ALL.map(|(reason, _)| scheduler.rejected(reason)), [1, 1, 0, 0, 0]);
}

#[tokio::test]
async fn a_queued_job_can_be_stopped() {
    let scheduler = scheduler(1, PLENTY, Quota::default());
    let (_first, second) = (running(&scheduler, "ann"), job("ann"));
    let stop = async { second.stop(Error::new(Code::Cancelled, "by an admin")) };
    let (admitted, ()) = tokio::join!(scheduler.admit(&second), stop);
    assert_eq!(admitted.err().unwrap().message(), "by an admin");
    assert_eq!(scheduler.jobs().len(), 1);
}

/// Waits, as the worker of `job`, for a fetch that stays in `status`. Returns the error for its client.
fn wait_in_vain(job: &Job, status: FetchStatus) -> Error {
    let poll = |timeout| {
        std::thread::sleep(timeout);
        status
    };
    job.failure(Worker(job.clone()).wait(&poll).unwrap_err())
}

#[test]
fn a_job_stops_waiting_for_the_store_when_it_is_cancelled_or_times_out() {
    let scheduler = scheduler(4, PLENTY, Quota::default());
    let (cancelled, _slot) = running(&scheduler, "ann");
    cancelled.cancel();
    assert_eq!(wait_in_vain(&cancelled, FetchStatus::Pending).code(), Code::Cancelled);
    let short = job_with("ann", Duration::from_millis(200));
    let _slot = scheduler.enter(&short).unwrap();
    assert_eq!(wait_in_vain(&short, FetchStatus::Stalled).code(), Code::DeadlineExceeded);
}

#[test]
fn jobs_that_wait_for_the_store_neither_fill_nor_shrink_the_window() {
    let scheduler = scheduler(256, PLENTY, Quota::default());
    let short = Duration::from_millis(100);
    let waiting = Vec::from_iter((0..40).map(|_| job_with("ann", short)));
    let mut jobs = Vec::new();
    for job in &waiting {
        let slot = scheduler.enter(job).unwrap();
        assert_eq!(job.state(), State::Running, "a timeout this short allows four in the window");
        jobs.push((scheduler.admission.pause(job, Pressure::Normal), slot));
    }
    // The paused jobs end together, after they have waited for all of their time.
    std::thread::sleep(short);
    waiting.iter().for_each(|job| job.usage.store_us.store(u64::from(u32::MAX), Relaxed));
    let (paused, slots): (Vec<_>, Vec<_>) = jobs.into_iter().unzip();
    drop((paused, slots));
    let later = Vec::from_iter((0..100).map(|_| running(&scheduler, "ann")));
    assert_eq!(scheduler.load(), (later.len(), 0, 256));
}

#[tokio::test]
async fn jobs_that_wait_for_a_stalled_store_give_way_to_a_queued_one() {
    let limited = Quota { concurrency: NonZeroUsize::new(4).unwrap(), ..Quota::default() };
    for (workers, quota) in [(4, Quota::default()), (64, limited)] {
        let scheduler = scheduler(workers, PLENTY, quota);
        let mut jobs = Vec::from_iter((0..4).map(|_| running(&scheduler, "ann")));
        let (last, slot) = jobs.pop().unwrap();
        let pause = |at: usize| scheduler.admission.pause(&jobs[at].0, Pressure::Normal);
        let _paused = [pause(0), pause(1), pause(2)];
        assert!(!scheduler.admission.needs_worker_of(&last), "nothing is queued");
        let cached = job("ann");
        let mut admitted = pin!(scheduler.admit(&cached));
        assert!(admitted.as_mut().now_or_never().is_none());
        assert_eq!(wait_in_vain(&last, FetchStatus::Stalled).code(), Code::Overloaded);
        drop(slot);
        admitted.await.unwrap();
        assert_eq!(scheduler.rejected(Rejection::StalledStore), 1);
    }
}

#[test]
fn memory_is_refused_then_awaited_and_another_principal_goes_first() {
    let scheduler = scheduler(8, SCARCE, Quota::default());
    let [(large, large_slot), (ann, ann_slot), (bob, bob_slot)] =
        ["ann", "ann", "bob"].map(|name| running(&scheduler, name));
    assert!(large.try_reserve(300 * MIB));
    assert!(ann.try_reserve(50 * MIB) && !ann.try_reserve(64 * MIB), "two thirds of the shared memory");
    assert!(bob.try_reserve(16 * MIB));
    std::thread::scope(|scope| {
        for job in [&ann, &bob] {
            scope.spawn(|| job.reserve(200 * MIB));
            until(|| scheduler.memory.is_waiting(job));
        }
        drop(large_slot);
        until(|| bob.state() == State::Running);
        assert_eq!(ann.state(), State::WaitingForMemory);
        drop(bob_slot);
    });
    assert!(!ann.is_set() && !bob.is_set());
    drop(ann_slot);
    assert_eq!(scheduler.memory(), (0, 400 * MIB));
}

#[test]
fn a_small_job_does_not_remain_the_large_job() {
    let scheduler = scheduler(8, SCARCE, Quota::default());
    let [(first, first_slot), (small, _small_slot), (large, _large_slot)] =
        ["ann"; 3].map(|name| running(&scheduler, name));
    assert!(first.try_reserve(52 * MIB) && small.try_reserve(4 * MIB));
    assert!(!large.try_reserve(200 * MIB));
    drop(first_slot);
    assert!(large.try_reserve(200 * MIB));
}

#[test]
fn each_memory_limit_names_its_setting() {
    let quota = Quota { memory: 10 * MIB, ..Quota::default() };
    let cases = [
        (PLENTY, Quota::default(), "limits.bytes"),
        (SCARCE, Quota::default(), "memory.limit"),
        (SCARCE, quota, "quotas.memory"),
    ];
    for (memory, quota, setting) in cases {
        let (job, _slot) = running(&scheduler(8, memory, quota), "ann");
        job.reserve(2 << 30);
        assert_eq!(code_and_setting(job.reason().unwrap()), (Code::MemoryBudgetExceeded, setting));
    }
    let scheduler = scheduler(8, PLENTY, quota);
    let jobs = ["ann", "ann", "bob"].map(|name| running(&scheduler, name));
    let reasons = jobs.each_ref().map(|(job, _)| {
        job.reserve(6 * MIB);
        job.reason().map(code_and_setting)
    });
    assert_eq!(reasons, [None, Some((Code::Overloaded, "quotas.memory")), None]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_process_above_its_limit_stops_its_largest_job_and_still_serves_each_principal() {
    let scheduler = scheduler(8, MemoryBudget { limit_bytes: 100, ..PLENTY }, Quota::default());
    let ((ann, _ann_slot), (bob, bob_slot)) = (running(&scheduler, "ann"), running(&scheduler, "bob"));
    assert!(ann.try_reserve(2 * MIB) && !bob.try_reserve(2 * MIB));
    assert!(!ann.allows_helpers() && !ann.is_set());
    let rejected = scheduler.admit(&job("ann")).await.err().unwrap();
    assert_eq!(code_and_setting(&rejected), (Code::Overloaded, "memory.limit"));
    let next = job("bob");
    let (admitted, ()) = tokio::join!(biased; scheduler.admit(&next), async { drop(bob_slot) });
    assert!(admitted.is_ok());
    ann.pace(0);
    assert_eq!(code_and_setting(ann.reason().unwrap()), (Code::MemoryBudgetExceeded, "memory.limit"));
    assert!(!bob.is_set());
}

#[test]
fn turns_are_spaced_only_while_another_principal_is_active() {
    let scheduler = scheduler(8, PLENTY, Quota::default());
    let (ann, _slot) = running(&scheduler, "ann");
    let hundredth_turn = || (0..100).map(|_| scheduler.admission.next_turn(&ann)).max().unwrap();
    assert!(hundredth_turn() <= Instant::now());
    let (_bob, before) = (running(&scheduler, "bob"), Instant::now());
    assert!(hundredth_turn() >= before + 99 * cpu::TURN, "she has one of two cores");
}

/// Threads grow their jobs by random steps. All finish, so none deadlocks, and the grants never exceed the budget.
#[test]
fn grants_stay_within_the_budget() {
    let scheduler = scheduler(16, SCARCE, Quota::default());
    let work = |seed: u64| {
        let mut random = fastrand::Rng::with_seed(seed);
        for _ in 0..20 {
            let (job, _slot) = running(&scheduler, ["ann", "bob", "cy"][random.usize(..3)]);
            let (mut bytes, goal) = (MIB, random.usize(..300 * MIB));
            while bytes < goal {
                job.reserve(bytes);
                let (granted, budget) = scheduler.memory();
                assert!(!job.is_set() && granted <= budget, "seed {seed}: {granted} of {budget}");
                bytes += random.usize(..bytes);
            }
        }
    };
    std::thread::scope(|scope| (0..12).for_each(|seed| drop(scope.spawn(move || work(seed)))));
    assert_eq!((scheduler.memory().0, scheduler.load()), (0, (0, 0, 16)));
}
