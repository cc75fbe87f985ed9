"""The Python client next to psycopg 3, both over TLS. Run it with python-typescript."""

import os
import sys
import time
from datetime import datetime, timedelta, timezone

import grpc
import psycopg

import annalsdb
from annalsdb import _profile, attribute
from annalsdb._proto import query_pb2

ROWS, CALLS = map(int, sys.argv[1:])
ALL = "[:find ?n ?s ?i :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/i ?i]]"
POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"


def measure(name, unit, count, work):
    """Prints the rate of the fastest of four runs. `work` returns how many rows it received."""
    seconds = []
    for _ in range(4):
        started = time.perf_counter()
        assert work() == count
        seconds.append(time.perf_counter() - started)
    print(f"python  {name:32}{count / min(seconds):12,.0f} {unit}/s")


def row(n):
    return n, f"name-{n}", datetime(2026, 1, 1, tzinfo=timezone.utc) + timedelta(seconds=n)


def bare_call():
    """Returns the point query on a plain channel, with its request already built."""
    settings = _profile.find(None, endpoints=None, ca=None, cert=None, key=None)
    channel = grpc.secure_channel(settings.endpoints[0], grpc.ssl_channel_credentials(*settings.read_files()))
    request = query_pb2.ReadChunkRequest(query={"database": {"name": "python"}, "query": POINT})
    request.query.inputs.add().value.long_value = 7
    path = "/annals.v1.QueryService/ReadChunk"
    stub = channel.unary_unary(path, type(request).SerializeToString, query_pb2.ReadChunkResponse.FromString)
    return lambda: stub(request).chunk.row_count


with annalsdb.connect() as client, psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True) as postgres:
    db = client.create_database("python")
    db.transact([attribute("row/n", int, unique="identity"), attribute("row/s", str), attribute("row/i", datetime)])
    batches = (range(start, min(start + 5000, ROWS)) for start in range(0, ROWS, 5000))
    db.pipeline([dict(zip(("row/n", "row/s", "row/i"), row(n), strict=True)) for n in batch] for batch in batches)
    postgres.execute("create table python (n bigint primary key, s text, i timestamptz)")
    with postgres.cursor().copy("copy python from stdin") as copy:
        for n in range(ROWS):
            copy.write_row(row(n))

    measure("rows, annalsdb", "rows", ROWS, lambda: len(db.query(ALL).all()))
    measure("rows, psycopg", "rows", ROWS, lambda: len(postgres.execute("table python", binary=True).fetchall()))
    measure("Arrow, annalsdb", "rows", ROWS, lambda: db.query(ALL).to_arrow().num_rows)
    for name, call in {
        "annalsdb": lambda: len(db.query(POINT, 7).all()),
        "bare gRPC": bare_call(),
        "psycopg": lambda: len(postgres.execute("select s from python where n = %s", [7]).fetchall()),
    }.items():
        measure(f"point query, {name}", "calls", CALLS, lambda call=call: sum(call() for _ in range(CALLS)))
