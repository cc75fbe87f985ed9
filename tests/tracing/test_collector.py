"""Sends the traces of a cluster to the OpenTelemetry Collector over each protocol, and checks and prints them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from launcher import ENVIRONMENT, ROOT, Process, Servers, reserve_address, wait_for

COLLECTOR = ROOT / "target/tracing/collector"
CLIENT_SPAN = f"{7:016x}"
SCHEMA = "[{:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]"
QUERY = '[:find ?e ?name :where [?e :user/name ?name] [(!= ?name "canary")]]'

Span = dict[str, Any]


@contextmanager
def collector(folder: Path, protocol: str, pki: Path | None) -> Iterator[str]:
    """Runs a collector that writes to spans.json, and yields its address. With `pki`, it requires mutual TLS."""
    address = reserve_address()
    receiver: dict[str, Any] = {"endpoint": address}
    if pki:
        files = {"cert_file": "node-otel.pem", "key_file": "node-otel.key", "client_ca_file": "ca.pem"}
        receiver["tls"] = {key: str(pki / name) for key, name in files.items()}
    pipeline = {"receivers": ["otlp"], "exporters": ["file"]}
    config = {
        "receivers": {"otlp": {"protocols": {protocol.split("/")[0]: receiver}}},
        "exporters": {"file": {"path": str(folder / "spans.json"), "flush_interval": "50ms"}},
        "service": {"pipelines": {"traces": pipeline}, "telemetry": {"metrics": {"level": "none"}}},
    }
    (folder / "collector.json").write_text(json.dumps(config))
    with Process([COLLECTOR, "--config", f"file:{folder}/collector.json"], folder / "collector.log") as process:
        process.wait_for("it is ready", lambda: "Everything is ready" in process.log.read_text())
        yield address
        process.stop()


def traceparent(trace: int) -> str:
    return f"00-{trace:032x}-{CLIENT_SPAN}-01"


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
        wait_for(f"the spans {names} arrive", is_complete)
    finally:
        spans = spans_of(folder, trace)
        start = min((int(span["startTimeUnixNano"]) for span in spans), default=0)
        for depth, span in tree(spans):
            begin, end = ((int(span[key]) - start) / 1e6 for key in ("startTimeUnixNano", "endTimeUnixNano"))
            print(f"{begin:7.2f} {end:7.2f} ms  {span['service']:18} {'  ' * depth}{span['name']} {attributes(span)}")


def cold_query(folder: Path, cluster: Servers, client: Servers, trace: int) -> list[str]:
    """Runs a query after a restart without a warm-up, when the caches are empty. Returns the names of its spans."""
    cluster.stop()
    cluster.start_dev("--nodes=3", "--peers=3", "--set=tracing.sample_ratio=1", "--set=loading.warm_up_seconds=0")
    client.annals("log-level", "error")
    client.annals("query", "shop", QUERY, TRACEPARENT=traceparent(trace))
    expect(folder, trace, ["wait for basis", "plan", "execute", "stream"])
    spans = [span for _, span in tree(spans_of(folder, trace))]
    assert sum(int(attributes(span).get("annals.segments.store", 0)) for span in spans) > 0
    return [span["name"] for span in spans]


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "tls"])
@pytest.mark.parametrize("protocol", ["grpc", "http/protobuf"])
def test_traces_reach_the_collector(tmp_path: Path, protocol: str, has_tls: bool) -> None:
    folder, pki = tmp_path, tmp_path / "pki" if has_tls else None
    for words in ("ca --cluster otel", "node otel"):
        Servers(folder).annals("cert", *words.split())
    with collector(folder, protocol, pki) as address, Servers(folder / "data") as cluster:
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"https://localhost:{address.split(':')[1]}" if pki else f"http://{address}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
            "OTEL_BSP_SCHEDULE_DELAY": "50",
        }
        if pki:
            files = {"CERTIFICATE": "ca.pem", "CLIENT_CERTIFICATE": "node-otel.pem", "CLIENT_KEY": "node-otel.key"}
            variables |= {f"OTEL_EXPORTER_OTLP_{key}": str(pki / file) for key, file in files.items()}
            variables["OTEL_EXPORTER_OTLP_COMPRESSION"] = "gzip"
        cluster.env = ENVIRONMENT | variables
        cluster.start_dev("--nodes=3", "--peers=3")
        # Only the servers export.
        client = Servers(cluster.directory)
        client.annals("db", "create", "shop")
        users = " ".join(f'{{:user/name "canary {number}"}}' for number in range(20_000))
        client.annals("transact", "shop", input=f"{SCHEMA} [{users}]")
        client.annals("transact", "shop", input='[{:user/name "canary"}]', TRACEPARENT=traceparent(1))
        expect(folder, 1, ["queue", "evaluate", "raft commit", *3 * ["apply"]])
        # A backup begins with an index job.
        client.annals("backup", "shop", folder / "backup")

        # Only a wait is a `segment fetch`, and a read-ahead from a local disk can end before the query needs it.
        assert any("segment fetch" in cold_query(folder, cluster, client, trace) for trace in range(2, 22))
        # Without trace context, the request id in an error finds the trace.
        failed = client.run("query", "shop", QUERY.replace("name", "age"), TRACEPARENT="")
        assert failed.returncode != 0
        request_id = int(failed.stderr.split(b"request id: ")[1], 16)
        wait_for("a trace has no parent", lambda: any(tree(spans_of(folder, request_id), None)))
        cluster.stop()
