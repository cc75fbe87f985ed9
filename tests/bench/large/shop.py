"""A database of customers and orders with scattered keys, on a cluster whose store is the bucket."""

import os
import random
import time
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import annalsdb

from launcher import Servers, output_of, reserve_address, run

DATABASE = "shop"
# An order has 12 values, and there is a customer with 3 for every 20 orders.
DATOMS_PER_ORDER = 12.15
ORDERS_PER_CUSTOMER = 20
STATES = ("open", "paid", "packed", "shipped", "returned")
COUNTRIES = ("AR", "BR", "CA", "DE", "FR", "IN", "JP", "KE", "NO", "US")


def code(kind: str, number: int) -> str:
    """A distinct key for each number, in another order than the numbers."""
    return f"{kind}{number * 0x9E3779B97F4B % 2**48:012x}"


class Shop(Servers):
    def __init__(self, directory: Path, binary: str, datoms: int) -> None:
        super().__init__(directory, binary=binary)
        self.orders = int(datoms / DATOMS_PER_ORDER)
        self.customers = self.orders // ORDERS_PER_CUSTOMER
        self._health: dict[str, str] = {}

    def start(self, nodes: int, peers: int, settings: str) -> None:
        def own(name: str) -> str:
            self._health[name] = reserve_address()
            return f'store = "s3://bench/{self.directory.name}"\nhealth_listen = "{self._health[name]}"\n{settings}'

        self.start_cluster(nodes, peers, own)

    def reconfigure(self, old: str, new: str) -> None:
        """Restarts all servers with another setting."""
        self.stop()
        for name in self.addresses:
            file = self.directory / f"{name}.toml"
            file.write_text(file.read_text().replace(old, new))
        self.restart()

    def command(self, *arguments: str | Path) -> str:
        """As `annals`, without a time limit."""
        env = self.env | {"ANNALS_PROFILE": str(self.profile)}
        return output_of(run(self.binary, *arguments, env=env, cwd=self.directory, seconds=None))

    def load(self) -> None:
        self.annals("db", "create", DATABASE)
        customers = (f"{code('C', n)},Customer {n},{COUNTRIES[n % len(COUNTRIES)]}\n" for n in range(self.customers))
        self._import("customer", "code,name,country", customers)
        header = "code,customer,state,amount,placed,quantity,weight,discount,tax,depot,carrier,note"
        self._import("order", header, self._orders(), "--ref", "customer=customer/code")

    def _orders(self) -> Iterator[str]:
        bits = random.Random(1).getrandbits
        for n in range(self.orders):
            r = bits(64)
            yield (
                f"{code('O', n)},{code('C', r % self.customers)},{STATES[r % 5]},{r % 99_991},{n},{r % 9},{r % 5_003},"
                f"{r % 31},{r % 23},{r % 101},{r % 7},Leave parcel {r:x} at the door\n"
            )

    def _import(self, table: str, header: str, rows: Iterable[str], *options: str) -> None:
        file = self.directory / f"{table}.csv"
        with file.open("w") as out:
            out.write(f"{header}\n")
            out.writelines(rows)
        self.command("import", DATABASE, file, "--key", "code", "--yes", *options)
        file.unlink()

    def connect(self) -> annalsdb.Client:
        return annalsdb.connect(self.profile, timeout=900)

    def some_orders(self, rng: random.Random, count: int) -> list[str]:
        return [code("O", n) for n in rng.sample(range(self.orders), count)]

    def some_customers(self, rng: random.Random, count: int) -> list[str]:
        return [code("C", n) for n in rng.sample(range(self.customers), count)]

    def update(self, rng: random.Random) -> dict[str, Any]:
        """New values for a random order."""
        order = code("O", rng.randrange(self.orders))
        return {"order/code": order, "order/amount": rng.randrange(100_000), "order/state": rng.choice(STATES)}

    def index(self) -> None:
        """Runs an index job, with which a fork begins."""
        name = f"fork-{time.monotonic_ns()}"
        self.command("fork", DATABASE, name)
        self.annals("db", "delete", name)

    def metric(self, name: str, series: str) -> float:
        with urllib.request.urlopen(f"http://{self._health[name]}/metrics") as response:
            lines = response.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(series))

    def cpu_seconds(self) -> float:
        """The CPU time of the running servers."""
        stats = (Path(f"/proc/{process.pid}/stat").read_text().split() for process in self.processes.values())
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")
