"""A bucket that fails after it has stored a transaction, and before the writer can confirm that."""

import time
from pathlib import Path

import pytest

from bucket import WARNINGS, Healthy, bucket, finish, next_line
from server import Request
from test_frozen import begin, create
from test_workload import check_store


def is_commit(request: Request) -> bool:
    return request.client == "writer" and request.is_conditional and "/entries/" in request.path


class Outage(Healthy):
    """Fails all requests after the first commit of the client `writer`, until it `has_ended`."""

    def __init__(self, fault: str) -> None:
        super().__init__()
        self.fault, self.has_begun, self.has_ended = fault, False, False

    def choose(self, request: Request, number: int) -> str | None:
        return self.fault if self.has_begun and not self.has_ended else None

    def applied(self, request: Request) -> None:
        if is_commit(request):
            self.has_begun = True


# Expired credentials are an outage after two seconds, and other failures after thirty.
@pytest.mark.parametrize(
    ("fault", "cause"), [("expired", "ExpiredToken"), pytest.param("refused", "SlowDown", marks=pytest.mark.full)]
)
def test_a_commit_is_acknowledged_once_after_an_outage(fault: str, cause: str, tmp_path: Path) -> None:
    outage = Outage(fault)
    with bucket(outage) as store:
        history = create(store)
        write, file = begin(history, "first"), tmp_path / "first.edn"
        file.write_text(write.text())
        writer = store.start("writer", "transact", "db", str(file))
        warning = next_line(writer)
        outage.has_ended = True
        code, write.report = finish(writer)
        write.end = time.monotonic()
        assert code == 0, warning + write.report
        assert cause in warning
        assert WARNINGS.sub("", warning + write.report).startswith("{:t ")
        assert check_store(store, history) == 1


# `transact` uses a pipeline, and the shell a single call.
@pytest.mark.parametrize(
    ("fault", "cause"), [("denied", "AccessDenied"), pytest.param("expired", "ExpiredToken", marks=pytest.mark.full)]
)
@pytest.mark.parametrize(("command", "setting"), [("transact", ""), ("repl", "\\timeout 10s\n")])
def test_the_outcome_is_unknown_if_the_failure_persists(command: str, setting: str, fault: str, cause: str) -> None:
    outage = Outage(fault)
    with bucket(outage) as store:
        history = create(store)
        _, output = store.attempt("writer", command, "db", text=setting + begin(history, "first").text())
        outage.has_ended = True
        assert check_store(store, history) == 1
        assert "error UNKNOWN_OUTCOME" in output
        assert cause in output


class LostResponse(Outage):
    """Also fails the response to that commit."""

    def __init__(self, response: str) -> None:
        super().__init__("denied")
        self.response = response

    def choose(self, request: Request, number: int) -> str | None:
        return super().choose(request, number) or (self.response if is_commit(request) else None)


@pytest.mark.parametrize("response", ["answer lost", "error after effect"])
def test_the_outcome_is_unknown_if_the_retry_of_an_upload_is_denied(response: str) -> None:
    outage = LostResponse(response)
    with bucket(outage) as store:
        history = create(store)
        _, output = store.attempt("writer", "transact", "db", text=begin(history, "first").text())
        outage.has_ended = True
        assert check_store(store, history) == 1
        assert "error UNKNOWN_OUTCOME" in output
        assert "check the credentials" in output


def test_a_denied_upload_is_not_retried() -> None:
    with bucket(Healthy()) as store:
        history = create(store)
        _, output = store.attempt("reader", "transact", "db", text=begin(history, "first").text())
        assert output.startswith("error STORAGE")
        assert check_store(store, history) == 0
