# A fresh clone needs only Go, GNU make and bash. Each target installs the other programs that it needs.

SHELL    := bash
FUZZTIME ?= 10s
HISTORIES ?= 6000
SEED      := $(or $(SEED),$(shell date +%s))

# Users import and install the module in the root. lab has benchmarks and long tests. The others are the former paths
# of the adapters.
MODULES := . lab goredisconn rueidisconn gocronlock

# go.mod has the oldest versions of the dependencies that work. This flag selects the current ones.
CURRENT := -modfile=packaging/current.mod

# $(call each,COMMAND) runs a command in every module, also after one has failed. It fails if any of them has.
each = rc=0; for m in $(MODULES); do (cd $$m && $(1)) || { echo "failed in module $$m: $(1)"; rc=1; }; done; exit $$rc

# $(call lab,PROGRAM,BUILD FLAGS) builds a program of lab, and runs it in the root.
lab = go build -C lab $(2) -o ../bin/$(1) ./$(1) && bin/$(1) $(ARGS)

# Compiling all packages takes minutes for each set of flags and versions. So everything that does not need the race
# detector has the flags of make build. With -trimpath, a new clone uses what another one has compiled.
# Only make test and make demo keep the user's flags, to share what the README's go run has compiled.
USER_GOFLAGS := $(GOFLAGS)
export GOFLAGS += -trimpath
vet lint cover test-install histories test-plain-%: export CGO_ENABLED := 0
test demo: export GOFLAGS := $(USER_GOFLAGS)

# Most of a first make test is compiling, which is faster with fewer garbage collections.
test: export GOGC ?= 400

.DEFAULT_GOAL := help
.PHONY: help deps deps-race deps-all vet lint test cover test-all test-short test-lab test-install build dist cross demo screenshots bench bench-peers bench-flush bench-scripts bench-plots soak chaos-flush histories fuzz tidy tidy-check clean

help: ## show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## install what make test needs: the servers of Redis, PostgreSQL and MariaDB
	@scripts/deps.sh servers

deps-race:
	@scripts/deps.sh servers compiler

deps-all: ## install what make test-all needs: also MySQL, the newest Redis and Valkey, a C compiler, a browser, Django, Rails, Laravel and others
	@scripts/deps.sh servers compiler others

vet: ## go vet in every module
	@$(call each,go vet ./...)

lint: vet ## gofmt, go vet and staticcheck in every module
	@files=$$(gofmt -l .) || exit 1; if [ -n "$$files" ]; then printf 'not formatted, run gofmt -w on:\n%s\n' "$$files"; exit 1; fi
	@go build -C lab -buildvcs=false -o ../bin/staticcheck honnef.co/go/tools/cmd/staticcheck
	@$(call each,'$(CURDIR)/bin/staticcheck' ./...)

# $(call gotest,MODULE) is go test with a line for each package, then the output of the failed tests, and the counts.
# go tool would ignore -trimpath, and compile the standard library once more for gotestsum.
#
# Many tests wait, so more of them run at a time than two cores suggest. -vet=off: make lint vets them. -ldflags:
# linking is faster without symbols for a debugger, and stack traces still have line numbers.
gotest = $(if $(filter test-race-%,$@),CGO_ENABLED=0) go run -C lab gotest.tools/gotestsum --format-hide-empty-pkg --hide-summary=$(if $(SKIPPED),none,skipped) \
	--post-run-command '../scripts/counts.sh $@' --raw-command -- \
	env CGO_ENABLED=$(CGO_ENABLED) go test -C ../$(1) -json -vet=off $(CACHING) -p 4 -parallel 4 -timeout 60m -ldflags='-s -w'

# Outside CI, make test reuses the results of unchanged packages. The pattern of -skip matches no test. It is part of
# the cache key, so a change to the servers or the environment runs all tests again.
CACHING = -count=1
ifndef CI
test: CACHING = -skip=^environment-$(shell scripts/test-environment.sh)
endif

# The packages that take longest start first. BEFORE_TEST_ALL=1 leaves out those that make test-all runs in full with the
# same flags and dependencies.
ALL_PACKAGES := go list -e ./cmd/lockkeeper/internal/flushcmd ./flush ./flush/internal/worker . ./schedule ./...
PACKAGES      = $$($(ALL_PACKAGES) | grep -Ev '/packaging$(if $(BEFORE_TEST_ALL),|$(PLAIN)|$(DRIVERS))')

# A test that is too long for this says so itself, with package internal/test/testcost.
test: deps ## the quick tests of the lock, the schedule, the flush, the commands and the adapters, on real servers; SKIPPED=1 lists the skipped tests
	@$(call gotest,.) -short $(PACKAGES); status=$$?; scripts/deps.sh --report servers; exit $$status

test-short: test

# Many packages are tested through their callers, so every test counts toward every package.
cover: ARGS ?= -short
cover: deps ## cross-package statement coverage of the quick tests, in coverage.html; ARGS= adds the long tests
	@$(call gotest,.) $(ARGS) -coverpkg=./... -coverprofile=coverage.out $(PACKAGES); status=$$?; \
	scripts/cover.sh coverage.out && go tool cover -html=coverage.out -o coverage.html && exit $$status

test-all: deps-all lint ## lint, race detector, long tests, browser, packages, MySQL, Galera, the newest Redis and Valkey, failovers, upgrades, docs, the end-to-end suite and lab's short tests
	@$(MAKE) --no-print-directory --keep-going --jobs 2 test-race-root test-plain-root test-plain-bulk test-plain-lab test-race-lab test-race-endtoend \
		test-plain-browser test-plain-drivers test-plain-redis test-plain-valkey; status=$$?; scripts/deps.sh --report servers others; exit $$status

# make test-all runs the packages of PLAIN without the race detector, in a fraction of the CPU time: they have no
# goroutines, or their tests mostly start programs. lab/pipe runs both ways. -short leaves the long suites of lab to
# make test-lab.
PLAIN := /internal/(lock/core|flushstate|schedulerules|memredis|test/repotest|dialect|rows|value)$$|/packaging|/lab/(oracle|bench|benchplot|flushbench|scriptbench|schematest|browsertest)$$

# SQLite is C that was translated to Go, and checking its pointers is slow. -race=false for it would be faster still,
# but then the detector reports races on data that a sync.Map protects. No other target shares these builds, so
# they can skip the debug information that the linker would discard.
RACE := -race -gcflags=all=-dwarf=false -gcflags='modernc.org/...=-dwarf=false -d=checkptr=0'
test-race-%: export CGO_ENABLED := 1
# By default, the race detector delays the end of each process by a second.
test-race-%: export GORACE := atexit_sleep_ms=0

# The race detector runs with the current dependencies. make test and the other runs in the root have the oldest.
test-race-root:
	@$(call gotest,.) $(CURRENT) $(RACE) $$($(ALL_PACKAGES) | grep -Ev '$(PLAIN)')

test-plain-root:
	@$(call gotest,.) $$($(ALL_PACKAGES) | grep -E '$(PLAIN)')

test-plain-bulk:
	@$(call gotest,.) $$(scripts/bulk-tests.sh)

# Here the long tests of the clients and drivers meet the oldest dependencies.
DRIVERS := /adapters|/internal/store$$
test-plain-drivers:
	@$(call gotest,.) $$($(ALL_PACKAGES) | grep -E '$(DRIVERS)')

# These tests are slow, and their results don't depend on a server's version.
SIMULATIONS := ^Test(Simulation|Fleet$$|NoLocalTimeTwice|TickRunsOnceIfZoneDatabasesDiffer)

# The short tests of the lock, the schedule and the flush on the servers that make deps-all takes from conda-forge. The
# simulations and miniredis use no server, and SQLite stands for all databases.
test-plain-redis test-plain-valkey: NEWEST = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/lockkeeper-tests/$*/bin/$*-server
test-plain-redis test-plain-valkey: test-plain-%:
	@if [ ! -x "$(NEWEST)" ]; then echo "make $@: skipped, because there is no $(NEWEST); make deps-all installs it with micromamba"; exit; fi; \
	export LOCKKEEPER_REDIS_SERVER="$(NEWEST)" LOCKKEEPER_BULK=1; \
	$(call gotest,.) -short -skip '$(SIMULATIONS)|./^(PostgreSQL|MariaDB|miniredis)' ./flush . ./schedule{,/internal/jobstore} \
		./flush/internal/{batch,guard,job,ledger,meaning,reconcile,scan,source,take,worker} ./internal/{lock/lockproto,redis/replication,redis/script} && \
	$(call gotest,.) -run '^TestClusterWithADatabaseNumber$$' ./cmd/lockkeeper

.PHONY: test-versions test-versions-oldest test-versions-newest
test-versions: ## the quick tests on old and new versions of Redis, PostgreSQL and MySQL; needs micromamba
	@$(MAKE) --no-print-directory --keep-going --jobs 1 test-versions-oldest test-versions-newest

# Keep docs/reference/versions.md in sync with these versions.
test-versions-oldest: REDIS_VERSION    := 6.2.6
test-versions-oldest: POSTGRES_VERSION := 12.2
test-versions-oldest: MYSQL_VERSION    := 8.0.33
test-versions-newest: REDIS_VERSION    := 8.8.0
test-versions-newest: POSTGRES_VERSION := 18.6
test-versions-newest: MYSQL_VERSION    := 9.6.0

# Only packages whose tests can start a server run. The simulations, miniredis and MariaDB are the same as in make test.
test-versions-%: PACKAGES = $$(go list -e -test -f '{{if .ForTest}}{{.ForTest}} {{.Deps}}{{end}}' ./... | \
	awk '/internal\/test\/(redistest|sqltest)/ { print $$1 }' | grep -Ev '/packaging|/internal/test/|/child$$')
test-versions-%: export CGO_ENABLED := 0
test-versions-oldest test-versions-newest: deps
	@redis=$$(scripts/deps.sh --server redis $(REDIS_VERSION)) && \
	postgres=$$(scripts/deps.sh --server postgresql $(POSTGRES_VERSION)) && \
	mysql=$$(scripts/deps.sh --server mysql $(MYSQL_VERSION)) && \
	export LOCKKEEPER_REDIS_SERVER="$$redis/redis-server" LOCKKEEPER_POSTGRES_BIN="$$postgres" LOCKKEEPER_MYSQLD="$$mysql/mysqld" && \
	$(call gotest,.) -short -skip '$(SIMULATIONS)|./^(MariaDB|miniredis)' $(PACKAGES)

test-race-lab:
	@$(call gotest,lab) -short $(RACE) $$(go list -C lab -e ./... | grep -Ev '$(PLAIN)|/endtoend')

# One of the drivers needs cgo, as the race detector does.
test-race-endtoend:
	@$(call gotest,lab) $(RACE) ./endtoend

test-plain-lab:
	@$(call gotest,lab) -short ./pipe $$(go list -C lab -e ./... | grep -E '$(PLAIN)' | grep -v /browsertest)

test-plain-browser:
	@$(call gotest,lab) ./browsertest

test-lab: deps-race ## all tests of lab, with a short run of each long suite, about 10 minutes
	cd lab && go test -count=1 -timeout 30m ./...

test-install: deps-all ## install from a copy of this repository, and run the examples in the README and docs/; part of make test-all
	@go test -count=1 -timeout 60m ./packaging

build: ## build bin/lockkeeper
	CGO_ENABLED=0 go build $(CURRENT) -buildvcs=auto -o bin/lockkeeper ./cmd/lockkeeper

dist: ## dist/: archives for Linux, macOS and Windows, and for Linux deb, rpm and the files of the image; ARGS='-platforms linux/arm64'
	@go run ./packaging/dist $(ARGS)

cross: ## check that the binary and the adapters compile for macOS and Windows
	@for os in darwin windows; do echo "$$os"; CGO_ENABLED=0 GOOS=$$os go build -o /dev/null ./cmd/lockkeeper && GOOS=$$os go build ./adapters/... || exit 1; done

demo: ## run lockkeeper demo: three workers flush Redis to SQLite, and one of them is killed
	@go run ./cmd/lockkeeper demo

screenshots: deps-all ## dist/screenshots/: screenshots of the dashboard with an example shop's data; docs/page.png is the one for the README
	@mkdir -p dist/screenshots
	@SCREENSHOTS=$(CURDIR)/dist/screenshots go test -C lab -count=1 -run '^TestScreenshots$$' ./browsertest
	@cp dist/screenshots/overview.png docs/page.png

bench: deps ## benchmarks of a free lock, compared with the raw commands of the same client
	cd lab && go test -run '^$$' -bench . -benchmem ./bench/...

bench-peers: deps ## compare Lockkeeper with other lock libraries, about 30 minutes; ARGS=-quick takes less
	@$(call lab,bench)

bench-flush: deps ## flushes from Redis into each database: speed, round trips, distance, cluster and memory, up to 30 minutes; ARGS=-quick takes 5
	@$(call lab,flushbench)

bench-scripts: deps ## how long each Lua script blocks Redis at its limits, two minutes; ARGS='-only RE -runs N'
	@$(call lab,scriptbench)

bench-plots: ## regenerate the plots in docs/reference/benchmarks.md from its tables
	@$(call lab,benchplot)

soak: deps-race ## every kind of lock with every setting, then ten minutes of faults on real processes, under the race detector; ARGS='-duration 1h -topology sentinel' (or cluster)
	@$(call lab,soak,-race)

chaos-flush: deps ## three minutes of faults on the flush with each database; ARGS='-duration 1h -db postgres -seed N'
	@$(call lab,flushchaos)

# Each of the five flush simulations gets a third as many seeds as the lock, so that both halves take equally long.
histories: export LOCKKEEPER_PIPE_SEED = $(SEED)
histories: export LOCKKEEPER_PIPE_HISTORIES = $(HISTORIES)
histories: export LOCKKEEPER_SIM_SEED = $(SEED)
histories: export LOCKKEEPER_SIM_SCHEDULES = $(shell echo $$((($(HISTORIES) + 2) / 3)))
histories: deps ## every simulation with fresh seeds, about 10 minutes; HISTORIES (6000) sets the size, and SEED replays a run
	@echo "replay with: make histories SEED=$(SEED) HISTORIES=$(HISTORIES)"
	go test -C lab -vet=off -count=1 -timeout 5h -v -run '^TestHistories$$' ./pipe
	go test -vet=off -count=1 -timeout 5h -v -run '^Test(Simulation(Of.*)?|PassLeavesNothing)$$' ./flush
	go test -vet=off -count=1 -run '^Test(Fleet|NoLocalTimeTwice|BatchesAgreeWithSingleRequests|ScriptsAgreeInMemory)$$' \
		./schedule ./schedule/internal/jobstore ./internal/lock/lockproto

fuzz: deps ## every fuzz function of every module for FUZZTIME (10s)
	@FUZZTIME=$(FUZZTIME) scripts/fuzz.sh $(MODULES)

tidy: ## go mod tidy in every module
	@go -C packaging/tools mod tidy && go mod tidy $(CURRENT) && $(call each,go mod tidy)

tidy-check: ## fail if go mod tidy would change a file
	@go -C packaging/tools mod tidy -diff && go mod tidy $(CURRENT) -diff && $(call each,go mod tidy -diff)

.PHONY: api-check smoke
api-check smoke: export CGO_ENABLED := 0

api-check: ## fail if the public Go API is incompatible with the last release; BASE=COMMIT compares with another commit
	@scripts/api-check.sh $(filter-out lab,$(MODULES))

smoke: deps ## the end-to-end test of the binary that CI runs on macOS and Windows; part of make test-all
	@go test -count=1 ./packaging/smoke

clean: ## remove the files that the targets above have made
	rm -rf bin dist demo-* coverage.*
