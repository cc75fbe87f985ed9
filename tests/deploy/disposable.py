"""A Kubernetes cluster with real nodes that the tests may damage, operated with Helm and kubectl."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from chart import Object
from kubernetes import PROGRAMS
from launcher import ROOT, Process, command
from pods import fetch
from release import runbook_blocks

NAMESPACE = "annals-test"
# Marks the namespaces that the tests may delete.
LABEL = "annals.internal/test=true"
# The limit of every wait, which suffices for an emulated CPU.
PATIENCE_SECONDS = 600
POLL_SECONDS = 3


def poll(what: str, condition: Callable[[], object]) -> None:
    """Like `wait_for`, for a condition whose check costs a node much time."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(POLL_SECONDS)


class DisposableCluster:
    """Commands run in `folder`, with a copy of the current context of `kubeconfig` whose namespace is NAMESPACE."""

    def __init__(self, kubeconfig: Path, folder: Path) -> None:
        default = Path.home() / ".kube/config"
        assert kubeconfig.is_file(), f"{kubeconfig} is not a file"
        assert not (default.exists() and kubeconfig.samefile(default)), f"{kubeconfig} is the default kubeconfig"
        self.folder = folder
        # The prefix of the release's objects, which a move changes.
        self.prefix = "annals"
        # No other variable is inherited, because several can redirect Helm or kubectl to another cluster.
        self.environment = {
            "KUBECONFIG": str(folder / "kubeconfig"),
            "HOME": str(folder),
            "PATH": f"{PROGRAMS}:{os.environ['PATH']}",
        }
        view = ["kubectl", "--kubeconfig", str(kubeconfig), "config", "view", "--minify", "--flatten"]
        (folder / "kubeconfig").touch(0o600)
        (folder / "kubeconfig").write_text(command(*view, env=self.environment))
        (folder / "deploy").symlink_to(ROOT / "deploy")
        self.enter(NAMESPACE)

    def enter(self, namespace: str) -> None:
        self.shell(f"kubectl config set-context --current --namespace {namespace}")

    def reset(self) -> None:
        """Deletes what earlier runs have left, and creates NAMESPACE."""
        self.shell(f"kubectl delete namespace -l {LABEL} && kubectl create namespace {NAMESPACE}")
        self.adopt(NAMESPACE)

    def adopt(self, namespace: str) -> None:
        self.shell(f"kubectl label namespace {namespace} {LABEL} pod-security.kubernetes.io/enforce=restricted")

    def shell(self, line: str, input: str = "") -> str:
        """The standard output of a command line that must succeed."""
        words = ["bash", "-o", "pipefail", "-ec", line]
        return command(*words, input=input, cwd=self.folder, env=self.environment, seconds=PATIENCE_SECONDS)

    def run(self, block: str) -> str:
        """Like `shell`, but also prints the commands and their output. They can use the runbooks' functions."""
        print(f"\n{time.strftime('%T')} $ {block.strip()}", flush=True)
        (definitions,) = runbook_blocks("Recovery on Kubernetes")
        output = self.shell(definitions + block)
        print(output.partition("NOTES")[0][:2000].strip(), flush=True)
        return output

    def annals(self, arguments: str) -> str:
        return self.shell(f"kubectl exec deploy/{self.prefix}-peer -- annals {arguments}")

    def get(self, what: str) -> list[Object]:
        found: Object = json.loads(self.shell(f"kubectl get {what} --ignore-not-found -o json") or '{"items": []}')
        return list(found.get("items", [found]))

    def pods(self, component: str) -> dict[str, Object]:
        return {pod["metadata"]["name"]: pod for pod in self.get(f"pods -l app.kubernetes.io/component={component}")}

    def status(self) -> Object:
        status: Object = json.loads(self.annals("cluster status --format json"))
        return status

    def settle(self) -> None:
        """Waits until all servers are updated and ready, no others remain, and exactly these transactors vote."""

        def has_no_surplus_pods() -> bool:
            objects = self.get("statefulsets,deployments,pods -l 'app.kubernetes.io/component in (peer,transactor)'")
            pods = [item for item in objects if item["kind"] == "Pod"]
            return bool(len(pods) == sum(item["spec"].get("replicas", 0) for item in objects))

        def all_vote() -> bool:
            try:
                members = self.status()["members"]
            except AssertionError as error:
                print(error)
                return False
            return len(members) == voters and all(member["voter"] and member["reachable"] for member in members)

        self.shell(f"kubectl rollout status statefulset/{self.prefix}-transactor deployment/{self.prefix}-peer")
        poll("the old pods are gone", has_no_surplus_pods)
        voters = len(self.pods("transactor"))
        poll(f"{voters} members vote", all_vote)

    @contextmanager
    def background(self, line: str) -> Iterator[Process]:
        with Process(
            ["bash", "-c", f"exec {line}"], self.folder / f"{time.time_ns()}.log", self.environment
        ) as process:
            yield process

    @contextmanager
    def forwarding(self, line: str) -> Iterator[str]:
        """Runs a `kubectl port-forward`, and yields its local address."""
        with self.background(line) as process:
            yield re.findall(r"127\.0\.0\.1:\d+", process.await_line("Forwarding from 127.0.0.1"))[0]

    def metric(self, pod: str, series: str) -> float:
        with self.forwarding(f"kubectl port-forward {pod} :7080") as address:
            lines = fetch(address, "/metrics", seconds=PATIENCE_SECONDS)[1].splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(f"{series} "))

    def attach(self, pod: str, program: str) -> subprocess.Popen[str]:
        """Starts a program in a pod, with pipes for its standard input and output."""
        words = ["kubectl", "exec", "--stdin", pod, "--", program]
        return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self.environment, text=True)
