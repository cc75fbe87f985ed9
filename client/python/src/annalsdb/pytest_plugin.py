"""Fixtures that pytest loads automatically once this package is installed."""

from collections.abc import Iterator
from uuid import uuid4

import pytest

from annalsdb import Client, Database
from annalsdb.testing import DevServer


@pytest.fixture(scope="session")
def annals_server() -> Iterator[DevServer]:
    """An in-memory Annals server, shared by all tests."""
    with DevServer() as server:
        yield server


@pytest.fixture(scope="session")
def annals_client(annals_server: DevServer) -> Iterator[Client]:
    """A client of `annals_server`."""
    with annals_server.connect() as client:
        yield client


@pytest.fixture
def annals_db(annals_client: Client) -> Iterator[Database]:
    """An empty database that is deleted after the test."""
    database = annals_client.create_database(f"test-{uuid4()}")
    yield database
    annals_client.delete_database(database.name)
