"""What the driver does for a step with `:do`. Each function receives the other keys of the step as arguments."""

import json
import shutil
import time

import edn
from edn import Form
from launcher import IS_LINUX, peak_memory_bytes, reserve_address, tls

from . import balancer, faulty, keys, pem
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
    session: Session, role: Form = None, to: Form = None, detail: Form = None, timeout_ms: Form = TIMEOUT_MS
) -> None:
    """Connects with a certificate of another `:role`, or `:to` something other than the peer servers.

    That is `:nobody`, `:relay`, `:tcp-balancer`, `:http-balancer`, `:faulty-server`, or `:overloaded-server`, which
    first asks for a delay in the error `:detail` of that name.
    """
    servers = session.servers
    endpoints = [_address_of(session, plain(to), detail)] if to else servers.endpoints()
    renew(session, role or "admin")
    profile = servers.directory / "case.toml"
    profile.write_text(f"endpoints = {json.dumps(endpoints)}\n{tls('case')}")
    session.connect(profile, plain(timeout_ms))


def _address_of(session: Session, name: str, detail: str | None) -> str:
    servers = session.servers
    if name == "relay":
        session.relay = Relay(servers.endpoints())
        return session.relay.address
    if name == "nobody":
        return reserve_address()
    if name.endswith("-balancer"):
        return balancer.start(servers, name.removesuffix("-balancer"))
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
    session.servers.annals("cert", "client", "renewed", "--role", plain(role))
    for suffix in ("pem", "key"):
        shutil.move(pki / f"client-renewed.{suffix}", pki / f"case.{suffix}")


def kill(session: Session, process: Form) -> None:
    """Kills `:peer-1`, `:peer-2` or the `:leader`."""
    session.servers.kill(plain(process))


def restart(session: Session) -> None:
    """Starts what was killed."""
    session.servers.restart()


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
    relay, servers = session.relay, session.servers
    assert relay, "connect to the relay first"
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
        *(keys.create_key, keys.revoke_key, keys.use_key, keys.use_profile, keys.use_open_server),
        *(pem.use_pem_text, pem.misplace_keys, pem.bypass_proxy),
    )
}
