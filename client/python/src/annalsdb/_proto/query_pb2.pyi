from annalsdb._proto import common_pb2 as _common_pb2
from annalsdb._proto import value_pb2 as _value_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IndexKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INDEX_KIND_UNSPECIFIED: _ClassVar[IndexKind]
    INDEX_KIND_EAVT: _ClassVar[IndexKind]
    INDEX_KIND_AEVT: _ClassVar[IndexKind]
    INDEX_KIND_AVET: _ClassVar[IndexKind]
    INDEX_KIND_VAET: _ClassVar[IndexKind]

class DatomsMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DATOMS_MODE_UNSPECIFIED: _ClassVar[DatomsMode]
    DATOMS_MODE_DATOMS: _ClassVar[DatomsMode]
    DATOMS_MODE_SEEK: _ClassVar[DatomsMode]
    DATOMS_MODE_RANGE: _ClassVar[DatomsMode]
    DATOMS_MODE_REVERSE_SEEK: _ClassVar[DatomsMode]
INDEX_KIND_UNSPECIFIED: IndexKind
INDEX_KIND_EAVT: IndexKind
INDEX_KIND_AEVT: IndexKind
INDEX_KIND_AVET: IndexKind
INDEX_KIND_VAET: IndexKind
DATOMS_MODE_UNSPECIFIED: DatomsMode
DATOMS_MODE_DATOMS: DatomsMode
DATOMS_MODE_SEEK: DatomsMode
DATOMS_MODE_RANGE: DatomsMode
DATOMS_MODE_REVERSE_SEEK: DatomsMode

class QueryRequest(_message.Message):
    __slots__ = ("database", "query", "args", "options", "inputs", "positional")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    ARGS_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    POSITIONAL_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    query: str
    args: _containers.RepeatedScalarFieldContainer[str]
    options: _common_pb2.StreamOptions
    inputs: _containers.RepeatedCompositeFieldContainer[QueryInput]
    positional: bool
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., query: _Optional[str] = ..., args: _Optional[_Iterable[str]] = ..., options: _Optional[_Union[_common_pb2.StreamOptions, _Mapping]] = ..., inputs: _Optional[_Iterable[_Union[QueryInput, _Mapping]]] = ..., positional: bool = ...) -> None: ...

class QueryInput(_message.Message):
    __slots__ = ("value", "database", "rows", "edn")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    EDN_FIELD_NUMBER: _ClassVar[int]
    value: _value_pb2.Value
    database: _common_pb2.DatabaseValue
    rows: _value_pb2.Chunk
    edn: str
    def __init__(self, value: _Optional[_Union[_value_pb2.Value, _Mapping]] = ..., database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., rows: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., edn: _Optional[str] = ...) -> None: ...

class QueryResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class ReadChunkRequest(_message.Message):
    __slots__ = ("query", "datoms", "log", "index_pull")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    INDEX_PULL_FIELD_NUMBER: _ClassVar[int]
    query: QueryRequest
    datoms: DatomsRequest
    log: LogRequest
    index_pull: IndexPullRequest
    def __init__(self, query: _Optional[_Union[QueryRequest, _Mapping]] = ..., datoms: _Optional[_Union[DatomsRequest, _Mapping]] = ..., log: _Optional[_Union[LogRequest, _Mapping]] = ..., index_pull: _Optional[_Union[IndexPullRequest, _Mapping]] = ...) -> None: ...

class ReadChunkResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class ReadRequest(_message.Message):
    __slots__ = ("query", "datoms", "log", "index_pull")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    INDEX_PULL_FIELD_NUMBER: _ClassVar[int]
    query: QueryRequest
    datoms: DatomsRequest
    log: LogRequest
    index_pull: IndexPullRequest
    def __init__(self, query: _Optional[_Union[QueryRequest, _Mapping]] = ..., datoms: _Optional[_Union[DatomsRequest, _Mapping]] = ..., log: _Optional[_Union[LogRequest, _Mapping]] = ..., index_pull: _Optional[_Union[IndexPullRequest, _Mapping]] = ...) -> None: ...

class ReadResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class ExplainRequest(_message.Message):
    __slots__ = ("query", "analyze")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    ANALYZE_FIELD_NUMBER: _ClassVar[int]
    query: QueryRequest
    analyze: bool
    def __init__(self, query: _Optional[_Union[QueryRequest, _Mapping]] = ..., analyze: bool = ...) -> None: ...

class ExplainResponse(_message.Message):
    __slots__ = ("incarnation", "basis_t", "text", "data", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    text: str
    data: str
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., text: _Optional[str] = ..., data: _Optional[str] = ..., mark: _Optional[int] = ...) -> None: ...

class PullRequest(_message.Message):
    __slots__ = ("database", "pattern", "entities", "timeout_ms", "entity_refs", "answer_bytes")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ENTITY_REFS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    pattern: str
    entities: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    entity_refs: _containers.RepeatedCompositeFieldContainer[_common_pb2.EntityRef]
    answer_bytes: int
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., pattern: _Optional[str] = ..., entities: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ..., entity_refs: _Optional[_Iterable[_Union[_common_pb2.EntityRef, _Mapping]]] = ..., answer_bytes: _Optional[int] = ...) -> None: ...

class PullResponse(_message.Message):
    __slots__ = ("incarnation", "basis_t", "values", "transaction_token", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    values: _containers.RepeatedCompositeFieldContainer[_value_pb2.Value]
    transaction_token: bytes
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., values: _Optional[_Iterable[_Union[_value_pb2.Value, _Mapping]]] = ..., transaction_token: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...

class SpeculateRequest(_message.Message):
    __slots__ = ("database", "timeout_ms", "answer_bytes")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    timeout_ms: int
    answer_bytes: int
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., answer_bytes: _Optional[int] = ...) -> None: ...

class SpeculateResponse(_message.Message):
    __slots__ = ("incarnation", "basis_t", "reports", "transaction_token", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    reports: _containers.RepeatedCompositeFieldContainer[_common_pb2.TransactionReport]
    transaction_token: bytes
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., reports: _Optional[_Iterable[_Union[_common_pb2.TransactionReport, _Mapping]]] = ..., transaction_token: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...

class DatomsRequest(_message.Message):
    __slots__ = ("database", "index", "mode", "components", "options", "component_values")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    COMPONENTS_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_VALUES_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    index: IndexKind
    mode: DatomsMode
    components: _containers.RepeatedScalarFieldContainer[str]
    options: _common_pb2.StreamOptions
    component_values: _containers.RepeatedCompositeFieldContainer[_value_pb2.Value]
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., index: _Optional[_Union[IndexKind, str]] = ..., mode: _Optional[_Union[DatomsMode, str]] = ..., components: _Optional[_Iterable[str]] = ..., options: _Optional[_Union[_common_pb2.StreamOptions, _Mapping]] = ..., component_values: _Optional[_Iterable[_Union[_value_pb2.Value, _Mapping]]] = ...) -> None: ...

class DatomsResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class LogRequest(_message.Message):
    __slots__ = ("database", "to", "options", "start", "end")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    to: _common_pb2.TimePoint
    options: _common_pb2.StreamOptions
    start: _common_pb2.TimePoint
    end: _common_pb2.TimePoint
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., to: _Optional[_Union[_common_pb2.TimePoint, _Mapping]] = ..., options: _Optional[_Union[_common_pb2.StreamOptions, _Mapping]] = ..., start: _Optional[_Union[_common_pb2.TimePoint, _Mapping]] = ..., end: _Optional[_Union[_common_pb2.TimePoint, _Mapping]] = ..., **kwargs) -> None: ...

class LogResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class IndexPullRequest(_message.Message):
    __slots__ = ("database", "index", "selector", "start", "reverse", "options", "start_values")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    REVERSE_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    START_VALUES_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    index: IndexKind
    selector: str
    start: _containers.RepeatedScalarFieldContainer[str]
    reverse: bool
    options: _common_pb2.StreamOptions
    start_values: _containers.RepeatedCompositeFieldContainer[_value_pb2.Value]
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., index: _Optional[_Union[IndexKind, str]] = ..., selector: _Optional[str] = ..., start: _Optional[_Iterable[str]] = ..., reverse: bool = ..., options: _Optional[_Union[_common_pb2.StreamOptions, _Mapping]] = ..., start_values: _Optional[_Iterable[_Union[_value_pb2.Value, _Mapping]]] = ...) -> None: ...

class IndexPullResponse(_message.Message):
    __slots__ = ("header", "chunk", "trailer")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResultHeader
    chunk: _value_pb2.Chunk
    trailer: _common_pb2.ResultTrailer
    def __init__(self, header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., chunk: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., trailer: _Optional[_Union[_common_pb2.ResultTrailer, _Mapping]] = ...) -> None: ...

class EntityRequest(_message.Message):
    __slots__ = ("database", "entities", "keys", "timeout_ms", "entity_refs", "answer_bytes")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ENTITY_REFS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    entities: _containers.RepeatedScalarFieldContainer[str]
    keys: _containers.RepeatedScalarFieldContainer[str]
    timeout_ms: int
    entity_refs: _containers.RepeatedCompositeFieldContainer[_common_pb2.EntityRef]
    answer_bytes: int
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., entities: _Optional[_Iterable[str]] = ..., keys: _Optional[_Iterable[str]] = ..., timeout_ms: _Optional[int] = ..., entity_refs: _Optional[_Iterable[_Union[_common_pb2.EntityRef, _Mapping]]] = ..., answer_bytes: _Optional[int] = ...) -> None: ...

class EntityResponse(_message.Message):
    __slots__ = ("incarnation", "basis_t", "values", "transaction_token", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    values: _containers.RepeatedCompositeFieldContainer[_value_pb2.Value]
    transaction_token: bytes
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., values: _Optional[_Iterable[_Union[_value_pb2.Value, _Mapping]]] = ..., transaction_token: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...

class DbStatsRequest(_message.Message):
    __slots__ = ("database", "timeout_ms")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    timeout_ms: int
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class DbStatsResponse(_message.Message):
    __slots__ = ("incarnation", "basis_t", "datoms", "current", "attributes", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    datoms: int
    current: int
    attributes: _containers.RepeatedCompositeFieldContainer[AttributeStats]
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., datoms: _Optional[int] = ..., current: _Optional[int] = ..., attributes: _Optional[_Iterable[_Union[AttributeStats, _Mapping]]] = ..., mark: _Optional[int] = ...) -> None: ...

class AttributeStats(_message.Message):
    __slots__ = ("ident", "datoms", "current", "entities", "values")
    IDENT_FIELD_NUMBER: _ClassVar[int]
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    ident: str
    datoms: int
    current: int
    entities: int
    values: int
    def __init__(self, ident: _Optional[str] = ..., datoms: _Optional[int] = ..., current: _Optional[int] = ..., entities: _Optional[int] = ..., values: _Optional[int] = ...) -> None: ...
