"""The Python examples of docs/recipes.md, which `prepare` extracts."""

import multiprocessing
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from threading import Barrier
from typing import Any
from uuid import uuid4

import annalsdb
import pytest
import recipes
from annalsdb import Database, retract_entity

WORKERS = 8


@pytest.fixture
def db() -> Iterator[Database]:
    with annalsdb.connect() as client:
        database = client.database("app")
        database.sync()
        yield database


@pytest.fixture
def email(db: Database) -> str:
    return str(recipes.get_or_create_user(db, f"{uuid4()}@example.org")["user/email"])


def race(work: Callable[[Database], Any]) -> list[Any]:
    """Runs `work` on several clients at once."""
    ready = Barrier(WORKERS)

    def run(_: int) -> Any:
        with annalsdb.connect() as client:
            client.database("app").sync()
            ready.wait(30)
            return work(client.database("app"))

    with ThreadPoolExecutor(WORKERS) as threads:
        return list(threads.map(run, range(WORKERS)))


def test_get_or_create_returns_one_user_and_keeps_its_plan(db: Database) -> None:
    (user,) = {each["db/id"] for each in race(lambda db: recipes.get_or_create_user(db, "ann"))}
    db.transact([annalsdb.patch(user, {"user/plan": "paid"})])
    assert recipes.get_or_create_user(db, "ann")["user/plan"] == "paid"


def test_a_note_has_defaults_and_is_deleted_with_its_author(db: Database, email: str) -> None:
    note_id = recipes.create_note(db, email)
    note, status = recipes.get_note(db, note_id)
    assert (status, note["note/text"], note["note/pinned"]) == (200, "", False)
    db.transact([retract_entity(("user/email", email))])
    assert recipes.get_note(db, note_id) == (None, 404)


def test_only_the_id_of_a_note_is_found_or_deleted(db: Database, email: str) -> None:
    note_id, user = recipes.create_note(db, email), recipes.get_or_create_user(db, email)
    for wrong in (str(user["db/id"]), "-1", "9" * 30, "", "x y", str(uuid4())):
        assert (recipes.get_note(db, wrong), recipes.delete_note(db, wrong)) == ((None, 404), 404)
    assert [recipes.delete_note(db, note_id) for _ in range(2)] == [204, 404]
    assert db.entity(user) == user


def test_one_form_of_a_version_is_saved(db: Database, email: str) -> None:
    note_id = recipes.create_note(db, email)
    assert sorted(race(lambda db: recipes.save_note(db, note_id, 1, "new"))) == [204] + [409] * (WORKERS - 1)
    recipes.delete_note(db, note_id)
    assert recipes.save_note(db, note_id, 2, "late") == 409


def test_a_sequence_has_no_gap_or_duplicate() -> None:
    assert sorted(race(recipes.create_invoice)) == list(range(1, WORKERS + 1))


def test_many_notes_are_updated_in_one_commit(db: Database, email: str) -> None:
    note_ids, before = [recipes.create_note(db, email, text) for text in "ab"], db.sync()
    recipes.append_to_notes(db, [*note_ids, str(uuid4())], "!")
    assert [recipes.get_note(db, each)[0]["note/text"] for each in note_ids] == ["a!", "b!"]
    assert db.sync() == before + 1


def test_workers_handle_each_job_once(db: Database) -> None:
    def work(db: Database) -> None:
        while recipes.work_once(db, lambda _, payload: handled.append(int(payload))):
            pass

    handled: list[int] = []
    db.transact([recipes.job(str(n)) for n in range(100)])
    race(work)
    assert sorted(handled) == list(range(100))


def test_only_the_latest_claim_finishes_a_job(db: Database) -> None:
    def slow(job: int, _: str) -> None:
        assert recipes.work_once(db, lambda again, _: handled.extend([job, again]))

    handled: list[int] = []
    db.transact([recipes.job("slow")])
    assert not recipes.work_once(db, slow, limit=timedelta(0))
    assert handled[0] == handled[1] and not recipes.work_once(db, slow)


def test_an_outbox_has_a_message_for_each_commit(db: Database) -> None:
    sent: list[str] = []
    recipes.sign_up(db, "bob")
    with pytest.raises(annalsdb.Conflict):
        recipes.sign_up(db, "bob")
    while recipes.work_once(db, lambda _, payload: sent.append(payload)):
        pass
    assert sent == ["welcome bob"]


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_forked_workers_use_the_client_of_their_parent(db: Database, email: str) -> None:
    assert recipes.plan_of(email) == "free"
    with multiprocessing.get_context("fork").Pool(2) as workers:
        db.transact([annalsdb.patch(("user/email", email), {"user/plan": "paid"})])
        assert workers.map_async(recipes.plan_of, [email] * 4).get(60) == ["paid"] * 4
