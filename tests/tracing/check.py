"""Sends the traces of a cluster to the OpenTelemetry Collector over each protocol, and checks and prints them."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ANNALS, COLLECTOR, WORK = sys.argv[1], sys.argv[2], Path(sys.argv[3])
PATIENCE = 60
CLIENT_SPAN = f"{7:016x}"
SCHEMA = "[{:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]"
QUERY = '[:find ?e ?name :where [?e :user/name ?name] [(!= ?name "canary")]]'

Span = dict[str, Any]


def wait_for(what: str, is_true: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_true():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


@contextmanager
def running(command: list[str], log: Path, variables: dict[str, str]) -> Iterator[None]:
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, env=os.environ | variables)
    try:
        yield
    finally:
        process.terminate()
        assert process.wait(PATIENCE) == 0, log.read_text()


@contextmanager
def collector(folder: Path, protocol: str, pki: Path | None) -> Iterator[int]:
    """Runs a collector that writes to spans.json, and yields its port. With `pki`, it requires mutual TLS."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    receiver: dict[str, Any] = {"endpoint": f"127.0.0.1:{port}"}
    if pki:
        files = {"cert_file": "peer-1.pem", "key_file": "peer-1.key", "client_ca_file": "ca.pem"}
        receiver["tls"] = {key: str(pki / name) for key, name in files.items()}
    pipeline = {"receivers": ["otlp"], "exporters": ["file"]}
    config = {
        "receivers": {"otlp": {"protocols": {protocol.split("/")[0]: receiver}}},
        "exporters": {"file": {"path": str(folder / "spans.json"), "flush_interval": "50ms"}},
        "service": {"pipelines": {"traces": pipeline}, "telemetry": {"metrics": {"level": "none"}}},
    }
    (folder / "collector.json").write_text(json.dumps(config))
    log = folder / "collector.log"
    with running([COLLECTOR, "--config", f"file:{folder}/collector.json"], log, {}):
        wait_for("the collector", lambda: "Everything is ready" in log.read_text())
        yield port


@contextmanager
def cluster(data: Path, arguments: list[str], variables: dict[str, str]) -> Iterator[None]:
    log = data.with_suffix(".log")
    with running([ANNALS, "dev", "--listen", "127.0.0.1:0", "--data", str(data), *arguments], log, variables):
        wait_for("the cluster", lambda: "annals is ready" in log.read_text())
        yield


def annals(data: Path, *arguments: str, text: str = "", trace: int = 0, fails: bool = False) -> str:
    """Runs a command, and returns its standard error."""
    variables = {"TRACEPARENT": f"00-{trace:032x}-{CLIENT_SPAN}-01" if trace else ""}
    command = [ANNALS, "--profile", str(data / "profile.toml"), *arguments]
    done = subprocess.run(command, input=text, text=True, capture_output=True, env=os.environ | variables)
    assert bool(done.returncode) == fails, done.stderr
    return done.stderr


def attributes(item: dict[str, Any]) -> dict[str, str]:
    return {pair["key"]: str(*pair["value"].values()) for pair in item.get("attributes", [])}


def spans_of(folder: Path, trace: int) -> list[Span]:
    text = (folder / "spans.json").read_text()
    assert "canary" not in text, "data was exported"
    # The last line may be incomplete.
    resources = [resource for line in text.split("\n")[:-1] for resource in json.loads(line)["resourceSpans"]]
    return [
        span | {"service": attributes(resource["resource"])["service.name"]}
        for resource in resources
        for scope in resource["scopeSpans"]
        for span in scope["spans"]
        if int(span["traceId"], 16) == trace
    ]


def tree(spans: list[Span], parent: str | None = CLIENT_SPAN, depth: int = 0) -> Iterator[tuple[int, Span]]:
    """The spans that descend from `parent`, each with its depth."""
    children = [span for span in spans if span.get("parentSpanId") == parent]
    for span in sorted(children, key=lambda span: int(span["startTimeUnixNano"])):
        yield depth, span
        yield from tree(spans, span["spanId"], depth + 1)


def expect(folder: Path, trace: int, names: list[str]) -> None:
    """Waits until the trace is one tree that includes `names`, and prints it."""

    def is_complete() -> bool:
        found = [span["name"] for _, span in tree(spans_of(folder, trace))]
        return all(found.count(name) >= names.count(name) for name in names)

    try:
        wait_for(f"the spans {names}", is_complete)
    finally:
        spans = spans_of(folder, trace)
        start = min((int(span["startTimeUnixNano"]) for span in spans), default=0)
        for depth, span in tree(spans):
            begin, end = ((int(span[key]) - start) / 1e6 for key in ("startTimeUnixNano", "endTimeUnixNano"))
            print(f"{begin:7.2f} {end:7.2f} ms  {span['service']:18} {'  ' * depth}{span['name']} {attributes(span)}")


def check(name: str, protocol: str, pki: Path | None) -> None:
    folder = WORK / name
    folder.mkdir()
    data = folder / "data"
    with collector(folder, protocol, pki) as port:
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"https://localhost:{port}" if pki else f"http://127.0.0.1:{port}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
            "OTEL_BSP_SCHEDULE_DELAY": "50",
        }
        if pki:
            files = {"CERTIFICATE": "ca.pem", "CLIENT_CERTIFICATE": "peer-1.pem", "CLIENT_KEY": "peer-1.key"}
            variables |= {f"OTEL_EXPORTER_OTLP_{key}": str(pki / file) for key, file in files.items()}
            variables["OTEL_EXPORTER_OTLP_COMPRESSION"] = "gzip"
        with cluster(data, ["--nodes=3", "--peers=3"], variables):
            annals(data, "db", "create", "shop")
            users = " ".join(f'{{:user/name "canary {number}"}}' for number in range(20_000))
            annals(data, "transact", "shop", text=f"{SCHEMA} [{users}]")
            annals(data, "transact", "shop", text='[{:user/name "canary"}]', trace=1)
            expect(folder, 1, ["queue", "evaluate", "raft commit", *3 * ["apply"]])
            # A backup begins with an index job.
            annals(data, "backup", "shop", str(folder / "backup"))
        # After a restart the caches are empty.
        with cluster(data, ["--nodes=3", "--peers=3", "--set=tracing.sample_ratio=1"], variables):
            annals(data, "log-level", "error")
            annals(data, "query", "shop", QUERY, trace=2)
            expect(folder, 2, ["wait for basis", "plan", "execute", "segment fetch", "stream"])
            # Without trace context, the request id in an error finds the trace.
            error = annals(data, "query", "shop", QUERY.replace("name", "age"), fails=True)
            request_id = int(error.split("request id: ")[1], 16)
            wait_for("a trace without a parent", lambda: any(tree(spans_of(folder, request_id), None)))


def main() -> None:
    WORK.mkdir(parents=True)
    cases = [("grpc", "grpc", None), ("http", "http/protobuf", None)]
    # The first cluster's certificates serve for the collector.
    pki = WORK / "grpc/data/pki"
    for name, protocol, files in [*cases, *((f"{name}-tls", protocol, pki) for name, protocol, _ in cases)]:
        print(f"== {name}", flush=True)
        check(name, protocol, files)
    print(f"test result: {2 * len(cases)} passed; 0 failed")


main()
