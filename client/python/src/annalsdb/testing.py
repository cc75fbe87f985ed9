"""A disposable server for tests. With pytest, use the fixtures of `annalsdb.pytest_plugin`."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from annalsdb import AsyncClient, Client, _profile, connect, connect_async


class DevServer:
    """Runs `annals dev --memory` on a free port until it is closed.

    `executable` defaults to `$ANNALS`, or else `annals` on the `PATH`.
    """

    profile: Path
    """The profile of this server, for example for `$ANNALS_PROFILE` of a program under test."""

    def __init__(self, executable: str | os.PathLike[str] | None = None) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="annals-")
        self.profile, log = Path(self._directory.name, "profile.toml"), Path(self._directory.name, "stderr.log")
        command = [executable or os.environ.get("ANNALS") or "annals", "dev", "--memory", "--listen", "127.0.0.1:0"]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")}
        try:
            with log.open("wb") as stderr:
                self._process = subprocess.Popen(
                    [*command, "--data", self._directory.name], env=environment, stdout=subprocess.PIPE, stderr=stderr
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

        `options` are those of `annalsdb.connect`, such as `timeout=5`.
        """
        return connect(**_profile.read(self.profile) | options)

    def connect_async(self, **options: Any) -> AsyncClient:
        """Returns an asyncio client of this server."""
        return connect_async(**_profile.read(self.profile) | options)

    def close(self) -> None:
        """Stops the server and deletes its files."""
        with self._process:
            self._process.kill()
        self._directory.cleanup()
