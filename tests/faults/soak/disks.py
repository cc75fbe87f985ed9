"""Blocks the file I/O of a process, with the preloaded library of the fault tests."""

import struct
from pathlib import Path

from launcher import ROOT, command

SOURCE = ROOT / "tests/faults/src/shim.c"
# `struct dials` in that file, as the two devices and `hung`. The other fields stay zero.
DIALS = struct.Struct("=48x2Qq8x")
READS_WRITES_AND_SYNCS = 7
# The log file is on the same device as the data, so a pipe keeps logging from blocking too.
LOG_THROUGH_PIPE = ["bash", "-c", 'exec "$@" 2> >(exec cat >&2)', "bash"]


class Disks:
    def __init__(self, names: list[str], directory: Path) -> None:
        self._library, self._device = directory / "shim.so", directory.stat().st_dev
        self._dials = {name: directory / f"{name}.dials" for name in names}
        command("cc", "-O2", "-shared", "-fPIC", "-o", self._library, SOURCE)
        for path in self._dials.values():
            path.write_bytes(bytes(DIALS.size))

    def preload(self, name: str) -> list[str]:
        """The prefix of a command whose disk can hang."""
        return [*LOG_THROUGH_PIPE, "env", f"LD_PRELOAD={self._library}", f"ANNALS_FAULTS_DIALS={self._dials[name]}"]

    def set_hung(self, name: str, is_hung: bool) -> None:
        # The process has mapped the file, so it must not be truncated.
        with self._dials[name].open("r+b") as file:
            file.write(DIALS.pack(self._device, self._device, READS_WRITES_AND_SYNCS if is_hung else 0))
