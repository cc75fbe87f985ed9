# `tests/run contract` checks by these rules, against the contract that is frozen in tests/compatibility; the build needs no buf.
version: v2
lint:
  use: [STANDARD]
breaking:
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NAME_RESERVED
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
    - ENUM_VALUE_NO_DELETE_UNLESS_NAME_RESERVED
    - ENUM_VALUE_NO_DELETE_UNLESS_NUMBER_RESERVED
  # The warnings of 0.3.0 are removed, and their names and numbers reserved. Delete this when the next contract is frozen.
  ignore_only:
    FIELD_NO_DELETE:
      - annals/v1/common.proto
      - annals/v1/live.proto
      - annals/v1/query.proto
      - annals/v1/value.proto
    ENUM_VALUE_NO_DELETE: [annals/v1/error_code.proto]
    MESSAGE_NO_DELETE: [annals/v1/error.proto]
