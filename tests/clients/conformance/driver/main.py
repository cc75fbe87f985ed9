"""Selects cases, runs them, and reports."""

import argparse
import signal
import sys
import tempfile
from pathlib import Path

from . import actions, cases
from .runner import Runner, RunnerLost
from .servers import Servers
from .session import Mismatch, Session


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description="Runs the client conformance suite against a runner.")
    parser.add_argument("--smoke", action="store_true", help="run only types and calls, against one process")
    parser.add_argument("--only", default="", metavar="PREFIX", help="run the cases whose id starts with this")
    parser.add_argument("runner", nargs="+", help="the command that starts the runner")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    selected = [*cases.types(), *cases.scripted("calls")]
    if not arguments.smoke:
        selected += [*cases.scripted("faults"), *cases.queries()]
    selected = [case for case in selected if case.id.startswith(arguments.only)]
    with tempfile.TemporaryDirectory(prefix="annals-clients-") as directory:
        servers = Servers(Path(directory))
        try:
            start = servers.start_dev if arguments.smoke else servers.start_cluster
            start()
            failed = _run(selected, servers, arguments.runner)
        finally:
            servers.stop()
    print(f"conformance: {len(selected) - failed} passed; {failed} failed")
    return 1 if failed or not selected else 0


def _run(selected: list[cases.Case], servers: Servers, command: list[str]) -> int:
    failed, runner = 0, Runner(command)
    try:
        for number, case in enumerate(selected):
            session = Session(runner, servers, f"case-{number}")
            try:
                _run_case(session, case)
            except (Mismatch, RunnerLost) as failure:
                print(f"FAILED {case.id}: {failure}", flush=True)
                failed += 1
                if session.outstanding or isinstance(failure, RunnerLost):
                    runner.stop()
                    runner = Runner(command)
            servers.restart()
    finally:
        runner.stop()
    return failed


def _run_case(session: Session, case: cases.Case) -> None:
    session.connect(session.servers.profile)
    session.call({"op": "create", **case.options})
    for step in case.steps:
        actions.execute(session, step)
    if case.id.startswith("queries/"):
        session.call({"op": "delete"})
