"""What gRPC needs in order to work with gevent and asyncio."""

import sys
from functools import cache
from importlib import import_module
from typing import Any

# Under gevent, gRPC occupies a thread of the hub's pool for each waiting call and each connection with streams.
_GEVENT_THREADS = 256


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
