"""Each recovery procedure of docs/runbooks.md, as it is printed, on a cluster under writes."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from deployment import MEMBERS
from ledger import Ledger, expect_writes
from scenario import Scenario


@pytest.fixture
def own_stores(tmp_path: Path) -> Iterator[Scenario]:
    with ExitStack() as cleanup:
        yield Scenario(tmp_path, False, cleanup)


@pytest.fixture
def shared_store(tmp_path: Path) -> Iterator[Scenario]:
    with ExitStack() as cleanup:
        yield Scenario(tmp_path, True, cleanup)


def test_one_disk_restores_the_writes_and_the_access_rules_after_a_lost_quorum(own_stores: Scenario) -> None:
    own_stores.lose_quorum("node-2")
    own_stores.check()


def test_snapshots_of_different_ages_keep_every_write_that_one_of_them_has(shared_store: Scenario) -> None:
    shared_store.restore_snapshots(shared_store.take_snapshots(MEMBERS))
    shared_store.check()
    counters = shared_store.counters
    assert counters["writes served from a minority"] + counters["writes recovered from a clone"] > 0


def test_the_writes_of_a_diverged_member_are_recovered(own_stores: Scenario) -> None:
    own_stores.fork_history(own_stores.take_snapshots(MEMBERS[:2]))
    own_stores.check()
    assert own_stores.counters["writes recovered from a clone"] > 0


def test_a_move_loses_nothing(shared_store: Scenario) -> None:
    shared_store.move()
    shared_store.check()


def test_a_drill_does_not_affect_production(shared_store: Scenario) -> None:
    shared_store.run_drill(shared_store.take_snapshots(MEMBERS))
    shared_store.check()


def test_a_store_is_claimed_after_a_copy_has_used_it(shared_store: Scenario) -> None:
    shared_store.share_store_with_copy(shared_store.take_snapshots(MEMBERS))
    shared_store.check()


def test_a_standby_has_the_writes_of_its_last_poll_and_the_access_rules(own_stores: Scenario) -> None:
    own_stores.fail_over_to_standby()
    own_stores.check()


def test_the_model_rejects_lost_repeated_and_contradicting_writes() -> None:
    ledger = Ledger()
    ledger.acknowledge("one server", {1: "a", 2: "b"})
    with pytest.raises(AssertionError, match="disagree about t 2"):
        ledger.observe("another", {1: "a", 2: "c"})
    with pytest.raises(AssertionError, match="is missing"):
        expect_writes("another", ledger.acknowledged(), {1: "a"})
    with pytest.raises(AssertionError, match="twice"):
        expect_writes("another", ledger.acknowledged(), {1: "a", 2: "b", 3: "a"})
    with pytest.raises(AssertionError, match="expects nothing"):
        expect_writes("another", {}, {})
