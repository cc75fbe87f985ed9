"""Controls the bucket of slow_bucket.py, and reads its counts."""

import json
import os
import time
import urllib.request
from dataclasses import dataclass


@dataclass(frozen=True)
class Counts:
    """What was done with segments."""

    requests: int
    distinct: int
    round_trips: int
    read_bytes: int
    written_bytes: int
    stored_bytes: int
    in_flight: int


def _get(path: str) -> dict[str, int]:
    with urllib.request.urlopen(f"{os.environ['AWS_ENDPOINT_URL']}/-/{path}") as response:
        return dict(json.load(response))


def set_delay(milliseconds: float) -> None:
    _get(f"delay/{milliseconds}")


def take_counts() -> Counts:
    """The counts since the last call."""
    return Counts(**_get("counts"))


def await_quiet() -> None:
    """Waits until background work has stopped requesting segments."""
    while True:
        time.sleep(0.5)
        counts = take_counts()
        if counts.requests == 0 and counts.in_flight == 0:
            return
