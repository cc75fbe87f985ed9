"""Actions that make a server lose transactions. Each case has a server of its own, which keeps its address."""

import shutil
from pathlib import Path

import edn
from edn import Form
from launcher import Servers, reserve_address

from .session import Session, plain

PROCESS = "own"


def use_own_server(session: Session, read_level: Form = None) -> None:
    """Connects to a new server with a disk, optionally at a `:read-level`, and creates the database of the case."""
    if PROCESS in session.servers.processes:
        session.servers.kill(PROCESS)
    _start(session, reserve_address())
    session.connect(_server(session).profile, read_level=plain(read_level))
    session.call({"op": "create"})


def save(session: Session) -> None:
    """Takes a backup of the database, and a snapshot of the server's volume."""
    server, address = _server(session), _address(session)
    server.annals("backup", session.database, _directory(session) / "backup")
    session.servers.processes.pop(PROCESS).stop()
    shutil.copytree(server.directory, _directory(session) / "snapshot")
    _start(session, address)


def roll_back(session: Session, then: Form = ()) -> None:
    """Restores the snapshot of the volume, and `:then` commits these transactions before the client can reconnect."""
    _recover(session, then, is_rollback=True)


def restore(session: Session, then: Form = ()) -> None:
    """Like `roll_back`, but replaces the database by its backup, which gives it another incarnation."""
    _recover(session, then, is_rollback=False)


def _recover(session: Session, transactions: Form, is_rollback: bool) -> None:
    server, address = _server(session), _address(session)
    session.servers.processes.pop(PROCESS).stop()
    if is_rollback:
        shutil.rmtree(server.directory)
        shutil.copytree(_directory(session) / "snapshot", server.directory)
    _start(session, reserve_address())
    if not is_rollback:
        server.annals("db", "delete", session.database)
        server.annals("restore", _directory(session) / "backup", session.database)
    for data in transactions:
        server.annals("transact", session.database, input=edn.write(data))
    session.servers.processes.pop(PROCESS).stop()
    _start(session, address)
    session.allow_earlier_ts()


def _start(session: Session, address: str) -> None:
    session.servers.start_dev("--data", str(_server(session).directory), "--listen", address, name=PROCESS)


def _address(session: Session) -> str:
    return _server(session).endpoints()[0]


def _server(session: Session) -> Servers:
    return Servers(_directory(session) / "data")


def _directory(session: Session) -> Path:
    return session.servers.directory / session.database
