"""Times reads that miss the cache and wait for the bucket, next to the same reads with a warm cache."""

import random
import statistics
import time

from annalsdb import Database

from . import bucket
from .counts import AMPLE_CACHE, RATE_DELAY_MS, load_with_small_cache, reads
from .shop import DATABASE, Shop

RUNS = 3
CALLS = 5


def report(shop: Shop) -> None:
    """Prints a Markdown table with a row for each read and run."""
    _, small_cache = load_with_small_cache(shop)
    bucket.set_delay(RATE_DELAY_MS)
    with shop.connect() as client:
        cold = _measure(shop, client.database(DATABASE))
    shop.reconfigure(small_cache, AMPLE_CACHE)
    with shop.connect() as client:
        _measure(shop, client.database(DATABASE))
        warm = _measure(shop, client.database(DATABASE))
    print("| Read, ms | Cold | Warm |\n|---|--:|--:|")
    for (name, cold_ms), (_, warm_ms) in zip(cold, warm, strict=True):
        print(f"| {name} | {cold_ms:.2f} | {warm_ms:.2f} |")


def _measure(shop: Shop, db: Database) -> list[tuple[str, float]]:
    """The median time of each read in each run. Every call of this function uses the same keys."""
    medians, work = [], reads(shop, db, random.Random(4))
    for _ in range(RUNS):
        times: dict[str, list[float]] = {name: [] for name in work}
        # The reads take turns, so that each evicts what the others have cached.
        for _ in range(CALLS):
            for name, (_, read) in work.items():
                started = time.perf_counter()
                read()
                times[name].append((time.perf_counter() - started) * 1e3)
        medians += [(name, statistics.median(each)) for name, each in times.items()]
    return medians
