"""What the driver does for a step with `:do`. Each function receives the other keys of the step as arguments."""

import json
import os
import shutil
import signal
import time

import edn
from edn import Form
from launcher import IS_LINUX, Servers, peak_memory_bytes, reserve_address, tls

from . import balancer, faulty, keys, outcomes, pem, recovery, silent
from .proxy import Proxy
from .relay import Relay
from .session import TIMEOUT_MS, Mismatch, Session, Step, plain

WAIT_TIMEOUT_S = 120


def execute(session: Session, step: Step) -> None:
    """Executes a request or an action."""
    if "do" not in step:
        return session.call(step)
    arguments = dict(step)
    ACTIONS[plain(arguments.pop("do"))](session, **arguments)


def step_of(form: Form) -> Step:
    """Returns the fields of a step, named as in JSON."""
    return {name.replace("-", "_"): value for name, value in edn.fields(form).items()}


def connect(
    session: Session,
    role: Form = None,
    to: Form = None,
    detail: Form = None,
    timeout_ms: Form = TIMEOUT_MS,
    and_peers: Form = False,
    read_level: Form = None,
) -> None:
    """Connects with a certificate of another `:role`, or `:to` something instead of the peer servers, or `:and-peers`.

    That is `:nobody`, `:one-peer`, `:relay`, `:proxy`, `:tcp-balancer`, `:http-balancer`, `:faulty-server`, or one of
    these with a `:detail`: `:overloaded-server` first asks for a delay in the error detail of that name,
    `:holding-server` fails calls once so many are open, and `:silent-server` stops at that stage of a handshake. A
    certificate with the role `:untrusted` is of another CA. `:read-level :session` replaces the default level.
    """
    servers = session.servers
    endpoints = [_address_of(session, plain(to), plain(detail))] if to else []
    if and_peers or not to:
        endpoints += servers.endpoints()
    credential = tls("case")
    if plain(role) == "untrusted":
        credential = credential.replace("pki/case", silent.issue_untrusted(servers, "client"))
        # A library may check its own certificate against the CAs that it trusts.
        cas = [(servers.directory / name / "ca.pem").read_text() for name in ("pki", "other-pki")]
        (servers.directory / "both.pem").write_text("".join(cas))
        credential = credential.replace("pki/ca.pem", "both.pem")
    elif to and plain(to) == "http-balancer":
        credential = balancer.credential(servers)
    else:
        renew(session, role or "admin")
    profile = servers.directory / "case.toml"
    profile.write_text(f"endpoints = {json.dumps(endpoints)}\n{credential}")
    session.connect(profile, plain(timeout_ms), plain(read_level))


def reconnect(session: Session) -> None:
    """Replaces the client by one that has neither read nor written."""
    session.connect(session.servers.profile)


def _address_of(session: Session, name: str, detail: Form) -> str:
    servers = session.servers
    if name == "relay":
        session.relay = Relay(servers.endpoints())
        return session.relay.address
    if name == "proxy":
        session.proxy = Proxy(servers)
        return session.proxy.address
    if name == "nobody":
        return reserve_address()
    if name == "one-peer":
        return servers.endpoints()[0]
    if name == "silent-server":
        return silent.start(servers, detail)
    if name == "holding-server":
        return faulty.start(servers.tls_for_mock(), None, hold=detail)
    if name.endswith("-balancer"):
        return balancer.start(servers, name.removesuffix("-balancer"), servers.endpoints())
    return faulty.start(servers.tls_for_mock(), detail)


def environment(session: Session, variables: Form) -> None:
    """Restarts the runner with these `ANNALS_` `:variables`, and connects without naming a profile."""
    servers = session.servers
    renew(session, "reader")
    values = {
        "PROFILE": servers.profile,
        "ENDPOINTS": ",".join(servers.endpoints()),
        "CA": servers.directory / "pki/ca.pem",
        "CERT": servers.directory / "pki/case.pem",
        "KEY": servers.directory / "pki/case.key",
    }
    session.runner.restart({f"ANNALS_{name}": str(values[name]) for name in variables})
    session.call({"op": "connect", "timeout_ms": {"long": str(TIMEOUT_MS)}})


def renew(session: Session, role: Form) -> None:
    """Replaces the certificate files of the last `:connect` by those of `:role`."""
    pki = session.servers.directory / "pki"
    databases = () if plain(role) == "admin" else ("--database", "*")
    session.servers.annals("cert", "client", "renewed", "--role", plain(role), *databases)
    for suffix in ("pem", "key"):
        shutil.move(pki / f"client-renewed.{suffix}", pki / f"case.{suffix}")


def kill(session: Session, process: Form) -> None:
    """Kills `:peer-1`, `:peer-2` or the `:leader`."""
    session.servers.kill(plain(process))


def restart(session: Session) -> None:
    """Starts what was killed."""
    session.servers.restart()


def pause(session: Session, processes: Form) -> None:
    """Stops these `:processes` until `resume`, or the end of the case."""
    for name in plain(processes):
        os.kill(session.servers.processes[name].pid, signal.SIGSTOP)


def resume(session: Session) -> None:
    """Continues what was paused."""
    resume_all(session.servers)


def resume_all(servers: Servers) -> None:
    """Continues every process that is paused."""
    for process in servers.processes.values():
        os.kill(process.pid, signal.SIGCONT)


def freeze(session: Session) -> None:
    """Makes the open connections of the relay silent."""
    _relay(session).freeze()


def slow_down(session: Session, round_trip_ms: Form, bytes_per_s: Form) -> None:
    """Makes the relay a slow link."""
    _relay(session).slow_down(plain(round_trip_ms) / 1000, plain(bytes_per_s))


def await_requests(session: Session, bytes: Form) -> None:
    """Waits until the client has sent so many `:bytes` through the relay."""
    if not _relay(session).await_requests(plain(bytes), WAIT_TIMEOUT_S):
        raise Mismatch(f"the client sent fewer than {plain(bytes)} bytes")


def _relay(session: Session) -> Relay:
    assert session.relay, "connect to the relay first"
    return session.relay


def await_exit(session: Session) -> None:
    """Expects the runner to close its client and exit, and starts another."""
    session.runner.await_exit()
    session.runner.restart({})


def repeat(session: Session, times: Form, steps: Form, kill: Form = None) -> None:
    """Sends `:steps` so many `:times` with `#var n` counting from 0, and kills a process a quarter of the way in."""
    for n in range(plain(times)):
        session.variables["n"] = {"long": str(n)}
        for form in steps:
            session.send(step_of(form))
    quarter = len(session.outstanding) * 3 // 4
    while session.outstanding:
        session.check_next()
        if kill and len(session.outstanding) == quarter:
            session.servers.kill(plain(kill))


def pipeline(session: Session, times: Form, data: Form, when: Form, then: Form, lockstep: Form = False) -> None:
    """Pipelines `:data` so many `:times` after one earlier transaction.

    Once the query `:when` has a result, it executes the actions in `:then`.
    """
    numbers = [{"long": str(n)} for n in range(plain(times))]
    variable = {"tagged": ["var", {"symbol": "n"}]}
    transactions = [edn.walk(data, lambda form, n=n: n if form == variable else form) for n in numbers]  # type: ignore[misc]
    expected = [{"long": str(n + 2)} for n in range(len(numbers))]
    session.send({"op": "pipeline", "transactions": transactions, "lockstep": lockstep, "expect": expected})
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while session.servers.annals("query", session.database, edn.write(when)).strip() == "#{}":
        if time.monotonic() > deadline:
            break
    for action in then:
        execute(session, step_of(action))
    session.check_next()


def interrupt(session: Session, steps: Form, after_bytes: Form, times: Form = 1, kill: Form = False) -> None:
    """Sends `:steps`, and cuts the connections of the relay so many `:times`, each `:after-bytes` of responses.

    With `:kill`, it first kills the peer server that was responding.
    """
    relay, servers = _relay(session), session.servers
    relay.limit(plain(after_bytes))
    for form in steps:
        session.send(step_of(form))
    for remaining in reversed(range(plain(times))):
        if not (endpoint := relay.await_limit(WAIT_TIMEOUT_S)):
            raise Mismatch(f"the client received fewer than {plain(after_bytes)} bytes")
        if kill:
            servers.kill(next(name for name, address in servers.addresses.items() if address == endpoint))
        relay.cut(plain(after_bytes) if remaining else None)
    while session.outstanding:
        session.check_next()


def fails(session: Session, steps: Form, error: Form) -> None:
    """Executes `:steps` until one fails with the `:error`, which libraries may report at different points."""
    for form in steps:
        session.send(step_of(form))
        if session.check_next(error):
            return
    raise Mismatch(f"no step failed with {edn.write(error)}")


def eventually(session: Session, step: Form) -> None:
    """Repeats `:step` until it passes."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while True:
        try:
            return session.call(step_of(step))
        except Mismatch:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def memory(session: Session, grown_mib_max: Form = None) -> None:
    """Records the runner's peak memory, or checks how much it has grown since."""
    if not IS_LINUX:
        print("SKIPPED the memory limit of a client: it needs Linux")
        return
    before, session.memory_mib = session.memory_mib, peak_memory_bytes(session.runner.process.pid) >> 20
    if grown_mib_max and session.memory_mib - before > plain(grown_mib_max):
        raise Mismatch(f"peak memory grew from {before} MiB to {session.memory_mib} MiB")


ACTIONS = {
    action.__name__.replace("_", "-"): action
    for action in (
        *(connect, environment, renew, kill, restart, repeat, pipeline, interrupt, fails, eventually, memory),
        *(reconnect, pause, resume, freeze, slow_down, await_requests, await_exit),
        *(keys.create_key, keys.revoke_key, keys.use_key, keys.use_profile, keys.use_open_server),
        *(outcomes.lose_responses, outcomes.reject_retries, outcomes.lose_catalog_responses),
        *(pem.use_pem_text, pem.misplace_keys, pem.bypass_proxy),
        *(recovery.use_own_server, recovery.save, recovery.roll_back, recovery.restore),
    )
}
