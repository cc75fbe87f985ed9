"""An application in a pod of a real cluster: the Rust library's conformance runner, with the chart's profile."""

import json
import select
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from chart import Object, render
from disposable import PATIENCE_SECONDS, DisposableCluster, poll
from shop import SCHEMA

# deploy/rootfs gives the runner this path.
IMAGE, PROGRAM = "annals-application:test", "/usr/bin/annals"
ORDERS = "[:find ?n ?e :where [?e :order/number ?n]]"
CALL_TIMEOUT_MS = 120_000
WRITE_INTERVAL_SECONDS = 2


class CallFailed(Exception):
    """The library returned an error. A write may have been committed."""


def manifest(name: str, profile: str) -> Object:
    """A pod with the variable and the volume that docs/kubernetes.md gives it. It idles while its input is open."""
    confined = render().one("Pod", "annals-test")["spec"]
    sources = [{"secret": {"name": "annals-client-shop"}}, {"configMap": {"name": profile}}]
    container = {
        "name": "shop",
        "image": IMAGE,
        "command": [PROGRAM],
        "stdin": True,
        "securityContext": confined["containers"][0]["securityContext"],
        "env": [{"name": "ANNALS_PROFILE", "value": "/etc/annals/profile.toml"}],
        "volumeMounts": [{"name": "annals", "mountPath": "/etc/annals", "readOnly": True}],
    }
    spec = {
        "securityContext": confined["securityContext"],
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": 1,
        "containers": [container],
        "volumes": [{"name": "annals", "projected": {"sources": sources}}],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


class Application:
    """Writes numbered orders into the database `shop`, and remembers which were acknowledged."""

    def __init__(self, cluster: DisposableCluster) -> None:
        self.cluster = cluster
        self._start("annals-profile")
        self.call("transact", data={"edn": SCHEMA})
        # A run of selected steps continues with the data of an earlier one.
        self.acknowledged = set(self.read())
        self.unknown = set[int]()

    def _start(self, profile: str) -> None:
        pod = f"shop-with-{profile}"
        self.cluster.shell("kubectl apply -f -", json.dumps(manifest(pod, profile)))
        self.cluster.shell(f"kubectl wait --for=condition=ready pod/{pod} --timeout={PATIENCE_SECONDS}s")
        self._runner = self.cluster.attach(pod, PROGRAM)
        self.call("connect", timeout_ms=CALL_TIMEOUT_MS)

    def stop(self) -> None:
        with self._runner:
            self._runner.kill()

    def restart(self, profile: str) -> None:
        """Continues in a pod with the same certificate, and the profile in this ConfigMap."""
        self.stop()
        self._start(profile)

    def call(self, operation: str, **fields: object) -> Any:
        """Sends a request of tests/clients/conformance/README.md."""
        assert self._runner.stdin and self._runner.stdout
        print(json.dumps({"op": operation, "db": "shop"} | fields), file=self._runner.stdin, flush=True)
        assert select.select([self._runner.stdout], [], [], PATIENCE_SECONDS)[0], f"no response to {operation}"
        response = json.loads(self._runner.stdout.readline())
        if "error" in response:
            raise CallFailed(response["error"]["text"])
        return response["ok"]

    def write(self) -> None:
        number = time.time_ns()
        self.unknown.add(number)
        self.call("transact", data={"edn": f"[{{:order/number {number}}}]"})
        self.unknown.remove(number)
        self.acknowledged.add(number)

    def read(self, database: str = "shop") -> list[int]:
        return [int(number["long"]) for number, _ in self.call("query", db=database, query=ORDERS, args=[])]

    def check(self) -> None:
        """Writes work, and each acknowledged order exists once. The read includes the write before it."""
        self.write()
        found = self.read()
        assert len(found) == len(set(found)) and set(found) - self.unknown == self.acknowledged
        print(f"all {len(self.acknowledged)} acknowledged writes exist; {len(self.unknown)} calls have failed so far")

    def await_writes(self) -> None:
        before = len(self.acknowledged)
        poll("writes are acknowledged", lambda: len(self.acknowledged) > before + 1)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Writes in the background, and then checks the data. A call may fail, because a node can be very slow."""
        done = threading.Event()

        def work() -> None:
            while not done.wait(WRITE_INTERVAL_SECONDS):
                try:
                    self.write()
                except CallFailed as error:
                    print(f"{time.strftime('%T')} a write failed: {error}", flush=True)

        with ThreadPoolExecutor(1) as threads:
            worker = threads.submit(work)
            try:
                yield
            finally:
                done.set()
            worker.result()
        self.check()
