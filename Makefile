# `make demo` and `make test` build everything that they need. They require Rust, Go, a C compiler and make.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

CARGO_DENY_VERSION := 0.20.2
TOOLS := $(CURDIR)/target/tools
# The demo and the tests use only loopback addresses, so the proxy of the environment is ignored.
DIRECT := env -u HTTP_PROXY -u HTTPS_PROXY -u ALL_PROXY -u http_proxy -u https_proxy -u all_proxy
GO_MODULES := tests/controlplane tests/alerts tests/oracle benches/peer
# Tests run with --workspace. For a single crate, cargo would compile the shared dependencies again.

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: ground ## Create a cluster, change it, run operations on it, and reclaim an orphan, with a real API server and simulated nodes, until Ctrl-C (DEMO_ONCE=1: until the last step)
	@$(DIRECT) "$${CARGO_TARGET_DIR:-target}/debug/ichor-demo"

.PHONY: test
test: ground helm ## Run all tests: unit tests, real API server, simulated nodes, recordings, Go parts
	@scripts/test

.PHONY: crash
crash: ground ## Interrupt the controller at every point of reclaims, discovery, provisioning, corrections, reboots and operations (`make test` runs only a sample)
	@cargo build --quiet --locked --release -p ichor
	@ICHOR_CRASH_POINTS=all ICHOR_CRASH_RUNNERS=8 ICHOR_CRASH_PROGRAM="$$(realpath "$${CARGO_TARGET_DIR:-target}/release/ichor")" \
		cargo test --locked --workspace --test integration crash:: -- --nocapture

.PHONY: limits
limits: ground ## Attack the release build with 256 MiB of memory, and apply the strict limits for an idle machine
	@cargo build --quiet --locked --release -p ichor
	@ICHOR_LIMITS_STRICT=1 cargo test --locked --workspace --test integration limits:: -- --ignored --nocapture

.PHONY: soak
soak: ground ## Run load and certificate rotations for ICHOR_SOAK_SECONDS (600); memory and file descriptors must not grow
	@cargo test --locked --workspace --test integration -- --ignored --nocapture soak

.PHONY: check
check: tools ## Check format, lints, import cycles, each crate alone, documentation and dependencies; warnings are errors
	@cargo fmt --all --check
	@cargo clippy --locked --workspace --all-targets -- -D warnings
	@cargo test --quiet --locked --workspace --test integration no_import_cycles
	@for crate in crds certs talos machineconfig core webhook; do cargo check --quiet --locked -p ichor-$$crate; done
	@# ichor-core must not depend on clients or an async runtime [pure-crates]. This prints forbidden dependencies.
	@tree=$$(cargo tree --locked -p ichor-core -e normal --prefix none); ! grep -E '^(kube-client|tokio|hyper|tonic)[- ]' <<<"$$tree"
	@scripts/walk --check
	@RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps --quiet
	@for module in $(GO_MODULES); do (cd $$module && test -z "$$(gofmt -l .)" && go vet ./...); done
	@scripts/need cargo-deny $(CARGO_DENY_VERSION) $(TOOLS)
	@$(TOOLS)/bin/cargo-deny --locked check bans licenses sources

.PHONY: generate
generate: ## Write the generated files: CRDs with the list of their fields, files of the chart, command line reference, table of Talos's types, table in docs/development.md
	@cargo run --quiet --locked -p ichor-crds --example generate
	@ICHOR_GENERATE=1 cargo test --quiet --locked -p ichor-webhook --lib the_webhook_configurations
	@scripts/chart-files
	@ICHOR_GENERATE=1 cargo test --quiet --locked -p ichor-crds --test integration no_field
	@ICHOR_GENERATE=1 cargo test --quiet --locked --lib the_alert_tests_use_the_series
	@$$(tests/oracle/build.sh) schema >machineconfig/data/talos.json
	@cargo run --quiet --locked --example cli_reference
	@scripts/walk --write

.PHONY: bench
bench: ground ## Measure Ichor and its peers in one run
	@benches/peer/build.sh
	@scripts/bench

.PHONY: fuzz
fuzz: ## Fuzz all parsers of untrusted input, ten minutes each (FUZZ_SECONDS, FUZZ_TARGETS)
	@scripts/fuzz

.PHONY: conformance
conformance: ground helm ## Install the chart and test every rule, on the cluster in CONFORMANCE_KUBECONFIG, or on a control plane for tests
	@cargo test --locked --workspace --test integration conformance:: -- --nocapture

.PHONY: image-check
image-check: ## Build the static program of the image and run it without any other files (needs musl-gcc)
	@scripts/image-check

.PHONY: clean
clean: ## Remove all build output
	@cargo clean

# Builds the control plane, Talos's own library and the binaries for the demo, tests and benchmarks.
.PHONY: ground
ground: tools
	@tests/controlplane/build.sh
	@tests/oracle/build.sh >/dev/null
	@cargo build --locked --workspace --bins

# Builds Helm, with which the tests install the chart.
.PHONY: helm
helm: tools
	@scripts/helm >/dev/null

.PHONY: tools
tools:
	@scripts/tools
