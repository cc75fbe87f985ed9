"""Steady updates and reads of a large database on small servers, through index jobs, a stall and a failover."""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

import annalsdb

from launcher import peak_memory_bytes

from . import bucket
from .shop import DATABASE, Shop

DELAY_MS = 25
MEMORY_LIMIT_BYTES = 2 << 30
STALL_MS = 8000
WRITES_PER_SECOND = 200
READS_PER_SECOND = 20
# A call is not repeated by the benchmark, and counts as failed after this long.
TIMEOUT_SECONDS = 60


@dataclass
class Calls:
    latencies: list[float] = field(default_factory=list)
    failures: Counter[str] = field(default_factory=Counter)

    async def run(self, rate: float, seconds: float, call: Callable[[], Awaitable[object]]) -> None:
        """Starts calls at a fixed rate, however long earlier ones take."""

        async def timed(due: float) -> None:
            try:
                await call()
                self.latencies.append(time.monotonic() - due)
            except annalsdb.AnnalsError as error:
                self.failures[str(error.code)] += 1

        start = time.monotonic()
        async with asyncio.TaskGroup() as tasks:
            for number in range(int(rate * seconds)):
                await asyncio.sleep(start + number / rate - time.monotonic())
                tasks.create_task(timed(start + number / rate))

    def summary(self, first: int = 0) -> str:
        times = sorted(self.latencies[first:]) or [0.0]
        p50, p99, most = (times[(len(times) - 1) * percent // 100] * 1000 for percent in (50, 99, 100))
        done = len(self.latencies) - first
        return f"{done:,} done, {dict(self.failures) or 'none'} failed; p50 {p50:.0f}, p99 {p99:.0f}, max {most:.0f} ms"


class Endurance:
    def __init__(self, shop: Shop, minutes: float) -> None:
        self.shop, self.seconds, self.rng = shop, minutes * 60, random.Random(4)
        self.writes, self.reads, self.started = Calls(), Calls(), time.monotonic()
        self.peaks = Counter[str]()
        # By process. The library retries a write that is rejected for overload, so only the servers can count those.
        self.rejected: dict[int, float] = {}

    def log(self, message: str) -> None:
        print(f"{time.monotonic() - self.started:6.0f} s  {message}")

    def run(self) -> bool:
        """Returns whether every call succeeded, and every server stayed within its memory limit."""
        self.shop.start(3, 1, f"memory.limit = {MEMORY_LIMIT_BYTES}")
        self.shop.load()
        self.log(f"loaded {self.shop.orders:,} orders, {bucket.take_counts().stored_bytes / 1e9:.2f} GB")
        bucket.set_delay(DELAY_MS)
        self.started = time.monotonic()
        asyncio.run(self._load())
        self._sample()
        rejected = sum(self.rejected.values())
        self.log(f"writes: {self.writes.summary()}; {rejected:.0f} attempts rejected")
        self.log(f"reads: {self.reads.summary()}")
        self.log(f"peak memory, MiB: { {name: peak >> 20 for name, peak in sorted(self.peaks.items())} }")
        has_failed = rejected or self.writes.failures or self.reads.failures
        return not has_failed and max(self.peaks.values()) <= MEMORY_LIMIT_BYTES

    async def _load(self) -> None:
        async with annalsdb.connect_async(self.shop.profile, timeout=TIMEOUT_SECONDS) as client:
            db = client.database(DATABASE)

            async def read() -> None:
                order = self.shop.some_orders(self.rng, 1)[0]
                pulled = await db.pull("[*]", ("order/code", order))
                assert pulled is not None and pulled["order/code"] == order

            monitor = asyncio.create_task(self._monitor())
            await asyncio.gather(
                self.writes.run(WRITES_PER_SECOND, self.seconds, lambda: db.transact([self.shop.update(self.rng)])),
                self.reads.run(READS_PER_SECOND, self.seconds, read),
                self._events(db),
            )
            monitor.cancel()

    async def _events(self, db: annalsdb.AsyncDatabase) -> None:
        async def at(part: float) -> None:
            await asyncio.sleep(self.started + part * self.seconds - time.monotonic())

        async def index(what: str) -> None:
            self.log(f"{what} begins")
            await asyncio.to_thread(self.shop.index)
            self.log(f"{what} has ended")

        for part, what in ((0.1, "an index job that adds a level"), (0.25, "an index job that merges into it")):
            await at(part)
            await index(what)
        await at(0.35)
        await db.transact([{"db/excise": ("customer/code", self.shop.some_customers(self.rng, 1)[0])}])
        await index("an excision")
        await at(0.42)
        await db.transact([{"db/id": annalsdb.Keyword("customer/country"), "db/index": True}])
        await index("a merge of all levels, for a new index")
        await at(0.6)
        await asyncio.to_thread(bucket.set_delay, STALL_MS)
        await asyncio.sleep(1)
        await asyncio.to_thread(bucket.set_delay, DELAY_MS)
        self.log(f"the requests of the last second take {STALL_MS // 1000} s")
        await at(0.8)
        self._sample()
        await asyncio.to_thread(self.shop.kill, "leader")
        self.log("the leader is killed")
        await asyncio.sleep(10)
        await asyncio.to_thread(self.shop.restart)
        self.log("it has restarted")

    async def _monitor(self) -> None:
        while True:
            first = len(self.writes.latencies)
            await asyncio.sleep(60)
            counts = await asyncio.to_thread(bucket.take_counts)
            self._sample()
            traffic = f"{counts.read_bytes / 1e6:.0f} MB read, {counts.written_bytes / 1e6:.0f} MB written"
            self.log(f"writes: {self.writes.summary(first)}; {traffic}; peak {max(self.peaks.values()) >> 20} MiB")

    def _sample(self) -> None:
        for name, process in list(self.shop.processes.items()):
            with suppress(OSError):  # It is being killed or started.
                self.peaks[name] = max(self.peaks[name], peak_memory_bytes(process.pid))
                self.rejected[process.pid] = self.shop.metric(name, "annals_transactions_refused_total")
