"""The actions for certificates and keys that are given as text, and for keys in the wrong place."""

import json
from collections.abc import Callable

from launcher import reserve_address

from .session import TIMEOUT_MS, Mismatch, Session

FORMS: dict[str, Callable[[str], str]] = {
    "plain": lambda text: text,
    "crlf": lambda text: text.replace("\n", "\r\n"),
    "preamble": lambda text: "\n Bag Attributes\n    localKeyID: 01\n  " + text.replace("\n", "\n  "),
    "escaped": json.dumps,
    "escaped-twice": lambda text: text.replace("\n", r"\\r\\n").replace("/", r"\/"),
    "spaces": lambda text: "'" + text.replace("\n", " ") + "'",
    "joined": lambda text: text.replace("\n", ""),
}
ACCESS_KEY = "annals_0123456789abcdef_" + "5ec2e7" * 10 + "5ec2"


def use_pem_text(session: Session, forms: list[str], environment: bool = False) -> None:
    """Connects with `ca`, `cert` and `key` as text in each of the `:forms`, in a profile or the `:environment`."""
    for form in forms:
        settings = {name: FORMS[form](text) for name, text in _texts(session).items()}
        if "error" in (response := _connect(session, settings, environment)):
            raise Mismatch(f"{form}: {response}")
        session.call({"op": "list", "expect": session.database})


def misplace_keys(session: Session) -> None:
    """Expects errors that do not quote the key, for damaged keys and for keys in the wrong setting."""
    texts = _texts(session)
    key, lines = texts["key"], texts["key"].splitlines()
    unarmored, secret = "".join(lines[1:-1]), lines[2][:16]
    damaged = [
        "\n".join(lines[:3]),
        "\n".join(lines[1:]),
        key.replace(lines[1], "!"),
        unarmored,
        ACCESS_KEY,
        "me:5ec2e7",
    ]
    attempts = [{name: value} for name in ("ca", "cert", "key", "endpoints") for value in damaged]
    attempts += [{name: key} for name in ("ca", "cert", "endpoints", "access_key")]
    responses = [_connect(session, texts | attempt) for attempt in attempts]
    responses += [_connect(session, texts, more=f"x = {value}") for value in (key, unarmored, f'"{key}"')]
    responses += [_connect(session, {"ca": texts["ca"], "key": key})]
    responses += [_connect(session, texts | {name: unarmored}, True) for name in ("key", "access_key_file")]
    session.runner.send({"op": "connect", "profile": key, "timeout_ms": TIMEOUT_MS})
    for number, response in enumerate([*responses, session.runner.receive()]):
        if "error" not in response or any(part in str(response) for part in (secret, "5ec2e7")):
            raise Mismatch(f"attempt {number}: got {response}")


def bypass_proxy(session: Session) -> None:
    """Expects a call to succeed although the environment names a proxy that refuses connections."""
    proxy = f"http://{reserve_address()}"
    session.runner.restart({"https_proxy": proxy, "HTTPS_PROXY": proxy, "no_proxy": "", "NO_PROXY": ""})
    session.connect(session.servers.profile)
    session.call({"op": "list"})


def _texts(session: Session) -> dict[str, str]:
    saved = session.servers.saved_profile()
    return {name: (session.servers.directory / saved[name]).read_text() for name in ("ca", "cert", "key")}


def _connect(
    session: Session, settings: dict[str, str], environment: bool = False, more: str = ""
) -> dict[str, object]:
    """Returns the response to a connect request."""
    endpoints = [settings["endpoints"]] if "endpoints" in settings else session.servers.endpoints()
    request = {"op": "connect", "timeout_ms": TIMEOUT_MS}
    if environment:
        settings = settings | {"endpoints": ",".join(endpoints)}
        session.runner.restart({f"ANNALS_{name.upper()}": value for name, value in settings.items()})
    else:
        lines = [f"{name} = {json.dumps(value)}" for name, value in {**settings, "endpoints": endpoints}.items()]
        profile = session.servers.directory / "text.toml"
        profile.write_text("\n".join([*lines, more]))
        request["profile"] = str(profile)
    session.runner.send(request)
    return session.runner.receive()
