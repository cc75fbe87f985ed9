"""Disasters and ordinary failures in seeded random order, under writes. See tests/faults/README.md."""

import argparse
import os
import random
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from deployment import MEMBERS, SERVERS
from scenario import Scenario

ACTIONS = ["kill", "pause", "gc", "lose-disk", "lose-quorum", "restore", "fork", "revert-one", "move", "drill"]
SHARED_STORE_ACTIONS = [*ACTIONS, "share-store"]


def main() -> None:
    options = parse_arguments()
    print(f"seed {options.seed}")
    deadline = time.monotonic() + 60 * options.minutes
    for store in [options.store] if options.store else ["own", "shared"]:
        directory = Path(tempfile.mkdtemp(prefix="annals-recovery-"))
        try:
            run(directory, store, options, deadline)
        except BaseException:
            print(f"FAILED with --seed {options.seed} --store {store}; the data and the logs are in {directory}")
            raise
        shutil.rmtree(directory)
    print("test result: 1 passed; 0 failed")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/recovery/run faults", description=__doc__)
    seed = os.environ.get("ANNALS_SEED") or random.randrange(1_000_000)
    parser.add_argument("--seed", type=int, default=seed, help="default: $ANNALS_SEED, or a random one")
    parser.add_argument("--rounds", type=int, default=22, help="actions on each cluster (default: %(default)s)")
    parser.add_argument("--minutes", type=float, default=20, help="fail if it takes longer (default: %(default)s)")
    parser.add_argument("--store", choices=["own", "shared"], help="default: one cluster of each kind")
    parser.add_argument("--action", action="append", choices=SHARED_STORE_ACTIONS, help="default: all; repeatable")
    return parser.parse_args()


def run(directory: Path, store: str, options: argparse.Namespace, deadline: float) -> None:
    possible = SHARED_STORE_ACTIONS if store == "shared" else ACTIONS
    actions = [action for action in options.action or possible if action in possible]
    if not actions:
        return
    order = shuffled_repeatedly(actions, random.Random(f"{options.seed} {store}"))
    with ExitStack() as cleanup:
        scenario = Scenario(directory, store == "shared", cleanup)
        scenario.check_members()
        for number in range(1, options.rounds + 1):
            # A generator for each round, because the number of snapshots to choose from depends on timing.
            action, choices = next(order), random.Random(f"{options.seed} {store} {number}")
            started = time.monotonic()
            assert started < deadline, f"the run has taken more than {options.minutes} minutes"
            print(f"{store} store, round {number}: {action}", end=" ")
            perform(scenario, action, choices)
            scenario.check()
            scenario.check_members(choices.sample(MEMBERS, len(MEMBERS)))
            print(f"ok ({time.monotonic() - started:.0f} s, t {scenario.ledger.last_t()})")
        scenario.clients.check()
        print(", ".join(f"{name}: {count}" for name, count in sorted(scenario.counters.items())))


def shuffled_repeatedly(actions: list[str], choices: random.Random) -> Iterator[str]:
    """Every action occurs once before any is repeated."""
    while True:
        yield from choices.sample(actions, len(actions))


def perform(scenario: Scenario, action: str, choices: random.Random) -> None:
    members, servers = choices.sample(MEMBERS, len(MEMBERS)), choices.sample(SERVERS, len(SERVERS))
    snapshots = {
        name: scenario.snapshots[name][int(choices.random() * len(scenario.snapshots[name]))] for name in members
    }
    match action:
        case "kill":
            scenario.kill(servers[: choices.randint(1, len(servers))])
        case "pause":
            for name in (members[0], servers[0]):
                scenario.pause(name, choices.uniform(1, 5))
        case "gc":
            scenario.collect_garbage()
        case "lose-disk":
            scenario.lose_disk(members[0])
        case "lose-quorum":
            scenario.lose_quorum(members[0])
        case "restore":
            scenario.restore_snapshots({name: snapshots[name] for name in members[: choices.choice([1, 2, 3, 3])]})
        case "fork":
            scenario.fork_history({name: snapshots[name] for name in members[:2]})
        case "revert-one":
            scenario.revert_member(members[0], snapshots[members[0]])
        case "move":
            scenario.move()
        case "drill":
            scenario.run_drill(snapshots)
        case "share-store":
            scenario.share_store_with_copy(snapshots)


if __name__ == "__main__":
    main()
