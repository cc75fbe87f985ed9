"""Multiplexed reads of both clients, against a server behind two relays."""

import asyncio
import inspect
import os
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

import annalsdb
from annalsdb import _multiplex, _profile

POINT = "[:find ?n . :in $ ?n :where [_ :p/n ?n]]"
KEYS = list(range(32))
FORK = """
import os, sys, annalsdb
from annalsdb import _multiplex, _pool
_pool.CROWDED_CALLS, _multiplex._BUSY_READS, _multiplex.END_TIMEOUT_S = 1, 1, 30
_multiplex.Multiplexer.check = lambda *_: None
with annalsdb.connect(sys.argv[1]) as client:
    db = client.database(sys.argv[2])
    while not (streams := [each for each in _multiplex._blocking_streams.copy() if each.confirmed]):
        db.entity("db/doc")
    if not (child := os.fork()):
        os._exit(0 if streams[0].ended else 1)
    assert os.waitpid(child, 0)[1] == 0 and db.entity("db/doc")
"""


class Relay:
    """Forwards connections to an endpoint. Those in `muted` lose their data."""

    def __init__(self, endpoint):
        self.sockets, self.muted = [], set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, args=endpoint.rsplit(":", 1), daemon=True).start()

    def mute(self):
        """Silences the current connections."""
        self.muted.update(self.sockets)

    def close(self):
        """Breaks the connections, and refuses new ones."""
        for each in (self._listener, *self.sockets):
            with suppress(OSError), each:
                each.shutdown(socket.SHUT_RDWR)

    def _accept(self, host, port):
        with suppress(OSError):
            while True:
                pair = self._listener.accept()[0], socket.create_connection((host, int(port)))
                self.sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._forward, args=ends, daemon=True).start()

    def _forward(self, source, target):
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                if source not in self.muted:
                    target.sendall(data)


class Reader:
    """Reads concurrently with either client, and counts the reads that streams have taken."""

    def __init__(self, connect, server, name, monkeypatch):
        def add(stream, *args):
            number = original(stream, *args)
            self.shared += [stream] if number else []
            return number

        self.relays = [Relay(_profile.read(server.profile)["endpoints"][0]) for _ in range(2)]
        self.connect = connect
        self.client = connect(server.profile, endpoints=[relay.endpoint for relay in self.relays])
        self.db, self.shared, original = self.client.database(name), [], _multiplex.SharedStream._add
        self._threads = ThreadPoolExecutor(len(KEYS))
        monkeypatch.setattr(_multiplex.SharedStream, "_add", add)

    async def call(self, function, *args, **options):
        """Runs a method of either client."""
        if inspect.iscoroutinefunction(function):
            return await function(*args, **options)
        return await asyncio.wrap_future(self._threads.submit(function, *args, **options))

    def pull(self, n, attribute="p/n", **options):
        """Pulls an entity, always with the same pattern."""
        return self.call(self.db.pull, "[:p/n :p/s]", (attribute, n), **options)

    async def read_all(self):
        """Checks a query and a pull for each key."""
        assert await asyncio.gather(*(self.call(self.db.query(POINT, n).one) for n in KEYS)) == KEYS
        assert await asyncio.gather(*map(self.pull, KEYS)) == [{"p/n": n} for n in KEYS]

    def run(self, check):
        """Runs a check once both connections multiplex."""

        async def main():
            try:
                while len({stream for stream in self.shared if not stream.retired}) < 2:
                    await self.read_all()
                self.shared.clear()
                await check()
            finally:
                await self.call(self.client.close)

        asyncio.run(asyncio.wait_for(main(), 120))


@pytest.fixture(params=[annalsdb.connect, annalsdb.connect_async])
def reader(request, annals_server, annals_db, monkeypatch):
    annals_db.transact([annalsdb.attribute("p/n", "long", unique="identity"), annalsdb.attribute("p/s", "string")])
    annals_db.transact([*({"p/n": n} for n in KEYS), {"p/n": -1, "p/s": "x" * 200_000}])
    # Streams then open and stay open however slow the host is.
    monkeypatch.setattr(_multiplex, "_BUSY_READS", 1)
    monkeypatch.setattr(_multiplex.Multiplexer, "check", lambda *_: None)
    reader = Reader(request.param, annals_server, annals_db.name, monkeypatch)
    yield reader
    for relay in reader.relays:
        relay.close()


def test_an_error_is_reported_and_a_large_response_is_fetched_separately(reader, annals_db):
    async def check():
        with pytest.raises(annalsdb.AnnalsError) as shared:
            await reader.pull(1, "p/unknown")
        with pytest.raises(type(shared.value)) as separate:
            annals_db.pull("[:p/n :p/s]", ("p/unknown", 1))
        assert (shared.value.code, shared.value.message) == (separate.value.code, separate.value.message)
        for _ in range(2):  # The pattern is not short the second time.
            assert len((await reader.pull(-1))["p/s"]) == 200_000
        assert len(reader.shared) == 2

    reader.run(check)


@pytest.mark.parametrize("fault", [Relay.close, Relay.mute])
def test_reads_leave_a_broken_or_silent_connection(reader, fault):
    async def check():
        fault(reader.relays[0])
        await reader.read_all()

    reader.run(check)


def test_a_read_times_out_and_its_retired_stream_ends(reader):
    async def check():
        for relay in reader.relays:
            relay.mute()
        with pytest.raises(annalsdb.Interrupted, match="DEADLINE_EXCEEDED"):
            await reader.pull(1, timeout=0.3)
        (stream,) = reader.shared
        stream.retire()
        assert not stream._take()[1]

    reader.run(check)


def test_a_retired_stream_is_ended_by_the_server(reader):
    async def check():
        await reader.pull(1)
        reader.shared[0].retire()
        while not reader.shared[0].ended:
            await reader.read_all()

    reader.run(check)


def test_closing_the_client_ends_a_read(reader):
    async def check():
        for relay in reader.relays:
            relay.mute()
        read = asyncio.ensure_future(reader.pull(1))
        while not reader.shared:
            await asyncio.sleep(0.01)
        await reader.call(reader.client.close)
        with pytest.raises((ValueError, asyncio.CancelledError)):
            await read

    reader.run(check)


@pytest.mark.parametrize("reader", [annalsdb.connect_async], indirect=True)
def test_closing_the_client_leaves_no_task_of_a_stream(reader, monkeypatch):
    async def check():
        await reader.pull(1)
        await reader.client.close()
        assert all(task.done() for task in reader.shared[0].tasks)

    monkeypatch.setattr("annalsdb._async.END_TIMEOUT_S", 30)
    reader.run(check)


def test_streams_end_before_a_fork(annals_server, annals_db):
    subprocess.run([sys.executable, "-c", FORK, annals_server.profile, annals_db.name], check=True, timeout=60)


def test_a_revoked_key_ends_multiplexed_reads(reader, annals_server, annals_db, monkeypatch):
    def manage(*args):
        command = [os.environ.get("ANNALS", "annals"), "access", "key", *args]
        return subprocess.check_output(command, env={**os.environ, "ANNALS_PROFILE": annals_server.profile}, text=True)

    async def check():
        manage("revoke", name)
        with pytest.raises(annalsdb.Forbidden, match="UNAUTHENTICATED"):
            while True:
                await keyed.pull(1)

    name = annals_db.name
    key = manage("create", name, "--role", "reader", "--database", name).strip()
    keyed = Reader(partial(reader.connect, access_key=key), annals_server, name, monkeypatch)
    keyed.run(check)


def test_a_stream_takes_only_its_own_credential_and_is_retired_when_idle(monkeypatch):
    class Stream:
        def __init__(self, _, authorization):
            self.authorization, self.confirmed, self.retired, self.ended = authorization, True, False, False
            self.opened_at = 0

        def retire(self):
            self.retired = True

    def stream_for(**headers):
        return multiplexer.stream_for(_multiplex.Request("/m", b"", headers, 1), is_crowded=True)

    monkeypatch.setattr(_multiplex, "BlockingStream", Stream)
    multiplexer = _multiplex.Multiplexer(None, is_async=False)
    stream = [stream_for(authorization="a") for _ in range(_multiplex._BUSY_READS)][-1]
    assert stream_for(authorization="a", traceparent="t") is stream
    assert [stream_for(), stream_for(authorization="b"), stream_for(authorization="a", baggage="x")] == [None] * 3
    multiplexer.check(0)
    assert not stream.retired
    multiplexer.check(0)
    assert stream.retired and multiplexer.stream is None


def test_multiplexing_can_be_disabled(annals_server, annals_db, monkeypatch):
    monkeypatch.setattr("annalsdb._pool.CROWDED_CALLS", 1)
    monkeypatch.delattr(_multiplex.Multiplexer, "stream_for")
    with annalsdb.connect(annals_server.profile, multiplex=False) as client:
        assert all(client.database(annals_db.name).entity("db/doc") for _ in range(3))
