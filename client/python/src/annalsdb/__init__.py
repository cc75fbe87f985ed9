"""Client for Annals, an immutable, time-aware Datalog database.

Start with `connect` or `connect_async`. A `Client` opens a `Database`, which commits transactions and is a `View` of
the present; `View.as_of`, `View.since` and `View.history` derive other views. Reads return `Rows`, and
`Database.live` opens a `LiveSession` for subscriptions. Failures raise a subclass of `AnnalsError`.
"""

from annalsdb._access import Grant, Identity
from annalsdb._async import AsyncClient, AsyncDatabase, AsyncRows, AsyncTx, AsyncView, connect_async
from annalsdb._errors import (
    AnnalsError,
    Busy,
    Conflict,
    Fault,
    Forbidden,
    Incorrect,
    Interrupted,
    NotFound,
    Position,
    Unavailable,
    Unsupported,
)
from annalsdb._follow import Transaction
from annalsdb._forms import add, attribute, call, cas, lookup, patch, retract, retract_entity
from annalsdb._freshness import ReadLevel
from annalsdb._live import LiveSession, Subscription
from annalsdb._live_async import AsyncLiveSession, AsyncSubscription
from annalsdb._models import into
from annalsdb._results import Datom, LogEntry, Report
from annalsdb._schema import Schema
from annalsdb._session import ConnectionState
from annalsdb._snapshots import Fact, ScopeSnapshot, Snapshot
from annalsdb._sync import Client, Database, Rows, Tx, View, connect
from annalsdb._values import BigInt, Char, Edn, Entity, Entries, Keyword, Symbol, Tagged, TxData, Uri, kw
from annalsdb._vectors import floats, vector

__all__ = [
    "AnnalsError", "AsyncClient", "AsyncDatabase", "AsyncLiveSession", "AsyncRows",
    "AsyncSubscription", "AsyncTx", "AsyncView", "BigInt", "Busy", "Char", "Client", "Conflict", "ConnectionState",
    "Database", "Datom", "Edn", "Entity", "Entries", "Fact", "Fault", "Forbidden", "Grant", "Identity", "Incorrect",
    "Interrupted", "Keyword", "LiveSession", "LogEntry", "NotFound", "Position", "ReadLevel", "Report", "Rows",
    "Schema", "ScopeSnapshot", "Snapshot", "Subscription", "Symbol", "Tagged", "Transaction", "Tx", "TxData",
    "Unavailable", "Unsupported", "Uri", "View", "add", "attribute", "call", "cas", "connect", "connect_async",
    "floats", "into", "kw", "lookup", "patch", "retract", "retract_entity", "vector",
]  # fmt: skip
