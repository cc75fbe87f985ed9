# `./check generate` regenerates src/generated. The messages of the contract come from the package annalsdb.
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: src/generated
    opt: [target=ts, import_extension=js, "rewrite_imports=./annals/v1/*_pb.js:annalsdb/internal"]
