"""Selects cases, runs them, and reports."""

import argparse
import json
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from launcher import Servers, tls

from . import actions, balancing, cases
from .runner import Runner, RunnerLost
from .session import Mismatch, Session


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser("run", description="Runs the client conformance suite against a runner.")
    parser.add_argument("--smoke", action="store_true", help="run only the cases that need no cluster")
    parser.add_argument("--in-process", choices=("peer", "standalone"), help="run the engine in the runner (Rust only)")
    parser.add_argument("--only", action="append", metavar="PREFIX", help="run the cases whose id starts with this")
    parser.add_argument("--skip", action="append", default=[], metavar="ID", help="omit this case")
    parser.add_argument("--verbose", action="store_true", help="print the duration of every case")
    parser.add_argument("runner", nargs="+", help="the command that starts the runner")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    selected = [*cases.types(), *cases.scripted("calls"), *cases.scripted("live"), *cases.live_types()]
    selected += [*cases.scripted("references"), *cases.scripted("transactions"), *cases.scripted("typed")]
    if not arguments.in_process:
        selected += _network_cases(arguments.smoke)
    if not arguments.smoke:
        selected += [*cases.scripted("positions"), *cases.queries()]

    def is_selected(case: str) -> bool:
        return case not in arguments.skip and case.startswith(tuple(arguments.only or [""]))

    selected = [case for case in selected if is_selected(case.id)]
    balanced = [] if arguments.smoke or arguments.in_process else balancing.selected(is_selected)
    failed, total = 0, len(selected) + len(balanced)
    with tempfile.TemporaryDirectory(prefix="annals-clients-") as directory:
        if selected:
            with Servers(Path(directory)) as servers:
                target = _start(servers, arguments.smoke, arguments.in_process)
                failed += _run(selected, servers, target, arguments.runner, arguments.verbose)
        if balanced:
            failed += balancing.run(balanced, Path(directory, "fleet"), arguments.runner, arguments.verbose)
    print(f"conformance: {total - failed} passed; {failed} failed")
    return 1 if failed or not total else 0


def _network_cases(smoke: bool) -> list[cases.Case]:
    """Returns the cases about credentials and failing peer servers, which only a thin client has."""
    names = ["credentials", "connections"]
    if not smoke:
        names += ["access", "faults", "live-faults", "silence", "waiting"]
        if shutil.which("haproxy"):
            names.append("balancers")
        else:
            print("SKIPPED clients behind a load balancer: install haproxy")
    mixed = [*cases.scripted("outcomes"), *cases.scripted("recovery")]
    mixed = [case for case in mixed if not smoke or "/quick" in case.id]
    return [*(case for name in names for case in cases.scripted(name)), *mixed]


def _start(servers: Servers, smoke: bool, in_process: str | None) -> str | None:
    """Returns what the runner connects to instead of the profile, if it runs the engine itself."""
    if in_process == "standalone":
        return str(servers.directory / "store")
    if smoke:
        servers.start_dev("--memory")
    else:
        servers.start_cluster(nodes=3, peers=2)
    if not in_process:
        return None
    servers.annals("cert", "node", "embedded")
    profile, transactors = servers.directory / "embedded.toml", json.dumps(servers.saved_profile()["transactors"])
    profile.write_text(f"endpoints = []\ntransactors = {transactors}\n{tls('node-embedded')}")
    return f"peer:{profile}"


def _run(selected: list[cases.Case], servers: Servers, target: str | None, command: list[str], verbose: bool) -> int:
    failed, runner = 0, Runner(command)
    session: Session | None = None
    try:
        for number, (case, following) in enumerate(zip(selected, [*selected[1:], None], strict=True)):
            started, is_new = time.monotonic(), session is None
            session = session or Session(runner, servers, target, f"case-{number}")
            try:
                if is_new:
                    _set_up(session, case)
                for step in case.steps:
                    actions.execute(session, step)
                if not (following and following.shares_with(case)):
                    _tear_down(session, case)
                    session = None
            except (AssertionError, Mismatch, RunnerLost) as failure:
                print(f"FAILED {case.id}: {failure}", flush=True)
                runner.restart({})
                failed, session = failed + 1, None
            if runner.variables:
                runner.restart({})
            actions.resume_all(servers)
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


sys.exit(main())
