"""Models in a module without `from __future__ import annotations`, whose annotations Python evaluates on demand."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import pytest

import annalsdb

if TYPE_CHECKING:
    from numbers import Integral


@dataclass
class Record:
    """Refers to a class that is defined later, and to one that only a type checker imports."""

    posts: list[Post]
    age: Integral
    rank: Integral | None


class Row(NamedTuple):
    """The same as a named tuple."""

    posts: list[Post]
    age: Integral
    rank: Integral | None


def function(posts: list[Post], age: Integral, rank: Integral | None) -> Row:
    return Row(posts, age, rank)


@dataclass
class Post:
    """A nested model."""

    title: str


@pytest.mark.parametrize("factory", [Record, Row, function])
def test_an_undefined_name_does_not_hide_the_fields(factory):
    user = annalsdb.into(factory, {"user/posts": [{"post/title": "Rye"}], "user/age": 7, "user/bio": "Baker"})
    assert (user.posts, user.age, user.rank) == ([Post("Rye")], 7, None)


def test_a_local_class_may_refer_to_itself():
    @dataclass
    class Chain:
        name: str
        friend: Chain | None

    entity = {"user/name": "Ann", "user/friend": {"user/name": "Bob"}}
    assert annalsdb.into(Chain, entity) == Chain("Ann", Chain("Bob", None))
