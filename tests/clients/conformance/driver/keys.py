"""The actions for access keys."""

import json

from edn import Form
from launcher import Servers, tls, wait_for

from . import faulty
from .session import TIMEOUT_MS, Session, Step

REVOCATION_TIMEOUT_S = 30


def create_key(session: Session, name: str, flags: Form = (), like: str | None = None) -> None:
    """Creates the key `:name` for the database of the case, or `:like` another, and writes it to key.txt."""
    scope = ["--like", like] if like else ["--database", session.database]
    session.keys[name] = printed = session.servers.annals("access", "key", "create", name, *scope, *flags)
    draft = session.servers.directory / "key.new"
    draft.write_text(printed)
    draft.replace(draft.with_suffix(".txt"))
    _await_peers(session, printed, accepted=True)


def revoke_key(session: Session, name: str) -> None:
    """Revokes a key, and waits until every peer server rejects it."""
    session.servers.annals("access", "key", "revoke", name)
    _await_peers(session, session.keys[name], accepted=False)


def _await_peers(session: Session, key: str, accepted: bool) -> None:
    endpoints = session.servers.endpoints()

    def agrees(endpoint: str) -> bool:
        done = session.servers.run("access", "whoami", ANNALS_ENDPOINTS=endpoint, ANNALS_ACCESS_KEY=key)
        return (done.returncode == 0) == accepted

    wait_for(
        f"the key is {'accepted' if accepted else 'rejected'}",
        lambda: all(map(agrees, endpoints)),
        REVOCATION_TIMEOUT_S,
    )


def use_key(session: Session, certificate: bool = False, first: Form = None, error: Form = None, **given: Form) -> None:
    """Connects with keys in the `:profile`, the `:environment` or the `:option`, or in a `:file` or `:callback`.

    The first three are the name of a key, or else literal text. The others name a file. With `:certificate`, the
    profile also has that of an admin. With `:first`, the endpoints include a server that fails with that code. `:error`
    is the expected error of the connect request.
    """
    servers, callback, file = session.servers, given.pop("callback", None), given.pop("file", None)
    keys: dict[str, str] = {place: session.keys.get(name) or name for place, name in given.items()}
    endpoints = servers.endpoints()
    if first:
        failing = faulty.start(servers.tls_for_mock(), first)
        endpoints = [failing, *endpoints] if first == "ACCESS_STALE" else [failing, failing]
    text = f"endpoints = {json.dumps(endpoints)}\n"
    if certificate and not (servers.directory / "pki/client-unused.pem").exists():
        servers.annals("cert", "client", "unused", "--role", "admin")
    text += tls("client-unused") if certificate else 'ca = "pki/ca.pem"\n'
    if "profile" in keys:
        text += f"access_key = {json.dumps(keys['profile'])}\n"
    profile = servers.directory / "keyed.toml"
    profile.write_text(text)
    step: Step = {"op": "connect", "timeout_ms": {"long": str(TIMEOUT_MS)}, **({"error": error} if error else {})}
    variables = {"ANNALS_ACCESS_KEY": keys["environment"]} if "environment" in keys else {}
    if file:
        variables |= {"ANNALS_ACCESS_KEY_FILE": str(servers.directory / file), "ANNALS_PROFILE": str(profile)}
    else:
        step["profile"] = str(profile)
    if variables != session.runner.variables:
        session.runner.restart(variables)
    if "option" in keys:
        step["access_key"] = keys["option"]
    if callback:
        step["access_key_file"] = str(servers.directory / callback)
    session.call(step)


def use_profile(session: Session, text: str, error: Form) -> None:
    """Expects the `:error` from connecting with a profile of this `:text`."""
    profile = session.servers.directory / "invalid.toml"
    profile.write_text(text)
    session.call({"op": "connect", "profile": str(profile), "timeout_ms": {"long": "1000"}, "error": error})


def use_open_server(session: Session) -> None:
    """Connects without a credential to a new server that requires none."""
    session.servers.start_dev("--memory", "--no-auth", "--data", "open", name="open")
    server = Servers(session.servers.directory / "open")
    saved, profile = server.saved_profile(), server.directory / "anonymous.toml"
    profile.write_text("".join(f"{name} = {json.dumps(saved[name])}\n" for name in ("endpoints", "ca")))
    session.connect(profile)
