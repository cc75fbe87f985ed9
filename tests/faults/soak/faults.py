"""The schedule of kills, restarts and partial failures.

A restart would hide a leak, so some servers are spared. Between two rolling restarts at the start and the end, node-1
and peer-1 stay up. Node-1 usually leads. A leader delegates index jobs, so node-2 stays up as a follower in the second
half. A partial failure restarts nothing, so it can hit any transactor.
"""

import functools
from collections.abc import Callable

from soak import partial
from soak.cluster import BACKUP, NODES, PEERS, Cluster
from soak.state import Run

# Fractions of the run.
FIRST_RESTART, FIRST_FAULT, NODE_2_IS_SPARED, LAST_RESTART = 0.02, 0.08, 0.45, 0.96
SECONDS_BETWEEN_KILLS, SECONDS_BETWEEN_PARTIAL_FAILURES = 120, 300

Fault = tuple[str, Callable[[], None]]  # Its name and its action.


class Schedule:
    def __init__(self, run: Run, cluster: Cluster) -> None:
        self.run, self.cluster, self.random = run, cluster, run.random("faults")
        # Long enough, in a full run, for the others to index and collect garbage meanwhile.
        self.longest_pause = min(40, run.seconds / 60)

    def play(self) -> None:
        faults, failures = self._kills(), self._partial_failures()
        # Spread evenly, with kills last, because a partial failure needs the load until it ends.
        total = len(faults) + len(failures)
        for number, failure in enumerate(failures):
            faults.insert(number * total // len(failures), failure)
        step = (LAST_RESTART - FIRST_FAULT) / total
        plan = [(FIRST_FAULT + number * step, fault) for number, fault in enumerate(faults)]
        restart = ("restart all", self.restart_all)
        for fraction, (name, fault) in [(FIRST_RESTART, restart), *plan, (LAST_RESTART, restart)]:
            # A fault that is late still happens, even if the load has ended.
            if not self.run.sleep_until(fraction * self.run.seconds) and self.run.now() < self.run.seconds:
                return
            fault()
            self.cluster.make_leader("node-1")
            self.run.faults[name] += 1

    def _kills(self) -> list[Fault]:
        kinds = [self.kill_leader, self.kill_follower, self.kill_peer, self.kill_backup, self.kill_leader_and_peer]
        count = max(len(kinds), round(self.run.seconds / SECONDS_BETWEEN_KILLS))
        faults: list[Callable[[], None]] = []
        while len(faults) < count:
            faults += self.random.sample(kinds, len(kinds))
        faults[1:1] = [self.kill_majority]
        return [(fault.__name__.replace("_", " "), fault) for fault in faults]

    def _partial_failures(self) -> list[Fault]:
        """Each round has every kind once. A kind alternates between the leader and a follower."""
        choices, kinds = self.run.random("partial failures"), partial.INJECTORS
        hits_leader = {kind: choices.choice([True, False]) for kind in kinds}
        failures: list[Fault] = []
        while len(failures) < self.run.seconds / SECONDS_BETWEEN_PARTIAL_FAILURES:
            for kind in choices.sample(kinds, len(kinds)):
                role, target = ("leader", NODES[0]) if hits_leader[kind] else ("follower", choices.choice(NODES[1:]))
                name = f"{kind.__name__}.{role}"
                failures.append((name, functools.partial(partial.inject, self.run, self.cluster, name, kind, target)))
                hits_leader[kind] = not hits_leader[kind]
        return failures

    def restart_all(self) -> None:
        for name in self.random.sample(NODES + PEERS, len(NODES + PEERS)):
            self.run.note(f"SIGTERM {name}")
            code = self.cluster.restart_gracefully(name)
            self.run.check("a server exits cleanly after SIGTERM", code == 0, f"{name}: exit code {code}")

    def kill_leader(self) -> None:
        self._kill(self._new_leader())

    def kill_leader_and_peer(self) -> None:
        self._kill(self._new_leader(), "peer-2")

    def kill_follower(self) -> None:
        self._kill(self._victim())

    def kill_majority(self) -> None:
        self._new_leader()
        self._kill("node-2", "node-3", longest_pause=3)

    def kill_peer(self) -> None:
        self._kill("peer-2")

    def kill_backup(self) -> None:
        self._kill(BACKUP)
        self.cluster.start_backup()

    def _victim(self) -> str:
        return self.random.choice(NODES[1:] if self.run.now() < NODE_2_IS_SPARED * self.run.seconds else NODES[2:])

    def _new_leader(self) -> str:
        name = self._victim()
        self.run.note(f"{name} becomes the leader")
        self.cluster.make_leader(name)
        self._pause(self.longest_pause)
        return name

    def _kill(self, *names: str, longest_pause: float = float("inf")) -> None:
        self.run.note(f"SIGKILL {' '.join(names)}; the leader is {self.cluster.leader()}")
        for name in names:
            self.cluster.kill(name)
        self._pause(min(longest_pause, self.longest_pause))
        self.cluster.recover()
        self.run.note("all servers are ready")

    def _pause(self, longest: float) -> None:
        self.run.sleep_until(self.run.now() + self.random.uniform(0.1, 1) * longest)
