# The targets build everything that they need. `make unit` requires only Rust; most others also Linux, Go, Node.js and a C compiler.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

CARGO_DENY_VERSION := 0.20.2
TOOLS := $(CURDIR)/target/tools
# The demo and the tests use only loopback addresses, so the proxy of the environment is ignored.
DIRECT := env -u HTTP_PROXY -u HTTPS_PROXY -u ALL_PROXY -u http_proxy -u https_proxy -u all_proxy
# For a single crate, cargo would compile the shared dependencies again.
ALL := --locked --workspace
INTEGRATION := cargo test $(ALL) --test integration
# Most tests wait, for example for a lease or a boot, so more of them run at once than there are cores. With too many, they
# only wait longer, while their control planes keep polling.
THREADS ?= 6

# All Go commands have the same settings, so that they share compiled packages. Without inlining and with rare garbage collections, the
# compiler needs half the time.
export CGO_ENABLED := 0
GO_FLAGS := -trimpath -buildvcs=false
GO := env GOGC=400 GOFLAGS="$(GO_FLAGS) '-gcflags=all=-l -dwarf=false' -gcflags=std=-dwarf=false"

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# Without npm, the demo runs without the web UI.
DEMO_WITHOUT_PAGE ?= $(if $(shell command -v npm),0,1)
.PHONY: demo
demo: ## Reclaim an orphan, adopt and back up a cluster, and create, change and upgrade one, with a real API server and simulated nodes, until Ctrl-C (DEMO_ONCE=1: test the README's transcripts, and end)
	@scripts/tools linux cargo go cc
	@$(MAKE) --jobs $(if $(filter 1,$(DEMO_WITHOUT_PAGE)),,page) demo-go demo-rust
	@DEMO_WITHOUT_PAGE=$(DEMO_WITHOUT_PAGE) $(DIRECT) "$${CARGO_TARGET_DIR:-target}/debug/ichor-demo"

.PHONY: demo-go demo-rust
demo-go:
	@$(GO) scripts/kubernetes
	@$(GO) scripts/go-build controlplane snapshot
demo-rust:
	@cargo build $(ALL) --bin ichor --bin ichor-demo

.PHONY: unit
unit: ## Run the unit tests of the pure crates: API types, decisions and machine configurations
	@scripts/tools cargo cc
	@cargo test --quiet --locked -p ichor-crds -p ichor-core -p ichor-machineconfig --lib

.PHONY: try
try: ## Build only what the Rust tests with T=NAME in their name need, and run them
	@THREADS=$(THREADS) $(GO) $(DIRECT) scripts/try "$${T:-}"

# The two tiers. scripts/tier divides the Rust tests between them.
ifneq ($(filter test-more test-rights test-slow,$(MAKECMDGOALS)),)
# With -j, the audit would read the logs before the tiers have written them.
.NOTPARALLEL:
endif
.PHONY: test test-more
test: ## Run the unit tests, the simulations, and the integration tests that guard a wipe, a key or the main path
	@scripts/tools linux cargo go cc npm
	@$(call tier,test-programs -- test-rust)
	@echo "make test-more adds most other integration tests, crash points, the upgrade from the last release, conformance, the simulator's replay, the Go tests and the browser."
test-more: ## Run most tests that `make test` leaves out, with a sample of the crash points; as root with apt, install Chromium, curl and zstd
	@scripts/tools linux cargo go cc npm chromium curl zstd
	@$(call tier,programs -- test-replay+test-go test-more-rust)
	@echo "make test-slow adds the tests in tests/integration/slow.txt."

.PHONY: test-slow
test-slow: ## Run the slow variations of the integration tests, which both tiers leave out
	@scripts/tools linux cargo go cc npm zstd
	@$(call tier,programs -- test-slow-rust)

.PHONY: test-rights
test-rights: ## After both tiers: check that the controller has exactly the permissions that it used in them
	@scripts/tools linux cargo cc
	@ICHOR_AUDIT_DIRS=$(AUDIT)/test:$(AUDIT)/test-more $(INTEGRATION) --quiet audit:: -- --ignored

.PHONY: test-releases
test-releases: programs ## Continue the work and upgrade the charts of all releases, and check the released metrics
	@$(DIRECT) env -u CONFORMANCE_KUBECONFIG $(INTEGRATION) -- --include-ignored --test-threads=3 released::stored:: conformance::upgrade::

.PHONY: test-all
test-all: ## Run both tiers, the audit of the permissions and `make check`, then the slow tests, the upgrades from all releases, the acceptance suite, the test of the release, the attacks, the soak test and every crash point
	@scripts/tools linux cargo go cc npm chromium curl zstd shellcheck readelf skopeo
	@scripts/steps -- test test-more test-rights check test-slow test-releases acceptance-simulated test-dist limits soak crash

.PHONY: formats lint clippy rustdoc
formats: ## Check the format of Rust, Go and TypeScript code, which compiles nothing
	@scripts/tools cargo go npm
	@cargo fmt --all --check
	@unformatted=$$(gofmt -l tests/go); [ -z "$$unformatted" ] || { echo "run gofmt -w $$unformatted"; exit 1; }
	@$(MAKE) --silent web/node_modules
	@cd web && node_modules/.bin/prettier --check . --log-level warn
lint: ## Check the format and the lints of Rust, Go, TypeScript and shell code, and of the API; warnings are errors
	@scripts/tools linux cargo go cc npm shellcheck
	@$(MAKE) formats
	@shellcheck .ci/run scripts/*
	@$(GO) go -C tests/go vet ./...
	@npm --prefix web run --silent lint
	@$(MAKE) clippy
clippy:
	@cargo clippy --quiet $(ALL) --all-targets -- -D warnings
rustdoc: ## Build the documentation of the crates; warnings are errors
	@scripts/tools cargo cc
	@RUSTDOCFLAGS="-D warnings" cargo doc $(ALL) --no-deps --document-private-items --keep-going --quiet

# The steps of the tiers. The replay and the Go tests mostly wait. The Rust tests keep the audit logs of their control planes.
AUDIT := $(CURDIR)/target/audit
LOGS := target/test-logs
# Makes the steps of a tier, and sums them up.
tier = rm -rf "$(AUDIT)/$@" $(LOGS)/$@; mkdir -p $(LOGS)/$@; scripts/steps $(1) && status=0 || status=$$?; scripts/test-summary $(LOGS)/$@; \
	((status == 0)) || { echo "make $@ has FAILED. The list under \"== time\" names the step."; exit $$status; }
# Runs a part of the Rust tests.
part = THREADS=$(THREADS) $(DIRECT) cargo test $(ALL) --tests --no-fail-fast --config 'target."cfg(all())".runner=["$(CURDIR)/scripts/tier","$(1)"]' 2>&1
.PHONY: test-rust test-more-rust test-slow-rust test-replay test-go
test-rust test-more-rust test-slow-rust: %-rust:
	@mkdir -p $(LOGS)/$*
	@ICHOR_AUDIT_DIR="$(AUDIT)/$*" $(call part,$*) | tee $(LOGS)/$*/rust.log
test-replay:
	@mkdir -p $(LOGS)/test-more
	@$(call part,replay) | tee $(LOGS)/test-more/replay.log
test-go:
	@$(GO) $(DIRECT) go -C tests/go test -vet=off -count=1 -timeout=30m ./...

.PHONY: crash
crash: programs release ## Interrupt the controller at every point of every scenario; `make test-more` runs a sample (ICHOR_CRASH_SCENARIOS, ICHOR_CRASH_POINTS)
	@ICHOR_CRASH_POINTS=$${ICHOR_CRASH_POINTS:-all} ICHOR_CRASH_RUNNERS=$${ICHOR_CRASH_RUNNERS:-8} ICHOR_CRASH_PROGRAM="$$(realpath "$${ICHOR_CRASH_PROGRAM:-$${CARGO_TARGET_DIR:-target}/release/ichor}")" \
		$(DIRECT) $(INTEGRATION) crash:: -- --nocapture

.PHONY: simulate
simulate: ## Run 10,000 schedules of the simulation of changes (ICHOR_SEEDS=0..500), and write the digest of each to target/digests.txt
	@scripts/tools cargo cc
	@mkdir -p target
	@ICHOR_SEEDS=$${ICHOR_SEEDS:-0..10000} ICHOR_DIGESTS=$(CURDIR)/target/digests.txt \
		cargo test --locked --profile simulate -p ichor-core --lib a_failed_change_stays -- --nocapture

.PHONY: cpu
cpu: ## Print the CPU seconds of each suite of the Rust tests by program (SUITES="cli crash")
	@scripts/tools linux cargo go cc npm chromium curl zstd perf pgrep
	@$(MAKE) programs
	@THREADS=$(THREADS) $(DIRECT) scripts/cpu $(SUITES)

.PHONY: limits
limits: programs release ## Attack the release build with 256 MiB of memory, and print how fast it still responds
	@$(DIRECT) $(INTEGRATION) limits:: -- --ignored --nocapture

.PHONY: soak
soak: programs ## Run load and certificate rotations for ICHOR_SOAK_SECONDS (600); memory and file descriptors must not grow
	@$(DIRECT) $(INTEGRATION) rotation::soak -- --ignored --nocapture

.PHONY: check
check: lint rustdoc ## Also check import cycles, layers, each crate alone, documentation and dependencies
	@$(INTEGRATION) --quiet -- no_import_cycles documents::layers
	@for crate in crds certs talos machineconfig core webhook api; do cargo check --quiet --locked -p ichor-$$crate; done
	@# ichor-core must not depend on clients or an async runtime [pure-crates]. This prints forbidden dependencies.
	@tree=$$(cargo tree --locked -p ichor-core -e normal --prefix none); ! grep -E '^(kube-client|tokio|hyper|tonic)[- ]' <<<"$$tree"
	@scripts/walk --check
	@scripts/need cargo-deny $(CARGO_DENY_VERSION) $(TOOLS)
	@$(TOOLS)/bin/cargo-deny --locked check bans licenses sources

.PHONY: advisories
advisories: ## Check the Rust and npm dependencies for security advisories (needs the network)
	@scripts/tools cargo cc npm
	@scripts/need cargo-deny $(CARGO_DENY_VERSION) $(TOOLS)
	@status=0; $(TOOLS)/bin/cargo-deny --locked check advisories || status=$$?; npm --prefix web audit || status=$$?; exit $$status

.PHONY: generate
generate: ## Write the generated files: CRDs, JSON schemas, files of the chart, table of Talos's types, and generated parts of the docs
	@scripts/tools linux cargo go cc
	@$(GO) scripts/go-build oracle
	@target/go/oracle write-facts --folder machineconfig/data
	@cargo run --quiet --locked -p ichor-crds --example generate
	@ICHOR_GENERATE=1 cargo test --quiet $(ALL) --lib -- the_webhook_configurations the_alert_tests_use_the_series the_committed_reference the_committed_schemas
	@scripts/chart-files
	@ICHOR_GENERATE=1 $(INTEGRATION) --quiet -- no_field the_document
	@scripts/walk --write

MACHINERY := github.com/siderolabs/talos/pkg/machinery
.PHONY: newest-talos
newest-talos: ## Move to the newest release or pre-release of Talos's library, and list the facts that have no judgement (needs the network)
	@scripts/tools linux cargo go cc
	@newest=$$($(GO) go -C tests/go list -m -versions $(MACHINERY) | awk '{print $$NF}') && $(GO) go -C tests/go get $(MACHINERY)/...@$$newest
	@$(GO) scripts/go-build oracle
	@target/go/oracle write-facts --folder machineconfig/data
	@cargo test --quiet --locked -p ichor-core --lib every_fact_of_talos_is_judged

.PHONY: manual
manual: ## Build the manual as a site with search in target/manual/site, and check its links (SOURCE=address of the repository)
	@scripts/tools linux
	@scripts/prebuilt mdbook mdbook-mermaid
	@PATH="$(TOOLS)/bin:$$PATH" scripts/manual

.PHONY: bench
bench: ## Measure Ichor and its peers in one run
	@scripts/tools linux cargo go cc npm
	@# The Go programs get all optimisations.
	@COMPILE_KUBERNETES=1 GOFLAGS="$(GO_FLAGS)" scripts/kubernetes
	@GOFLAGS="$(GO_FLAGS)" scripts/go-build controlplane snapshot oracle peer versitygw
	@scripts/bench

.PHONY: fuzz
fuzz: ## Fuzz all parsers of untrusted input, ten minutes each (FUZZ_SECONDS, FUZZ_TARGETS)
	@scripts/tools cargo cc c++
	@scripts/fuzz

.PHONY: conformance conformance-go conformance-rust simulator-image
simulator-image: ## Pack the simulator for `make conformance` on a cluster with kubelets
	@scripts/tools linux cargo go cc
	@cargo build $(ALL) --bin ichor-simulator
	@scripts/simulator-image
conformance: ## Install the chart and test every rule, on the cluster in CONFORMANCE_KUBECONFIG, or on a control plane for tests
	@scripts/tools linux cargo go cc
	@$(MAKE) --jobs conformance-go conformance-rust
	@mkdir -p $(LOGS)
	@$(INTEGRATION) conformance:: -- --nocapture | tee $(LOGS)/conformance.log && status=0 || status=$$?; \
		scripts/conformance-summary $(LOGS)/conformance.log; exit $$status
conformance-go:
	@$(GO) scripts/kubernetes kubectl
	@$(GO) scripts/go-build helm
ifeq ($(CONFORMANCE_KUBECONFIG),)
	@$(MAKE) demo-go
endif
conformance-rust:
	@$(INTEGRATION) --no-run

.PHONY: acceptance acceptance-simulated
acceptance: ## Adopt, patch, reboot, upgrade and restore the disposable cluster in ACCEPTANCE_TALOSCONFIG, or a simulated one
	@scripts/tools linux cargo go cc
	@$(GO) scripts/kubernetes
	@$(GO) scripts/go-build controlplane snapshot acceptance
	@cargo build $(ALL) --bin ichor --bin ichor-acceptance
	@$(DIRECT) "$${CARGO_TARGET_DIR:-target}/debug/ichor-acceptance"
# `make test-all` never touches a real cluster, whatever the environment says.
acceptance-simulated:
	@$(MAKE) acceptance ACCEPTANCE_TALOSCONFIG= ACCEPTANCE_CHAPTERS= ACCEPTANCE_ICHOR= ACCEPTANCE_SPARE= ACCEPTANCE_KUBERNETES= ACCEPTANCE_TALOS=

PLATFORM := linux-$(subst x86_64,amd64,$(subst aarch64,arm64,$(shell uname -m)))
.PHONY: dist dist-tools static
static:
	@scripts/tools linux cargo cc npm
	@$(MAKE) --silent page
	@scripts/static
dist: ## Build the release for this machine's architecture in target/dist: archive, image, chart, install.yaml (IMAGE=REGISTRY/ichor)
	@scripts/tools linux cargo go cc npm readelf
	@$(MAKE) --jobs static dist-tools
	@scripts/dist $(PLATFORM)=target/static/ichor
dist-tools:
	@$(GO) scripts/kubernetes kubectl
	@$(GO) scripts/prebuilt helm

.PHONY: sbom
sbom: ## Write a CycloneDX file of the Rust and npm dependencies to target/dist (needs syft or micromamba)
	@scripts/tools linux
	@scripts/sbom

.PHONY: test-dist
test-dist: programs dist ## Run the demo with the binary of the archive and with that of `cargo install --git`, and check the image (needs skopeo)
	@scripts/tools skopeo
	@scripts/test-dist

.PHONY: clean
clean: ## Remove all build output
	@cargo clean

.PHONY: programs test-programs go-programs rust-programs
programs: test-programs ## Build the tests, and the programs that they start
	@$(GO) scripts/go-build helm gitops
test-programs:
	@scripts/tools linux cargo go cc npm
	@$(MAKE) --jobs page go-programs rust-programs
go-programs: demo-go
	@$(GO) scripts/go-build oracle versitygw age age-keygen
rust-programs:
	@cargo build $(ALL) --bin ichor --bin ichor-demo --tests

.PHONY: release
release: page ## Build target/release/ichor, with the web UI
	@scripts/tools cargo cc
	@cargo build --locked --release -p ichor

.PHONY: page
page: web/dist/page/index.html ## Build the web UI
web/dist/page/index.html: web/node_modules $(shell find web/api/proto web/src web/index.html web/vite.config.ts -type f -not -path '*/generated/*')
	@npm --prefix web run --silent build -- --logLevel warn
web/node_modules: web/package-lock.json
	@scripts/tools npm
	@npm --prefix web ci --ignore-scripts --loglevel=error
	@touch $@
