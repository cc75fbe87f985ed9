"""An S3 server that pods can reach."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from launcher import Process
from pods import fetch


@contextmanager
def serve_bucket(host: str, folder: Path) -> Iterator[str]:
    """Serves the bucket `annals` on `host`, an address of this machine. Yields the address with its port."""
    address = f"{host}:9000"

    def is_made() -> bool:
        fetch(address, "/annals", "PUT")
        return "<Name>annals</Name>" in fetch(address, "/annals")[1]

    with Process(["moto_server", "--host", host, "--port", "9000"], folder / "moto.log") as server:
        server.wait_for("the bucket is made", is_made)
        yield address
