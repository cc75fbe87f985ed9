"""Counts the sequential round trips of a cold process, from the log of a proxy that adds latency.

    python test_round_trips.py DIRECTORY [DATOMS]

reports them for a database of ten million datoms, which it builds in DIRECTORY unless it is there.
"""

import subprocess
import sys
import time
import uuid
from pathlib import Path

from bucket import Bucket, Healthy, bucket, finish, next_line
from launcher import ANNALS
from server import Request

# Three to open the database, one for each leaf, and two to commit. The planner must read no further leaves.
LOOKUP_TRIPS, UPDATE_TRIPS = 5, 8
SCHEMA = """
[{:db/ident :item/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :item/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :item/price :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :item/stock :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]
"""
ATTRIBUTES = 4
ITEMS_PER_TRANSACTION = 5_000


class Latency(Healthy):
    """Delays the requests of the client `cold` until it has sent none for a while, so that concurrent ones overlap."""

    def __init__(self, seconds: float) -> None:
        super().__init__()
        self.seconds = seconds

    def choose(self, request: Request, number: int) -> str | None:
        while request.client == "cold" and (left := self.log[-1].started + self.seconds - time.monotonic()) > 0:
            time.sleep(left)
        return None


def rounds(requests: list[Request]) -> list[list[Request]]:
    """Groups requests by the length of the longest chain of requests that ended before they started."""
    grouped: list[list[Request]] = []
    for request in sorted(requests, key=lambda request: request.started):
        after = [n + 1 for n, group in enumerate(grouped) if any(other.ended <= request.started for other in group)]
        depth = max(after, default=0)
        if depth == len(grouped):
            grouped.append([])
        grouped[depth].append(request)
    return grouped


def measure(store: Bucket, latency: Latency, arguments: list[str], text: str, expected: str) -> list[list[Request]]:
    """The round trips of a command up to its first line of output, which must contain `expected`."""
    first = len(latency.log)
    process = store.start("cold", *arguments)
    assert process.stdin
    process.stdin.write(text)
    process.stdin.close()
    process.stdin = None
    line, printed = next_line(process), time.monotonic()
    code, rest = finish(process)
    assert code == 0 and expected in line, line + rest
    return rounds([request for request in latency.log[first:] if request.ended <= printed])


def describe(trips: list[list[Request]]) -> str:
    def kind(request: Request) -> str:
        parts = [part for part in ("format", "entries", "roots", "seg") if f"/{part}" in request.path]
        return "LIST" if "list-type" in request.path else f"{request.method} {'/'.join(parts)}"

    kinds = ([kind(request) for request in trip] for trip in trips)
    return " -> ".join(", ".join(f"{trip.count(name)} {name}" for name in sorted(set(trip))) for trip in kinds)


def load(directory: Path, items: int) -> None:
    """Builds an indexed database in a directory, which is faster than in the local S3 server."""
    command = [ANNALS, "--store", str(directory)]
    subprocess.run([*command, "db", "create", "db"], check=True, stdout=subprocess.DEVNULL)
    with subprocess.Popen(
        [*command, "transact", "db"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True
    ) as writer:
        assert writer.stdin
        writer.stdin.write(SCHEMA)
        for first in range(0, items, ITEMS_PER_TRANSACTION):
            numbers = range(first, min(items, first + ITEMS_PER_TRANSACTION))
            maps = (
                f'{{:item/id {n} :item/name "item {n}" :item/price {n % 997} :item/stock {n % 89}}}' for n in numbers
            )
            writer.stdin.write(f"[{''.join(maps)}]\n")
    assert writer.returncode == 0
    subprocess.run([*command, "gc", "--retain", "0s"], check=True, stdout=subprocess.DEVNULL)


def upload(directory: Path, store: Bucket) -> None:
    for file in filter(Path.is_file, directory.rglob("*")):
        assert store.create_object(str(file.relative_to(directory)), file.read_bytes()) == 200


def lookup(store: Bucket, latency: Latency, item: int, clause: str = "") -> list[list[Request]]:
    query = f"[:find ?name . :where [?e :item/id {item}] {clause} [?e :item/name ?name]]"
    return measure(store, latency, ["query", "db", query], "", f'"item {item}"')


def update(store: Bucket, latency: Latency, item: int) -> list[list[Request]]:
    arguments = ["transact", "db", "--id", str(uuid.uuid4())]
    return measure(store, latency, arguments, f"[{{:item/id {item} :item/price -1}}]", ":item/price -1")


def test_a_cold_process_needs_few_round_trips(tmp_path: Path) -> None:
    load(tmp_path / "items", 100)
    latency = Latency(0.05)
    with bucket(latency) as store:
        upload(tmp_path / "items", store)
        for operation, goal in ((update, UPDATE_TRIPS), (lookup, LOOKUP_TRIPS)):
            # A busy host can delay one of several concurrent requests, which then counts as a further round trip.
            for item, latency.seconds in enumerate((0.05, 0.3, 1.0)):
                if len(trips := operation(store, latency, item)) <= goal:
                    break
            print(f"{operation.__name__}: {len(trips)} round trips: {describe(trips)}")
            assert len(trips) <= goal


def main(directory: Path, datoms: int) -> None:
    items, latency = datoms // ATTRIBUTES, Latency(0.3)
    if not directory.exists():
        load(directory, items)
    with bucket(latency) as store:
        upload(directory, store)
        for state, entries in (("just indexed", 0), ("60 log entries after the index", 58)):
            store.run(
                "admin", "repl", "db", text="".join(f"[{{:item/id {n} :item/stock -1}}]\n" for n in range(entries))
            )
            item, new = items // 2 + entries, items + entries
            pull = ["pull", "db", "[*]", f"[:item/id {item}]"]
            for name, trips in (
                ("query by unique value", lookup(store, latency, item)),
                ("query with a filter", lookup(store, latency, item, f"[?e :item/price {item % 997}]")),
                ("pull by unique value", measure(store, latency, pull, "", ":db/id")),
                ("update by unique value", update(store, latency, item)),
                ("insert", update(store, latency, new)),
            ):
                print(f"{datoms} datoms, {state}, {name}: {len(trips)} round trips: {describe(trips)}", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else 10**7)
