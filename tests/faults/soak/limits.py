"""Judges the measurements: memory, descriptors and latency are flat, disk use follows the data, and writes continue."""

from itertools import pairwise
from statistics import median

from soak.cluster import BACKUP, MEMORY_LIMIT, MIB, NODES, PEERS
from soak.monitor import COLLECTED, INDEX_JOBS, Monitor, Sample, mib
from soak.state import Run, percentile

OPERATIONS = ["write", "query", "search", "live"]
# A process fills its segment cache, its feed buffers and its log cache in this time.
WARM_UP_SECONDS = 10 * 60
# In a shorter run, trends are printed but not judged. Memory needs a process that lives well beyond its warm-up.
SHORTEST_SECONDS, SHORTEST_SECONDS_FOR_MEMORY = 20 * 60, 4 * WARM_UP_SECONDS
# The windows whose latencies are compared, as fractions of the run.
EARLY, LATE = (0.2, 0.4), (0.75, 0.95)
LONG_LIFETIME = 0.4
MEMORY_FACTOR, MEMORY_SLACK = 1.1, 16 * MIB
DESCRIPTOR_SLACK = 8
# By percentile: the factor and the slack in seconds.
LATENCY_LIMITS = {0.5: (1.5, 0.001), 0.99: (2.0, 0.020)}
# A transactor keeps this much of its newest log, in memory and on disk, and as many transactions for lagging peers.
RETAINED_BYTES = MEMORY_LIMIT // 48
# Random updates make each index job rewrite much of an index. A store retains the last few, and the backup those of
# more than ten minutes.
STORE_FACTOR, BACKUP_FACTOR, STORE_SLACK = 2, 6, 8 * MIB
# Drafts soon are most of the data, and would hide garbage of the rest. So a store must also stay within these factors.
DRAFTS_FACTOR, REST_FACTOR = 1.2, 4
LOG_FACTOR, LOG_SLACK = 2, 4 * MIB
# The file that an operator can delete when the disk is full: see docs/runbooks.md.
MAX_RESERVE_BYTES = 256 * MIB
# The chart's limit for the backup container.
BACKUP_MEMORY_LIMIT = 1024 * MIB
# The goal for partial faults in tests/faults/README.md. A failure lasts longer, so waiting for its end misses the goal.
MAX_WRITE_PAUSE_SECONDS, PARTIAL_FAILURE_SECONDS = 10, 15


def judge(run: Run, monitor: Monitor) -> None:
    _judge_activity(run, monitor)
    _judge_disk(run, monitor)
    for case, start, end in run.partial_failures:
        _judge_partial_failure(run, case, start, end)
    for operation in OPERATIONS:
        _judge_latency(run, operation)
    long_lived = set()
    for (name, _), samples in monitor.lifetimes.items():
        if samples[-1].at - samples[0].at >= LONG_LIFETIME * run.seconds:
            long_lived.add(name)
            _judge_lifetime(run, name, samples)
    run.check("a transactor and a peer server stay up", {NODES[0], PEERS[0]} <= long_lived, long_lived)


def judge_peaks(run: Run, monitor: Monitor) -> None:
    peaks = {name: max(sample.peak for sample in monitor.last_samples(name)) for name in [*NODES, *PEERS, BACKUP]}
    print("peak memory, MiB:", ", ".join(f"{name} {mib(peak)}" for name, peak in peaks.items()))
    for name, peak in peaks.items():
        limit = BACKUP_MEMORY_LIMIT if name == BACKUP else MEMORY_LIMIT
        run.check("peak memory is under the limit", peak < limit, f"{name}: {mib(peak)} MiB")


def _judge_activity(run: Run, monitor: Monitor) -> None:
    for name, (done, planned) in run.steps.items():
        run.check("the load keeps 80% of its rate", done >= 0.8 * planned, f"{name}: {done} of {planned:.0f} steps")
    jobs = monitor.total(INDEX_JOBS)
    run.check("an index job runs at least every minute", jobs >= run.seconds / 60, jobs)
    # A member deletes nothing soon after its start, so in a short run only one that stays up does.
    for name in NODES if run.seconds >= SHORTEST_SECONDS else NODES[:1]:
        run.check("garbage collection deletes segments", monitor.total(COLLECTED, name) > 0, name)


def _judge_disk(run: Run, monitor: Monitor) -> None:
    for each in monitor.disk:
        by_part = DRAFTS_FACTOR * each.drafts + REST_FACTOR * (each.data - each.drafts)
        limit = min(STORE_FACTOR * each.data, by_part) + STORE_SLACK
        for name, size in each.stores.items():
            evidence = f"{name} at {each.at:.0f} s: {mib(size)} MiB for {mib(each.data)} MiB of data"
            run.check("stores follow the data", size <= limit, evidence)
        evidence = f"at {each.at:.0f} s: {mib(each.backup)} MiB for {mib(each.data)} MiB of data"
        run.check("the backup follows the data", each.backup <= BACKUP_FACTOR * each.data + STORE_SLACK, evidence)
        for name, size in each.logs.items():
            limit = LOG_FACTOR * min(each.data, RETAINED_BYTES) + LOG_SLACK
            run.check("Raft logs are bounded", size <= limit, f"{name} at {each.at:.0f} s: {mib(size)} MiB")
        for name, size in each.reserves.items():
            run.check("reserve files are bounded", size <= MAX_RESERVE_BYTES, f"{name}: {mib(size)} MiB")
    last = monitor.disk[-1]
    sizes = last.stores | {BACKUP: last.backup, "largest Raft log": max(last.logs.values())}
    print("disk, as a multiple of the data:", ", ".join(f"{name} {n / last.data:.2f}" for name, n in sizes.items()))


def _judge_partial_failure(run: Run, case: str, start: float, end: float) -> None:
    writes = [(at, at + seconds) for at, seconds in run.latencies["write"] if at < end and at + seconds > start]
    commits = sorted(done for _, done in writes if done < end)
    gap = max(later - earlier for earlier, later in pairwise([start, *commits, end]))
    slowest = max((done - at for at, done in writes), default=float("inf"))
    figures = f"{case} from {start:.0f} to {end:.0f} s: {len(commits)} commits"
    figures += f", longest gap {gap:.1f} s, slowest write {slowest:.1f} s"
    print(figures)
    holds = max(gap, slowest) <= MAX_WRITE_PAUSE_SECONDS < end - start
    run.check("commits continue during a partial failure", holds, figures)


def _judge_latency(run: Run, operation: str) -> None:
    for fraction, (factor, slack) in LATENCY_LIMITS.items():
        early, late = (_typical(run, operation, window, fraction) for window in (EARLY, LATE))
        what = f"{operation} p{fraction * 100:.0f}, ms"
        _trend(run, "latency is flat", what, early * 1000, late * 1000, (early * factor + slack) * 1000)


def _typical(run: Run, operation: str, window: tuple[float, float], fraction: float) -> float:
    """The median of a percentile over twelve parts of a window, so that a single fault does not decide it."""
    start, step = window[0] * run.seconds, (window[1] - window[0]) * run.seconds / 12
    parts = (run.durations(operation, start + number * step, start + (number + 1) * step) for number in range(12))
    return median(percentile(part, fraction) if part else float("inf") for part in parts)


def _judge_lifetime(run: Run, name: str, samples: list[Sample]) -> None:
    """Compares the first and the last quarter of a process's life after its warm-up."""
    warm_from = samples[0].at + min(WARM_UP_SECONDS, run.seconds / 4)
    warm = [each for each in samples if each.at >= warm_from]
    windows = [warm[: len(warm) // 4], warm[-(len(warm) // 4) :]]
    who = f"{name} (minutes {warm[0].at / 60:.0f} to {warm[-1].at / 60:.0f})"
    early, late = (median(each.resident for each in window) for window in windows)
    limit = early * MEMORY_FACTOR + MEMORY_SLACK
    what = f"{who} memory, MiB"
    _trend(run, "memory is flat", what, early / MIB, late / MIB, limit / MIB, SHORTEST_SECONDS_FOR_MEMORY)
    early, late = (median(each.descriptors for each in window) for window in windows)
    _trend(run, "descriptors are flat", f"{who} descriptors", early, late, early + DESCRIPTOR_SLACK)
    # Other work on the host raises latency much more than it raises this, which helps to find the cause of a failure.
    early, late = (100 * (each[-1].cpu_seconds - each[0].cpu_seconds) / (each[-1].at - each[0].at) for each in windows)
    print(f"{who} CPU, % of a core: early {early:.1f}, late {late:.1f}")


def _trend(
    run: Run, claim: str, what: str, early: float, late: float, limit: float, shortest: int = SHORTEST_SECONDS
) -> None:
    figures = f"{what}: early {early:.1f}, late {late:.1f}, limit {limit:.1f}"
    print(figures)
    if run.seconds >= shortest:
        run.check(claim, late <= limit < float("inf"), figures)
    else:
        run.skipped[claim] = f"run for at least {shortest // 60} minutes"
