# Shoal. "make help" lists what there is.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
LDFLAGS := -s -w -X main.version=$(shell scripts/version)

# scripts/go.sh has the compiler's flags, and scripts/suites.txt the suites.
GO := . scripts/go.sh && roomy plain go
SUITES := $(addprefix test-,$(shell awk '$$1 == "suite" && $$2 !~ /:/ { print $$2 }' scripts/suites.txt))

.PHONY: FORCE help build demo lab kind setup check test test-all $(SUITES) record-swarm vms chaos bench scale
.PHONY: generate ebpf ui ui-pictures deb rpm tarball release govulncheck fmt clean

help: ## show this
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-16s %s\n", $$1, $$2}'
	@sed -nE '/^suite \S+ quick /d; s/\[([^]]*)\]\([^)]*\)/\1/g; s/`//g; s/^suite ([^: ]+) \S+ \S+ /test-\1 /p' scripts/suites.txt | \
		while read -r target runs; do printf '  make %-16s %s\n' "$$target" "$$runs"; done

build: bin/shoal bin/whoami bin/load ## build bin/shoal and the demo's tools

# Go knows best whether a program is up to date: it also sees removed and embedded files.
bin/shoal: FORCE
	$(GO) build -ldflags '$(LDFLAGS)' -o $@ ./cmd/shoal

bin/race/shoal: FORCE
	. scripts/go.sh && roomy go build -race -ldflags '$(LDFLAGS)' -o $@ ./cmd/shoal

bin/whoami bin/load: bin/%: FORCE
	$(GO) build -o $@ ./internal/tools/$*

demo: ## three nodes, a service, faults: what Shoal does
	@scripts/prepare demo
	@scripts/demo

lab: ## start three nodes on this machine, with a demo image (remove them: bin/shoal lab down)
	@scripts/prepare lab
	@bin/shoal lab up --nodes 3
	@! command -v containerd >/dev/null || { scripts/demo-image bin/whoami.tar bin/whoami bin/load && bin/shoal lab load bin/whoami.tar; }

kind: build deb ## three nodes in containers, by kind or else Compose, and the demo on them
	@deploy/kind/run

setup: ## install the Debian packages that are missing
	@scripts/setup

check: ## gofmt, vet and unit tests for the packages that have changed, and the main scenarios; no lab
	@scripts/test check

test: ## the quick tests: unit tests, scenarios, and as root a lab of three nodes
	@scripts/test quick

test-all: ## every suite; fails if a test ran in none
	@scripts/test all

PART :=
test-demo: PART = :20
test-fuzz: PART = :$(FUZZTIME)
$(SUITES): test-%:
	@scripts/test $*$(PART)

vms: build deb ## three real machines in QEMU, to play with (scripts/vm/cluster down)
	@scripts/vm/cluster up --deb bin/package/shoal_*.deb

record-swarm: ## record anew what Debian's dockerd answers to the docker commands of integration/testdata/swarm
	@scripts/test swarm

SEED ?= 0
MINUTES ?= 2
chaos: build ## random commands and faults on five nodes (SEED=7 MINUTES=15)
	@scripts/setup test
	@mkdir -p tmp && $(GO) build -o tmp/chaos ./internal/tools/chaos
	@tmp/chaos -bin bin -seed $(SEED) -minutes $(MINUTES) $(CHAOS)

bench: build ## measure, and write docs/reference/performance.md (RUNS=scale,names: only these)
	@scripts/setup bench vm
	@scripts/bench $(RUNS)

scale: ## 1,000 agents with 10,000 services on this machine; writes their part of docs/reference/performance.md
	@scripts/setup demo
	@scripts/bench fleet

generate: ## code from the .proto files, docs/reference/commands.md from the help texts, and the generated tables in docs/design
	go run ./internal/tools/genproto api shoal/v1/shoal.proto
	go test -count 1 ./cmd/shoal -run '^TestReference$$' -write-reference
	SHOAL_UPDATE=1 go test -count 1 ./internal/tools/testsum -run '^TestManualHasTheTable$$'

ebpf: ## the programs of the fast path, plain TCP, trace and standbys from their C source
	@scripts/setup ebpf
	go generate ./internal/plane/fastpath/tc ./internal/feature/plaintcp/host ./internal/feature/evidence/host ./internal/kernel/writes

ui: ## the web UI from its source in internal/feature/ui/web (needs Node.js 26)
	@scripts/setup node
	@PATH=$(CURDIR)/bin/nodejs/bin:$$PATH; cd internal/feature/ui/web && npm run --silent check && npm run --silent build

ui-pictures: build ## the pictures of README.md and docs/operate/web-ui.md, by the web UI's test in Chromium
	@scripts/setup test ui
	SHOAL_PICTURES=$(CURDIR)/docs/pictures SHOAL_BIN=$(CURDIR)/bin go test -count 1 -run '^TestPage$$' ./integration

deb: ## bin/package/shoal_VERSION_ARCH.deb: the same bytes whenever it is made
	@scripts/package deb

rpm: ## the same as an RPM package
	@scripts/package rpm

tarball: ## the same for other distributions, with an install script; and the command for macOS and Windows
	@command -v python3 >/dev/null || scripts/setup demo
	@scripts/package tarball

release: ## bin/release: all packages as a repository for apt, the install script, the notes and the checksums
	@command -v python3 >/dev/null || scripts/setup demo
	@command -v apt-ftparchive >/dev/null || scripts/setup release || true
	@scripts/release

VULNDB ?= https://vuln.go.dev
govulncheck: ## known vulnerabilities that Shoal's code can reach; needs Go's database (VULNDB=file:///DIR: a copy)
	CGO_ENABLED=0 go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db '$(VULNDB)' ./cmd/shoal ./client/...

fmt: ## gofmt
	gofmt -w $$(git ls-files '*.go' | grep -v '\.pb\.go$$')

clean: ## remove what was built
	rm -rf bin
