# Each month, one pull request for each ecosystem has its minor and patch updates. A major update gets its own.
version: 2
updates:
- package-ecosystem: cargo
  directory: /
  schedule: {interval: monthly}
  groups:
    crates: {update-types: [minor, patch]}
- package-ecosystem: npm
  directory: /web
  schedule: {interval: monthly}
  groups:
    npm: {update-types: [minor, patch]}
- package-ecosystem: gomod
  directory: /tests/go
  schedule: {interval: monthly}
  groups:
    go: {update-types: [minor, patch]}
  # The modules of Kubernetes move together with their `replace` lines in go.mod.
  ignore:
  - dependency-name: k8s.io/*
- package-ecosystem: github-actions
  directories: [/, /.github/actions/*]
  schedule: {interval: monthly}
  groups:
    actions: {update-types: [minor, patch]}
- package-ecosystem: docker
  directory: /
  schedule: {interval: monthly}
  groups:
    images: {update-types: [minor, patch]}
  # This image has the version in rust-toolchain.toml.
  ignore:
  - dependency-name: rust
