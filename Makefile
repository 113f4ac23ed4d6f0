# Shoal. "make help" lists what there is.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
LDFLAGS := -s -w -X main.version=$(shell scripts/version)

.PHONY: FORCE check test-scenarios test-days test-fuzz test-all test-lint test-compat test-behaviour test-unit-long test-vm-long test-advised test-race test-upgrade test-demo test-systemd test-mutants
.PHONY: ui ui-pictures ebpf test-long test-data test-clients test-windows test-kubernetes kind record-swarm test-kernels vms test-vms test-compose deb rpm tarball release govulncheck test-package help build test test-unit test-vet test-e2e test-vm chaos bench scale demo lab generate fmt clean setup

help: ## show this
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-16s %s\n", $$1, $$2}'

build: bin/shoal bin/whoami bin/load ## build bin/shoal and the demo's tools

# Go knows best whether a program is up to date: it also sees removed and embedded files.
bin/shoal: FORCE
	CGO_ENABLED=0 go build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/shoal

bin/race/shoal: FORCE
	go build -race -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/shoal

bin/whoami bin/load: bin/%: FORCE
	CGO_ENABLED=0 go build -trimpath -o $@ ./internal/tools/$*

demo: build ## three nodes, a service, faults: what Shoal does, in a minute
	@scripts/setup demo
	@scripts/setup containers || echo "demo: no containerd can be had: it shows programs of this machine" >&2
	@scripts/demo

lab: build ## start three nodes on this machine, with a demo image (remove them: bin/shoal lab down)
	@scripts/setup demo
	@scripts/setup containers || echo "lab: containerd can't be installed: the nodes run host tasks only" >&2
	@bin/shoal lab up --nodes 3
	@! command -v containerd >/dev/null || { scripts/demo-image bin/whoami.tar bin/whoami bin/load && bin/shoal lab load bin/whoami.tar; }

kind: build deb ## three nodes in containers, and the demo on them
	@deploy/kind/run

setup: ## install the Debian packages that are missing
	@scripts/setup

check: ## gofmt, vet and unit tests for the packages that have changed, and the scenarios; no lab, no guest
	@scripts/test check

test: ## unit tests, scenarios, a lab of three nodes, and a guest with IPVS; one summary
	@scripts/test

test-all: ## every suite; fails if a test ran in none
	@scripts/test all

test-vet: ## gofmt, go vet, TypeScript's checks
	@scripts/test vet

test-lint: ## staticcheck; golangci-lint for changed lines
	@scripts/test lint

test-behaviour: ## what worked with the released versions still works, also through an upgrade
	@scripts/test behaviour

test-compat: ## exported Go names are those of the released versions; client builds for macOS and Windows
	@scripts/test compat

test-unit: ## packages' own tests; real-kernel ones need root
	@scripts/test unit

test-race: ## the same with the race detector, and labs whose agents have it
	@scripts/test race

test-upgrade: ## old versions beside this one: their logs and snapshots, and upgrades under load
	@scripts/test upgrade

test-demo: ## the demo twenty times, on busy cores
	@scripts/test demo:20

test-unit-long: ## all unit tests, also the slow ones, with the race detector
	@scripts/test unit-long

test-scenarios: ## the real commands at agents in one process: scenario files, and generated days with fixed seeds
	@scripts/test scenarios

test-days: ## generated days with a new seed, also on a lab (SHOAL_SEED=7 SHOAL_DAYS_MINUTES=30)
	@scripts/test days

test-fuzz: ## every fuzz target with new inputs (FUZZTIME=10m for each)
	@scripts/test fuzz:$(FUZZTIME)

test-e2e: ## the built binary on several nodes
	@scripts/test e2e

test-vm: ## what needs IPVS or other modules, in QEMU guests
	@scripts/test vm

test-advised: ## rules, encryption and IPVS with a floating address, routes, egress and a canary, in a guest
	@scripts/test advised

test-vm-long: ## the guest's slow tests: IPVS under load, all scenes, limits
	@scripts/test vm-long

test-kernels: ## the data path on Debian's Linux 6.1 and 6.12, over virtio-net (KERNELS=6.12: only this one)
	@scripts/test kernels

vms: build deb ## three real machines in QEMU, to play with (vm/cluster down)
	@vm/cluster up --deb bin/package/shoal_*.deb

test-vms: ## the package on three machines in QEMU: killed, booted anew, upgraded
	@scripts/test vms

test-long: ## end-to-end tests that take minutes each: kills, attacks, Docker's command lines, examples in images
	@scripts/test long

test-data: ## databases on volumes, updated, drained, moved and killed many times under writes
	@scripts/test data

test-clients: ## the newest docker command, Traefik's provider, Prometheus and docker-py at docker.sock; answers compared with a swarm's
	@scripts/test clients

test-windows: ## the command for Windows, under Wine
	@scripts/test windows

test-kubernetes: ## deploy/kubernetes: its manifest, at a real API server
	@scripts/test kubernetes

record-swarm: ## record anew what Debian's dockerd answers to the docker commands of integration/testdata/swarm
	@scripts/test swarm

test-systemd: ## the package on machines with systemd: upgrades, removals, reboots, firewalls
	@scripts/test systemd

test-mutants: ## plant 200 small faults, and want the tests to catch 90 % (SHOAL_SEED=7)
	@scripts/test mutants

test-compose: ## deploy/compose: three nodes in containers, made from the package
	@scripts/test compose

SEED ?= 0
MINUTES ?= 2
chaos: build ## random commands and faults on five nodes (SEED=7 MINUTES=15)
	@scripts/setup test
	@mkdir -p tmp && go build -o tmp/chaos ./internal/tools/chaos
	@tmp/chaos -bin bin -seed $(SEED) -minutes $(MINUTES) $(CHAOS)

bench: build ## measure, and write docs/reference/performance.md (RUNS=scale,names: only these)
	@scripts/setup bench vm
	@scripts/bench $(RUNS)

scale: ## 1,000 agents with 10,000 services on this machine; writes their part of docs/reference/performance.md
	@scripts/setup demo
	@scripts/bench fleet

generate: ## code from the .proto files, docs/reference/commands.md from the help texts, and the imports in docs/design/packages.md
	go run ./internal/tools/genproto api shoal/v1/shoal.proto
	go test -count 1 ./cmd/shoal -run '^TestReference$$' -write-reference
	go test -count 1 ./internal/testkit/deptest -run '^Test(Architecture|Features)$$' -write-imports

ebpf: ## the programs of the fast path and of plain TCP from their C source
	@scripts/setup ebpf
	go generate ./fastpath/tc ./internal/feature/plaintcp/host

ui: ## the page of 'shoal ui' from its source in ui/web (needs Node.js)
	@cd ui/web && npm ci --silent && npm run --silent check && npm run --silent build

ui-pictures: build ## the pictures of docs/operate/web-ui.md, by the test of the page in Chromium
	@scripts/setup test ui
	SHOAL_PICTURES=$(CURDIR)/docs/pictures SHOAL_BIN=$(CURDIR)/bin go test -count 1 -run '^TestPage$$' ./integration

deb: ## bin/package/shoal_VERSION_ARCH.deb: the same bytes whenever it is made
	@scripts/package deb

rpm: ## the same as an RPM package
	@scripts/package rpm

tarball: ## the same for other distributions, with an install script; and the command for macOS and Windows
	@command -v python3 >/dev/null || scripts/setup demo
	@scripts/package tarball

release: ## bin/release: all packages, the modules with their licences, the notes and the checksums
	@command -v python3 >/dev/null || scripts/setup demo
	@scripts/release

VULNDB ?= https://vuln.go.dev
govulncheck: ## known vulnerabilities that Shoal's code can reach; needs Go's database (VULNDB=file:///DIR: a copy)
	CGO_ENABLED=0 go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db '$(VULNDB)' ./cmd/shoal ./client/...

test-package: ## packages: reproducible, lintian, installed, upgraded, removed, purged
	@scripts/test package

fmt: ## gofmt
	gofmt -w $$(git ls-files '*.go' | grep -v '\.pb\.go$$')

clean: ## remove what was built
	rm -rf bin
