"""Builders of transaction data."""

from collections.abc import Iterable, Mapping
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

from annalsdb._values import BigInt, Entity, Keyword, Symbol, Uri

_TYPE_NAMES: dict[type, str] = {
    str: "string",
    bool: "boolean",
    int: "long",
    float: "double",
    bytes: "bytes",
    tuple: "tuple",
    Decimal: "bigdec",
    datetime: "instant",
    date: "instant",
    UUID: "uuid",
    BigInt: "bigint",
    Keyword: "keyword",
    Symbol: "symbol",
    Uri: "uri",
}


def attribute(
    name: str,
    value_type: type | str | tuple[type | str, ...],
    *,
    many: bool = False,
    unique: Literal["identity", "value"] | None = None,
    index: bool = False,
    fulltext: bool = False,
    component: bool | None = None,
    doc: str | None = None,
    target: str | None = None,
    on_delete: Literal["remove", "reject", "cascade"] | None = None,
) -> dict[str, Any]:
    """Declares an attribute.

    `value_type` is a Python class (`str`, `Decimal`), the name of an Annals type (`"ref"`, `"float"`), or a tuple of
    those for a tuple attribute. Add any other schema key to the returned map.

    A reference with a `target` must point to an entity that has that attribute, or with `"db/id"` to any that exists.
    `on_delete` is what deleting that entity does: remove the reference, fail, or delete the referring entity too.
    """
    optional = {
        "db/tupleTypes": [_type(slot) for slot in value_type] if isinstance(value_type, tuple) else None,
        "db/unique": unique and Keyword(f"db.unique/{unique}"),
        "db/index": index,
        "db/fulltext": fulltext,
        "db/doc": doc,
        "db.ref/target": target and Keyword(target),
        "db.ref/onDelete": on_delete and Keyword(on_delete),
    }
    return {
        "db/ident": Keyword(name),
        "db/valueType": _type(tuple if isinstance(value_type, tuple) else value_type),
        "db/cardinality": Keyword("db.cardinality/many" if many else "db.cardinality/one"),
        **{key: value for key, value in optional.items() if value},
        **({} if component is None else {"db/isComponent": bool(component)}),
    }


def add(entity: Entity, attribute: str, value: Any) -> list[Any]:
    """Asserts a value."""
    return [Keyword("db/add"), entity_form(entity), Keyword(attribute), value]


def retract(entity: Entity, attribute: str, *value: Any) -> list[Any]:
    """Retracts a value, or every value of the attribute if none is given."""
    return [Keyword("db/retract"), entity_form(entity), Keyword(attribute), *value]


def retract_entity(entity: Entity) -> list[Any]:
    """Retracts an entity, its components, and every reference to them."""
    return [Keyword("db/retractEntity"), entity_form(entity)]


def cas(entity: Entity, attribute: str, old: Any, new: Any) -> list[Any]:
    """Asserts `new` if the current value is `old` (`None`: no value). Otherwise the transaction raises `Conflict`."""
    return [Keyword("db/cas"), entity_form(entity), Keyword(attribute), old, new]


def patch(entity: Entity, values: Mapping[str, Any]) -> list[Any]:
    """Updates an entity. `None` retracts an attribute, and a collection replaces the values of a `many` attribute.

    The transaction raises `NotFound` if the entity does not exist.
    """
    return [Keyword("db/patch"), entity_form(entity), values]


def call(function: str, *args: Any) -> list[Any]:
    """Calls a stored transaction function."""
    return [Keyword(function), *args]


def declarations(definitions: Iterable[Mapping[str, Any]]) -> list[list[Any]]:
    """Returns the transactions of `declare`. A composite needs its members to exist, so composites come second."""
    plain: list[Any] = []
    composites: list[Any] = []
    for definition in definitions:
        if not isinstance(definition, Mapping):
            raise TypeError("declare takes a list of maps, such as the results of attribute(...)")
        (composites if "db/tupleAttrs" in definition else plain).append([Keyword("db/declare"), definition])
    return [forms for forms in (plain, composites) if forms]


def lookup(attribute: str, value: Any) -> tuple[Keyword, Any]:
    """Returns a lookup ref for use as a value or a query argument, where a plain pair would be a tuple."""
    return (Keyword(attribute), value)


def entity_form(entity: Any) -> Any:
    """Turns a pair into a lookup ref and a pulled map into its id, for a position that can only hold an entity."""
    if isinstance(entity, Mapping) and "db/id" in entity:
        entity = entity["db/id"]
    is_pair = isinstance(entity, tuple | list) and len(entity) == 2 and type(entity[0]) is str
    return lookup(*entity) if is_pair else entity


def _type(value_type: type | str) -> Keyword:
    if not isinstance(value_type, str) and value_type not in _TYPE_NAMES:
        raise TypeError(f"Annals has no type for {value_type!r}; use 'ref' or one of {sorted(_TYPE_NAMES.values())}")
    return Keyword(f"db.type/{value_type if isinstance(value_type, str) else _TYPE_NAMES[value_type]}")
