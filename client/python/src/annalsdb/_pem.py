"""Certificates and keys, given as the path of a PEM file or as PEM text, and how to keep them out of errors."""

import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from annalsdb._errors import Incorrect

_BEGIN = "-----BEGIN "
_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_LINE_BREAK = re.compile(r"\\+[nrt]?|\s")
_KEY = re.compile(r"-----|annals_[0-9a-f_]{40}")
# A JWT, hexadecimal digits, base64 (which has more capitals than a path), or KEY:SECRET.
_LIKE_A_KEY = re.compile(r"eyJ|[0-9A-Za-z]{40}|([A-Z][^A-Z]*){8}|:\d*[^\d/\\:][^:]*$")
_EXTENSION = re.compile(r"\.[A-Za-z]{2,4}$")
_HINT = "give the path of a PEM file, or PEM text as a string with its BEGIN and END lines"


def is_text(value: object) -> bool:
    """Whether a setting holds PEM text. A `Path` cannot, because it drops the second of two slashes."""
    return isinstance(value, str | bytes) and _BEGIN in os.fsdecode(value)


def shown(value: object) -> str:
    """Returns a value that the user gave as an error may show it: unchanged, unless it may be a key."""
    text = str(value)
    may_be_key = _KEY.search(text) or (_LIKE_A_KEY.search(text) and not _EXTENSION.search(text))
    return "(not shown)" if may_be_key else text


class Pem:
    """The value of `ca`, `cert` or `key`. Its `repr` names the setting, and never shows a key."""

    def __init__(self, setting: str, value: str | os.PathLike[str]) -> None:
        given = os.fsdecode(value)
        self._name = f"{setting} {'(PEM text)' if is_text(value) else shown(given)}"
        self._source = self._normalized(given) if is_text(value) else Path(given).absolute()

    def __repr__(self) -> str:
        return self._name

    def read(self) -> bytes:
        """Returns the text, or the current contents of the file."""
        if isinstance(self._source, bytes):
            return self._source
        try:
            return self._source.read_bytes()
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", "invalid path")
        # Outside the handler, so that the exception with the path is not kept as the context.
        raise Incorrect("CONFIG", f"cannot read {self}: {reason}", _HINT)

    @contextmanager
    def file(self) -> Iterator[str | Path]:
        """Yields a path for the module `ssl`, which reads keys only from files. On Linux, text stays in memory."""
        if isinstance(self._source, Path):
            yield self._source
        elif hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
            with open(os.memfd_create("pem"), "wb", buffering=0) as memory:
                memory.write(self._source)
                yield f"/proc/self/fd/{memory.fileno()}"
        else:
            with tempfile.TemporaryDirectory() as private:
                Path(private, "pem").write_bytes(self._source)
                yield Path(private, "pem")

    def _normalized(self, text: str) -> bytes:
        """Drops what surrounds the blocks, and restores the line breaks that a platform has escaped or replaced."""
        blocks = _BLOCK.findall(text)
        if len(blocks) != text.count(_BEGIN):
            raise Incorrect("CONFIG", f"cannot read {self}: a block is truncated or corrupt", _HINT)
        lines = []
        for label, body in blocks:
            lines += [
                f"{_BEGIN}{label}-----",
                *re.findall(".{1,64}", _LINE_BREAK.sub("", body)),
                f"-----END {label}-----",
            ]
        return "\n".join([*lines, ""]).encode("ascii", "replace")
