"""Access keys, and what a server knows about the caller."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from inspect import isawaitable

from annalsdb import _decode
from annalsdb._errors import Forbidden, Incorrect
from annalsdb._proto import access_pb2
from annalsdb._values import Edn

type KeySource = str | Callable[[], str | Awaitable[str]]


class AccessKey:
    """A bearer credential, or a function that returns the current one. It has no `repr` that would show the key."""

    def __init__(self, source: KeySource, origin: str) -> None:
        try:
            self._source = source if callable(source) else _checked(source)
        except ValueError as error:
            hint = "use a key from 'annals access key create', a JWT or KEY:SECRET, without the word Bearer"
            raise Incorrect("CONFIG", f"{origin}: {error}", hint) from None

    def current(self) -> str:
        """Returns the key for the next attempt."""
        try:
            return self._source if isinstance(self._source, str) else _checked(self._source())
        except Exception as error:
            raise _callback_failed(error) from error

    async def current_async(self, timeout: float) -> str:
        """As `current`, but the function may be asynchronous."""
        if isinstance(self._source, str):
            return self._source
        try:
            key = self._source()
            return _checked(await asyncio.wait_for(key, timeout) if isawaitable(key) else key)
        except Exception as error:
            raise _callback_failed(error) from error


def _checked(key: object) -> str:
    if not isinstance(key, str):
        raise ValueError(f"the access key must be a string, not {type(key).__name__}")
    if not (trimmed := key.lstrip("\ufeff").strip()):
        raise ValueError("the access key is empty")
    if not re.fullmatch("[!-~]+", trimmed):
        raise ValueError("the access key contains a space or a character that is not printable ASCII")
    if len(trimmed) > 12 << 10:
        raise ValueError("the access key exceeds the maximum size of 12288 bytes")
    return trimmed


def _callback_failed(error: Exception) -> Forbidden:
    return Forbidden("UNAUTHENTICATED", f"the access key callback failed: {str(error) or type(error).__name__}")


@dataclass(frozen=True)
class Grant:
    """A role for some databases."""

    name: str
    """Empty for the role of a certificate or a key pair."""
    role: str
    """`reader`, `writer` or `admin`."""
    databases: tuple[str, ...]
    """Names, or prefixes that end with `*`. Empty for all databases."""
    has_policy: bool
    """Whether a row-level policy restricts the grant."""


@dataclass(frozen=True)
class Identity:
    """The caller, as a server sees it."""

    principal: str
    """Such as `key:NAME`, `cert:NAME` or `jwt:SUBJECT`."""
    credential: str
    """A description of the credential, without its secret."""
    expires: datetime | None
    claims: dict[str, Edn]
    grants: tuple[Grant, ...]


def identity(message: access_pb2.WhoAmIResponse) -> Identity:
    """Decodes the response to WhoAmI."""
    roles = dict(enumerate(("reader", "writer", "admin"), 1))
    grants = tuple(
        Grant(grant.name, roles.get(grant.role, "unknown"), tuple(grant.databases), grant.HasField("policy"))
        for grant in message.grants
    )
    expires = _decode.instant(message.expires_ms) if message.expires_ms else None
    claims = {claim.name: Edn(claim.edn) for claim in message.claims}
    return Identity(message.principal, message.credential, expires, claims, grants)
