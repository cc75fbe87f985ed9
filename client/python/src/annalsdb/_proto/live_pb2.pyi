from annalsdb._proto import common_pb2 as _common_pb2
from annalsdb._proto import query_pb2 as _query_pb2
from annalsdb._proto import value_pb2 as _value_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LiveRequest(_message.Message):
    __slots__ = ("token", "open", "unsubscribe", "subscribe", "transactions", "at_least_t")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    UNSUBSCRIBE_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIBE_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_T_FIELD_NUMBER: _ClassVar[int]
    token: str
    open: LiveOpen
    unsubscribe: _containers.RepeatedScalarFieldContainer[int]
    subscribe: _containers.RepeatedCompositeFieldContainer[Subscription]
    transactions: _containers.RepeatedCompositeFieldContainer[LiveTransaction]
    at_least_t: int
    def __init__(self, token: _Optional[str] = ..., open: _Optional[_Union[LiveOpen, _Mapping]] = ..., unsubscribe: _Optional[_Iterable[int]] = ..., subscribe: _Optional[_Iterable[_Union[Subscription, _Mapping]]] = ..., transactions: _Optional[_Iterable[_Union[LiveTransaction, _Mapping]]] = ..., at_least_t: _Optional[int] = ...) -> None: ...

class LiveOpen(_message.Message):
    __slots__ = ("database", "min_interval_ms", "row_format", "for_replica", "seen", "fragments")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    MIN_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    ROW_FORMAT_FIELD_NUMBER: _ClassVar[int]
    FOR_REPLICA_FIELD_NUMBER: _ClassVar[int]
    SEEN_FIELD_NUMBER: _ClassVar[int]
    FRAGMENTS_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    min_interval_ms: int
    row_format: int
    for_replica: bool
    seen: HistoryPoint
    fragments: bool
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., min_interval_ms: _Optional[int] = ..., row_format: _Optional[int] = ..., for_replica: bool = ..., seen: _Optional[_Union[HistoryPoint, _Mapping]] = ..., fragments: bool = ...) -> None: ...

class HistoryPoint(_message.Message):
    __slots__ = ("t", "instant_ms", "fingerprint")
    T_FIELD_NUMBER: _ClassVar[int]
    INSTANT_MS_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    t: int
    instant_ms: int
    fingerprint: bytes
    def __init__(self, t: _Optional[int] = ..., instant_ms: _Optional[int] = ..., fingerprint: _Optional[bytes] = ...) -> None: ...

class Subscription(_message.Message):
    __slots__ = ("id", "query", "pull", "scope", "resume_token")
    ID_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    PULL_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    id: int
    query: LiveQuery
    pull: LivePull
    scope: LiveScope
    resume_token: bytes
    def __init__(self, id: _Optional[int] = ..., query: _Optional[_Union[LiveQuery, _Mapping]] = ..., pull: _Optional[_Union[LivePull, _Mapping]] = ..., scope: _Optional[_Union[LiveScope, _Mapping]] = ..., resume_token: _Optional[bytes] = ...) -> None: ...

class LiveQuery(_message.Message):
    __slots__ = ("query", "inputs")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    query: str
    inputs: _containers.RepeatedCompositeFieldContainer[_query_pb2.QueryInput]
    def __init__(self, query: _Optional[str] = ..., inputs: _Optional[_Iterable[_Union[_query_pb2.QueryInput, _Mapping]]] = ...) -> None: ...

class LivePull(_message.Message):
    __slots__ = ("pattern", "entities")
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    pattern: str
    entities: _containers.RepeatedCompositeFieldContainer[_common_pb2.EntityRef]
    def __init__(self, pattern: _Optional[str] = ..., entities: _Optional[_Iterable[_Union[_common_pb2.EntityRef, _Mapping]]] = ...) -> None: ...

class LiveScope(_message.Message):
    __slots__ = ("query", "inputs", "pattern")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    query: str
    inputs: _containers.RepeatedCompositeFieldContainer[_query_pb2.QueryInput]
    pattern: str
    def __init__(self, query: _Optional[str] = ..., inputs: _Optional[_Iterable[_Union[_query_pb2.QueryInput, _Mapping]]] = ..., pattern: _Optional[str] = ...) -> None: ...

class LiveTransaction(_message.Message):
    __slots__ = ("tx_id", "data", "resent", "made_on")
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    RESENT_FIELD_NUMBER: _ClassVar[int]
    MADE_ON_FIELD_NUMBER: _ClassVar[int]
    tx_id: bytes
    data: _common_pb2.TransactionData
    resent: bool
    made_on: _containers.RepeatedCompositeFieldContainer[HistoryPoint]
    def __init__(self, tx_id: _Optional[bytes] = ..., data: _Optional[_Union[_common_pb2.TransactionData, _Mapping]] = ..., resent: bool = ..., made_on: _Optional[_Iterable[_Union[HistoryPoint, _Mapping]]] = ...) -> None: ...

class LiveResponse(_message.Message):
    __slots__ = ("changes", "outcomes", "advance", "error", "former_idents", "fragment")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    FORMER_IDENTS_FIELD_NUMBER: _ClassVar[int]
    FRAGMENT_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[LiveChange]
    outcomes: _containers.RepeatedCompositeFieldContainer[LiveOutcome]
    advance: LiveAdvance
    error: bytes
    former_idents: FormerIdents
    fragment: bytes
    def __init__(self, changes: _Optional[_Iterable[_Union[LiveChange, _Mapping]]] = ..., outcomes: _Optional[_Iterable[_Union[LiveOutcome, _Mapping]]] = ..., advance: _Optional[_Union[LiveAdvance, _Mapping]] = ..., error: _Optional[bytes] = ..., former_idents: _Optional[_Union[FormerIdents, _Mapping]] = ..., fragment: _Optional[bytes] = ...) -> None: ...

class FormerIdents(_message.Message):
    __slots__ = ("idents",)
    IDENTS_FIELD_NUMBER: _ClassVar[int]
    idents: _containers.RepeatedCompositeFieldContainer[FormerIdent]
    def __init__(self, idents: _Optional[_Iterable[_Union[FormerIdent, _Mapping]]] = ...) -> None: ...

class FormerIdent(_message.Message):
    __slots__ = ("ident", "entity")
    IDENT_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    ident: str
    entity: int
    def __init__(self, ident: _Optional[str] = ..., entity: _Optional[int] = ...) -> None: ...

class LiveAdvance(_message.Message):
    __slots__ = ("incarnation", "basis_t", "instant_ms", "excised_t", "schema_on_read", "fingerprint", "mark")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    BASIS_T_FIELD_NUMBER: _ClassVar[int]
    INSTANT_MS_FIELD_NUMBER: _ClassVar[int]
    EXCISED_T_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_ON_READ_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    basis_t: int
    instant_ms: int
    excised_t: int
    schema_on_read: bool
    fingerprint: bytes
    mark: int
    def __init__(self, incarnation: _Optional[bytes] = ..., basis_t: _Optional[int] = ..., instant_ms: _Optional[int] = ..., excised_t: _Optional[int] = ..., schema_on_read: bool = ..., fingerprint: _Optional[bytes] = ..., mark: _Optional[int] = ...) -> None: ...

class LiveChange(_message.Message):
    __slots__ = ("id", "reset", "header", "splices", "rows", "left", "retracted", "asserted", "error", "ended", "resume_token", "digest")
    ID_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SPLICES_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    RETRACTED_FIELD_NUMBER: _ClassVar[int]
    ASSERTED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    id: int
    reset: bool
    header: _common_pb2.ResultHeader
    splices: _containers.RepeatedCompositeFieldContainer[Splice]
    rows: _value_pb2.Chunk
    left: _containers.RepeatedScalarFieldContainer[int]
    retracted: _value_pb2.Chunk
    asserted: _value_pb2.Chunk
    error: bytes
    ended: bool
    resume_token: bytes
    digest: bytes
    def __init__(self, id: _Optional[int] = ..., reset: bool = ..., header: _Optional[_Union[_common_pb2.ResultHeader, _Mapping]] = ..., splices: _Optional[_Iterable[_Union[Splice, _Mapping]]] = ..., rows: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., left: _Optional[_Iterable[int]] = ..., retracted: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., asserted: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., error: _Optional[bytes] = ..., ended: bool = ..., resume_token: _Optional[bytes] = ..., digest: _Optional[bytes] = ...) -> None: ...

class Splice(_message.Message):
    __slots__ = ("at", "removed", "inserted")
    AT_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    INSERTED_FIELD_NUMBER: _ClassVar[int]
    at: int
    removed: int
    inserted: int
    def __init__(self, at: _Optional[int] = ..., removed: _Optional[int] = ..., inserted: _Optional[int] = ...) -> None: ...

class LiveOutcome(_message.Message):
    __slots__ = ("tx_id", "committed", "rejected", "fingerprint")
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    tx_id: bytes
    committed: _common_pb2.TransactionReport
    rejected: bytes
    fingerprint: bytes
    def __init__(self, tx_id: _Optional[bytes] = ..., committed: _Optional[_Union[_common_pb2.TransactionReport, _Mapping]] = ..., rejected: _Optional[bytes] = ..., fingerprint: _Optional[bytes] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("database", "after_t", "row_format", "seen")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    AFTER_T_FIELD_NUMBER: _ClassVar[int]
    ROW_FORMAT_FIELD_NUMBER: _ClassVar[int]
    SEEN_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    after_t: int
    row_format: int
    seen: _common_pb2.Position
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., after_t: _Optional[int] = ..., row_format: _Optional[int] = ..., seen: _Optional[_Union[_common_pb2.Position, _Mapping]] = ...) -> None: ...

class FollowResponse(_message.Message):
    __slots__ = ("datoms", "through_t", "incarnation", "mark", "marks")
    DATOMS_FIELD_NUMBER: _ClassVar[int]
    THROUGH_T_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    MARKS_FIELD_NUMBER: _ClassVar[int]
    datoms: _value_pb2.Chunk
    through_t: int
    incarnation: bytes
    mark: int
    marks: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, datoms: _Optional[_Union[_value_pb2.Chunk, _Mapping]] = ..., through_t: _Optional[int] = ..., incarnation: _Optional[bytes] = ..., mark: _Optional[int] = ..., marks: _Optional[_Iterable[int]] = ...) -> None: ...

class ExplainSubscriptionRequest(_message.Message):
    __slots__ = ("database", "subscription")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    database: _common_pb2.DatabaseValue
    subscription: Subscription
    def __init__(self, database: _Optional[_Union[_common_pb2.DatabaseValue, _Mapping]] = ..., subscription: _Optional[_Union[Subscription, _Mapping]] = ...) -> None: ...

class ExplainSubscriptionResponse(_message.Message):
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
