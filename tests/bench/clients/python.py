"""Measures the Python client next to a bare gRPC call and psycopg 3. Started by `run`, with ROWS and CALLS."""

import os
import sys
import time

import grpc
import psycopg

import annalsdb
from annalsdb import _profile
from annalsdb._proto import query_pb2

ROWS, CALLS = map(int, sys.argv[1:])
SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]"
POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"


def measure(name, count, work):
    """Prints the median of five runs after a warm-up run. `work` returns its number of results."""
    runs = []
    for _ in range(6):
        started, cpu = time.perf_counter(), time.process_time()
        assert work() == count, name
        runs.append((time.perf_counter() - started, time.process_time() - cpu))
    seconds, cpu = sorted(runs[1:])[2]
    print(f"  {name:28}{count / seconds:10.0f} per second{cpu * 1e6 / count:10.3f} us CPU")


def points(name, query):
    keys = [n % ROWS for n in range(CALLS)]
    measure(f"point query, {name}", CALLS, lambda: sum(query(n) == f"row-{n}" for n in keys))


def bare():
    """Returns the point query on a plain channel."""
    profile = _profile.find(None, endpoints=None, ca=None, cert=None, key=None)
    channel = grpc.secure_channel(profile.endpoints[0], grpc.ssl_channel_credentials(*profile.read_files()))
    codec = query_pb2.ReadChunkRequest.SerializeToString, query_pb2.ReadChunkResponse.FromString
    stub = channel.unary_unary("/annals.v1.QueryService/ReadChunk", *codec)

    def query(n):
        request = query_pb2.ReadChunkRequest()
        request.query.database.name, request.query.query = "bench", POINT
        request.query.inputs.add().value.long_value = n
        return stub(request).chunk.columns[0].texts.data.decode()

    return query


with annalsdb.connect() as client, psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True) as postgres:
    db = client.database("bench")
    measure("scan, annals", ROWS, lambda: len(db.query(SCAN).all()))
    measure("scan, psycopg", ROWS, lambda: len(postgres.execute("table bench", binary=True).fetchall()))
    measure("scan into Arrow, annals", ROWS, lambda: db.query(SCAN).to_arrow().num_rows)
    points("annals", lambda n: db.query(POINT, n).one()[0])
    points("bare gRPC", bare())
    points("psycopg", lambda n: postgres.execute("select s from bench where n = %s", [n]).fetchone()[0])
