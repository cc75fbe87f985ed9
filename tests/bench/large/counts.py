"""Counts the round trips and bytes of each kind of work, and measures write rates, with caches of 1% of the data."""

import random
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from annalsdb import Database

from . import bucket
from .bucket import Counts
from .shop import DATABASE, Shop

# Round trips are counted at a long delay, so that a slow CPU does not split one into two.
COUNTING_DELAY_MS = 80
RATE_DELAY_MS = 25
RATE_SECONDS = 20
CLIENTS = 32
WARM_CALLS = 10_000
SEGMENTS_PER_ROUND_TRIP = 32
AMPLE_CACHE = 'cache.memory = "1GiB"'

BY_KEY = "[:find (pull ?o %s) :in $ [?code ...] :where [?o :order/code ?code]]"
NAMED = "[:order/state :order/amount :order/placed {:order/customer [:customer/name]}]"
PAGE = """[:find ?code ?amount :in $ ?after :where [?o :order/code ?code] [(> ?code ?after)] [?o :order/amount ?amount]
           :order-by ?code :limit 20]"""
SUM = "[:find (sum ?amount) :with ?o :where [?o :order/amount ?amount]]"
GROUPED = """[:find ?state (avg ?weight) (sum ?tax) :with ?o
              :where [?o :order/state ?state] [?o :order/weight ?weight] [?o :order/tax ?tax]]"""
JOIN = """[:find ?country (sum ?quantity) :with ?o :where [?o :order/depot 7] [?o :order/customer ?c]
           [?c :customer/country ?country] [?o :order/quantity ?quantity]]"""
REFERRERS = """[:find ?code (sum ?discount) :with ?o :in $ [?code ...]
                :where [?c :customer/code ?code] [?o :order/customer ?c] [?o :order/discount ?discount]]"""
AUDIT = """[:find ?code ?state ?added ?when :in $ [?code ...]
            :where [?o :order/code ?code] [?o :order/state ?state ?tx ?added] [?tx :db/txInstant ?when]]"""


@dataclass
class Results:
    # By the kind of work: its dependent steps, and its counts. Work that a baseline has failed is missing.
    counts: dict[str, tuple[int, Counts]] = field(default_factory=dict)
    figures: dict[str, float] = field(default_factory=dict)


def reads(shop: Shop, db: Database, rng: random.Random) -> dict[str, tuple[int, Callable[[], object]]]:
    def keys(count: int) -> list[tuple[str, str]]:
        return [("order/code", code) for code in shop.some_orders(rng, count)]

    return {
        "Pull one entity by key": (2, lambda: db.pull("[*]", keys(1)[0])),
        "Pull 100 entities by key": (2, lambda: db.pull_many("[*]", keys(100))),
        "Query 100 keys, with a nested pull": (3, lambda: db.query(BY_KEY % NAMED, shop.some_orders(rng, 100)).all()),
        "First page in key order": (2, lambda: db.query(PAGE, shop.some_orders(rng, 1)[0]).all()),
        "Sum of one attribute": (1, lambda: db.query(SUM).all()),
        "Grouping over three attributes": (2, lambda: db.query(GROUPED).all()),
        "Filter and join": (3, lambda: db.query(JOIN).all()),
        "Orders of 20 customers": (3, lambda: db.query(REFERRERS, shop.some_customers(rng, 20)).all()),
        "History of 50 entities": (3, lambda: db.history().query(AUDIT, shop.some_orders(rng, 50)).all()),
    }


def _others(shop: Shop, db: Database, rng: random.Random) -> dict[str, tuple[int, Callable[[], object]]]:
    def excise() -> None:
        db.transact([{"db/excise": ("order/code", shop.some_orders(rng, 1)[0])}])
        shop.index()

    def distinct_updates(count: int) -> list[dict[str, object]]:
        return [{"order/code": code, "order/amount": 100_000} for code in shop.some_orders(rng, count)]

    def restore() -> None:
        with Shop(shop.directory.with_name(f"{shop.directory.name}-copy"), shop.binary, 0) as empty:
            empty.start(1, 1, AMPLE_CACHE)
            empty.command("restore", backup, DATABASE)

    backup = shop.directory / "backup"
    return {
        "One transaction of 2,000 updates": (2, lambda: db.transact(distinct_updates(2_000))),
        "A stream of 300 transactions": (2, lambda: db.pipeline([shop.update(rng)] for _ in range(300))),
        "Index job": (5, shop.index),
        "Excision of one entity": (7, excise),
        "Backup": (4, lambda: shop.command("backup", DATABASE, backup)),
        "Restore": (4, restore),
    }


def load_with_small_cache(shop: Shop) -> tuple[int, str]:
    """Returns the stored bytes, and the setting with which the servers cache 1% of them."""
    bucket.set_delay(0)
    before = bucket.take_counts().stored_bytes
    shop.start(1, 1, AMPLE_CACHE)
    shop.load()
    stored = bucket.take_counts().stored_bytes - before
    small_cache = f"cache.memory = {stored // 100}"
    shop.reconfigure(AMPLE_CACHE, small_cache)
    return stored, small_cache


def measure(shop: Shop, is_baseline: bool) -> Results:
    results, rng = Results(), random.Random(2)
    stored, small_cache = load_with_small_cache(shop)
    results.figures["Stored, MB"] = stored / 1e6
    with shop.connect() as client:
        db = client.database(DATABASE)
        db.pull("[*]", ("order/code", shop.some_orders(rng, 1)[0]))
        bucket.set_delay(COUNTING_DELAY_MS)
        for name, (steps, work) in (reads(shop, db, rng) | _others(shop, db, rng)).items():
            bucket.await_quiet()
            try:
                work()
            except AssertionError:  # A command has failed.
                if not is_baseline:
                    raise
                continue
            results.counts[name] = (steps, bucket.take_counts())
            print(f"{name}: {results.counts[name][1]}", file=sys.stderr)
        bucket.await_quiet()
        bucket.set_delay(RATE_DELAY_MS)
        results.figures[f"Cold writes per second, {CLIENTS} clients"] = _write_rate(shop, db)
    bucket.set_delay(0)
    shop.reconfigure(small_cache, AMPLE_CACHE)
    with shop.connect() as client:
        results.figures |= _warm_costs(shop, client.database(DATABASE))
    return results


def _write_rate(shop: Shop, db: Database) -> float:
    end = time.monotonic() + RATE_SECONDS

    def write(seed: int) -> int:
        rng, done = random.Random(seed), 0
        while time.monotonic() < end:
            db.transact([shop.update(rng)])
            done += time.monotonic() < end
        return done

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(write, range(100, 100 + CLIENTS))) / RATE_SECONDS


def _warm_costs(shop: Shop, db: Database) -> dict[str, float]:
    """The CPU time of the servers, which depends less on the client and on other processes than a rate does."""
    rng, costs = random.Random(3), {}
    calls: dict[str, tuple[int, Callable[[], object]]] = {
        "pull by key": (WARM_CALLS, lambda: db.pull("[*]", ("order/code", shop.some_orders(rng, 1)[0]))),
        "query of 100 keys": (300, lambda: db.query(BY_KEY % NAMED, shop.some_orders(rng, 100)).all()),
        "grouping": (30, lambda: db.query(GROUPED).all()),
        "update": (WARM_CALLS, lambda: db.transact([shop.update(rng)])),
    }
    for name, (count, call) in calls.items():
        rounds = []
        for _ in range(4):
            before = shop.cpu_seconds()
            for _ in range(count // 3):
                call()
            rounds.append((shop.cpu_seconds() - before) / (count // 3) * 1e6)
        costs[f"Server CPU time of a warm {name}, µs"] = statistics.median(rounds[1:])
    return costs


def report(results: Results, baseline: Results | None) -> None:
    """Prints Markdown tables. The segments that are needed are the fewest distinct ones that either binary used."""
    ratios, both = [], [each for each in (results, baseline) if each]
    print("| Work | Least | Round trips | Over the least | MB read |" + " Baseline | Its MB |" * bool(baseline))
    print("|---|" + "--:|" * (2 + 2 * len(both)))
    for name, (steps, counts) in results.counts.items():
        finished = [each.counts[name][1] for each in both if name in each.counts]
        least = steps + min(each.distinct for each in finished) // SEGMENTS_PER_ROUND_TRIP
        ratios.append(max(counts.round_trips, 1) / least)
        cells = [name, least, counts.round_trips, f"{ratios[-1]:.1f}", f"{counts.read_bytes / 1e6:.2f}"]
        if baseline:
            cells += [finished[1].round_trips, f"{finished[1].read_bytes / 1e6:.2f}"] if finished[1:] else ["fails", ""]
        print("|", " | ".join(map(str, cells)), "|")
    mean = statistics.geometric_mean(ratios)
    print(f"\nRound trips over the least: geometric mean {mean:.2f}, at most {max(ratios):.1f}.")
    print("\n| | Annals |" + " Baseline |" * bool(baseline) + "\n|---|" + "--:|" * len(both))
    for name in results.figures:
        print("|", " | ".join([name, *(f"{each.figures[name]:,.0f}" for each in both)]), "|")
