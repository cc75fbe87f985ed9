"""The example of AWS Lambda handlers, against a mock of the Lambda runtime API."""

import json
import os
import signal
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from queue import Queue
from typing import Any

from bucket import Bucket, Healthy, bucket
from launcher import ROOT, TIMEOUT_SECONDS, Handler, serve

EXAMPLE = ROOT / os.environ.get("ANNALS_BUILD", "target/debug") / "examples/lambda"
API = "/2018-06-01/runtime"
SCHEMA = """[{:db/ident :note/author :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
             {:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]"""


class Instance:
    """One execution environment. Like Lambda, it is frozen between invocations."""

    process: subprocess.Popen[bytes]
    max_response_bytes = 6 << 20

    def __init__(self) -> None:
        self.events = Queue[tuple[str, bytes]]()
        self.results = Queue[tuple[str, Any]]()

    def invoke(self, event: object, outcome: str = "response") -> Any:
        request_id = str(uuid.uuid4())
        self.process.send_signal(signal.SIGCONT)
        self.events.put((request_id, json.dumps(event).encode()))
        path, result = self.results.get(timeout=TIMEOUT_SECONDS)
        self.process.send_signal(signal.SIGSTOP)
        assert path == f"{API}/invocation/{request_id}/{outcome}", (path, result)
        return result


def runtime_api(instance: Instance) -> type[Handler]:
    class Api(Handler):
        def do_GET(self) -> None:
            assert self.path == f"{API}/invocation/next"
            request_id, event = instance.events.get()
            deadline = str(int((time.time() + 60) * 1000))
            self.respond(
                200, event, {"Lambda-Runtime-Aws-Request-Id": request_id, "Lambda-Runtime-Deadline-Ms": deadline}
            )

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            result = json.loads(body)
            self.respond(202 if len(body) <= instance.max_response_bytes else 413)
            instance.results.put((self.path, result))

    return Api


@contextmanager
def function(store: Bucket, handler: str) -> Iterator[Instance]:
    instance = Instance()
    with serve(runtime_api(instance)) as url:
        environment = store.environment(handler) | {
            "AWS_LAMBDA_RUNTIME_API": url.removeprefix("http://"),
            "_HANDLER": handler,
            "ANNALS_TARGET": store.url,
        }
        with subprocess.Popen([EXAMPLE], env=environment, cwd="/") as instance.process:
            try:
                yield instance
            finally:
                instance.process.kill()


def test_the_lambda_handlers_write_once_and_read_everything() -> None:
    faults = Healthy()
    author, text = 'O"Neil\\', '"} [:db/retractEntity :note/text] {:note/text "\n\u0000 é 🙂 ?x #inst'
    first = {"idempotency_key": str(uuid.uuid4()), "author": author, "text": text}
    second = {"idempotency_key": str(uuid.uuid4()), "author": author, "text": "second"}
    with (
        bucket(faults) as store,
        function(store, "writer") as writer,
        function(store, "reader") as reader,
    ):
        assert reader.invoke({"author": author}, "error")["errorType"] == "FILE_NOT_FOUND"
        store.run("admin", "db", "create", "notes")
        store.run("admin", "transact", "notes", text=SCHEMA)
        assert reader.invoke({"author": author}) == {"t": 1, "notes": []}
        assert writer.invoke(first) == {"t": 2, "replayed": False}
        assert reader.invoke({"author": author}) == {"t": 2, "notes": [text]}

        # Lambda retries on another instance, and the first two stay frozen while their log is collected.
        with function(store, "writer") as other:
            assert other.invoke(first) == {"t": 2, "replayed": True}
            assert other.invoke(second) == {"t": 3, "replayed": False}
        store.run("admin", "gc", "--retain", "0s")
        assert writer.invoke(second) == {"t": 3, "replayed": True}
        assert reader.invoke({"author": author}) == {"t": 3, "notes": [text, "second"]}

        # An instance survives a response that Lambda rejects as too large.
        reader.max_response_bytes = 20
        reader.invoke({"author": author})
        assert reader.invoke({"author": "nobody"}) == {"t": 3, "notes": []}

        assert writer.invoke(second | {"text": "changed"}, "error")["errorType"] == "TX_ID_REUSED"
        assert writer.invoke(second | {"idempotency_key": "7"}, "error")["errorType"] == "TX_ID_INVALID"
        assert writer.invoke([], "error")["errorType"] == "INVALID_ARGUMENT"
        with function(store, "reader") as cold:
            assert cold.invoke({"author": "?author"}) == {"t": 3, "notes": []}
        with function(store, "neither") as misconfigured:
            path, error = misconfigured.results.get(timeout=TIMEOUT_SECONDS)
            assert (path, error["errorType"]) == (f"{API}/init/error", "CONFIG")
    assert not [request for request in faults.log if request.is_write and request.client == "reader"]
