"""Selects cases, runs them, and reports."""

import argparse
import signal
import sys
import tempfile
import time
from pathlib import Path

from . import actions, balancer, cases
from .runner import Runner, RunnerLost
from .servers import Servers
from .session import Mismatch, Session


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description="Runs the client conformance suite against a runner.")
    parser.add_argument("--smoke", action="store_true", help="run only the cases that need no cluster")
    parser.add_argument("--only", action="append", metavar="PREFIX", help="run the cases whose id starts with this")
    parser.add_argument("--skip", action="append", default=[], metavar="ID", help="omit this case")
    parser.add_argument("--verbose", action="store_true", help="print the duration of every case")
    parser.add_argument("runner", nargs="+", help="the command that starts the runner")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    selected = [*cases.types(), *cases.scripted("calls"), *cases.scripted("credentials")]
    selected += [*cases.scripted("live"), *cases.live_types()]
    if not arguments.smoke:
        selected += [*cases.scripted("access"), *cases.scripted("positions"), *cases.scripted("faults")]
        selected += cases.scripted("live-faults")
        if balancer.HAPROXY:
            selected += cases.scripted("balancers")
        else:
            print("SKIPPED clients behind a load balancer: haproxy is missing")
        selected += cases.queries()
    selected = [case for case in selected if case.id not in arguments.skip]
    selected = [case for case in selected if case.id.startswith(tuple(arguments.only or [""]))]
    with tempfile.TemporaryDirectory(prefix="annals-clients-") as directory:
        servers = Servers(Path(directory))
        try:
            start = servers.start_dev if arguments.smoke else servers.start_cluster
            start()
            failed = _run(selected, servers, arguments.runner, arguments.verbose)
        finally:
            servers.stop()
    print(f"conformance: {len(selected) - failed} passed; {failed} failed")
    return 1 if failed or not selected else 0


def _run(selected: list[cases.Case], servers: Servers, command: list[str], verbose: bool) -> int:
    failed, runner = 0, Runner(command)
    session: Session | None = None
    try:
        for number, (case, following) in enumerate(zip(selected, [*selected[1:], None], strict=True)):
            started, is_new = time.monotonic(), session is None
            session = session or Session(runner, servers, f"case-{number}")
            try:
                if is_new:
                    _set_up(session, case)
                for step in case.steps:
                    actions.execute(session, step)
                if not (following and following.shares_with(case)):
                    _tear_down(session, case)
                    session = None
            except (Mismatch, RunnerLost) as failure:
                print(f"FAILED {case.id}: {failure}", flush=True)
                runner.restart({})
                failed, session = failed + 1, None
            if runner.variables:
                runner.restart({})
            servers.restart()
            if verbose:
                print(f"{case.id}: {time.monotonic() - started:.1f} s", flush=True)
    finally:
        runner.stop()
    return failed


def _set_up(session: Session, case: cases.Case) -> None:
    session.connect(session.servers.profile)
    session.call({"op": "create", **case.options})
    for step in case.setup or ():
        session.call(step)


def _tear_down(session: Session, case: cases.Case) -> None:
    # The other cases are few, and may end with a client that cannot delete.
    if case.id.startswith("queries/"):
        session.call({"op": "delete"})
