"""The actions of suite/outcomes.edn, which write through the proxy and compare what is reported with what is stored."""

import itertools
import time
from collections import Counter
from typing import Any

from edn import Form

from . import faulty
from .proxy import Fault, Plan, Proxy
from .session import TIMEOUT_MS, Mismatch, Session, plain

OK, UNKNOWN = "ok", "UNKNOWN_OUTCOME"
CALLS = ("transact", "start", "pipeline", "run_transaction", "submit")
CONCURRENT_WRITES = 4
RELEASE_TIMEOUT_S = 30
GRPC_CODES = (
    *("ok", "cancelled", "unknown", "invalid-argument", "deadline-exceeded", "not-found", "already-exists"),
    *("permission-denied", "resource-exhausted", "failed-precondition", "aborted", "out-of-range", "unimplemented"),
    *("internal", "unavailable", "data-loss", "unauthenticated"),
)
# Its value is 0 while a write is to be rejected.
GATE = "[:gate/id 1] :gate/state"
GATE_SCHEMA = """[{:db/ident :gate/state :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
    {:db/ident :gate/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one
     :db/unique :db.unique/identity}]"""

_numbers = itertools.count()


def lose_responses(
    session: Session, first: Form, retry: Form = None, calls: Form = CALLS, expect: Form = None, persists: Form = False
) -> None:
    """Writes with each of the `:calls`, for each fault in `:first` and each in `:retry`.

    The write reaches the server, and the first fault replaces its response. The second fault ends the retry, or with
    `:persists` all retries. A fault is `:reset`, the name of a gRPC status, an HTTP status, or an error of Annals as
    `[GRPC-STATUS KIND CODE]`. With `:expect`, every write must have that outcome.
    """
    proxy, reported = _proxy(session), dict[str, tuple[str, Counter[str]]]()
    for call, lost, again in itertools.product(plain(calls), plain(first), plain(retry) or [None]):
        marker, what, started = _new_marker(), f"{call} after {lost}, then {again}", time.monotonic()
        plan = proxy.plan = Plan(marker.encode(), _fault(lost), _fault(again) if again else None, persists)
        outcomes = _write(session, call, f'[{{:db/doc "{marker}"}}]')
        proxy.finish()
        reported[marker] = what, outcomes
        if not plan.has_failed:
            raise Mismatch(f"{what}: the proxy saw no write, and the outcomes are {dict(outcomes)}")
        if expect and outcomes.keys() != {plain(expect)}:
            raise Mismatch(f"{what}: expected {plain(expect)}, got {dict(outcomes)}")
        if time.monotonic() - started > TIMEOUT_MS / 4000:
            raise Mismatch(f"{what}: the call took {time.monotonic() - started:.0f} s")
    stored = _stored(session)
    for marker, (what, outcomes) in reported.items():
        if not outcomes[OK] <= stored[marker] <= outcomes[OK] + outcomes[UNKNOWN]:
            raise Mismatch(f"{what}: {stored[marker]} are committed, but the outcomes are {dict(outcomes)}")


def reject_retries(session: Session, calls: Form = CALLS, late: Form = False) -> None:
    """Makes a write with each of the `:calls` that the writer rejects, and loses the response to its first attempt.

    With `:late`, that attempt reaches the server only after the retry was rejected and the cause was removed.
    """
    proxy = _proxy(session)
    _transact(session, GATE_SCHEMA)
    for call in plain(calls):
        _transact(session, "[{:gate/id 1 :gate/state 0}]")
        marker = _new_marker()
        plan = proxy.plan = Plan(marker.encode(), Fault(), delays=late)
        outcomes = _write(session, call, f'[[:db/cas {GATE} 1 1] {{:db/doc "{marker}"}}]')
        _transact(session, f"[[:db/add {GATE} 1]]")
        if late:
            proxy.release(RELEASE_TIMEOUT_S)
        stored = _stored(session)[marker]
        proxy.finish()
        # A live stream uses up the id at the first rejection, and the server does not keep the reason.
        codes = {"CAS_FAILED", "TX_ID_REUSED"} if call == "submit" and not late else {"CAS_FAILED"}
        if not plan.has_failed or stored or not outcomes.keys() <= codes:
            raise Mismatch(f"{call}: {stored} of {len(plan.calls)} attempts are committed, and got {dict(outcomes)}")


def lose_catalog_responses(session: Session, first: Form, retry: Form = None) -> None:
    """Creates and deletes a database for each pair of faults, as in `lose_responses`. Neither call may be rejected."""
    proxy = _proxy(session)
    for lost, again in itertools.product(plain(first), plain(retry) or [None]):
        name = _new_marker()
        for operation in ("create", "delete"):
            plan = proxy.plan = Plan(name.encode(), _fault(lost), _fault(again) if again else None)
            outcome = _outcome(session.exchange({"op": operation, "db": name}))
            proxy.finish()
            if not plan.has_failed or outcome not in (OK, UNKNOWN):
                raise Mismatch(f"{operation} after {lost}, then {again}: got {outcome}")


def _proxy(session: Session) -> Proxy:
    assert session.proxy, "connect to the proxy first"
    return session.proxy


def _new_marker() -> str:
    return f"write-{next(_numbers):05}"


def _fault(description: str | int | list[str]) -> Fault:
    match description:
        case "reset":
            return Fault()
        case int(status):
            return Fault(page=status)
        case str(name):
            return Fault({b"grpc-status": b"%d" % GRPC_CODES.index(name), b"grpc-message": b"from the proxy"})
    name, kind, code = description
    return Fault(faulty.error_trailers(GRPC_CODES.index(name), code, {"anomaly": kind}))


def _write(session: Session, call: str, text: str) -> Counter[str]:
    """Returns the number of transactions by outcome."""
    data = {"edn": text}
    match call:
        case "start":
            session.call({"op": "start", "count": {"long": str(CONCURRENT_WRITES)}, "data": data})
            return Counter(session.exchange({"op": "finish"})["ok"])
        case "submit":
            session.call({"op": "live"})
            results = session.exchange({"op": "submit", "transactions": [data, data]})["ok"]
            return Counter(OK if isinstance(result, int) else result for result in results)
        case "pipeline":
            return Counter([_outcome(session.exchange({"op": call, "transactions": [data, data]}))] * 2)
        case "run_transaction":
            step = {"map": [[{"keyword": "op"}, "transact"], [{"keyword": "data"}, data]]}
            return Counter([_outcome(session.exchange({"op": call, "steps": [step]}))])
    return Counter([_outcome(session.exchange({"op": call, "data": data}))])


def _outcome(response: dict[str, Any]) -> str:
    return str(response["error"]["code"]) if "error" in response else OK


def _transact(session: Session, text: str) -> None:
    session.call({"op": "transact", "data": {"edn": text}})


def _stored(session: Session) -> Counter[str]:
    """Returns the number of entities by marker. The transaction makes the query see every earlier one."""
    _transact(session, "[]")
    rows = session.exchange({"op": "query", "query": "[:find ?e ?doc :where [?e :db/doc ?doc]]"})["ok"]
    return Counter(doc for _, doc in rows)
