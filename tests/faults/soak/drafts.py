"""Replaces a few large values, at a rate that fills every cache and buffer of a server within minutes.

With only the small transactions of the other databases, the Raft log and the feed buffers would take the whole hour to
reach their limits. They would hardly ever evict anything, and their growth would look like a leak.
"""

import base64

from annalsdb import Client, attribute

from soak.ledger import Ledger
from soak.state import TIMEOUT_SECONDS, Run

NAME = "drafts"
DRAFTS, RANDOM_BYTES, SAVES_PER_SECOND = 8, 6 * 1024, 5
BODIES = "[:find ?number ?body :where [?d :draft/number ?number] [?d :draft/body ?body]]"


class Drafts:
    def __init__(self, run: Run, admin: Client, ledger: Ledger) -> None:
        self.run, self.ledger, self.random = run, ledger, run.random(NAME)
        self.database = admin.create_database(NAME)
        self.bodies: dict[int, str] = {}
        body = attribute("draft/body", str) | {"db/noHistory": True}
        ledger.commit(NAME, self.database, [attribute("draft/number", int, unique="identity"), body])

    def start(self) -> None:
        self.run.repeat(NAME, SAVES_PER_SECOND, self.save)

    def save(self) -> None:
        number, body = self.random.randrange(DRAFTS), base64.b64encode(self.random.randbytes(RANDOM_BYTES)).decode()
        self.ledger.commit(NAME, self.database, [{"draft/number": number, "draft/body": body}])
        self.bodies[number] = body
        self.verify()

    def verify(self) -> None:
        rows = self.database.query(BODIES, timeout=TIMEOUT_SECONDS).all()
        self.run.check_rows("drafts have their last saved body", rows, [*self.bodies.items()], NAME)
