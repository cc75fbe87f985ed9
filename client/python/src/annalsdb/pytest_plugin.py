"""Fixtures that pytest loads automatically once this package is installed."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from os import PathLike
from typing import Any
from uuid import uuid4

import pytest

from annalsdb import AsyncClient, AsyncDatabase, Client, Database
from annalsdb.testing import DevServer


@pytest.fixture(scope="session")
def annals_settings() -> dict[str, Any]:
    """The configuration keys of the server. Override it in `conftest.py`."""
    return {}


@pytest.fixture
def annals_schema() -> str | PathLike[str] | None:
    """The schema file of `annals_db`. Override it in `conftest.py`."""
    return None


@pytest.fixture(scope="session")
def annals_server(annals_settings: dict[str, Any]) -> Iterator[DevServer]:
    """An in-memory Annals server, shared by all tests."""
    with DevServer(settings=annals_settings) as server:
        yield server


@pytest.fixture(scope="session")
def annals_options() -> dict[str, Any]:
    """The options of both clients. Override it in `conftest.py`, for example with `{"timeout": 5}`."""
    return {}


@pytest.fixture(scope="session")
def annals_client(annals_server: DevServer, annals_options: dict[str, Any]) -> Iterator[Client]:
    """A client of `annals_server`."""
    with annals_server.connect(**annals_options) as client:
        yield client


@pytest.fixture
def annals_db(
    annals_server: DevServer, annals_client: Client, annals_schema: str | PathLike[str] | None
) -> Iterator[Database]:
    """A database that has only `annals_schema`, and is deleted after the test."""
    database = annals_client.create_database(f"test-{uuid4()}")
    if annals_schema is not None:
        annals_server.apply_schema(database.name, annals_schema)
        database.sync()
    yield database
    annals_client.delete_database(database.name)


@pytest.fixture
def annals_async_client(
    annals_server: DevServer, annals_client: Client, annals_options: dict[str, Any]
) -> Iterator[AsyncClient]:
    """An asyncio client of `annals_server`, for any event loop. It and `annals_client` read each other's writes."""
    client = annals_server.connect_async(**annals_options)
    client._seen = annals_client._seen
    yield client
    # Old releases of gRPC need a running loop. `asyncio.run` would unset the loop of the test's own plugin.
    with closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(client.close())


@pytest.fixture
def annals_async_db(annals_async_client: AsyncClient, annals_db: Database) -> AsyncDatabase:
    """The database of `annals_db`, for asyncio."""
    return annals_async_client.database(annals_db.name)
