//! The table of error codes, with a description and advice for each.
//!
//! tests/error_pages.rs generates docs/errors from this table. The order within a kind matters: if a transaction has
//! several errors, the one that comes first in the table is reported.

use super::Kind;

macro_rules! codes {
    ($($kind:ident { $($variant:ident => $text:literal, $meaning:literal, $remedy:literal;)* })*) => {
        /// The cause of an error. The name of each code is stable and documented.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Code { $($(#[doc = $meaning] $variant),*),* }

        impl Code {
            /// All codes, in the order of the table.
            pub const ALL: &'static [Code] = &[$($(Code::$variant),*),*];

            /// The stable name, in UPPER_SNAKE_CASE.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $($(Code::$variant => $text),*),* }
            }

            /// The kind this code belongs to.
            #[must_use]
            pub fn kind(self) -> Kind {
                match self { $($(Code::$variant => Kind::$kind),*),* }
            }

            /// A short description of the error.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $($(Code::$variant => $meaning),*),* }
            }

            /// Advice on how to resolve the error.
            #[must_use]
            pub fn remedy(self) -> &'static str {
                match self { $($(Code::$variant => $remedy),*),* }
            }

            /// Looks up a code by its stable name.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Code> {
                Code::ALL.iter().copied().find(|code| code.as_str() == name)
            }
        }
    };
}

codes! {
    Unavailable {
        NotLeader => "NOT_LEADER",
            "The member that received the request is not the leader, and could not forward the request in time.",
            "Retry the request. The client library tries the other members automatically.";
        NotApplied => "NOT_APPLIED",
            "The transaction was not applied because an earlier transaction in the same stream was not committed.",
            "Handle the rejected transaction, then resend this one with the same id. The client library does this automatically.";
        UnknownOutcome => "UNKNOWN_OUTCOME",
            "The request was sent but no response arrived, so it may or may not have taken effect.",
            "Run `annals tx status ID`, or resend the same bytes with the same transaction id. The transaction is applied at most once.";
        Unreachable => "UNREACHABLE",
            "No server responded at any known address.",
            "Check the addresses, the network and the certificates. The request was not executed. Without a majority of the transactors, only the read level `session` can read possibly stale data.";
        NotReady => "NOT_READY",
            "The server is starting and cannot serve requests yet.",
            "Wait until its `/readyz` endpoint reports that it is ready, or use another server.";
        Draining => "DRAINING",
            "The server is shutting down and does not accept new requests.",
            "Retry on another server. The client library does this automatically.";
        SegmentUnavailable => "SEGMENT_UNAVAILABLE",
            "An index segment was not found in any reachable store.",
            "Check the store and the members that hold the segment. No data is lost as long as one of them has a copy.";
        BasisNotReached => "BASIS_NOT_REACHED",
            "The server did not catch up to the requested basis in time.",
            "Increase the timeout, or read at an earlier t. Use `annals cluster status` to find lagging peers.";
        AccessStale => "ACCESS_STALE",
            "The server has had no contact with the cluster for too long to know whether the caller's rights are still valid.",
            "Retry on another server. The client library does this automatically. Check that the transactors are running and reachable.";
        StreamStalled => "STREAM_STALLED",
            "The stream was closed because the receiver did not read from it for too long.",
            "Read the stream faster, or fetch the result in pages. Use the last resume token to continue reading.";
    }
    Interrupted {
        Cancelled => "CANCELLED",
            "The caller cancelled the request.",
            "No action is needed if this was intended. If the error has the detail `cancelled-by`, that principal ran `annals cancel`; do not retry automatically. A transaction with this detail is not committed; without it, it may still be.";
        DeadlineExceeded => "DEADLINE_EXCEEDED",
            "The request did not complete before its deadline.",
            "Increase the timeout, or reduce the size of the request. A transaction may still be committed, so check its status.";
    }
    Incorrect {
        EdnUnexpectedEof => "EDN_UNEXPECTED_EOF",
            "The input ends in the middle of a form.",
            "Close the form that starts at the reported position.";
        EdnUnbalanced => "EDN_UNBALANCED",
            "A closing bracket has no opening bracket, or does not match it.",
            "Correct the brackets at the reported position.";
        EdnTooDeep => "EDN_TOO_DEEP",
            "Forms exceed the maximum nesting depth, which the message states.",
            "Reduce the nesting depth.";
        EdnInvalidString => "EDN_INVALID_STRING",
            "A string or character contains an invalid escape sequence or invalid UTF-8.",
            "Use a valid EDN escape sequence, and encode the input as UTF-8.";
        EdnInvalidToken => "EDN_INVALID_TOKEN",
            "The input contains characters that do not form a valid keyword, symbol, number or other token.",
            "Check the reported position. Strings must be enclosed in double quotes.";
        EdnInvalidNumber => "EDN_INVALID_NUMBER",
            "A number is malformed or out of range for its type.",
            "Use EDN number syntax: `42`, `42N`, `1.5` or `1.5M`.";
        EdnDuplicateKey => "EDN_DUPLICATE_KEY",
            "A map contains a duplicate key, or a set contains a duplicate element.",
            "Remove the duplicate.";
        EdnOddMap => "EDN_ODD_MAP",
            "A map contains a key without a value.",
            "Add a value for the last key.";
        EdnUnknownTag => "EDN_UNKNOWN_TAG",
            "A form has a tag that is not supported in this context.",
            "Use `#inst`, `#uuid`, `#uri`, `#bytes` or `#float`.";
        EdnBadInst => "EDN_BAD_INST",
            "An `#inst` literal is not a valid timestamp.",
            "Use the format `#inst \"2026-01-31T12:00:00.000Z\"`.";
        EdnBadUuid => "EDN_BAD_UUID",
            "A `#uuid` literal is not a valid UUID.",
            "Write 32 hexadecimal digits in groups of 8-4-4-4-12.";
        EdnBadTagged => "EDN_BAD_TAGGED",
            "The form after a tag is missing or is not valid for that tag.",
            "Follow the tag with a form of the type that it requires.";
        EdnTrailing => "EDN_TRAILING",
            "The input contains more than one form, but only one is expected.",
            "Send a single form. To send several, enclose them in a vector.";
        NilValue => "NIL_VALUE",
            "The value of a datom cannot be nil.",
            "Omit the attribute. To remove a value, use `[:db/retract e a]` or `[:db/retract e a v]`.";
        NotTransactionData => "NOT_TRANSACTION_DATA",
            "A form is neither an operation nor an entity map, or an operation has the wrong arguments.",
            "Use `[:db/add e a v]`, `[:db/retract e a v]`, `[:db/retract e a]`, `{:attribute value}` or a function call.";
        NotAnEntity => "NOT_AN_ENTITY",
            "An entity or attribute identifier could not be resolved.",
            "Idents and lookup refs are resolved against the database before the transaction. Use a tempid to refer to an entity created in the same transaction, and install attributes in an earlier transaction. The detail `unresolved` is `entity`, `attribute`, `ident` or `syntax`, and only `entity` means that data is missing.";
        NotAnAttribute => "NOT_AN_ATTRIBUTE",
            "An ident is used as an attribute, but the entity that it identifies is not an attribute.",
            "Use the ident of an attribute.";
        NotAKeyword => "NOT_A_KEYWORD",
            "A keyword was expected, but another type of value was found.",
            "Use a keyword such as `:like/this`. Operations on existing entities do not accept tempids.";
        NotADataFunction => "NOT_A_DATA_FUNCTION",
            "The first element of an operation is not a transaction function.",
            "Use `:db/add`, `:db/retract`, `:db/cas`, `:db/retractEntity` or the ident of a stored function.";
        WrongTypeForAttribute => "WRONG_TYPE_FOR_ATTRIBUTE",
            "A value does not match the type of its attribute.",
            "Use the type given in the `expected` detail. Numbers are not converted implicitly: write `5.0` for a double, `5N` for a bigint and `5M` for a bigdec.";
        DatomsConflict => "DATOMS_CONFLICT",
            "A transaction contains two conflicting datoms: it asserts two values for an attribute of cardinality one, or both asserts and retracts the same fact. The details `d1` and `d2` contain the datoms.",
            "Remove one of the datoms, or use two transactions. The operations in a transaction are unordered, so it also cannot write an entity that one of its cascades deletes.";
        InvalidCas => "INVALID_CAS",
            "The new value of a `:db/cas` operation is nil.",
            "Use `[:db/retract e a v]`, which has no effect if the entity does not have that value.";
        InvalidCasMany => "INVALID_CAS_MANY",
            "A `:db/cas` operation uses an attribute of cardinality many.",
            "Compare-and-swap requires an attribute of cardinality one. Add and retract individual values instead.";
        InvalidEntityId => "INVALID_ENTITY_ID",
            "A number is not a valid entity id, or is an id that this database has not allocated.",
            "Use a tempid for a new entity. Applications can choose any id below 2^42.";
        InvalidLookupRef => "INVALID_LOOKUP_REF",
            "A lookup ref is not a pair of an attribute and a value.",
            "Use the form `[:unique/attribute value]`.";
        LookupRefAttrNotUnique => "LOOKUP_REF_ATTR_NOT_UNIQUE",
            "A lookup ref uses an attribute that is not unique.",
            "Use a unique attribute, or make this attribute unique.";
        InvalidNestedEntity => "INVALID_NESTED_ENTITY",
            "A nested map has no identity and is not a component of its parent.",
            "Add a `:db/id` or a unique identity attribute to the map, or set `:db/isComponent true` on the referencing attribute.";
        TempidNotAnEntity => "TEMPID_NOT_AN_ENTITY",
            "A tempid is used only as a value, and has no attributes in the transaction.",
            "Assert at least one attribute for the tempid, or correct its spelling. A string value of a reference attribute is treated as a tempid.";
        PastTxInstant => "PAST_TX_INSTANT",
            "The specified `:db/txInstant` is earlier than that of the previous transaction.",
            "Import transactions in chronological order.";
        FutureTxInstant => "FUTURE_TX_INSTANT",
            "The specified `:db/txInstant` is later than the current time on the writer.",
            "Specify an instant in the past.";
        ResetTxInstant => "RESET_TX_INSTANT",
            "The transaction would change or retract the `:db/txInstant` of an earlier transaction.",
            "Transaction times are immutable. Store the other time in an attribute of your own.";
        SchemaWithoutInstall => "SCHEMA_WITHOUT_INSTALL",
            "The transaction would add an entity to the schema partition that is neither an attribute nor a partition.",
            "Install the entity as an attribute, or create it in another partition.";
        NotInSystemPartition => "NOT_IN_SYSTEM_PARTITION",
            "The transaction sets a schema property on an entity that is not part of the schema.",
            "An ordinary entity cannot become an attribute. Install an attribute with a new ident.";
        AttributeIdentMissing => "ATTRIBUTE_IDENT_MISSING",
            "An attribute definition has no ident.",
            "Add a `:db/ident` to the definition.";
        InvalidInstallAttribute => "INVALID_INSTALL_ATTRIBUTE",
            "An attribute definition is invalid. The message gives the reason.",
            "Specify `:db/ident`, `:db/valueType` and `:db/cardinality`, and make sure that the other properties are compatible.";
        InvalidAlterAttribute => "INVALID_ALTER_ATTRIBUTE",
            "The change to the attribute is not allowed. The `error` detail identifies the violated rule, and other details identify the conflicting data.",
            "See the code in the `error` detail: UNSUPPORTED_ALTER_SCHEMA, CARDINALITY_VIOLATION, UNIQUE_WITHOUT_INDEX or UNIQUE_VIOLATION.";
        UniqueWithoutIndex => "UNIQUE_WITHOUT_INDEX",
            "A cause of INVALID_ALTER_ATTRIBUTE: an attribute with current or historical data cannot become unique until it is indexed by value.",
            "Assert `:db/index true`, wait for the index job, then assert `:db/unique`.";
        UniqueViolation => "UNIQUE_VIOLATION",
            "A cause of INVALID_ALTER_ATTRIBUTE: the attribute cannot become unique because two entities have the same value.",
            "Change or retract one of the two values listed in the details.";
        CardinalityViolation => "CARDINALITY_VIOLATION",
            "A cause of INVALID_ALTER_ATTRIBUTE: the attribute cannot change to cardinality one because an entity has several values.",
            "Retract all but one value from each entity.";
        UnsupportedAlterSchema => "UNSUPPORTED_ALTER_SCHEMA",
            "A cause of INVALID_ALTER_ATTRIBUTE: the property cannot be changed after the attribute is installed.",
            "Install an attribute with a new ident, and migrate the data.";
        InvalidTupleValue => "INVALID_TUPLE_VALUE",
            "A value does not match the definition of its tuple attribute.",
            "Provide 2 to 8 elements of the types that the attribute declares. Use nil for an empty element.";
        AttrPred => "ATTR_PRED",
            "An attribute predicate (`:db.attr/preds`) rejected the value.",
            "Use a value that satisfies the predicate. The details identify the predicate, the attribute and the value.";
        EntityAttr => "ENTITY_ATTR",
            "An entity is missing an attribute that its entity spec (`:db/ensure`) requires.",
            "Add the attribute listed in the details to the entity, in the same transaction.";
        EntityPred => "ENTITY_PRED",
            "A predicate of an entity spec (`:db.entity/preds`) rejected the state of the entity after the transaction.",
            "Change the transaction so that the entity satisfies the predicate.";
        CycleInAffinity => "CYCLE_IN_AFFINITY",
            "Tempids take their partitions from each other in a cycle, and none of them specifies one.",
            "Assign a partition to one of the tempids with `:db/force-partition`.";
        InvalidExcision => "INVALID_EXCISION",
            "An excision has incompatible options, or targets data that cannot be excised, such as the schema or transaction times.",
            "Excise only your own entities and attributes, and use a new entity for each excision: `{:db/excise e :db.excise/attrs [:a/b :c/d]}`.";
        ReservedNamespace => "RESERVED_NAMESPACE",
            "An ident is in a reserved namespace: `db`, `annals`, or one that starts with `db.` or `annals.`.",
            "Use another namespace.";
        ValueOutOfRange => "VALUE_OUT_OF_RANGE",
            "A value exceeds the maximum size. The details `limit` and `seen` give the maximum and the actual size.",
            "Split the value, store it outside the database, or raise the limit in the `[limits]` section of the transactor configuration.";
        TransactionTooLarge => "TX_TOO_LARGE",
            "A transaction exceeds a size limit. The details `limit` and `seen` give the maximum and the actual size.",
            "Split the transaction, or raise the limit in the `[limits]` section of the transactor configuration.";
        FuelExhausted => "FUEL_EXHAUSTED",
            "The stored functions in a transaction exceeded the limit on the work that they can perform.",
            "Make the queries in the functions more selective, split the transaction, or raise `fuel` in the `[limits]` section. If the detail `setting` is `function_timeout_ms`, the functions exceeded that time limit instead.";
        TransactionIdReused => "TX_ID_REUSED",
            "The transaction id was already used for a transaction with different data.",
            "Generate a new id for every transaction. Reuse an id only to resend exactly the same bytes.";
        TransactionIdInvalid => "TX_ID_INVALID",
            "The transaction id is not a valid UUID, or is specified in the transaction data.",
            "Pass the id in the request as 16 bytes. A UUIDv7 is recommended.";
        QueryEmpty => "QUERY_EMPTY",
            "The query is empty.",
            "Write a query of the form `[:find … :where …]`.";
        InvalidQuery => "INVALID_QUERY",
            "The query is malformed.",
            "Check the reported position. The sections of a query include `:find`, `:with`, `:in`, `:where`, `:order-by`, `:limit` and `:offset`.";
        InvalidClause => "INVALID_CLAUSE",
            "A query clause is malformed.",
            "Check the reported position and follow the hint.";
        AmbiguousAggregate => "AMBIGUOUS_AGGREGATE",
            "An aggregate has two readings, because the query does not say which rows it counts.",
            "The hint has the corrected text of each reading. Name what tells the rows apart in `:with`, or use `count-distinct`.";
        TooManyRows => "TOO_MANY_ROWS",
            "A query for one value or one tuple has found several.",
            "Return all rows, or choose one with `:order-by` and `:limit 1`.";
        IncomparableTypes => "INCOMPARABLE_TYPES",
            "A query compares or matches values whose types decide the outcome, whatever the data is.",
            "Write a value of the expected type, as the hint shows.";
        UnjoinedVariable => "UNJOINED_VARIABLE",
            "A variable or a clause is not joined with the rest of its query, so it would match anything.",
            "Correct the spelling, list the variable in the enclosing `or-join` or `not-join`, or pass it to the subquery. For a value that is not needed, write `_` or a name that starts with `?_`.";
        InvalidAggregate => "INVALID_AGGREGATE",
            "An aggregate is unknown or has the wrong arguments.",
            "Use one of the aggregates listed in docs/query-functions.md.";
        UnboundQueryVariables => "UNBOUND_QUERY_VARIABLES",
            "A variable in `:find` or `:with` is not bound by any clause.",
            "Bind the variable in `:where` or `:in`, or correct its spelling.";
        InsufficientBinding => "INSUFFICIENT_BINDING",
            "A clause requires variables that no other clause or input can bind.",
            "Bind the variables listed in the message.";
        NotABindingForm => "NOT_A_BINDING_FORM",
            "A binding form was expected: a variable, a tuple, a collection or a relation.",
            "Use `?x`, `[?x ?y]`, `[?x ...]` or `[[?x ?y]]`.";
        InvalidDataSource => "INVALID_DATA_SOURCE",
            "A clause reads from a data source that is neither a database nor a collection of rows.",
            "Pass a database for `$`, or a collection of rows for a custom data source.";
        TooFewInputs => "TOO_FEW_INPUTS",
            "The query received fewer arguments than `:in` declares.",
            "Pass one argument for each input. The first database is passed automatically.";
        ArgsMismatch => "ARGS_MISMATCH",
            "The arguments do not match the inputs in `:in`.",
            "Pass one argument for each input, in the shape that its binding form requires.";
        UnknownFunction => "UNKNOWN_FUNCTION",
            "The query calls an unknown function.",
            "Use one of the functions listed in docs/query-functions.md. The hint may suggest a similar name.";
        UnknownRule => "UNKNOWN_RULE",
            "No rule with this name and number of arguments is defined.",
            "Include the rule in the rules passed for `%`.";
        InvalidRule => "INVALID_RULE",
            "A rule is malformed.",
            "Check the rule at the reported position. A rule has the form `[(name ?arguments) clauses]`.";
        Unstratifiable => "UNSTRATIFIABLE",
            "A rule calls itself through `not`, so its result is undefined.",
            "Move the negation out of the recursion.";
        FunctionFailed => "FUNCTION_FAILED",
            "A function could not be evaluated for its arguments.",
            "The message identifies the invalid argument. Add an earlier clause that filters out such rows.";
        OutdatedFunction => "OUTDATED_FUNCTION",
            "A stored function was installed before 0.4.0, and can have another result under the current rules for queries.",
            "Review the part of its body that the message names, and install the function again. `annals doctor` lists all such functions.";
        InvalidFunction => "INVALID_FUNCTION",
            "The body of a stored function is invalid: it has an unknown key, or its query could never run.",
            "Correct the part identified in the message. See docs/functions.md for the grammar.";
        FunctionRefused => "FUNCTION_REFUSED",
            "A stored function rejected its arguments because they do not meet its requirements.",
            "See the message, which is defined by the function.";
        DivisionByZero => "DIVISION_BY_ZERO",
            "A function attempted to divide by zero.",
            "Filter out such rows with a clause such as `[(not= ?x 0)]`.";
        IntegerOverflow => "INTEGER_OVERFLOW",
            "The result of an integer operation does not fit in 64 bits.",
            "Use bigint arithmetic, for example `(+ ?x 0N)`.";
        AttributeNotIndexed => "ATTRIBUTE_NOT_INDEXED",
            "The request reads the value index, but the attribute is not indexed by value.",
            "Read the `:aevt` index instead, or assert `:db/index true` for the attribute.";
        InvalidPull => "INVALID_PULL",
            "A pull pattern or an index-pull request is malformed.",
            "Check the reported position.";
        InvalidAttrSpec => "INVALID_ATTR_SPEC",
            "An element of a pull pattern is not an attribute, or has invalid options or an invalid subpattern.",
            "Use `:attribute`, `[:attribute :option value]` or `{:reference [pattern]}`.";
        InvalidRecurLimit => "INVALID_RECUR_LIMIT",
            "The recursion depth in a pull pattern is not a positive number.",
            "Use a depth of at least 1, or `...` for unlimited recursion.";
        PullDuplicateAttribute => "PULL_DUPLICATE_ATTRIBUTE",
            "A pull pattern contains the same attribute twice.",
            "List the attribute only once, or rename one occurrence with `:as`.";
        InvalidView => "INVALID_VIEW",
            "The operation is not supported on this view of the database, such as a history view or a past state.",
            "Use the current database, or a view that the message suggests.";
        InvalidArgument => "INVALID_ARGUMENT",
            "A request has an invalid argument. The message identifies it.",
            "Correct the argument.";
        DbName => "DB_NAME",
            "The database name is invalid.",
            "Use up to 128 letters, digits and hyphens.";
        CursorInvalid => "CURSOR_INVALID",
            "The resume token is corrupt or was not issued by Annals.",
            "Resend the request without a token.";
        CursorMismatch => "CURSOR_MISMATCH",
            "The resume token belongs to a different request.",
            "Use the token only with the request that it was issued for.";
        CursorExpired => "CURSOR_EXPIRED",
            "The resume token has expired.",
            "Resend the request without a token.";
        BasisCollected => "BASIS_COLLECTED",
            "The state of the database at this t is no longer available. Either an index job discarded the required data, or the database does not keep history.",
            "Read at a later t, or read the current database. The log still contains the datoms of each transaction.";
        Config => "CONFIG",
            "The configuration is invalid. The message identifies the setting.",
            "See docs/configuration.md, which lists every key with its default and its valid range.";
        DataDirInvalid => "DATA_DIR_INVALID",
            "The data directory is incomplete, belongs to another member, or was not created by Annals.",
            "Check the path. Never copy a data directory between members.";
        FormatUnsupported => "FORMAT_UNSUPPORTED",
            "The data is in a format that this version does not support.",
            "Use the version that wrote the data, or a later one.";
        NestedCommit => "NESTED_COMMIT",
            "A serializable transaction conflicts with a commit that its own function has made.",
            "Write through the transaction's handle, and pass it to the functions that you call. The inner commit remains, and the transaction's own writes are not committed.";
        NotRevertible => "NOT_REVERTIBLE",
            "A transaction cannot be reverted completely, for example because it changed the schema or a part of it has been excised.",
            "Read the transaction with `annals log`, and write the changes that you want in an ordinary transaction.";
        CallConflict => "CALL_CONFLICT",
            "A call of a stored function reads or changes what another part of the same transaction changes. All calls read the state before the transaction, so an update would be lost.",
            "Send each call as its own transaction. To commit them atomically, make each call a separate write of a serializable transaction, in which a write sees the earlier ones.";
        AccessWidened => "ACCESS_WIDENED",
            "The request would give a credential access that it does not name, for example by lifting a policy.",
            "The message names the grants. Change or remove them first, or confirm the change as the hint shows.";
        BackupIncomplete => "BACKUP_INCOMPLETE",
            "A backup or a copy is unfinished, or does not record the access rules that a restore needs.",
            "Repeat the command that wrote it. For a backup without access rules, specify the rules as the hint shows.";
    }
    Forbidden {
        Unauthenticated => "UNAUTHENTICATED",
            "The caller could not be authenticated.",
            "Connect with a client certificate issued by the cluster's CA, an access key or a JWT that is neither expired nor revoked. See docs/access.md.";
        RoleMissing => "ROLE_MISSING",
            "The caller does not have the role that this operation requires.",
            "Ask an administrator for the role listed in the details.";
        PolicyDenied => "POLICY_DENIED",
            "The caller's row-level policy does not permit the transaction or the operation, or cannot be evaluated.",
            "Ask an administrator to run `annals access check`, which shows the cause. See docs/policies.md.";
        XformNotAllowed => "XFORM_NOT_ALLOWED",
            "The function is not allowed in `:xform`.",
            "Use one of the functions listed in the hint.";
    }
    Unsupported {
        Unsupported => "UNSUPPORTED",
            "This version does not support the requested feature.",
            "See the hint for an alternative, if there is one.";
    }
    NotFound {
        DbNotFound => "DB_NOT_FOUND",
            "The database does not exist.",
            "List the databases with `annals db list`, or create one with `annals db create`.";
        AccessNotFound => "ACCESS_NOT_FOUND",
            "No access key or grant has this name.",
            "List the names with `annals access key list` or `annals access grant list`.";
        MemberNotFound => "MEMBER_NOT_FOUND",
            "The cluster has no member with this id, or it is not a voter or learner as the operation requires.",
            "List the members with `annals cluster status`.";
        FileNotFound => "FILE_NOT_FOUND",
            "A file does not exist or cannot be read.",
            "Check the path.";
        EntityNotFound => "ENTITY_NOT_FOUND",
            "The entity that the transaction writes to, or the transaction that it reverts, does not exist.",
            "Check the identifier. To create an entity, write a map with a tempid. To bring a deleted one back, revert its deletion, or add `[:db/revive e]` to the transaction.";
    }
    Conflict {
        CasFailed => "CAS_FAILED",
            "The expected value of a `:db/cas` operation does not match the current value. The `value` detail contains the current value.",
            "Read the entity again, and retry if the change still applies.";
        UniqueConflict => "UNIQUE_CONFLICT",
            "Two entities would have the same unique value, or the unique values of a tempid resolve to two different entities. The `holder` detail identifies the entity that has the value.",
            "Use the existing entity or a different value. To move a value to another entity, retract it from its current holder in the same transaction.";
        FunctionConflict => "FUNCTION_CONFLICT",
            "A stored function rejected the transaction because the database is not in the required state.",
            "See the message, which is defined by the function. Read the data again, and retry if the change still applies.";
        DbExists => "DB_EXISTS",
            "A database with this name already exists.",
            "Use the existing database (`--if-not-exists`), or choose another name.";
        AccessExists => "ACCESS_EXISTS",
            "A different access key or grant with this name already exists.",
            "Choose another name, or revoke the existing key or remove the existing grant first.";
        ClusterVersion => "CLUSTER_VERSION",
            "The operation needs a later cluster version, or a process is too old for the cluster version.",
            "Upgrade all transactors and peer servers, then run `annals cluster finalize`. `annals cluster status` shows the version that each process supports.";
        MembershipChanging => "MEMBERSHIP_CHANGING",
            "Another membership change is in progress. Only one can run at a time.",
            "Wait until `annals cluster status` shows no change in progress, then retry.";
        MemberAlive => "MEMBER_ALIVE",
            "The member to be replaced or added already exists and is active.",
            "Check the member id. To remove the member from the cluster, use `annals cluster remove`.";
        QuorumAtRisk => "QUORUM_AT_RISK",
            "After the change, fewer than a majority of the voters would be available and up to date, so writes would stop.",
            "Bring the members listed in the message back online, or add other members, then retry.";
        DataDirLocked => "DATA_DIR_LOCKED",
            "Another process is using the data directory.",
            "Stop the other process, or use a different data directory.";
        Diverged => "DIVERGED",
            "The incoming data has a different transaction history from the existing data.",
            "If you follow the change feed or hold a database value, read the database again, and continue from there. If you are copying a database that was restored to an earlier state, copy it to a new location. If a replica's transaction was rejected, its entity ids are from the lost history, so let the user make the change again. Otherwise no action is needed, because readers restart automatically.";
        TransactionConflict => "TX_CONFLICT",
            "A serializable transaction cannot continue, because something that it has read has changed.",
            "Run the transaction again from its first read, with a new id. The client libraries do this until their timeout expires. If conflicts persist, read less data, or look it up by an indexed attribute.";
        ReferenceNotFound => "REFERENCE_NOT_FOUND",
            "A checked reference points to an entity that does not exist, or is not of the required kind.",
            "Check the identifier, or create the target in the same transaction. It may have been deleted.";
        EntityReferenced => "ENTITY_REFERENCED",
            "The transaction deletes an entity, or removes its identifying attribute, while a checked reference points to it.",
            "Delete or change the referring entities first, or in the same transaction.";
        RevertConflict => "REVERT_CONFLICT",
            "A transaction cannot be reverted, because later transactions have changed its facts or its entities.",
            "The message names the facts. Revert the later transactions first, newest first, or write the changes that you want in an ordinary transaction.";
    }
    Fault {
        Internal => "INTERNAL",
            "An internal error occurred. This is a bug in Annals.",
            "Report the bug, and include the request and the server log.";
        DataLoss => "DATA_LOSS",
            "Stored data is corrupt, and no other copy was found.",
            "Put the file back from a backup. In a cluster, only the database in the message is affected, and it then recovers without a restart. If no copy exists, delete the database and restore it. See docs/backup.md.";
        Storage => "STORAGE",
            "A disk or store operation failed.",
            "Check the file in the message and follow the hint. Common causes are an unmounted volume, missing write permission and the limit on open files. This error does not lose data, and the server retries automatically if a retry can help.";
        DamagedLog => "DAMAGED_LOG",
            "The Raft log of a member is corrupt or missing.",
            "In a cluster with several members, move the member's data directory aside, start the member with an empty one, and run `annals cluster replace` with its id. The member then catches up from the others. Never empty the directory without replacing the member: a member that loses acknowledged entries can cause the loss of committed data.";
    }
    Busy {
        Overloaded => "OVERLOADED",
            "Too much work is in progress, or a required resource is busy.",
            "Retry after a delay. The client library does this automatically.";
        MessageTooLarge => "MESSAGE_TOO_LARGE",
            "A message exceeds the maximum size for its connection.",
            "Send or request less data at a time.";
        QueryTooComplex => "QUERY_TOO_COMPLEX",
            "The query has too many clauses or is nested too deeply.",
            "Split it into several queries.";
        MemoryBudgetExceeded => "MEMORY_BUDGET_EXCEEDED",
            "The query exceeded its memory limit.",
            "Make the query more selective, or raise the limit.";
        RowsBudgetExceeded => "ROWS_BUDGET_EXCEEDED",
            "The query exceeded its row limit.",
            "Make the query more selective, or raise the limit.";
        PullTooDeep => "PULL_TOO_DEEP",
            "The pull exceeded the maximum depth.",
            "Limit the recursion depth.";
        DiskFull => "DISK_FULL",
            "The disk of a server is full.",
            "Free some disk space. In the meantime, reads at the level `session` continue to work.";
    }
}
