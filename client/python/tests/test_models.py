"""Pulls and rows fill dataclasses and Pydantic models."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

import pytest

import annalsdb
from annalsdb import attribute, kw

if TYPE_CHECKING:
    from numbers import Integral

ANN = ("user/name", "Ann")
PATTERN = """[:user/name :user/bio :user/role :user/tags {:user/best-friend [:user/name]}
              {:post/_author [:post/title]}]"""


class Role(Enum):
    """The value of a keyword attribute."""

    ADMIN = "admin"


@dataclass
class User:
    """Refers to itself, and to a class that is defined later."""

    name: str
    bio: str | None
    tags: set[str]
    best_friend: User | None = None
    role: Role | None = None
    posts: list[Post] = field(default_factory=list, metadata={"annals": "post/_author"})


@dataclass(frozen=True)
class Post:
    """Refers to a user in the database."""

    title: str


@pytest.fixture
def db(annals_db):
    texts = [attribute(name, str) for name in ("user/bio", "post/title", "org/name")]
    refs = [attribute(name, "ref") for name in ("user/best-friend", "post/author")]
    others = [attribute("user/tags", str, many=True), attribute("user/role", "keyword")]
    annals_db.declare([attribute("user/name", str, unique="identity"), *texts, *refs, *others])
    ann = {"user/name": "Ann", "user/bio": "Baker", "user/tags": ["a"], "user/role": kw("admin"), "org/name": "Mill"}
    bob = {"user/name": "Bob"}
    annals_db.transact([{**ann, "db/id": "a", "user/best-friend": bob}, {"post/title": "Rye", "post/author": "a"}])
    return annals_db


def pull(db, pattern, name="Ann"):
    return db.query(f"[:find (pull ?u {pattern}) :in $ ?name :where [?u :user/name ?name]]", name)


def test_a_pull_fills_nested_dataclasses(db):
    bob = User("Bob", None, set())
    ann = User("Ann", "Baker", {"a"}, bob, Role.ADMIN, [Post("Rye")])
    assert pull(db, PATTERN).into(User).one() == annalsdb.into(User, db.pull(PATTERN, ANN)) == ann
    assert pull(db, "[*]", "Bob").into(User).one() == bob
    assert pull(db, '[[:user/bio :as "title"] :user/name]').into(Post).one() == Post("Baker")
    assert pull(db, "[:user/bio]", "Bob").into(User).all() == [None]


def test_a_pull_fills_nested_pydantic_models(db):
    pydantic = pytest.importorskip("pydantic")

    class Entry(pydantic.BaseModel):
        title: str | None = None

    class Profile(pydantic.BaseModel, alias_generator=str.upper):
        name: str
        bio: str | None
        tags: list[str]
        role: Role | None = None
        best_friend: Profile | None = None
        posts: list[Entry] = pydantic.Field([], alias="post/_author")

    ann = pull(db, PATTERN).into(Profile).one()
    assert (ann.name, ann.bio, ann.tags, ann.role) == ("Ann", "Baker", ["a"], Role.ADMIN)
    assert (ann.best_friend.name, ann.best_friend.bio, ann.best_friend.tags) == ("Bob", None, [])
    assert ann.posts == [Entry(title="Rye")]
    for rows in pull(db, "[:user/bio]"), db.query("[:find ?bio :where [_ :user/bio ?bio]]"):
        with pytest.raises(TypeError, match="matches a field of Entry"):
            rows.into(Entry).all()
    with pytest.raises(pydantic.ValidationError, match=r"BEST_FRIEND\.NAME"):
        pull(db, "[:user/name {:user/best-friend [[:user/bio :as :name :default 1]]}]").into(Profile).all()


def test_a_pydantic_model_may_forbid_other_keys(db):
    pydantic = pytest.importorskip("pydantic")

    class Name(pydantic.BaseModel, extra="forbid"):
        name: str

    assert pull(db, "[:user/name]").into(Name).one().name == "Ann"
    with pytest.raises(pydantic.ValidationError, match="user/bio"):
        pull(db, "[:user/name :user/bio]").into(Name).all()


def test_a_pull_beside_other_columns_fills_its_field(db):
    class Row(NamedTuple):
        post: Post
        name_length: Integral

    find, where = "(pull ?p [:post/title]) ?n", "[?p :post/author ?u] [?u :user/name ?s] [(count ?s) ?n]"
    assert db.query(f"[:find {find} :keys post name-length :where {where}]").into(Row).one() == (Post("Rye"), 3)
    with pytest.raises(TypeError, match=":keys"):
        db.query(f"[:find {find} :where {where}]").into(Row).all()


def test_a_column_that_is_no_map_reaches_the_class_as_it_is(db):
    model = dataclasses.make_dataclass("Model", [("post", Post)])
    assert db.query("[:find ?post :in ?post]", 7).into(model).one().post == 7


def test_a_local_class_may_refer_to_itself(db):
    @dataclass
    class Chain:
        name: str
        best_friend: Chain | None

    assert pull(db, "[:user/name {:user/best-friend ...}]").into(Chain).one() == Chain("Ann", Chain("Bob", None))


def test_a_union_takes_the_class_that_fits(db):
    model = dataclasses.make_dataclass("Model", [("best_friend", Post | User)])
    assert pull(db, "[{:user/best-friend [:user/name]}]").into(model).one().best_friend.name == "Bob"


@pytest.mark.parametrize(
    ("pattern", "model", "message"),
    [
        ("[:user/name]", Post, "matches a field of Post"),
        ("[:user/bio]", User, r"matches User\.name"),
        ("[:user/name :org/name]", User, "both match"),
        ("[:user/name :user/best-friend]", User, r"none of \['db/id'\]"),
        ("[:user/name [:user/bio :as :best-friend]]", User, "not a pulled entity"),
        ("[:user/name [:user/bio :as :tags]]", User, "is a collection"),
        ("[[:user/name :as :title] :post/_author]", Post, "reverse reference"),
        ("[:user/best-friend]", dataclasses.make_dataclass("Model", [("best_friend", "Unknown")]), "cannot resolve"),
    ],
)
def test_a_mismatch_is_an_error(db, pattern, model, message):
    with pytest.raises(TypeError, match=message):
        pull(db, pattern).into(model).all()


def test_a_factory_with_arbitrary_arguments_receives_the_columns(db):
    assert db.query("[:find ?a-b :in ?a-b]", 1).into(dict).one() == {"a_b": 1}
    assert pull(db, "[:user/name]").into(lambda **row: list(row.values())).one() == [{"user/name": "Ann"}]


@pytest.mark.parametrize("value", ["admin", kw("admin"), kw("role/admin"), {"db/ident": kw("role/admin")}])
def test_an_enum_is_filled_in_a_row_and_in_a_pydantic_model(db, value):
    pydantic = pytest.importorskip("pydantic")
    fields = [("role", Role), ("roles", list[Role])]
    for model in dataclasses.make_dataclass("Model", fields), pydantic.create_model("Model", **dict(fields)):
        filled = db.query("[:find ?role ?roles :in ?role ?roles]", value, [value]).into(model).one()
        assert (filled.role, filled.roles) == (Role.ADMIN, [Role.ADMIN])
        with pytest.raises(ValueError, match="guest"):
            db.query("[:find ?role ?roles :in ?role ?roles]", kw("role/guest"), []).into(model).one()


def test_the_entity_id_does_not_fill_an_id_of_another_type():
    model = dataclasses.make_dataclass("Model", [("id", str | None), ("note", str)])
    assert annalsdb.into(model, {"db/id": 7, "order/note": "a"}) == model(None, "a")
