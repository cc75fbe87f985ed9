from annalsdb._proto import value_pb2 as _value_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ResultShape(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESULT_SHAPE_UNSPECIFIED: _ClassVar[ResultShape]
    RESULT_SHAPE_SET: _ClassVar[ResultShape]
    RESULT_SHAPE_BAG: _ClassVar[ResultShape]
    RESULT_SHAPE_COLLECTION: _ClassVar[ResultShape]
    RESULT_SHAPE_TUPLE: _ClassVar[ResultShape]
    RESULT_SHAPE_SCALAR: _ClassVar[ResultShape]
    RESULT_SHAPE_DATOMS: _ClassVar[ResultShape]
    RESULT_SHAPE_LOG: _ClassVar[ResultShape]

class ReturnKeyKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RETURN_KEY_KIND_UNSPECIFIED: _ClassVar[ReturnKeyKind]
    RETURN_KEY_KIND_KEYWORD: _ClassVar[ReturnKeyKind]
    RETURN_KEY_KIND_STRING: _ClassVar[ReturnKeyKind]
    RETURN_KEY_KIND_SYMBOL: _ClassVar[ReturnKeyKind]
RESULT_SHAPE_UNSPECIFIED: ResultShape
RESULT_SHAPE_SET: ResultShape
RESULT_SHAPE_BAG: ResultShape
RESULT_SHAPE_COLLECTION: ResultShape
RESULT_SHAPE_TUPLE: ResultShape
RESULT_SHAPE_SCALAR: ResultShape
RESULT_SHAPE_DATOMS: ResultShape
RESULT_SHAPE_LOG: ResultShape
RETURN_KEY_KIND_UNSPECIFIED: ReturnKeyKind
RETURN_KEY_KIND_KEYWORD: ReturnKeyKind
RETURN_KEY_KIND_STRING: ReturnKeyKind
RETURN_KEY_KIND_SYMBOL: ReturnKeyKind

class DatabaseValue(_message.Message):
    __slots__ = ("name", "incarnation", "view", "read_level", "with_instant_ms", "filters", "speculated", "seen_incarnation", "transaction", "seen_mark")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    READ_LEVEL_FIELD_NUMBER: _ClassVar[int]
    WITH_FIELD_NUMBER: _ClassVar[int]
    WITH_INSTANT_MS_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    SPECULATED_FIELD_NUMBER: _ClassVar[int]
    SEEN_INCARNATION_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    SEEN_MARK_FIELD_NUMBER: _ClassVar[int]
    name: str
    incarnation: bytes
    view: View
    read_level: ReadLevel
    with_instant_ms: int
    filters: _containers.RepeatedScalarFieldContainer[str]
    speculated: _containers.RepeatedCompositeFieldContainer[TransactionData]
    seen_incarnation: bytes
    transaction: TransactionState
    seen_mark: int
    def __init__(self, name: _Optional[str] = ..., incarnation: _Optional[bytes] = ..., view: _Optional[_Union[View, _Mapping]] = ..., read_level: _Optional[_Union[ReadLevel, _Mapping]] = ..., with_instant_ms: _Optional[int] = ..., filters: _Optional[_Iterable[str]] = ..., speculated: _Optional[_Iterable[_Union[TransactionData, _Mapping]]] = ..., seen_incarnation: _Optional[bytes] = ..., transaction: _Optional[_Union[TransactionState, _Mapping]] = ..., seen_mark: _Optional[int] = ..., **kwargs) -> None: ...

class Position(_message.Message):
    __slots__ = ("incarnation", "t", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    T_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    t: int
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., t: _Optional[int] = ..., mark: _Optional[int] = ...) -> None: ...

class TransactionState(_message.Message):
    __slots__ = ("token", "writes")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    token: bytes
    writes: _containers.RepeatedCompositeFieldContainer[TransactionData]
    def __init__(self, token: _Optional[bytes] = ..., writes: _Optional[_Iterable[_Union[TransactionData, _Mapping]]] = ...) -> None: ...

class TransactionData(_message.Message):
    __slots__ = ("edn", "forms", "transaction")
    EDN_FIELD_NUMBER: _ClassVar[int]
    FORMS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    edn: str
    forms: _value_pb2.ValueList
    transaction: TransactionState
    def __init__(self, edn: _Optional[str] = ..., forms: _Optional[_Union[_value_pb2.ValueList, _Mapping]] = ..., transaction: _Optional[_Union[TransactionState, _Mapping]] = ...) -> None: ...

class EntityRef(_message.Message):
    __slots__ = ("id", "ident", "lookup", "edn")
    ID_FIELD_NUMBER: _ClassVar[int]
    IDENT_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_FIELD_NUMBER: _ClassVar[int]
    EDN_FIELD_NUMBER: _ClassVar[int]
    id: int
    ident: str
    lookup: LookupRef
    edn: str
    def __init__(self, id: _Optional[int] = ..., ident: _Optional[str] = ..., lookup: _Optional[_Union[LookupRef, _Mapping]] = ..., edn: _Optional[str] = ...) -> None: ...

class LookupRef(_message.Message):
    __slots__ = ("attribute", "value")
    ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    attribute: str
    value: _value_pb2.Value
    def __init__(self, attribute: _Optional[str] = ..., value: _Optional[_Union[_value_pb2.Value, _Mapping]] = ...) -> None: ...

class View(_message.Message):
    __slots__ = ("as_of", "since", "history")
    AS_OF_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    as_of: TimePoint
    since: TimePoint
    history: bool
    def __init__(self, as_of: _Optional[_Union[TimePoint, _Mapping]] = ..., since: _Optional[_Union[TimePoint, _Mapping]] = ..., history: bool = ...) -> None: ...

class TimePoint(_message.Message):
    __slots__ = ("t_or_tx", "instant_ms")
    T_OR_TX_FIELD_NUMBER: _ClassVar[int]
    INSTANT_MS_FIELD_NUMBER: _ClassVar[int]
    t_or_tx: int
    instant_ms: int
    def __init__(self, t_or_tx: _Optional[int] = ..., instant_ms: _Optional[int] = ...) -> None: ...

class ReadLevel(_message.Message):
    __slots__ = ("at_least_t", "exactly_t", "linearizable", "max_staleness_ms")
    AT_LEAST_T_FIELD_NUMBER: _ClassVar[int]
    EXACTLY_T_FIELD_NUMBER: _ClassVar[int]
    LINEARIZABLE_FIELD_NUMBER: _ClassVar[int]
    MAX_STALENESS_MS_FIELD_NUMBER: _ClassVar[int]
    at_least_t: int
    exactly_t: int
    linearizable: LinearizableRead
    max_staleness_ms: int
    def __init__(self, at_least_t: _Optional[int] = ..., exactly_t: _Optional[int] = ..., linearizable: _Optional[_Union[LinearizableRead, _Mapping]] = ..., max_staleness_ms: _Optional[int] = ...) -> None: ...

class LinearizableRead(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReturnKeys(_message.Message):
    __slots__ = ("kind", "names")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    kind: ReturnKeyKind
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, kind: _Optional[_Union[ReturnKeyKind, str]] = ..., names: _Optional[_Iterable[str]] = ...) -> None: ...

class ColumnInfo(_message.Message):
    __slots__ = ("name", "type")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    name: str
    type: str
    def __init__(self, name: _Optional[str] = ..., type: _Optional[str] = ...) -> None: ...

class ResultHeader(_message.Message):
    __slots__ = ("shape", "columns", "return_keys", "incarnation", "basis_t", "served_by", "cursor_id", "mark")
    SHAPE_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    RETURN_KEYS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    SERVED_BY_FIELD_NUMBER: _ClassVar[int]
    CURSOR_ID_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    shape: ResultShape
    columns: _containers.RepeatedCompositeFieldContainer[ColumnInfo]
    return_keys: ReturnKeys
    incarnation: bytes
    basis_t: int
    served_by: str
    cursor_id: bytes
    mark: int
    def __init__(self, shape: _Optional[_Union[ResultShape, str]] = ..., columns: _Optional[_Iterable[_Union[ColumnInfo, _Mapping]]] = ..., return_keys: _Optional[_Union[ReturnKeys, _Mapping]] = ..., incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., served_by: _Optional[str] = ..., cursor_id: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...

class ResultTrailer(_message.Message):
    __slots__ = ("row_count", "elapsed_us", "basis_t", "stats", "transaction_token")
    ROW_COUNT_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_US_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    STATS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    row_count: int
    elapsed_us: int
    basis_t: int
    stats: str
    transaction_token: bytes
    def __init__(self, row_count: _Optional[int] = ..., elapsed_us: _Optional[int] = ..., basis_t: _Optional[int] = ..., stats: _Optional[str] = ..., transaction_token: _Optional[bytes] = ...) -> None: ...

class StreamOptions(_message.Message):
    __slots__ = ("timeout_ms", "chunk_bytes", "offset", "limit", "want_stats", "resume_token", "row_format", "answer_bytes", "chunk_rows")
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CHUNK_BYTES_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WANT_STATS_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ROW_FORMAT_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    CHUNK_ROWS_FIELD_NUMBER: _ClassVar[int]
    timeout_ms: int
    chunk_bytes: int
    offset: int
    limit: int
    want_stats: bool
    resume_token: bytes
    row_format: int
    answer_bytes: int
    chunk_rows: int
    def __init__(self, timeout_ms: _Optional[int] = ..., chunk_bytes: _Optional[int] = ..., offset: _Optional[int] = ..., limit: _Optional[int] = ..., want_stats: bool = ..., resume_token: _Optional[bytes] = ..., row_format: _Optional[int] = ..., answer_bytes: _Optional[int] = ..., chunk_rows: _Optional[int] = ...) -> None: ...

class Tempid(_message.Message):
    __slots__ = ("name", "entity")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    name: str
    entity: int
    def __init__(self, name: _Optional[str] = ..., entity: _Optional[int] = ...) -> None: ...

class TransactionReport(_message.Message):
    __slots__ = ("incarnation", "t", "tx", "instant_ms", "tempids", "datoms", "lineage", "datom_count", "tempid_count", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    T_FIELD_NUMBER: _ClassVar[int]
    TX_FIELD_NUMBER: _ClassVar[int]
    INSTANT_MS_FIELD_NUMBER: _ClassVar[int]
    TEMPIDS_FIELD_NUMBER: _ClassVar[int]
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    DATOM_COUNT_FIELD_NUMBER: _ClassVar[int]
    TEMPID_COUNT_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    t: int
    tx: int
    instant_ms: int
    tempids: _containers.RepeatedCompositeFieldContainer[Tempid]
    datoms: _value_pb2.Chunk
    lineage: bytes
    datom_count: int
    tempid_count: int
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., t: _Optional[int] = ..., tx: _Optional[int] = ..., instant_ms: _Optional[int] = ..., tempids: _Optional[_Iterable[_Union[Tempid, _Mapping]]] = ..., datoms: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., lineage: _Optional[bytes] = ..., datom_count: _Optional[int] = ..., tempid_count: _Optional[int] = ..., mark: _Optional[int] = ...) -> None: ...
