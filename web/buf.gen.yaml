version: v2
clean: true
inputs:
  - directory: api/proto
plugins:
  - local: protoc-gen-es
    out: src/api/generated
    opt: target=ts
