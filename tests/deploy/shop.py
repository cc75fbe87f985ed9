"""An application in its own pod that generates the load for the tests."""

import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from chart import render
from launcher import wait_for
from pods import DEADLINE, Cluster, Pod

NUMBERS = "[:find [?n ...] :where [_ :order/number ?n]]"
SCHEMA = "[{:db/ident :order/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]"


def client(cluster: Cluster, name: str, image: Path | None = None) -> Pod:
    """The pod of a program in `clients`, with the volume that docs/kubernetes.md gives it."""
    spec = render().one("Pod", "annals-test")["spec"]
    sources = [{"secret": {"name": f"annals-client-{name}"}}, {"configMap": {"name": "annals-profile"}}]
    spec["volumes"] = [{"name": "annals", "projected": {"sources": sources}}, {"name": "tmp", "emptyDir": {}}]
    spec["containers"][0]["env"] = [{"name": "ANNALS_PROFILE", "value": "/etc/annals/profile.toml"}]
    spec["containers"][0]["volumeMounts"] = [
        {"name": "annals", "mountPath": "/etc/annals", "readOnly": True},
        {"name": "tmp", "mountPath": "/tmp"},
    ]
    return Pod(cluster, f"program-{name}", {"spec": spec | {"terminationGracePeriodSeconds": 1}}, {}, image)


def transact(pod: Pod, database: str, text: str, seconds: float = DEADLINE) -> None:
    (pod.volumes["tmp"] / "transaction.edn").write_text(text)
    pod.execute("transact", database, "/tmp/transaction.edn", seconds=seconds)


def numbers(said: str) -> list[int]:
    return sorted(int(number) for number in said.strip("[]\n").split())


class Shop:
    """A program that writes numbered orders into the database `shop`, and reads them."""

    def __init__(self, cluster: Cluster, image: Path | None = None) -> None:
        cluster.annals("db", "create", "shop")
        self.pod = client(cluster, "shop", image)
        self.written: list[int] = []
        transact(self.pod, "shop", SCHEMA)
        self.write()

    def write(self) -> None:
        number = time.monotonic_ns()
        transact(self.pod, "shop", f"[{{:order/number {number}}}]")
        self.written.append(number)

    def read(self, database: str = "shop") -> list[int]:
        return numbers(self.pod.execute("query", database, NUMBERS))

    def expect_all(self) -> None:
        """Each order is there once; a peer server may be a moment behind."""
        wait_for("all orders are there", lambda: self.read() == self.written, 10)

    @contextmanager
    def at_work(self) -> Iterator[None]:
        """Writes and reads meanwhile; no call may fail, and nothing be lost."""
        done, failures, seconds = threading.Event(), list[str](), list[float]()

        def work() -> None:
            while not done.wait(0.05):
                for call in (self.write, self.read):
                    began = time.monotonic()
                    try:
                        call()
                    except (AssertionError, subprocess.TimeoutExpired) as error:
                        failures.append(f"{time.strftime('%T')} {error}")
                    seconds.append(time.monotonic() - began)

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            print(f"{len(seconds)} calls, {len(failures)} failed, the longest {max(seconds, default=0):.2f} s")
            print(*failures[:10], sep="\n")
        assert seconds and not failures
        self.expect_all()
