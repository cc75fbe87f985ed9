"""The schedule of kills and restarts.

A restart would hide a leak, so some servers are spared. Between two rolling restarts at the start and the end, node-1
and peer-1 stay up. Node-1 usually leads. A leader delegates index jobs, so node-2 stays up as a follower in the second
half.
"""

from collections.abc import Callable

from soak.cluster import BACKUP, NODES, PEERS, Cluster
from soak.state import Run

# Fractions of the run.
FIRST_RESTART, FIRST_KILL, NODE_2_IS_SPARED, LAST_RESTART = 0.02, 0.08, 0.45, 0.96
SECONDS_BETWEEN_FAULTS = 120


class Schedule:
    def __init__(self, run: Run, cluster: Cluster) -> None:
        self.run, self.cluster, self.random = run, cluster, run.random("faults")
        # Long enough, in a full run, for the others to index and collect garbage meanwhile.
        self.longest_pause = min(40, run.seconds / 60)

    def play(self) -> None:
        kinds = [self.kill_leader, self.kill_follower, self.kill_peer, self.kill_backup, self.kill_leader_and_peer]
        count = max(len(kinds), round(self.run.seconds / SECONDS_BETWEEN_FAULTS))
        faults: list[Callable[[], None]] = []
        while len(faults) < count:
            faults += self.random.sample(kinds, len(kinds))
        faults[1:1] = [self.kill_majority]
        step = (LAST_RESTART - FIRST_KILL) / len(faults)
        plan = [(FIRST_KILL + number * step, fault) for number, fault in enumerate(faults)]
        for fraction, fault in [(FIRST_RESTART, self.restart_all), *plan, (LAST_RESTART, self.restart_all)]:
            # A fault that is late still happens, even if the load has ended.
            if not self.run.sleep_until(fraction * self.run.seconds) and self.run.now() < self.run.seconds:
                return
            fault()
            self.cluster.make_leader("node-1")
            self.run.faults[fault.__name__.replace("_", " ")] += 1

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
