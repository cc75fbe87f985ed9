from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SchemaFlexibility(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCHEMA_FLEXIBILITY_UNSPECIFIED: _ClassVar[SchemaFlexibility]
    SCHEMA_FLEXIBILITY_WRITE: _ClassVar[SchemaFlexibility]
    SCHEMA_FLEXIBILITY_READ: _ClassVar[SchemaFlexibility]
SCHEMA_FLEXIBILITY_UNSPECIFIED: SchemaFlexibility
SCHEMA_FLEXIBILITY_WRITE: SchemaFlexibility
SCHEMA_FLEXIBILITY_READ: SchemaFlexibility

class DatabaseOptions(_message.Message):
    __slots__ = ("schema_flexibility", "keep_history")
    SCHEMA_FLEXIBILITY_FIELD_NUMBER: _ClassVar[int]
    KEEP_HISTORY_FIELD_NUMBER: _ClassVar[int]
    schema_flexibility: SchemaFlexibility
    keep_history: bool
    def __init__(self, schema_flexibility: _Optional[_Union[SchemaFlexibility, str]] = ..., keep_history: bool = ...) -> None: ...

class DatabaseInfo(_message.Message):
    __slots__ = ("name", "incarnation", "options", "t", "lineage", "root_hash", "root_t")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    T_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    ROOT_HASH_FIELD_NUMBER: _ClassVar[int]
    ROOT_T_FIELD_NUMBER: _ClassVar[int]
    name: str
    incarnation: bytes
    options: DatabaseOptions
    t: int
    lineage: bytes
    root_hash: bytes
    root_t: int
    def __init__(self, name: _Optional[str] = ..., incarnation: _Optional[bytes] = ..., options: _Optional[_Union[DatabaseOptions, _Mapping]] = ..., t: _Optional[int] = ..., lineage: _Optional[bytes] = ..., root_hash: _Optional[bytes] = ..., root_t: _Optional[int] = ...) -> None: ...

class CreateDatabaseRequest(_message.Message):
    __slots__ = ("name", "options", "timeout_ms", "if_not_exists")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    IF_NOT_EXISTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    options: DatabaseOptions
    timeout_ms: int
    if_not_exists: bool
    def __init__(self, name: _Optional[str] = ..., options: _Optional[_Union[DatabaseOptions, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., if_not_exists: bool = ...) -> None: ...

class CreateDatabaseResponse(_message.Message):
    __slots__ = ("database", "created")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    database: DatabaseInfo
    created: bool
    def __init__(self, database: _Optional[_Union[DatabaseInfo, _Mapping]] = ..., created: bool = ...) -> None: ...

class DeleteDatabaseRequest(_message.Message):
    __slots__ = ("name", "timeout_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    timeout_ms: int
    def __init__(self, name: _Optional[str] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class DeleteDatabaseResponse(_message.Message):
    __slots__ = ("incarnation", "deleted")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    deleted: DeletedDatabase
    def __init__(self, incarnation: _Optional[bytes] = ..., deleted: _Optional[_Union[DeletedDatabase, _Mapping]] = ...) -> None: ...

class DeletedDatabase(_message.Message):
    __slots__ = ("t", "root_hash", "root_t", "retain_seconds", "loss_reason")
    T_FIELD_NUMBER: _ClassVar[int]
    ROOT_HASH_FIELD_NUMBER: _ClassVar[int]
    ROOT_T_FIELD_NUMBER: _ClassVar[int]
    RETAIN_SECONDS_FIELD_NUMBER: _ClassVar[int]
    LOSS_REASON_FIELD_NUMBER: _ClassVar[int]
    t: int
    root_hash: bytes
    root_t: int
    retain_seconds: int
    loss_reason: str
    def __init__(self, t: _Optional[int] = ..., root_hash: _Optional[bytes] = ..., root_t: _Optional[int] = ..., retain_seconds: _Optional[int] = ..., loss_reason: _Optional[str] = ...) -> None: ...

class ListDatabasesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDatabasesResponse(_message.Message):
    __slots__ = ("databases", "log_index")
    DATABASES_FIELD_NUMBER: _ClassVar[int]
    LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    databases: _containers.RepeatedCompositeFieldContainer[DatabaseInfo]
    log_index: int
    def __init__(self, databases: _Optional[_Iterable[_Union[DatabaseInfo, _Mapping]]] = ..., log_index: _Optional[int] = ...) -> None: ...

class BasisRequest(_message.Message):
    __slots__ = ("database",)
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    database: str
    def __init__(self, database: _Optional[str] = ...) -> None: ...

class BasisResponse(_message.Message):
    __slots__ = ("database",)
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    database: DatabaseInfo
    def __init__(self, database: _Optional[_Union[DatabaseInfo, _Mapping]] = ...) -> None: ...

class SyncRequest(_message.Message):
    __slots__ = ("database", "t", "timeout_ms")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    T_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    database: str
    t: int
    timeout_ms: int
    def __init__(self, database: _Optional[str] = ..., t: _Optional[int] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class SyncResponse(_message.Message):
    __slots__ = ("incarnation", "t", "lineage", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    T_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    t: int
    lineage: bytes
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., t: _Optional[int] = ..., lineage: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...
