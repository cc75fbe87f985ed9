from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TextKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TEXT_KIND_UNSPECIFIED: _ClassVar[TextKind]
    TEXT_KIND_STRING: _ClassVar[TextKind]
    TEXT_KIND_KEYWORD: _ClassVar[TextKind]
    TEXT_KIND_SYMBOL: _ClassVar[TextKind]
    TEXT_KIND_URI: _ClassVar[TextKind]
    TEXT_KIND_BIGINT: _ClassVar[TextKind]
    TEXT_KIND_BIGDEC: _ClassVar[TextKind]
    TEXT_KIND_BYTES: _ClassVar[TextKind]
TEXT_KIND_UNSPECIFIED: TextKind
TEXT_KIND_STRING: TextKind
TEXT_KIND_KEYWORD: TextKind
TEXT_KIND_SYMBOL: TextKind
TEXT_KIND_URI: TextKind
TEXT_KIND_BIGINT: TextKind
TEXT_KIND_BIGDEC: TextKind
TEXT_KIND_BYTES: TextKind

class Value(_message.Message):
    __slots__ = ("string_value", "keyword_value", "symbol_value", "boolean_value", "long_value", "bigint_value", "double_value", "float_value", "bigdec_value", "instant_value", "uuid_value", "uri_value", "bytes_value", "ref_value", "tuple_value", "char_value", "list_value", "vector_value", "set_value", "map_value", "tagged_value", "edn_value", "nil_value", "number_value", "text_value", "decimal_value")
    STRING_VALUE_FIELD_NUMBER: _ClassVar[int]
    KEYWORD_VALUE_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_VALUE_FIELD_NUMBER: _ClassVar[int]
    BOOLEAN_VALUE_FIELD_NUMBER: _ClassVar[int]
    LONG_VALUE_FIELD_NUMBER: _ClassVar[int]
    BIGINT_VALUE_FIELD_NUMBER: _ClassVar[int]
    DOUBLE_VALUE_FIELD_NUMBER: _ClassVar[int]
    FLOAT_VALUE_FIELD_NUMBER: _ClassVar[int]
    BIGDEC_VALUE_FIELD_NUMBER: _ClassVar[int]
    INSTANT_VALUE_FIELD_NUMBER: _ClassVar[int]
    UUID_VALUE_FIELD_NUMBER: _ClassVar[int]
    URI_VALUE_FIELD_NUMBER: _ClassVar[int]
    BYTES_VALUE_FIELD_NUMBER: _ClassVar[int]
    REF_VALUE_FIELD_NUMBER: _ClassVar[int]
    TUPLE_VALUE_FIELD_NUMBER: _ClassVar[int]
    CHAR_VALUE_FIELD_NUMBER: _ClassVar[int]
    LIST_VALUE_FIELD_NUMBER: _ClassVar[int]
    VECTOR_VALUE_FIELD_NUMBER: _ClassVar[int]
    SET_VALUE_FIELD_NUMBER: _ClassVar[int]
    MAP_VALUE_FIELD_NUMBER: _ClassVar[int]
    TAGGED_VALUE_FIELD_NUMBER: _ClassVar[int]
    EDN_VALUE_FIELD_NUMBER: _ClassVar[int]
    NIL_VALUE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_VALUE_FIELD_NUMBER: _ClassVar[int]
    TEXT_VALUE_FIELD_NUMBER: _ClassVar[int]
    DECIMAL_VALUE_FIELD_NUMBER: _ClassVar[int]
    string_value: str
    keyword_value: str
    symbol_value: str
    boolean_value: bool
    long_value: int
    bigint_value: str
    double_value: float
    float_value: float
    bigdec_value: str
    instant_value: int
    uuid_value: bytes
    uri_value: str
    bytes_value: bytes
    ref_value: int
    tuple_value: ValueList
    char_value: int
    list_value: ValueList
    vector_value: ValueList
    set_value: ValueList
    map_value: ValueMap
    tagged_value: TaggedValue
    edn_value: str
    nil_value: bool
    number_value: float
    text_value: str
    decimal_value: str
    def __init__(self, string_value: _Optional[str] = ..., keyword_value: _Optional[str] = ..., symbol_value: _Optional[str] = ..., boolean_value: bool = ..., long_value: _Optional[int] = ..., bigint_value: _Optional[str] = ..., double_value: _Optional[float] = ..., float_value: _Optional[float] = ..., bigdec_value: _Optional[str] = ..., instant_value: _Optional[int] = ..., uuid_value: _Optional[bytes] = ..., uri_value: _Optional[str] = ..., bytes_value: _Optional[bytes] = ..., ref_value: _Optional[int] = ..., tuple_value: _Optional[_Union[ValueList, _Mapping]] = ..., char_value: _Optional[int] = ..., list_value: _Optional[_Union[ValueList, _Mapping]] = ..., vector_value: _Optional[_Union[ValueList, _Mapping]] = ..., set_value: _Optional[_Union[ValueList, _Mapping]] = ..., map_value: _Optional[_Union[ValueMap, _Mapping]] = ..., tagged_value: _Optional[_Union[TaggedValue, _Mapping]] = ..., edn_value: _Optional[str] = ..., nil_value: bool = ..., number_value: _Optional[float] = ..., text_value: _Optional[str] = ..., decimal_value: _Optional[str] = ...) -> None: ...

class ValueList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedCompositeFieldContainer[Value]
    def __init__(self, values: _Optional[_Iterable[_Union[Value, _Mapping]]] = ...) -> None: ...

class ValueMap(_message.Message):
    __slots__ = ("keys", "values")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[Value]
    values: _containers.RepeatedCompositeFieldContainer[Value]
    def __init__(self, keys: _Optional[_Iterable[_Union[Value, _Mapping]]] = ..., values: _Optional[_Iterable[_Union[Value, _Mapping]]] = ...) -> None: ...

class TaggedValue(_message.Message):
    __slots__ = ("tag", "value")
    TAG_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    tag: str
    value: Value
    def __init__(self, tag: _Optional[str] = ..., value: _Optional[_Union[Value, _Mapping]] = ...) -> None: ...

class Chunk(_message.Message):
    __slots__ = ("row_count", "columns", "resume_token", "rows_sent")
    ROW_COUNT_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ROWS_SENT_FIELD_NUMBER: _ClassVar[int]
    row_count: int
    columns: _containers.RepeatedCompositeFieldContainer[Column]
    resume_token: bytes
    rows_sent: int
    def __init__(self, row_count: _Optional[int] = ..., columns: _Optional[_Iterable[_Union[Column, _Mapping]]] = ..., resume_token: _Optional[bytes] = ..., rows_sent: _Optional[int] = ...) -> None: ...

class Column(_message.Message):
    __slots__ = ("refs", "longs", "instants", "doubles", "floats", "bools", "uuids", "texts", "dictionary", "values", "records")
    REFS_FIELD_NUMBER: _ClassVar[int]
    LONGS_FIELD_NUMBER: _ClassVar[int]
    INSTANTS_FIELD_NUMBER: _ClassVar[int]
    DOUBLES_FIELD_NUMBER: _ClassVar[int]
    FLOATS_FIELD_NUMBER: _ClassVar[int]
    BOOLS_FIELD_NUMBER: _ClassVar[int]
    UUIDS_FIELD_NUMBER: _ClassVar[int]
    TEXTS_FIELD_NUMBER: _ClassVar[int]
    DICTIONARY_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    refs: RefColumn
    longs: LongColumn
    instants: InstantColumn
    doubles: DoubleColumn
    floats: FloatColumn
    bools: BoolColumn
    uuids: bytes
    texts: TextColumn
    dictionary: DictionaryColumn
    values: ValueList
    records: RecordColumn
    def __init__(self, refs: _Optional[_Union[RefColumn, _Mapping]] = ..., longs: _Optional[_Union[LongColumn, _Mapping]] = ..., instants: _Optional[_Union[InstantColumn, _Mapping]] = ..., doubles: _Optional[_Union[DoubleColumn, _Mapping]] = ..., floats: _Optional[_Union[FloatColumn, _Mapping]] = ..., bools: _Optional[_Union[BoolColumn, _Mapping]] = ..., uuids: _Optional[bytes] = ..., texts: _Optional[_Union[TextColumn, _Mapping]] = ..., dictionary: _Optional[_Union[DictionaryColumn, _Mapping]] = ..., values: _Optional[_Union[ValueList, _Mapping]] = ..., records: _Optional[_Union[RecordColumn, _Mapping]] = ...) -> None: ...

class RecordColumn(_message.Message):
    __slots__ = ("row_count", "fields")
    ROW_COUNT_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    row_count: int
    fields: _containers.RepeatedCompositeFieldContainer[RecordField]
    def __init__(self, row_count: _Optional[int] = ..., fields: _Optional[_Iterable[_Union[RecordField, _Mapping]]] = ...) -> None: ...

class RecordField(_message.Message):
    __slots__ = ("key", "values", "present")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    PRESENT_FIELD_NUMBER: _ClassVar[int]
    key: str
    values: Column
    present: _containers.RepeatedScalarFieldContainer[bool]
    def __init__(self, key: _Optional[str] = ..., values: _Optional[_Union[Column, _Mapping]] = ..., present: _Optional[_Iterable[bool]] = ...) -> None: ...

class RefColumn(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, ids: _Optional[_Iterable[int]] = ...) -> None: ...

class LongColumn(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, values: _Optional[_Iterable[int]] = ...) -> None: ...

class InstantColumn(_message.Message):
    __slots__ = ("millis",)
    MILLIS_FIELD_NUMBER: _ClassVar[int]
    millis: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, millis: _Optional[_Iterable[int]] = ...) -> None: ...

class DoubleColumn(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, values: _Optional[_Iterable[float]] = ...) -> None: ...

class FloatColumn(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, values: _Optional[_Iterable[float]] = ...) -> None: ...

class BoolColumn(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[bool]
    def __init__(self, values: _Optional[_Iterable[bool]] = ...) -> None: ...

class TextColumn(_message.Message):
    __slots__ = ("kind", "data", "lengths")
    KIND_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    LENGTHS_FIELD_NUMBER: _ClassVar[int]
    kind: TextKind
    data: bytes
    lengths: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, kind: _Optional[_Union[TextKind, str]] = ..., data: _Optional[bytes] = ..., lengths: _Optional[_Iterable[int]] = ...) -> None: ...

class DictionaryColumn(_message.Message):
    __slots__ = ("entries", "codes")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    CODES_FIELD_NUMBER: _ClassVar[int]
    entries: TextColumn
    codes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, entries: _Optional[_Union[TextColumn, _Mapping]] = ..., codes: _Optional[_Iterable[int]] = ...) -> None: ...
