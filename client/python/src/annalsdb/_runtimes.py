"""What gRPC needs in order to work with gevent, asyncio and forks."""

import os
import sys
from functools import cache
from importlib import import_module
from typing import Any, Protocol
from weakref import WeakSet

# Under gevent, gRPC occupies a thread of the hub's pool for each waiting call and each connection with streams.
_GEVENT_THREADS = 256


class ForkAware(Protocol):
    """An object with locks or connections, which belong to threads that a forked child does not have."""

    def after_fork(self) -> None:
        """Runs in the child, before any other code."""


_fork_aware: WeakSet[ForkAware] = WeakSet()


def watch_forks(owner: ForkAware) -> None:
    """Calls `after_fork` in each forked child, for as long as `owner` exists."""
    _fork_aware.add(owner)


def _after_fork() -> None:
    for owner in list(_fork_aware):
        owner.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def support_gevent() -> None:
    """Makes blocking calls yield to other greenlets, if gevent has patched the standard library."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey and monkey.is_module_patched("socket"):
        _init_gevent()


@cache
def _init_gevent() -> None:
    import_module("grpc.experimental.gevent").init_gevent()
    threads = import_module("gevent").get_hub().threadpool
    threads.maxsize = max(threads.maxsize, _GEVENT_THREADS)


def run_now(coroutine: Any) -> Any:
    """Returns the result of a coroutine that does not suspend."""
    try:
        coroutine.send(None)
    except StopIteration as returned:
        return returned.value
