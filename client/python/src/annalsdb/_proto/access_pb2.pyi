from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AccessRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACCESS_ROLE_UNSPECIFIED: _ClassVar[AccessRole]
    ACCESS_ROLE_READER: _ClassVar[AccessRole]
    ACCESS_ROLE_WRITER: _ClassVar[AccessRole]
    ACCESS_ROLE_ADMIN: _ClassVar[AccessRole]
ACCESS_ROLE_UNSPECIFIED: AccessRole
ACCESS_ROLE_READER: AccessRole
ACCESS_ROLE_WRITER: AccessRole
ACCESS_ROLE_ADMIN: AccessRole

class Claim(_message.Message):
    __slots__ = ("name", "edn")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EDN_FIELD_NUMBER: _ClassVar[int]
    name: str
    edn: str
    def __init__(self, name: _Optional[str] = ..., edn: _Optional[str] = ...) -> None: ...

class AccessKey(_message.Message):
    __slots__ = ("name", "id", "sha256", "principal", "created_ms", "expires_ms", "claims")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    name: str
    id: str
    sha256: bytes
    principal: str
    created_ms: int
    expires_ms: int
    claims: _containers.RepeatedCompositeFieldContainer[Claim]
    def __init__(self, name: _Optional[str] = ..., id: _Optional[str] = ..., sha256: _Optional[bytes] = ..., principal: _Optional[str] = ..., created_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., claims: _Optional[_Iterable[_Union[Claim, _Mapping]]] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("name", "principal", "when", "role", "databases", "policy", "deleted_databases")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    DATABASES_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    DELETED_DATABASES_FIELD_NUMBER: _ClassVar[int]
    name: str
    principal: str
    when: _containers.RepeatedCompositeFieldContainer[Claim]
    role: AccessRole
    databases: _containers.RepeatedScalarFieldContainer[str]
    policy: Policy
    deleted_databases: _containers.RepeatedCompositeFieldContainer[FormerDatabase]
    def __init__(self, name: _Optional[str] = ..., principal: _Optional[str] = ..., when: _Optional[_Iterable[_Union[Claim, _Mapping]]] = ..., role: _Optional[_Union[AccessRole, str]] = ..., databases: _Optional[_Iterable[str]] = ..., policy: _Optional[_Union[Policy, _Mapping]] = ..., deleted_databases: _Optional[_Iterable[_Union[FormerDatabase, _Mapping]]] = ...) -> None: ...

class FormerDatabase(_message.Message):
    __slots__ = ("name", "incarnation")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    name: str
    incarnation: bytes
    def __init__(self, name: _Optional[str] = ..., incarnation: _Optional[bytes] = ...) -> None: ...

class NameHistory(_message.Message):
    __slots__ = ("name", "sources", "incarnations", "deleted_ms", "reused_ms", "creator")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    INCARNATIONS_FIELD_NUMBER: _ClassVar[int]
    DELETED_MS_FIELD_NUMBER: _ClassVar[int]
    REUSED_MS_FIELD_NUMBER: _ClassVar[int]
    CREATOR_FIELD_NUMBER: _ClassVar[int]
    name: str
    sources: _containers.RepeatedScalarFieldContainer[str]
    incarnations: _containers.RepeatedScalarFieldContainer[bytes]
    deleted_ms: int
    reused_ms: int
    creator: str
    def __init__(self, name: _Optional[str] = ..., sources: _Optional[_Iterable[str]] = ..., incarnations: _Optional[_Iterable[bytes]] = ..., deleted_ms: _Optional[int] = ..., reused_ms: _Optional[int] = ..., creator: _Optional[str] = ...) -> None: ...

class Policy(_message.Message):
    __slots__ = ("read", "write", "functions")
    READ_FIELD_NUMBER: _ClassVar[int]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    FUNCTIONS_FIELD_NUMBER: _ClassVar[int]
    read: str
    write: str
    functions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, read: _Optional[str] = ..., write: _Optional[str] = ..., functions: _Optional[_Iterable[str]] = ...) -> None: ...

class RevokedCertificate(_message.Message):
    __slots__ = ("serial", "note", "revoked_ms")
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    REVOKED_MS_FIELD_NUMBER: _ClassVar[int]
    serial: str
    note: str
    revoked_ms: int
    def __init__(self, serial: _Optional[str] = ..., note: _Optional[str] = ..., revoked_ms: _Optional[int] = ...) -> None: ...

class AccessRules(_message.Message):
    __slots__ = ("revision", "cluster_version", "keys", "grants", "revoked_certificates", "token_secret", "store_owner", "restricted_certificates", "restored_from", "name_histories")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_VERSION_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    REVOKED_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    TOKEN_SECRET_FIELD_NUMBER: _ClassVar[int]
    STORE_OWNER_FIELD_NUMBER: _ClassVar[int]
    RESTRICTED_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_FIELD_NUMBER: _ClassVar[int]
    NAME_HISTORIES_FIELD_NUMBER: _ClassVar[int]
    revision: int
    cluster_version: int
    keys: _containers.RepeatedCompositeFieldContainer[AccessKey]
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    revoked_certificates: _containers.RepeatedCompositeFieldContainer[RevokedCertificate]
    token_secret: bytes
    store_owner: bytes
    restricted_certificates: _containers.RepeatedScalarFieldContainer[str]
    restored_from: RestoredBackup
    name_histories: _containers.RepeatedCompositeFieldContainer[NameHistory]
    def __init__(self, revision: _Optional[int] = ..., cluster_version: _Optional[int] = ..., keys: _Optional[_Iterable[_Union[AccessKey, _Mapping]]] = ..., grants: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ..., revoked_certificates: _Optional[_Iterable[_Union[RevokedCertificate, _Mapping]]] = ..., token_secret: _Optional[bytes] = ..., store_owner: _Optional[bytes] = ..., restricted_certificates: _Optional[_Iterable[str]] = ..., restored_from: _Optional[_Union[RestoredBackup, _Mapping]] = ..., name_histories: _Optional[_Iterable[_Union[NameHistory, _Mapping]]] = ...) -> None: ...

class RestoredBackup(_message.Message):
    __slots__ = ("cluster", "as_of_ms", "log_index")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    AS_OF_MS_FIELD_NUMBER: _ClassVar[int]
    LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    cluster: bytes
    as_of_ms: int
    log_index: int
    def __init__(self, cluster: _Optional[bytes] = ..., as_of_ms: _Optional[int] = ..., log_index: _Optional[int] = ...) -> None: ...

class AccessChange(_message.Message):
    __slots__ = ("create_key", "revoke_key", "create_grant", "replace_grant", "remove_grant", "revoke_certificate", "token_secret", "restrict_certificate", "record_restore", "merge_name_history")
    CREATE_KEY_FIELD_NUMBER: _ClassVar[int]
    REVOKE_KEY_FIELD_NUMBER: _ClassVar[int]
    CREATE_GRANT_FIELD_NUMBER: _ClassVar[int]
    REPLACE_GRANT_FIELD_NUMBER: _ClassVar[int]
    REMOVE_GRANT_FIELD_NUMBER: _ClassVar[int]
    REVOKE_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_SECRET_FIELD_NUMBER: _ClassVar[int]
    RESTRICT_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    RECORD_RESTORE_FIELD_NUMBER: _ClassVar[int]
    MERGE_NAME_HISTORY_FIELD_NUMBER: _ClassVar[int]
    create_key: AccessKey
    revoke_key: str
    create_grant: Grant
    replace_grant: Grant
    remove_grant: str
    revoke_certificate: RevokedCertificate
    token_secret: bytes
    restrict_certificate: str
    record_restore: RestoredBackup
    merge_name_history: NameHistory
    def __init__(self, create_key: _Optional[_Union[AccessKey, _Mapping]] = ..., revoke_key: _Optional[str] = ..., create_grant: _Optional[_Union[Grant, _Mapping]] = ..., replace_grant: _Optional[_Union[Grant, _Mapping]] = ..., remove_grant: _Optional[str] = ..., revoke_certificate: _Optional[_Union[RevokedCertificate, _Mapping]] = ..., token_secret: _Optional[bytes] = ..., restrict_certificate: _Optional[str] = ..., record_restore: _Optional[_Union[RestoredBackup, _Mapping]] = ..., merge_name_history: _Optional[_Union[NameHistory, _Mapping]] = ...) -> None: ...

class UpdateAccessRequest(_message.Message):
    __slots__ = ("changes", "timeout_ms", "lift")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    LIFT_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[AccessChange]
    timeout_ms: int
    lift: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changes: _Optional[_Iterable[_Union[AccessChange, _Mapping]]] = ..., timeout_ms: _Optional[int] = ..., lift: _Optional[_Iterable[str]] = ...) -> None: ...

class UpdateAccessResponse(_message.Message):
    __slots__ = ("revision", "changed")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    revision: int
    changed: _containers.RepeatedScalarFieldContainer[bool]
    def __init__(self, revision: _Optional[int] = ..., changed: _Optional[_Iterable[bool]] = ...) -> None: ...

class ListAccessRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListAccessResponse(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: AccessRules
    def __init__(self, rules: _Optional[_Union[AccessRules, _Mapping]] = ...) -> None: ...

class WhoAmIRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WhoAmIResponse(_message.Message):
    __slots__ = ("principal", "credential", "expires_ms", "claims", "grants")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    credential: str
    expires_ms: int
    claims: _containers.RepeatedCompositeFieldContainer[Claim]
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    def __init__(self, principal: _Optional[str] = ..., credential: _Optional[str] = ..., expires_ms: _Optional[int] = ..., claims: _Optional[_Iterable[_Union[Claim, _Mapping]]] = ..., grants: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ...) -> None: ...

class CheckAccessRequest(_message.Message):
    __slots__ = ("principal", "claims", "database", "entities", "tx_data")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    TX_DATA_FIELD_NUMBER: _ClassVar[int]
    principal: str
    claims: _containers.RepeatedCompositeFieldContainer[Claim]
    database: str
    entities: _containers.RepeatedScalarFieldContainer[str]
    tx_data: str
    def __init__(self, principal: _Optional[str] = ..., claims: _Optional[_Iterable[_Union[Claim, _Mapping]]] = ..., database: _Optional[str] = ..., entities: _Optional[_Iterable[str]] = ..., tx_data: _Optional[str] = ...) -> None: ...

class CheckAccessResponse(_message.Message):
    __slots__ = ("role", "grants", "notes", "facts", "transaction")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    role: AccessRole
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    notes: _containers.RepeatedScalarFieldContainer[str]
    facts: _containers.RepeatedCompositeFieldContainer[CheckedFact]
    transaction: CheckedTransaction
    def __init__(self, role: _Optional[_Union[AccessRole, str]] = ..., grants: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ..., notes: _Optional[_Iterable[str]] = ..., facts: _Optional[_Iterable[_Union[CheckedFact, _Mapping]]] = ..., transaction: _Optional[_Union[CheckedTransaction, _Mapping]] = ...) -> None: ...

class CheckedFact(_message.Message):
    __slots__ = ("fact", "visible", "reason")
    FACT_FIELD_NUMBER: _ClassVar[int]
    VISIBLE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    fact: str
    visible: bool
    reason: str
    def __init__(self, fact: _Optional[str] = ..., visible: bool = ..., reason: _Optional[str] = ...) -> None: ...

class CheckedTransaction(_message.Message):
    __slots__ = ("allowed", "reason")
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    allowed: bool
    reason: str
    def __init__(self, allowed: bool = ..., reason: _Optional[str] = ...) -> None: ...

class ForwardedCaller(_message.Message):
    __slots__ = ("principal", "key_id", "claims", "expires_ms", "databases")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    DATABASES_FIELD_NUMBER: _ClassVar[int]
    principal: str
    key_id: str
    claims: _containers.RepeatedCompositeFieldContainer[Claim]
    expires_ms: int
    databases: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, principal: _Optional[str] = ..., key_id: _Optional[str] = ..., claims: _Optional[_Iterable[_Union[Claim, _Mapping]]] = ..., expires_ms: _Optional[int] = ..., databases: _Optional[_Iterable[str]] = ...) -> None: ...
