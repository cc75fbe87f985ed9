# `tests/run contract` checks by these rules, against the contract that is frozen in tests/compatibility; the build needs no buf.
version: v2
lint:
  use: [STANDARD]
breaking:
  use: [FILE]
