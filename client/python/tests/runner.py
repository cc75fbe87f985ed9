"""The runner for tests/clients/conformance. With --async it drives the asyncio client."""

import asyncio
import json
import sys
import threading
import warnings
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from uuid import UUID

from runner_load import Load, Watch, result
from runner_models import fill

import annalsdb
from annalsdb import BigInt, Char, Edn, Entries, Keyword, Symbol, Tagged, Uri
from annalsdb._runtimes import run_now

EPOCH, MILLISECOND = datetime(1970, 1, 1, tzinfo=UTC), timedelta(milliseconds=1)
READERS = {
    "long": int,
    "bigint": BigInt,
    "double": float,
    "float": float,
    "bigdec": Decimal,
    "instant": lambda millis: EPOCH + MILLISECOND * int(millis),
    "uuid": UUID,
    "uri": Uri,
    "bytes": bytes.fromhex,
    "keyword": Keyword,
    "symbol": Symbol,
    "edn": Edn,
    "map": dict,
}
WRITERS = {
    int: lambda x: {"long": str(x)},
    BigInt: lambda x: {"bigint": str(Decimal(x))},
    float: lambda x: {"double": json.dumps(x)},
    Decimal: lambda x: {"bigdec": str(x)},
    datetime: lambda x: {"instant": str((x - EPOCH) // MILLISECOND)},
    UUID: lambda x: {"uuid": str(x)},
    Uri: lambda x: {"uri": x},
    bytes: lambda x: {"bytes": x.hex()},
    Keyword: lambda x: {"keyword": x},
    Symbol: lambda x: {"symbol": x},
    Char: lambda x: {"char": x},
    Edn: lambda x: {"edn": x.text},
    Tagged: lambda x: {"tagged": [x.tag, encoded(x.value)]},
    dict: lambda x: {"map": encoded(list(x.items()))},
    Entries: lambda x: {"map": encoded(list(x))},
}


def decoded(entries):
    ((kind, body), *others) = entries.items()
    return entries if others else READERS[kind](body)


def encoded(value):
    if type(value) in WRITERS:
        return WRITERS[type(value)](value)
    return [encoded(item) for item in value] if isinstance(value, list | tuple) else value


async def each(rows):
    if isinstance(rows, annalsdb.AsyncRows):
        async for row in rows:
            yield row
    else:
        for row in rows:
            yield row


def summary(report):
    tempids = {name: str(entity) for name, entity in report.tempids.items()}
    return {"t": report.t, "tx": str(report.tx), **encoded(report.instant), "tempids": tempids}


def access_key(request):
    file = request.get("access_key_file")
    return Path(file).read_text if file else request.get("access_key")


async def lockstep(db, transactions):
    ts, is_async = [], isinstance(db, annalsdb.AsyncDatabase)
    reported = (asyncio if is_async else threading).Semaphore(0)

    def blocking():
        for data in transactions:
            yield data
            reported.acquire()

    async def waiting():
        for data in transactions:
            yield data
            await reported.acquire()

    def on_report(report):
        ts.append(report.t)
        reported.release()

    await result(db.pipeline(waiting() if is_async else blocking(), on_report=on_report))
    return ts


def snapshot(found):
    if isinstance(found, annalsdb.Transaction):
        return {"t": found.t, "position": found.position, "datoms": encoded(found.datoms)}
    if found.error:
        return {"t": found.t, "error": found.error.code}
    if isinstance(found, annalsdb.ScopeSnapshot):
        fields = {name: getattr(found, name) for name in ("added", "removed", "entered", "left")}
        fields["rows"] = [fact for facts in found.entities.values() for fact in facts]
    else:
        fields = {name: getattr(found, name) for name in ("added", "removed", "rows")}
        fields = {name: [row if isinstance(row, tuple) else [row] for row in rows] for name, rows in fields.items()}
    return {"t": found.t, **{name: encoded(value) for name, value in fields.items()}}


async def submit(session, transactions):
    with ThreadPoolExecutor(300) as threads:
        if isinstance(session, annalsdb.LiveSession):
            started = [asyncio.wrap_future(threads.submit(session.transact, data)) for data in transactions]
        else:
            started = map(session.transact, transactions)
        outcomes = await asyncio.gather(*started, return_exceptions=True)
    return [outcome.code if isinstance(outcome, Exception) else outcome.t for outcome in outcomes]


def start(db, request):
    def call():
        if "query" in request:
            return db.query(request["query"], *request["args"]).all()
        return db.transact(request["data"])

    if isinstance(db, annalsdb.AsyncDatabase):
        return [asyncio.create_task(call()) for _ in range(request["count"])]
    threads = ThreadPoolExecutor(request["count"])
    return [asyncio.wrap_future(threads.submit(call)) for _ in range(request["count"])]


class Abort(Exception):
    """Rolls a transaction back."""


class Runner:
    """Executes requests against the current client."""

    client = session = load = watch = None

    async def execute(self, request):
        """Returns the result of a request."""
        match request["op"]:
            case "connect":
                await self.close()
                connect = annalsdb.connect_async if "--async" in sys.argv else annalsdb.connect
                options = {"timeout": request["timeout_ms"] / 1000, "access_key": access_key(request)}
                options["route_by_database"] = request.get("route_by_database", False)
                if "read_level" in request:
                    options["read_level"] = request["read_level"]
                self.connect = partial(connect, request.get("profile"), **options)
                self.client, self.streams, self.results = self.connect(), {}, []
            case "load" | "load_counts" | "watch" | "watch_counts":
                return await self._background(request)
            case "start":
                self.started = start(self.client.database(request["db"]), request)
            case "finish":
                outcomes = await asyncio.gather(*self.started, return_exceptions=True)
                return Counter(outcome.code if isinstance(outcome, Exception) else "ok" for outcome in outcomes)
            case "live" | "subscribe" | "unsubscribe" | "submit" | "follow" | "next":
                return await self._live(request)
            case "read_token":
                token = self.client.database(request["db"]).read_token
                return int(token.split(".")[1]) if token else None
            case "run_transaction":
                return await self._run_transaction(request)
            case "whoami":
                identity = await result(self.client.whoami())
                grants = [[grant.role, grant.databases, grant.has_policy] for grant in identity.grants]
                claims = {name: value.text for name, value in identity.claims.items()}
                expires = identity.expires is not None
                return {"principal": identity.principal, "expires": expires, "claims": claims, "grants": grants}
            case "create":
                options = {name: request[name] for name in ("schema_on_read", "keep_history")}
                await result(self.client.create_database(request["db"], exist_ok=request["if_not_exists"], **options))
            case "delete":
                await result(self.client.delete_database(request["db"]))
            case "list":
                return await result(self.client.list_databases())
            case "take":
                wanted = self.count + request["count"]
                while self.count < wanted and (row := await anext(self.rows, None)):
                    self.count, self.sum = self.count + 1, self.sum + row[0]
                return {"count": self.count, "sum": str(self.sum)}
            case _:
                return await self._on_view(await self._view(request), request)

    async def close(self):
        """Closes the clients."""
        for running in filter(None, (self.load, self.watch, self.client)):
            await result(running.close())

    async def _background(self, request: dict) -> object:
        match request["op"]:
            case "load":
                await result(self.load and self.load.close())
                clients = [self.connect() for _ in range(request["clients"])]
                self.load = Load(clients, request["dbs"], request["query"], request["tasks"])
            case "load_counts":
                if request.get("stop"):
                    await self.load.close()
                return self.load.counts()
            case "watch":
                await result(self.watch and self.watch.close())
                self.watch = Watch([self.connect() for _ in range(request["clients"])])
                await self.watch.start(request["db"], request["query"])
            case "watch_counts":
                return self.watch.counts

    async def _run_transaction(self, request):
        runs, is_async = 0, isinstance(self.client, annalsdb.AsyncClient)

        async def function(tx):
            nonlocal runs
            runs += 1
            for step in request["steps"]:
                match step.get("via"), step["op"]:
                    case None, "query":
                        await result(tx.query(step["query"], *step["args"]).all())
                    case None, "transact":
                        tx.transact(step["data"])
                    case "outer", _:
                        await self.execute(step)
                    case "rival", _ if runs == 1 and is_async:
                        await Context().run(asyncio.create_task, self.execute(step))
                    case "rival", _ if runs == 1:
                        Context().run(run_now, self.execute(step))
            if request.get("abort"):
                raise Abort

        with suppress(Abort):
            db = self.client.database(request["db"])
            await result(db.run_transaction(function if is_async else lambda tx: run_now(function(tx))))
        return {"runs": runs}

    async def _live(self, request):
        name, query, pattern = (request.get(field) for field in ("name", "query", "pattern"))
        match request["op"], request.get("kind"):
            case "live", _:
                await result(self.session and self.session.close())
                self.session = self.client.database(request["db"]).live(request["min_interval_ms"] / 1000)
            case "subscribe", "query":
                self.streams[name] = self.session.subscribe(query, *request["args"])
            case "subscribe", "pull":
                self.streams[name] = self.session.subscribe_pull(pattern, request["entities"])
            case "subscribe", "scope":
                self.streams[name] = self.session.subscribe_scope(query, *request["args"], pattern=pattern)
            case "unsubscribe", _:
                await result(self.streams.pop(name).close())
            case "submit", _:
                return await submit(self.session, request["transactions"])
            case "follow", _:
                self.streams[name] = self.client.database(request["db"]).follow(
                    request.get("position") or request["after_t"]
                )
            case "next", _:
                stream = self.streams[name]
                read = next(
                    getattr(stream, name) for name in ("next", "__next__", "__anext__") if hasattr(stream, name)
                )
                return snapshot(await result(read()))

    async def _view(self, request):
        view = self.client.database(request["db"])
        for data in request.get("with", ()):
            view, _ = await result(view.speculate(data))
        for name in ("as_of", "since"):
            view = getattr(view, name)(request[name]) if name in request else view
        return view.history() if request.get("history") else view

    async def _on_view(self, view, request):
        match request["op"]:
            case "transact":
                return summary(await result(view.transact(request["data"])))
            case "pipeline" if request.get("lockstep"):
                return await lockstep(view, request["transactions"])
            case "pipeline":
                return [report.t for report in await result(view.pipeline(request["transactions"]))]
            case "speculate":
                return summary((await result(view.speculate(request["data"])))[1])
            case "explain":
                return await result(view.explain(request["query"], *request["args"]))
            case "open":
                self.rows, self.count, self.sum = each(view.query(request["query"], *request["args"])), 0, 0
                self.results.append(self.rows)
                return None
            case "query":
                timeout = request["timeout_ms"] / 1000 if "timeout_ms" in request else None
                found = view.query(request["query"], *request["args"], timeout=timeout).tuples().all()
            case "pull":
                found = view.pull(request["pattern"], request["entity"])
            case "fill":
                found = await fill(view, request)
            case "entity":
                found = view.entity(request["entity"])
            case "datoms":
                found = view.datoms(request["index"], *request["components"]).all()
            case "index_range":
                found = view.index_range(request["attribute"], request["start"], request["end"]).all()
            case "log":
                found = view.log(request["start"], request["end"]).all()
        return encoded(await result(found))


async def main():
    runner = Runner()
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            response = {"ok": await runner.execute(json.loads(line, object_hook=decoded))}
        except annalsdb.AnnalsError as error:
            shown = {"kind": error.kind, "code": error.code, "hint": error.hint, "text": str(error)}
            response = {"error": {**shown, "where": error.where(), "request_id": error.request_id}}
        print(json.dumps(response), flush=True)
    await runner.close()


warnings.filterwarnings("ignore", "a commit inside")
asyncio.run(main())
