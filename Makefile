# A fresh clone needs only Go, GNU make and bash. make deps installs the other programs that the tests need.

SHELL    := bash
FUZZTIME ?= 10s
HISTORIES ?= 20000
SEED      := $(or $(SEED),$(shell date +%s))

# Users import and install the module in the root. lab has benchmarks and long tests. The others are the former paths
# of the adapters.
MODULES := . lab goredisconn rueidisconn gocronlock

# $(call each,COMMAND) runs a command in every module, also after one has failed. It fails if any of them has.
each = rc=0; for m in $(MODULES); do (cd $$m && $(1)) || { echo "failed in module $$m: $(1)"; rc=1; }; done; exit $$rc

# $(call lab,PROGRAM,BUILD FLAGS) builds a program of lab, and runs it in the root.
lab = go build -C lab $(2) -o ../bin/$(1) ./$(1) && bin/$(1) $(ARGS)

# Compiling all packages takes minutes for each set of flags. So everything that does not need the race detector has
# the flags of make build. With -trimpath, a new clone uses what another one has compiled.
export GOFLAGS += -trimpath
vet lint test-plain-%: export CGO_ENABLED := 0

.DEFAULT_GOAL := help
.PHONY: help deps vet lint test test-short test-lab test-install build dist cross demo screenshots bench bench-peers bench-flush bench-scripts soak chaos-flush histories fuzz tidy tidy-check clean

help: ## show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## install missing programs for the tests (servers of Redis, PostgreSQL, MariaDB and MySQL, a C compiler and others)
	@scripts/deps.sh

vet: ## go vet in every module
	@$(call each,go vet ./...)

lint: vet ## gofmt, go vet and staticcheck in every module
	@files=$$(gofmt -l .) || exit 1; if [ -n "$$files" ]; then printf 'not formatted, run gofmt -w on:\n%s\n' "$$files"; exit 1; fi
	@staticcheck=$$(go -C lab tool -n staticcheck) && $(call each,$$staticcheck ./...)

test: deps lint ## lint, then the tests of all modules without the long suites, most of them under the race detector
	@go list -race -export ./... >/dev/null # compiles all packages once, and not for each module at the same time
	@$(MAKE) --no-print-directory --keep-going --jobs $(MODULES:%=test-race-%) test-plain-. test-plain-lab

# make test runs the packages of PLAIN without the race detector, in a fraction of the CPU time: they have no
# goroutines, or their tests mostly start programs. It runs the packages of BOTH with and without the race detector.
PLAIN := /internal/core$$|/flush/internal/|/packaging|/lab/(oracle|bench|flushbench|scriptbench)$$
BOTH  := /lab/pipe$$

# By default, the race detector delays the end of each process by a second.
test-race-% test-plain-%: export GORACE := atexit_sleep_ms=0
# Many tests wait, so more of them run at a time than there are cores. -vet=off: make lint has vetted them. -ldflags:
# linking is faster without symbols for a debugger, and stack traces still have line numbers. -short leaves the long
# suites of lab to make test-lab.
TEST = go test $(if $(filter lab,$*),-short) -vet=off -count=1 -p 3 -parallel 4 -timeout 30m -ldflags='-s -w'

# flush and the root package take longest, so they start first.
test-race-%:
	@cd $* && $(TEST) -race $$(go list $(if $(filter .,$*),./flush .) ./... | grep -Ev '$(PLAIN)')

test-plain-%:
	@cd $* && $(TEST) $$(go list ./... | grep -E '$(PLAIN)|$(BOTH)')

test-short: deps ## the tests without the long ones, and no lint
	@$(call each,go test -race -short ./...)

test-lab: deps ## all tests of lab, with a short run of each long suite, about 10 minutes
	cd lab && go test -count=1 -timeout 30m ./...

test-install: ## install from a copy of this repository, and run the examples in the README and docs/; part of make test
	@go test -count=1 ./packaging

build: ## build bin/lockkeeper
	CGO_ENABLED=0 go build -buildvcs=auto -o bin/lockkeeper ./cmd/lockkeeper

dist: ## dist/: archives for Linux, macOS and Windows, and for Linux deb, rpm and the files of the image; ARGS='-platforms linux/arm64'
	@go run ./packaging/dist $(ARGS)

cross: ## check that the binary and the adapters compile for macOS and Windows
	@for os in darwin windows; do echo "$$os"; CGO_ENABLED=0 GOOS=$$os go build -o /dev/null ./cmd/lockkeeper && GOOS=$$os go build ./adapters/... || exit 1; done

demo: ## run lockkeeper demo: three workers flush Redis to SQLite, and one of them is killed
	@go run ./cmd/lockkeeper demo

screenshots: deps ## dist/screenshots/: pictures of the web page with the demo's data; docs/page.png is the one for the README
	@mkdir -p dist/screenshots
	@SCREENSHOTS=$(CURDIR)/dist/screenshots go test -count=1 -run '^TestScreenshots$$' ./cmd/lockkeeper/internal/servecmd
	@cp dist/screenshots/overview.png docs/page.png

bench: deps ## benchmarks of a free lock, compared with the raw commands of the same client
	cd lab && go test -run '^$$' -bench . -benchmem ./bench/...

bench-peers: deps ## compare Lockkeeper with other lock libraries, about 12 minutes; ARGS=-quick takes 3
	@$(call lab,bench)

bench-flush: deps ## flushes from Redis into each database: speed, memory, cost of marks; half an hour, ARGS=-quick takes 5 minutes
	@$(call lab,flushbench)

bench-scripts: deps ## how long each Lua script blocks Redis at its limits, two minutes; ARGS='-only RE -runs N'
	@$(call lab,scriptbench)

soak: deps ## ten minutes of faults on real processes, under the race detector; ARGS='-duration 1h -topology sentinel' (or cluster)
	@$(call lab,soak,-race)

chaos-flush: deps ## three minutes of faults on the flush with each database; ARGS='-duration 1h -db postgres -seed N'
	@$(call lab,flushchaos)

histories: ## clients under a fake clock and the flush in simulation, HISTORIES (20000) of each from SEED on, about 10 minutes
	@echo "from seed $(SEED) on"
	cd lab && LOCKKEEPER_PIPE_HISTORIES=$(HISTORIES) LOCKKEEPER_PIPE_SEED=$(SEED) go test -count=1 -v -timeout 5h -run '^TestHistories$$' ./pipe
	LOCKKEEPER_SIM_SCHEDULES=$(HISTORIES) LOCKKEEPER_SIM_SEED=$(SEED) go test -count=1 -timeout 5h -run '^TestSimulation$$' ./flush

fuzz: ## every fuzz function of every module for FUZZTIME (10s)
	@FUZZTIME=$(FUZZTIME) scripts/fuzz.sh $(MODULES)

tidy: ## go mod tidy in every module
	@go -C packaging/tools mod tidy && $(call each,go mod tidy)

tidy-check: ## fail if go mod tidy would change a file
	@go -C packaging/tools mod tidy -diff && $(call each,go mod tidy -diff)

clean: ## remove the files that the targets above have made
	rm -rf bin dist demo-* coverage.*
