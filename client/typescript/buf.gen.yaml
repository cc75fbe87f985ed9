# `npm run generate` regenerates src/generated from the contract.
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: src/generated
    opt: [target=ts, import_extension=js]
inputs:
  - directory: ../../proto
    paths:
      - ../../proto/annals/v1/access.proto
      - ../../proto/annals/v1/common.proto
      - ../../proto/annals/v1/database.proto
      - ../../proto/annals/v1/error.proto
      - ../../proto/annals/v1/error_code.proto
      - ../../proto/annals/v1/live.proto
      - ../../proto/annals/v1/multiplex.proto
      - ../../proto/annals/v1/query.proto
      - ../../proto/annals/v1/transact.proto
      - ../../proto/annals/v1/value.proto
