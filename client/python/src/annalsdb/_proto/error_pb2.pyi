from annalsdb._proto import error_code_pb2 as _error_code_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ErrorDetail(_message.Message):
    __slots__ = ("code", "place")
    CODE_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    code: _error_code_pb2.ErrorCode
    place: SourcePlace
    def __init__(self, code: _Optional[_Union[_error_code_pb2.ErrorCode, str]] = ..., place: _Optional[_Union[SourcePlace, _Mapping]] = ...) -> None: ...

class SourcePlace(_message.Message):
    __slots__ = ("field", "start_byte", "end_byte", "line", "column")
    FIELD_FIELD_NUMBER: _ClassVar[int]
    START_BYTE_FIELD_NUMBER: _ClassVar[int]
    END_BYTE_FIELD_NUMBER: _ClassVar[int]
    LINE_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    field: str
    start_byte: int
    end_byte: int
    line: int
    column: int
    def __init__(self, field: _Optional[str] = ..., start_byte: _Optional[int] = ..., end_byte: _Optional[int] = ..., line: _Optional[int] = ..., column: _Optional[int] = ...) -> None: ...
