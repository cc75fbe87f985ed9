"""A cluster under writes, the disasters that happen to it, and the runbooks that an operator then follows."""

import itertools
import os
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from deployment import DATABASE, MEMBERS, PEERS, SERVERS, Deployment, RequestError, copy_files, files
from launcher import wait_for
from ledger import Clients, Ledger, Log, expect_writes, missing, parse_log, read_log, write
from runbook import runbook

# A shared store keeps garbage for a day.
GARBAGE_AGE_SECONDS = 2 * 86_400
OUTDATED = "is older than the log"

Volumes = Mapping[str, Path]


class Scenario:
    """Each public action leaves a working cluster in `live`, which the caller then passes to `check`."""

    def __init__(self, directory: Path, has_shared_store: bool, cleanup: ExitStack) -> None:
        self.ledger = Ledger()
        # What has happened, so that a run shows which checks had anything to check.
        self.counters: Counter[str] = Counter()
        # The snapshots of each member that can be restored, oldest first.
        self.snapshots: dict[str, list[Path]] = {name: [] for name in MEMBERS}
        self._directory, self._cleanup, self._numbers = directory, cleanup, itertools.count(1)
        self._allowed_alarms: set[str] = set()
        self.live = self._deploy("cluster", directory / "store" if has_shared_store else None)
        self.live.start(SERVERS)
        self.live.await_ready(SERVERS)
        self.live.annals("db", "create", DATABASE)
        self.live.annals("access", "key", "create", "application", "--role", "reader", "--database", "*")
        self._access_rules = self.live.annals("access", "export")
        self.clients = Clients(self.live, self.ledger)
        cleanup.callback(self.clients.stop)
        self._await_write()

    def check(self) -> None:
        """Checks that all servers are ready, and that they have one history with every acknowledged write."""
        self.live.await_ready(SERVERS)
        self._await_write()
        for peer in PEERS:
            expected = self.ledger.acknowledged()
            self._expect(peer, expected, served_log(self.live, peer))
        assert self.live.annals("access", "export") == self._access_rules, "the access rules have changed"
        assert not self.live.conditions(SERVERS) & {"diverged", "store_conflict", "data_loss"}
        alarms = self.live.take_alarms()
        assert alarms <= self._allowed_alarms, f"false alarm: {alarms - self._allowed_alarms}"
        self._allowed_alarms = set()

    def check_members(self, order: Sequence[str] = MEMBERS) -> None:
        """Compares the history on each member's disk, because peer servers follow only some of the members."""
        for name, snapshot in self.take_snapshots(order).items():
            clone, expected = self._new_directory("clone"), self.ledger.writes_on(snapshot)
            self.live.annals("clone", snapshot, clone)
            log = parse_log(self.live.annals("--store", clone, "log", DATABASE))
            # Later entries may be uncommitted.
            self._expect(f"the disk of {name}", expected, {t: log[t] for t in log if t <= max(expected)})
            shutil.rmtree(clone)

    def take_snapshots(self, order: Sequence[str]) -> Volumes:
        """Copies the volumes of running members. Each has an acknowledged write that the one before does not."""
        for name in order:
            self._await_write(on=name)
            self.snapshots[name].append(self._new_directory(f"snapshot-of-{name}"))
            with self.live.paused(name):
                copy_files(self.live.volume(name), self.snapshots[name][-1])
        return {name: self.snapshots[name][-1] for name in order}

    def kill(self, names: Sequence[str]) -> None:
        self.live.crash(names)
        self.live.start(names)

    def pause(self, name: str, seconds: float) -> None:
        with self.live.paused(name):
            time.sleep(seconds)

    def collect_garbage(self) -> None:
        with self._aged_store():
            self._await("garbage is collected", lambda: "iB" in self.live.run("gc").stdout.decode())

    def lose_disk(self, name: str) -> None:
        self.live.crash([name])
        self.live.replace_volume(name, None)
        self._replace(name)

    def lose_quorum(self, survivor: str) -> None:
        lost, incident = [name for name in MEMBERS if name != survivor], self._new_directory("lost-quorum")
        self._await_write(on=survivor)
        self.live.crash(lost)
        for name in lost:
            self.live.replace_volume(name, None)
        self.live.start(lost)
        with runbook("Lost quorum", incident, survivor) as steps:
            steps.run_block(self.live)
            self.ledger.observe("the saved log", parse_log((incident / f"{DATABASE}.edn").read_text()))
            steps.run_block(self.live)
            with self.clients.idle():
                self._rewind([self._old_volume(survivor)])
            steps.run_block(self.live)
            self.live.await_ready(MEMBERS)
            steps.run_block(self.live)
        shutil.rmtree(self._old_volume(survivor))
        if self.live.store:  # The new cluster has reused it.
            self._claim_store(incident)

    def restore_snapshots(self, snapshots: Volumes) -> None:
        """Reverts any members by the runbook. The others keep their volumes."""
        incident = self._new_directory("snapshots")
        with runbook("Restore volume snapshots", incident) as steps:
            steps.run_block(self.live)
            at_risk, newest = self._revert(snapshots)
            steps.run_block(self.live)
            for name in MEMBERS:
                if self._await_verdict(name) == "diverged":
                    self._rescue(name, incident)
            steps.run_block(self.live)
        self._expect_recovery(at_risk, incident, f"/backups/member-{newest[-1]}")

    def fork_history(self, snapshots: Volumes) -> None:
        """Reverts two members, which accept writes before the third returns. The peer servers keep running."""
        (third,), incident = set(MEMBERS) - set(snapshots), self._new_directory("fork")
        # A member records a commit some time after it has stored the entry.
        for _ in range(3):
            self._await_write(on=third)
        self.live.crash(MEMBERS)
        at_risk, _ = self._revert(snapshots)
        self.live.start(snapshots)
        self._await_write()
        self.live.start([third])
        assert self._await_verdict(third) == "diverged", f"{third} was ready with another history"
        assert f"node {third[-1]} has diverged" in self.live.annals("cluster", "status")
        self._rescue(third, incident)
        assert "diverged" in self.live.take_alarms()
        self._claim_store(incident)
        self._expect_recovery(at_risk, incident, "/backups/diverged")

    def revert_member(self, name: str, snapshot: Path) -> None:
        """Reverts one member while the others run. It must catch up or exit."""
        self._await_write(on=name)
        self.live.crash([name])
        self.live.replace_volume(name, snapshot)
        self._await_write()
        self.live.start([name])
        t = self.ledger.last_t()
        self._await(
            f"{name} catches up or exits", lambda: OUTDATED in self.live.recent_log(name) or self._has_after(name, t)
        )
        if OUTDATED in self.live.recent_log(name):
            self.counters["outdated members"] += 1
            self.lose_disk(name)

    def move(self) -> None:
        with runbook("Move a cluster", self._new_directory("move")) as steps:
            steps.run_block(self.live)
            moved = self._deploy("cluster", self.live.store, {name: self.live.volume(name) for name in MEMBERS})
            steps.run_block(moved)
        self._switch_to(moved)

    def run_drill(self, snapshots: Volumes) -> None:
        store = self._new_directory("drill-store") if self.live.store else None
        if self.live.store and store:
            copy_files(self.live.store, store)
        with self._deploy("drill", store, snapshots) as copy, runbook("Run a drill", copy.directory) as steps:
            steps.run_block(copy)
            copy.await_ready(MEMBERS)
            steps.run_block(copy)
            self._exercise_copy(copy, snapshots)
            assert "store_conflict" not in copy.conditions()

    def share_store_with_copy(self, snapshots: Volumes) -> None:
        """A drill that was left with production's store. It deletes its database and collects garbage."""
        assert self.live.store
        with self._deploy("copy", self.live.store, snapshots) as copy:
            for name in MEMBERS:
                copy.annals("cluster", "relocate", "--config", f"{name}.toml", "--yes")
            copy.start(SERVERS)
            self._exercise_copy(copy, snapshots)
            self._await("both report it", lambda: all("store_conflict" in it.conditions() for it in (copy, self.live)))
            with self._aged_store() as data:
                copy.annals("db", "delete", DATABASE)
                for each in (copy, self.live):
                    self._await_rejected_collection(each)
                assert b"still running" in copy.run("gc", "--claim").stderr
                assert data and not (gone := [file for file in data if not file.exists()]), f"deleted: {gone}"
        self._claim_store(self._new_directory("conflict"))
        assert self.live.take_alarms() == {"store_conflict"}

    def fail_over_to_standby(self) -> None:
        incident, original = self._new_directory("standby"), self.live
        standby = self._deploy("cluster", incident / "store" if original.store else None)
        with runbook("Standby in another region", incident) as steps:
            steps.run_block(original)
            self._await_write()
            copied, location = self.ledger.acknowledged(), incident / "backups/standby"
            self._await("the standby has the writes", lambda: not missing(copied, stored_log(original, location)))
            original.crash([*SERVERS, "follow"])
            self._switch_to(standby)
            with self.clients.idle():
                self.ledger.rewind(copied)
            steps.run_block(standby)
            standby.await_ready(MEMBERS)
            steps.run_block(standby)

    def _revert(self, snapshots: Volumes) -> tuple[Log, str]:
        """Returns the writes that any volume still has, and the member that has them all."""
        self._allowed_alarms |= {"diverged", "store_conflict"}
        with self.clients.idle():
            for name, snapshot in snapshots.items():
                self.live.replace_volume(name, snapshot)
            writes = {name: self.ledger.writes_on(self.live.volume(name)) for name in MEMBERS}
            self._rewind([self.live.volume(name) for name in MEMBERS])
        newest = max(MEMBERS, key=lambda name: len(writes[name]))
        return writes[newest], newest

    def _rewind(self, volumes: Sequence[Path]) -> None:
        """From now on, only the writes on a majority of `volumes` must be served."""
        writes = sorted(map(self.ledger.writes_on, volumes), key=len)
        assert writes[0], "the model finds no write on a volume"
        self.counters["writes on no surviving disk"] += len(self.ledger.acknowledged()) - len(writes[-1])
        self.ledger.rewind(writes[len(writes) // 2])
        self._discard_snapshots()

    def _expect_recovery(self, at_risk: Log, incident: Path, location: str) -> None:
        """Each write that a volume had must be served, or be listed by the runbook."""
        self.live.await_ready(PEERS)
        lost = missing(at_risk, served_log(self.live, PEERS[0]))
        with runbook("Recover lost transactions", incident, location=location) as steps:
            steps.run_block(self.live)
        listed = parse_log((incident / "lost.edn").read_text())
        assert not missing(lost, listed), f"neither served nor recovered: {missing(lost, listed)}"
        served = missing(at_risk, lost)
        assert missing(served, listed) == served, "the runbook lists transactions that are not lost"
        self.counters["writes served from a minority"] += len(missing(served, self.ledger.acknowledged()))
        self.counters["writes recovered from a clone"] += len(lost)
        self.ledger.acknowledge(PEERS[0], served)

    def _await_verdict(self, name: str) -> str:
        """Returns `ready` or `diverged`, whichever the member reports first."""

        def verdict() -> str:
            if self.live.is_ready(name):
                return "ready"
            return "diverged" if "has diverged" in self.live.recent_log(name) else ""

        return wait_for(f"{name} is ready or has diverged", verdict)

    def _rescue(self, name: str, incident: Path) -> None:
        self._await("the alert fires", lambda: "diverged" in self.live.conditions([name]))
        self.counters["diverged members"] += 1
        with runbook("AnnalsDiverged", incident, name) as steps:
            steps.run_block(self.live)
        self._replace(name)
        shutil.rmtree(self._old_volume(name))

    def _replace(self, name: str) -> None:
        with runbook("Replace a machine or a disk", self.live.directory, name) as steps:
            steps.run_block(self.live)
        self.live.await_ready([name])
        self._discard_snapshots()

    def _claim_store(self, incident: Path) -> None:
        self.counters["store conflicts"] += "store_conflict" in self.live.conditions()
        with runbook("AnnalsStoreConflict", incident) as steps:
            steps.run_block(self.live)

    def _exercise_copy(self, copy: Deployment, snapshots: Volumes) -> None:
        """The copy must have what a majority of its volumes had, and then a history of its own."""
        copy.await_ready(PEERS)
        writes = sorted(map(self.ledger.writes_on, snapshots.values()), key=len)
        written = wait_for("the copy accepts a write", lambda: try_write(copy))
        self._await_write()
        log, latest = served_log(copy, PEERS[1]), self.ledger.acknowledged()
        expect_writes("the copy", writes[1] | written, log)
        assert latest[max(latest)] not in log.values(), "the copy receives the writes of its original"
        assert not {*written.values()} & {*served_log(self.live, PEERS[0]).values()}, "the original has the copy's"
        copy.annals("backup", DATABASE, "indexed")

    def _await_rejected_collection(self, deployment: Deployment) -> None:
        def is_rejected() -> bool:
            done = deployment.run("gc")
            return b"another copy of this cluster" in done.stdout + done.stderr

        self._await("the collection is rejected", is_rejected)

    @contextmanager
    def _aged_store(self) -> Iterator[list[Path]]:
        """Makes the data in a shared store old enough to be collected, and yields its files."""
        store, then = self.live.store, time.time() - GARBAGE_AGE_SECONDS
        data = [file for part in ("seg", "roots") for file in files(store / part)] if store else []
        yield set_modified(data, then)
        if store:
            set_modified(data, time.time())
            self._discard_snapshots()

    def _expect(self, source: str, expected: Log, log: Log) -> None:
        expect_writes(source, expected, log)
        self.ledger.observe(source, log)
        self.counters["transactions compared"] += len(log)

    def _await_write(self, on: str = "") -> None:
        """Waits for a write that begins after this call, and until the member `on` has it."""
        t = self.ledger.last_t() + len(PEERS)
        self._await("a write is acknowledged", lambda: self.ledger.last_t() > t)
        if on:
            self._await(f"{on} has stored a write after t {t}", lambda: self._has_after(on, t))

    def _has_after(self, name: str, t: int) -> bool:
        return max(self.ledger.writes_on(self.live.volume(name)), default=0) > t

    def _await(self, what: str, condition: Callable[[], bool]) -> None:
        def is_met() -> bool:
            self.clients.check()
            return condition()

        wait_for(what, is_met)

    def _deploy(self, name: str, store: Path | None, volumes: Volumes | None = None) -> Deployment:
        deployment = Deployment(self._new_directory(name), self._directory / "pki", store)
        for member, volume in (volumes or {}).items():
            deployment.replace_volume(member, volume)
        return self._cleanup.enter_context(deployment)

    def _switch_to(self, deployment: Deployment) -> None:
        assert not (alarms := self.live.take_alarms()), f"false alarm: {alarms}"
        self.live = self.clients.deployment = deployment
        self._discard_snapshots()

    def _discard_snapshots(self) -> None:
        """The runbook excludes snapshots with other members or addresses, and those whose segments are collected."""
        self.snapshots = {name: [] for name in MEMBERS}

    def _old_volume(self, name: str) -> Path:
        return self.live.volume(name).with_suffix(".old")

    def _new_directory(self, name: str) -> Path:
        directory = self._directory / f"{next(self._numbers):03}-{name}"
        directory.mkdir()
        return directory


def served_log(deployment: Deployment, peer: str) -> Log:
    def attempt() -> Log | None:
        with suppress(RequestError):
            return read_log(deployment, peer)
        return None

    return wait_for(f"{peer} of {deployment.directory} serves its log", attempt)


def stored_log(deployment: Deployment, location: Path) -> Log:
    return parse_log(deployment.run("--store", location, "log", DATABASE).stdout.decode())


def try_write(deployment: Deployment) -> Log | None:
    with suppress(RequestError):
        return write(deployment, PEERS[0])
    return None


def set_modified(paths: Sequence[Path], when: float) -> list[Path]:
    """Returns the files that still exist."""
    existing = []
    for path in paths:
        with suppress(FileNotFoundError):
            os.utime(path, (when, when))
            existing.append(path)
    return existing
