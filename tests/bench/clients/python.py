"""Measures the Python client next to a bare gRPC call and psycopg 3. Started by `run`, with ROWS and CALLS."""

import asyncio
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import psycopg
from psycopg_pool import AsyncConnectionPool, ConnectionPool

import annalsdb
from annalsdb import _profile
from annalsdb._proto import query_pb2

ROWS, CALLS = map(int, sys.argv[1:])
WARM_UPS, RUNS = 2, 7
CONCURRENCY = 16
KEYS = [n % ROWS for n in range(CALLS)]
SHARES = [KEYS[first::CONCURRENCY] for first in range(CONCURRENCY)]
POSTGRES_URL = os.environ["POSTGRES_URL"]
POOL = {"min_size": CONCURRENCY, "kwargs": {"autocommit": True}}
SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]"
POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"
SELECT = "select s from bench where n = %s"


def compare(count, works):
    """Runs the works in turn, and prints the median of each. A work returns its number of results."""
    runs = {name: [] for name in works}
    for _ in range(WARM_UPS + RUNS):
        for name, work in works.items():
            started, cpu = time.perf_counter(), time.process_time()
            assert work() == count, name
            runs[name].append((time.perf_counter() - started, time.process_time() - cpu))
    for name, own in runs.items():
        seconds, cpu = sorted(own[WARM_UPS:])[RUNS // 2]
        print(f"  {name:28}{count / seconds:10.0f} per second{cpu * 1e6 / count:10.3f} us CPU")


def points(query, keys=KEYS):
    return lambda: sum(query(n) == f"row-{n}" for n in keys)


def compare_threads(db):
    def work(query):
        return lambda: sum(threads.map(lambda keys: points(query, keys)(), SHARES))

    def select(n):
        with pool.connection() as connection:
            return connection.execute(SELECT, [n]).fetchone()[0]

    with ThreadPoolExecutor(CONCURRENCY) as threads, ConnectionPool(POSTGRES_URL, **POOL) as pool:
        queries = {"annals": lambda n: db.query(POINT, n).one()[0], "bare gRPC": bare(), "psycopg": select}
        compare(CALLS, {f"{CONCURRENCY} threads, {name}": work(query) for name, query in queries.items()})


def compare_tasks():
    async def share(query, keys):
        return sum([(await query(n))[0] == f"row-{n}" for n in keys])

    async def shares(query):
        return sum(await asyncio.gather(*(share(query, keys) for keys in SHARES)))

    async def select(n):
        async with pool.connection() as connection:
            return await (await connection.execute(SELECT, [n])).fetchone()

    client, pool = annalsdb.connect_async(), AsyncConnectionPool(POSTGRES_URL, open=False, **POOL)
    db = client.database("bench")
    with asyncio.Runner() as loop:
        loop.run(pool.open())
        works = {
            f"{CONCURRENCY} tasks, annals": lambda: loop.run(shares(lambda n: db.query(POINT, n).one())),
            f"{CONCURRENCY} tasks, psycopg": lambda: loop.run(shares(select)),
        }
        compare(CALLS, works)
        loop.run(pool.close())
        loop.run(client.close())


def bare():
    """Returns the point query on a plain channel."""
    profile = _profile.find(None, None, endpoints=None, ca=None, cert=None, key=None)
    channel = grpc.secure_channel(profile.endpoints[0], grpc.ssl_channel_credentials(*profile.read_files()))
    codec = query_pb2.ReadChunkRequest.SerializeToString, query_pb2.ReadChunkResponse.FromString
    stub = channel.unary_unary("/annals.v1.QueryService/ReadChunk", *codec)

    def query(n):
        request = query_pb2.ReadChunkRequest()
        request.query.database.name, request.query.query = "bench", POINT
        request.query.inputs.add().value.long_value = n
        return stub(request).chunk.columns[0].texts.data.decode()

    return query


with annalsdb.connect() as client, psycopg.connect(POSTGRES_URL, autocommit=True) as postgres:
    db = client.database("bench")
    scans = {
        "scan, annals": lambda: len(db.query(SCAN).all()),
        "scan, psycopg": lambda: len(postgres.execute("table bench", binary=True).fetchall()),
        "scan into Arrow, annals": lambda: db.query(SCAN).to_arrow().num_rows,
    }
    compare(ROWS, scans)
    queries = {
        "point query, annals": points(lambda n: db.query(POINT, n).one()[0]),
        "point query, bare gRPC": points(bare()),
        "point query, psycopg": points(lambda n: postgres.execute(SELECT, [n]).fetchone()[0]),
    }
    compare(CALLS, queries)
    compare_threads(db)
compare_tasks()
