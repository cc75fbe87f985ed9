# `tests/run contract` checks by these rules, against each contract that is frozen in tests/compatibility; the build needs no buf.
version: v2
lint:
  use: [STANDARD]
breaking:
  use: [FILE]
  # The frozen contracts have no options for Go and Java.
  except: [FILE_SAME_GO_PACKAGE, FILE_SAME_JAVA_MULTIPLE_FILES, FILE_SAME_JAVA_PACKAGE]
