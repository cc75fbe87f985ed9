from annalsdb._proto import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TransactRequest(_message.Message):
    __slots__ = ("database", "incarnation", "tx_id", "tx_data", "timeout_ms", "omit_datoms", "data", "answer_bytes", "caller", "resent", "compatible_dialect")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    TX_DATA_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    OMIT_DATOMS_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    RESENT_FIELD_NUMBER: _ClassVar[int]
    COMPATIBLE_DIALECT_FIELD_NUMBER: _ClassVar[int]
    database: str
    incarnation: bytes
    tx_id: bytes
    tx_data: str
    timeout_ms: int
    omit_datoms: bool
    data: _common_pb2.TransactionData
    answer_bytes: int
    caller: bytes
    resent: bool
    compatible_dialect: bool
    def __init__(self, database: _Optional[str] = ..., incarnation: _Optional[bytes] = ..., tx_id: _Optional[bytes] = ..., tx_data: _Optional[str] = ..., timeout_ms: _Optional[int] = ..., omit_datoms: bool = ..., data: _Optional[_Union[_common_pb2.TransactionData, _Mapping]] = ..., answer_bytes: _Optional[int] = ..., caller: _Optional[bytes] = ..., resent: bool = ..., compatible_dialect: bool = ...) -> None: ...

class TransactResponse(_message.Message):
    __slots__ = ("report", "replayed")
    REPORT_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    report: _common_pb2.TransactionReport
    replayed: bool
    def __init__(self, report: _Optional[_Union[_common_pb2.TransactionReport, _Mapping]] = ..., replayed: bool = ...) -> None: ...

class TxStatusRequest(_message.Message):
    __slots__ = ("database", "incarnation", "tx_id")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    database: str
    incarnation: bytes
    tx_id: bytes
    def __init__(self, database: _Optional[str] = ..., incarnation: _Optional[bytes] = ..., tx_id: _Optional[bytes] = ...) -> None: ...

class TxStatusResponse(_message.Message):
    __slots__ = ("t", "incarnation", "in_flight")
    T_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    t: int
    incarnation: bytes
    in_flight: bool
    def __init__(self, t: _Optional[int] = ..., incarnation: _Optional[bytes] = ..., in_flight: bool = ...) -> None: ...

class TransactStreamRequest(_message.Message):
    __slots__ = ("start", "transaction")
    START_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    start: TransactStreamStart
    transaction: StreamedTransaction
    def __init__(self, start: _Optional[_Union[TransactStreamStart, _Mapping]] = ..., transaction: _Optional[_Union[StreamedTransaction, _Mapping]] = ...) -> None: ...

class TransactStreamStart(_message.Message):
    __slots__ = ("database", "incarnation", "omit_datoms", "answer_bytes", "seen_t", "seen_lineage")
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    OMIT_DATOMS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    SEEN_T_FIELD_NUMBER: _ClassVar[int]
    SEEN_LINEAGE_FIELD_NUMBER: _ClassVar[int]
    database: str
    incarnation: bytes
    omit_datoms: bool
    answer_bytes: int
    seen_t: int
    seen_lineage: bytes
    def __init__(self, database: _Optional[str] = ..., incarnation: _Optional[bytes] = ..., omit_datoms: bool = ..., answer_bytes: _Optional[int] = ..., seen_t: _Optional[int] = ..., seen_lineage: _Optional[bytes] = ...) -> None: ...

class StreamedTransaction(_message.Message):
    __slots__ = ("tx_id", "tx_data", "data", "traceparent", "resent")
    TX_ID_FIELD_NUMBER: _ClassVar[int]
    TX_DATA_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    RESENT_FIELD_NUMBER: _ClassVar[int]
    tx_id: bytes
    tx_data: str
    data: _common_pb2.TransactionData
    traceparent: str
    resent: bool
    def __init__(self, tx_id: _Optional[bytes] = ..., tx_data: _Optional[str] = ..., data: _Optional[_Union[_common_pb2.TransactionData, _Mapping]] = ..., traceparent: _Optional[str] = ..., resent: bool = ...) -> None: ...

class TransactStreamResponse(_message.Message):
    __slots__ = ("committed",)
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    committed: TransactResponse
    def __init__(self, committed: _Optional[_Union[TransactResponse, _Mapping]] = ...) -> None: ...

class TransactManyRequest(_message.Message):
    __slots__ = ("transactions",)
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedCompositeFieldContainer[NumberedTransaction]
    def __init__(self, transactions: _Optional[_Iterable[_Union[NumberedTransaction, _Mapping]]] = ...) -> None: ...

class NumberedTransaction(_message.Message):
    __slots__ = ("number", "request", "traceparent")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    number: int
    request: TransactRequest
    traceparent: str
    def __init__(self, number: _Optional[int] = ..., request: _Optional[_Union[TransactRequest, _Mapping]] = ..., traceparent: _Optional[str] = ...) -> None: ...

class TransactManyResponse(_message.Message):
    __slots__ = ("outcomes",)
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    outcomes: _containers.RepeatedCompositeFieldContainer[NumberedOutcome]
    def __init__(self, outcomes: _Optional[_Iterable[_Union[NumberedOutcome, _Mapping]]] = ...) -> None: ...

class NumberedOutcome(_message.Message):
    __slots__ = ("number", "committed", "refused")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    number: int
    committed: TransactResponse
    refused: bytes
    def __init__(self, number: _Optional[int] = ..., committed: _Optional[_Union[TransactResponse, _Mapping]] = ..., refused: _Optional[bytes] = ...) -> None: ...
