"""The types of the runner's operation `fill`."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from runner_load import result

import annalsdb


class Plan(Enum):
    """Has the whole keyword."""

    PAID = "plan/paid"


class Status(Enum):
    """Has only a similar name."""

    PAID_OUT = 1


@dataclass
class User:
    """Has a reference in both directions."""

    name: str
    follows: list[User]
    followers: list[User] = field(metadata={"annals": "user/_follows"})
    plan: Plan | None

    def shown(self) -> list[Any]:
        """Returns the result of `fill`."""
        follows, followers = ([user.name for user in users] for users in (self.follows, self.followers))
        return [self.name, follows, followers, self.plan and self.plan.value]


@dataclass
class Fan:
    """Has no field for the reverse reference."""

    name: str
    follows: list[Fan]

    def shown(self) -> list[Any]:
        """Returns the result of `fill`."""
        return [self.name, [fan.name for fan in self.follows]]


@dataclass
class Order:
    """Has an id of its own."""

    id: int | None
    status: Status | None
    user: int | None

    def shown(self) -> list[Any]:
        """Returns the result of `fill`."""
        return [self.id, self.status and {Status.PAID_OUT: "order.status/paid-out"}[self.status], self.user]


@dataclass
class Ids:
    """Has both ids."""

    db_id: int
    id: int | None

    def shown(self) -> list[Any]:
        """Returns the result of `fill`."""
        return [self.db_id, self.id]


async def fill(view: Any, request: dict[str, Any]) -> Any:
    model = {"user": User, "fan": Fan, "order": Order, "ids": Ids}[request["model"]]
    try:
        if "query" in request:
            found = await result(view.query(request["query"]).into(model).one())
        else:
            found = annalsdb.into(model, await result(view.pull(request["pattern"], request["entity"])))
    except TypeError, ValueError:
        return "mismatch"
    return found and found.shown()
