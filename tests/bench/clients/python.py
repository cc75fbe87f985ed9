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
WARM_UPS, RUNS = 2, 7
SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]"
POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"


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


def points(query):
    keys = [n % ROWS for n in range(CALLS)]
    return lambda: sum(query(n) == f"row-{n}" for n in keys)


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


with annalsdb.connect() as client, psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True) as postgres:
    db = client.database("bench")
    select = "select s from bench where n = %s"
    scans = {
        "scan, annals": lambda: len(db.query(SCAN).all()),
        "scan, psycopg": lambda: len(postgres.execute("table bench", binary=True).fetchall()),
        "scan into Arrow, annals": lambda: db.query(SCAN).to_arrow().num_rows,
    }
    compare(ROWS, scans)
    queries = {
        "point query, annals": points(lambda n: db.query(POINT, n).one()[0]),
        "point query, bare gRPC": points(bare()),
        "point query, psycopg": points(lambda n: postgres.execute(select, [n]).fetchone()[0]),
    }
    compare(CALLS, queries)
