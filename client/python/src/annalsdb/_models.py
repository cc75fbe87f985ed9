"""Fills the application's classes from rows and pulled maps. It uses Pydantic only through the classes it is given."""

import dataclasses
import inspect
import sys
from annotationlib import Format
from collections import abc
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import cached_property, lru_cache
from itertools import chain
from types import NoneType, SimpleNamespace
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints, overload
from uuid import UUID

from annalsdb._patterns import is_pull
from annalsdb._values import Edn, Keyword

_ID, _IDENT = "db/id", "db/ident"
_COLLECTIONS: dict[Any, Callable[[Iterable[Any]], Any]] = {
    **dict.fromkeys((list, abc.Iterable, abc.Collection, abc.Sequence, abc.MutableSequence), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    frozenset: frozenset,
    tuple: tuple,
}


class _Field(NamedTuple):
    name: str
    argument: str
    """The name under which the constructor takes the value."""
    aliases: tuple[str, ...]
    is_required: bool
    annotation: Any

    def matches(self, key: str) -> bool:
        """A field that names one attribute never receives another, but does receive a column with its name."""
        if _is_reverse(key) or ("/" in key and any("/" in alias for alias in self.aliases)):
            return False
        return any(_simplified(key) == _simplified(name) for name in (self.name, *self.aliases) if "/" not in name)


class _Type(NamedTuple):
    """What an annotation says about a value. A union has the properties of all its members."""

    is_optional: bool = False
    models: tuple[Model, ...] = ()
    collection: Callable[[Iterable[Any]], Any] | None = None
    item: _Type | None = None
    enum: type[Enum] | None = None
    others: tuple[Any, ...] = ()
    """The members that take a value as it is."""
    unresolved: str = ""
    """The error of a forward reference to an unknown name."""

    def has_models(self) -> bool:
        return bool(self.models or (self.item and self.item.has_models()))

    def has_enums(self) -> bool:
        return bool(self.enum or (self.item and self.item.has_enums()))

    def may_be_absent(self) -> bool:
        return self.is_optional or bool(self.collection and self.item)

    def may_hold_id(self) -> bool:
        """Whether a field `id` can be meant for `db/id`, and not only for an attribute such as `order/id`."""
        return bool(self.unresolved) or any(x not in (str, UUID) for x in self.others)


@overload
def into[T](factory: Callable[..., T], entity: Mapping[str, Any]) -> T: ...
@overload
def into[T](factory: Callable[..., T], entity: Mapping[str, Any] | None) -> T | None: ...
def into[T](factory: Callable[..., T], entity: Mapping[str, Any] | None) -> T | None:
    """Returns the result of `pull` as an instance of a class, as `Rows.into` does for a pull in a query."""
    instance: T | None = model_of(factory).from_entity(entity)
    return instance


def model_of(factory: Callable[..., Any]) -> Model:
    """Inspects a class only once, because that takes as long as a short query."""
    return _cached_model(factory) if isinstance(factory, type) else Model(factory)


@lru_cache(maxsize=256)
def _cached_model(cls: type) -> Model:
    return Model(cls)


class Model:
    """A class or a function, and the fields that it takes as keyword arguments."""

    def __init__(self, factory: Callable[..., Any], known: dict[Any, Model] | None = None) -> None:
        self._factory, self._name = factory, getattr(factory, "__name__", repr(factory))
        self._is_pydantic = _is_pydantic(factory)
        self.fields = _pydantic_fields(factory) if self._is_pydantic else _parameters(factory)
        """Empty if the factory takes arbitrary arguments."""
        self._known = {} if known is None else known
        if isinstance(factory, type):
            self._known[factory] = self
        self._matches: dict[str, _Field | None] = {}

    def row_reader(self, names: Sequence[str]) -> Callable[[Sequence[Any]], Any]:
        """Returns the function that fills the model from a row with these columns."""
        arguments = [name.replace("-", "_") for name in names]
        matched = [self._field_among(name, names) for name in names]
        converted = []
        for at, (name, field) in enumerate(zip(names, matched, strict=True)):
            if field:
                if field.argument not in arguments:
                    arguments[at] = field.argument
                kind = self._types[field.name]
                if kind.has_models() or kind.has_enums():
                    converted.append((at, field, kind))
            elif self.fields and is_pull(name):
                raise TypeError(f"{self._name} has no field for the column {name}; name the columns with :keys")
        # A column without a field may be a misspelling of the one that is absent.
        absent = [field for field in self.fields if field.is_required and field not in matched and all(matched)]
        absent = [field for field in absent if self._types[field.name].may_be_absent()]

        def read(row: Sequence[Any]) -> Any:
            values = dict(zip(arguments, row, strict=True))
            for field in absent:
                values[field.argument] = self._absent(field, names)
            for at, field, kind in converted:
                if kind.has_enums() or _has_maps(row[at]):
                    values[arguments[at]] = self._convert(row[at], kind, field)
            return self._create(values, names)

        return read

    def from_entity(self, entity: Mapping[Any, Any] | None) -> Any:
        """Fills the model from a pulled map. Pull returns `None` if it finds nothing."""
        return None if entity is None else self._create(self._arguments(entity), entity)

    def _create(self, arguments: dict[str, Any], keys: Iterable[str]) -> Any:
        instance = self._factory(**arguments)
        # Pydantic ignores unknown arguments. Its validators may rename them, so only the instance can tell.
        if self._is_pydantic and not getattr(instance, "model_fields_set", True):
            raise self._mismatch(keys)
        return instance

    def _arguments(self, entity: Mapping[Any, Any]) -> dict[str, Any]:
        if not isinstance(entity, Mapping):
            reason = "it is nested too deeply" if isinstance(entity, Edn) else "it is not a pulled entity"
            raise TypeError(f"cannot fill {self._name} from {entity!r:.80}, because {reason}")
        keys: dict[str, Any] = {}
        arguments = {}
        for key, value in entity.items():
            if field := self._field_among(str(key), entity):
                if (other := keys.setdefault(field.name, key)) != key:
                    raise TypeError(f"{other} and {key} both match {self._name}.{field.name}; rename one with :as")
                arguments[field.argument] = self._convert(value, self._types[field.name], field)
            elif _is_reverse(str(key)):
                raise TypeError(f"{self._name} has no field for the reverse reference {key}; name it with :as")
            elif self._is_pydantic:
                arguments.setdefault(str(key), value)  # for its setting `extra`
        if not keys:
            raise self._mismatch(entity)
        missing = (field for field in self.fields if field.is_required and field.name not in keys)
        return arguments | {field.argument: self._absent(field, entity) for field in missing}

    def _absent(self, field: _Field, keys: Iterable[str]) -> Any:
        """Pull omits an attribute without a value, also if its cardinality is many."""
        kind = self._types[field.name]
        if kind.may_be_absent():
            return kind.collection(()) if kind.collection and not kind.is_optional else None
        raise TypeError(f"none of {list(keys)} matches {self._name}.{field.name}; pull it, or make it optional")

    def _mismatch(self, keys: Iterable[str]) -> TypeError:
        names = [field.name for field in self.fields]
        return TypeError(f"none of {list(keys)} matches a field of {self._name}, {names}; name them with :as or :keys")

    def _convert(self, value: Any, kind: _Type, field: _Field) -> Any:
        if value is None:
            return None
        if kind.collection and isinstance(value, list | tuple):
            return kind.collection((self._convert(x, kind.item, field) for x in value) if kind.item else value)
        if kind.enum and (member := _member(kind.enum, value)) is not None and not (kind.others and type(value) is str):
            return member
        if kind.models and (isinstance(value, dict) or not (kind.others or self._is_pydantic)):
            model = kind.models[0] if len(kind.models) == 1 else max(kind.models, key=lambda x: x._fit(value))
            # Pydantic builds nested models itself, so that its validators run and its errors have the whole path.
            return model._arguments(value) if self._is_pydantic else model.from_entity(value)
        if kind.unresolved and _has_maps(value):
            raise TypeError(f"cannot resolve the type of {self._name}.{field.name}: {kind.unresolved}")
        if kind.others or kind.unresolved or self._is_pydantic:
            return _identifier(value, kind.others) if isinstance(value, dict) else value
        if kind.enum:
            hint = "; read the :db/ident of a reference" if isinstance(value, dict | int) else ""
            raise ValueError(f"{value!r:.80} is not a member of {kind.enum.__name__}{hint}")
        if kind.collection:
            raise TypeError(f"{self._name}.{field.name} is a collection, but its value is {value!r:.80}")
        return value

    def _fit(self, value: Any) -> int:
        return sum(self._field(str(key)) is not None for key in value) if isinstance(value, dict) else 0

    def _field_among(self, key: str, keys: Iterable[Any]) -> _Field | None:
        """`db/id` fills a field `id` only if no other key does."""
        field = self._field(key)
        if field and key == _ID and not _names_entity_id(field):
            is_taken = any(other != _ID and self._field(str(other)) is field for other in keys)
            return None if is_taken or not self._types[field.name].may_hold_id() else field
        return field

    def _field(self, key: str) -> _Field | None:
        if key not in self._matches:
            exact = (x for x in self.fields if key in x.aliases or key.replace("-", "_") == x.name)
            ids = (x for x in self.fields if key == _ID and _names_entity_id(x))
            self._matches[key] = next(chain(exact, ids, (x for x in self.fields if x.matches(key))), None)
        return self._matches[key]

    @cached_property
    def _types(self) -> dict[str, _Type]:
        """Resolved on first use, because a model may refer to itself."""
        return {field.name: self._resolved(field) for field in self.fields}

    def _resolved(self, field: _Field) -> _Type:
        """Resolves each annotation separately, because some may use imports that only a type checker makes."""
        bases = reversed(getattr(self._factory, "__mro__", ()))
        declaration = getattr(self._factory, "__dataclass_fields__", {}).get(field.name, field)
        owners = (x for x in bases if getattr(x, "__dataclass_fields__", {}).get(field.name) is declaration)
        owner = next(owners, self._factory)
        module = getattr(sys.modules.get(getattr(owner, "__module__", "")), "__dict__", {})
        classes = {name: x for name, x in getattr(owner, "__dict__", {}).items() if isinstance(x, type)}
        # A class that is defined in a function is not in its module.
        local = {x.__name__: x for x in (*self._known, owner) if "<locals>" in getattr(x, "__qualname__", "")}
        try:
            holder = SimpleNamespace(__annotations__={"it": field.annotation})
            return self._type(get_type_hints(holder, module, local | classes)["it"])
        except (NameError, AttributeError, SyntaxError, TypeError) as error:
            return _Type(is_optional="None" in str(field.annotation), unresolved=str(error))

    def _type(self, annotation: Any) -> _Type:
        kind = _Type()
        for member in _members(annotation):
            origin, arguments = get_origin(member) or member, get_args(member)
            if member is NoneType:
                kind = kind._replace(is_optional=True)
            elif _is_model(origin):
                kind = kind._replace(models=(*kind.models, self._known.get(origin) or Model(origin, self._known)))
            elif isinstance(origin, type) and issubclass(origin, Enum):
                kind = kind._replace(enum=origin)
            elif isinstance(origin, type) and origin in _COLLECTIONS:
                is_fixed = origin is tuple and ... not in arguments
                item = None if is_fixed else self._type(arguments[0] if arguments else Any)
                kind = kind._replace(collection=_COLLECTIONS[origin], item=item)
            else:
                kind = kind._replace(others=(*kind.others, origin))
        return kind


def _has_maps(value: Any) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(isinstance(item, dict) for item in value))


def _members(annotation: Any) -> list[Any]:
    if get_origin(annotation) is Union:
        return [member for argument in get_args(annotation) for member in _members(argument)]
    if get_origin(annotation) is Annotated:
        return _members(get_args(annotation)[0])
    return _members(annotation.__value__) if type(annotation).__name__ == "TypeAliasType" else [annotation]


def _is_pydantic(factory: Any) -> bool:
    return isinstance(factory, type) and hasattr(factory, "__pydantic_complete__")


def _is_model(cls: Any) -> bool:
    if not isinstance(cls, type) or getattr(cls, "__pydantic_root_model__", False):
        return False
    return dataclasses.is_dataclass(cls) or _is_pydantic(cls) or hasattr(cls, "__attrs_attrs__")


def _pydantic_fields(model: Any) -> list[_Field]:
    config = getattr(model, "model_config", None) or getattr(model, "__pydantic_config__", {})
    if not model.__pydantic_complete__ and hasattr(model, "model_rebuild"):
        model.model_rebuild(raise_errors=False)
    declared = getattr(model, "__pydantic_fields__", None) or getattr(model, "model_fields", {})
    fields = []
    for name, info in declared.items():
        aliases = tuple(x for x in getattr(info.validation_alias, "choices", [info.validation_alias]) if type(x) is str)
        argument = aliases[0] if aliases and config.get("validate_by_alias", True) else name
        fields.append(_Field(name, argument, aliases, info.is_required(), info.annotation))
    return fields


def _parameters(factory: Any) -> list[_Field]:
    try:
        parameters = inspect.signature(factory, annotation_format=Format.FORWARDREF).parameters.values()
    except TypeError, ValueError:
        return []
    if any(each.kind is each.VAR_KEYWORD for each in parameters):
        return []
    declared = getattr(factory, "__dataclass_fields__", {})
    aliases = {name: (x.metadata["annals"],) for name, x in declared.items() if "annals" in x.metadata}
    return [_Field(x.name, x.name, aliases.get(x.name, ()), x.default is x.empty, x.annotation) for x in parameters]


def _member(enum: type[Enum], value: Any) -> Enum | None:
    """Finds a member by its value or its name, or else as a key finds a field. A reference has its ident."""
    value = value.get(_IDENT) if isinstance(value, dict) else value
    if value is None:
        return None
    # A member is sent as its value if that is a string or an `IntEnum`, and otherwise as its name.
    named = enum.__members__.get(value) if isinstance(value, str) else None
    if named is not None and not isinstance(named.value, str):
        return named
    with suppress(ValueError):
        return enum(value)
    texts = {x: x.value if isinstance(x.value, str) else x.name for x in enum if isinstance(value, str)}
    similar = [x for x, text in texts.items() if "/" not in text and _simplified(text) == _simplified(value)]
    return similar[0] if len(similar) == 1 else None


def _identifier(reference: dict[Any, Any], types: tuple[Any, ...]) -> Any:
    """Returns the id of a reference without a subpattern for an `int`, and its ident for a string."""
    if types == (int,) and reference.keys() <= {_ID, _IDENT}:
        return reference.get(_ID, reference)
    return reference.get(_IDENT, reference) if types in ((str,), (Keyword,), (Literal,)) else reference


def _names_entity_id(field: _Field) -> bool:
    return _ID in field.aliases or (_simplified(field.name) == "dbid" and not any("/" in x for x in field.aliases))


def _is_reverse(key: str) -> bool:
    return key.split("/", 1)[-1].startswith("_")


def _simplified(name: str) -> str:
    """Removes the namespace, case and punctuation."""
    return "".join(filter(str.isalnum, name.split("/", 1)[-1])).lower()
