"""A disposable server for tests. With pytest, use the fixtures of `annalsdb.pytest_plugin`."""

import os
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Literal

from annalsdb import AsyncClient, Client, Edn, _profile, connect, connect_async


class DevServer:
    """Runs `annals dev --memory` on a free port until it is closed.

    `executable` defaults to `$ANNALS`, or else `annals` on the `PATH`. `settings` are configuration keys and their
    values, such as `{"limits.transaction_datoms": 100}`. A failure raises `RuntimeError` with the command's output.
    """

    profile: Path
    """The profile of this server, for example for `$ANNALS_PROFILE` of a program under test."""

    def __init__(
        self, executable: str | os.PathLike[str] | None = None, *, settings: Mapping[str, str | float] | None = None
    ) -> None:
        self._executable = executable or os.environ.get("ANNALS") or "annals"
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")}
        sets = [f"--set={key}={_text(value)}" for key, value in (settings or {}).items()]
        self._directory = tempfile.TemporaryDirectory(prefix="annals-")
        self.profile, log = Path(self._directory.name, "profile.toml"), Path(self._directory.name, "stderr.log")
        command = [self._executable, "dev", "--memory", "--listen", "127.0.0.1:0", "--data", self._directory.name]
        try:
            with log.open("wb") as stderr:
                self._process = subprocess.Popen(
                    [*command, *sets], env=self._environment, stdout=subprocess.PIPE, stderr=stderr
                )
        except OSError as error:
            self._directory.cleanup()
            raise RuntimeError(
                f"cannot run {command[0]}: put annals on the PATH, or set $ANNALS to its path"
            ) from error
        if not any(line.startswith(b"annals is ready") for line in self._process.stdout or ()):
            output = log.read_text(errors="replace")
            self.close()
            raise RuntimeError(f"annals dev did not start: {output}")

    def __enter__(self) -> DevServer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def connect(self, **options: Any) -> Client:
        """Returns a client of this server, whatever `$ANNALS_ENDPOINTS` and the like are set to.

        `options` are those of `annalsdb.connect`, such as `timeout=5`. Without `access_key`, it is the administrator.
        """
        return connect(**_profile.read(self.profile) | options)

    def connect_async(self, **options: Any) -> AsyncClient:
        """Returns an asyncio client of this server."""
        return connect_async(**_profile.read(self.profile) | options)

    def apply_schema(self, database: str, file: str | os.PathLike[str]) -> None:
        """Applies a schema file as `annals schema apply` does. Creates the database if it does not exist."""
        if database not in self._run("db", "list").splitlines():
            self._run("db", "create", "--", database)
        self._run("schema", "apply", "--yes", "--", database, os.fspath(file))

    def create_key(
        self,
        name: str,
        database: str,
        *,
        role: Literal["reader", "writer", "admin"] = "writer",
        claims: Mapping[str, str | float | Edn] | None = None,
        read_policy: str | None = None,
        write_policy: str | None = None,
        functions: Iterable[str] = (),
    ) -> str:
        """Returns a new access key. The arguments are those of `annals access key create`."""
        given = {"database": database, "role": role, "read-policy": read_policy, "write-policy": write_policy}
        options = [f"--{option}={value}" for option, value in given.items() if value is not None]
        options += [f"--function={function}" for function in functions]
        for claim, value in (claims or {}).items():
            options.append(f"--claim={claim}{'=' if isinstance(value, str) else ':='}{_text(value)}")
        return self._run("access", "key", "create", *options, "--", name).strip()

    def close(self) -> None:
        """Stops the server and deletes its files."""
        with self._process:
            self._process.kill()
        self._directory.cleanup()

    def _run(self, *arguments: str) -> str:
        """Runs a command as the administrator, and returns its output."""
        command = [self._executable, "--profile", self.profile, *arguments]
        done = subprocess.run(command, env=self._environment, input="", capture_output=True, encoding="utf-8")
        if done.returncode:
            raise RuntimeError(f"annals failed: {done.stdout}{done.stderr.rstrip()}")
        return done.stdout


def _text(value: str | float | Edn) -> str:
    if isinstance(value, Edn):
        return value.text
    if type(value) is not str and not isinstance(value, int | float):
        raise TypeError(f"expected a string, a number, a boolean or Edn, not {type(value).__name__}")
    return str(value).lower() if isinstance(value, bool) else str(value)
