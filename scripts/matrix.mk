# The parts of make test-ci, make test-all and make test-versions. "plain" means without -race.
#
#   Target                          Tests
#   test-plain-long                 Main module except testcost.Bulk
#   test-race-short                 Short, CONCURRENT_PACKAGES
#   test-race-root                  Main module except NO_RACE_PATTERN
#   test-plain-root                 NO_RACE_PATTERN
#   test-plain-bulk                 testcost.Bulk
#   test-plain-{redis,valkey}       Short, newest servers
#   test-{race,plain}-lab           Short, lab
#   test-race-endtoend              End-to-end suite
#   test-plain-browser              Dashboard
#   test-versions-{oldest,newest}   Short, pinned servers (nightly)

# CI must finish within 90 minutes on two cores.
CI_PARTS := test-plain-long test-race-short test-race-endtoend test-plain-browser test-plain-lab

ALL_PARTS := test-race-root test-plain-root test-plain-bulk test-plain-lab test-race-lab test-race-endtoend \
	test-plain-browser test-plain-redis test-plain-valkey

# timed-TARGET makes TARGET and prints its duration. It also appends that line to the file DURATIONS, if that is set.
timed-%:
	@$(MAKE) --no-print-directory $*; status=$$?; \
	printf '%5d s  make %s\n' $$SECONDS $* | tee -a "$${DURATIONS:-/dev/null}"; exit $$status

# make test-all runs these packages without the race detector, in a fraction of the CPU time: they have no goroutines,
# or their tests mostly start programs. lab/locksim runs both ways. -short leaves the long suites of lab to make test-lab.
NO_RACE_PATTERN := /internal/(lock/core|flushstate|schedulerules|memredis|test/repotest|dialect|rows|value)$$|/packaging|/lab/(oracle|bench|benchplot|flushbench|scriptbench|schematest|browsertest)$$

# SQLite is C that was translated to Go, and checking its pointers is slow. -race=false for it would be faster still,
# but then the detector reports races on data that a sync.Map protects. No other target shares these builds, so
# they can skip the debug information that the linker would discard.
RACE := -race -gcflags=all=-dwarf=false -gcflags='modernc.org/...=-dwarf=false -d=checkptr=0'
test-race-%: export CGO_ENABLED := 1
# By default, the race detector delays the end of each process by a second.
test-race-%: export GORACE := atexit_sleep_ms=0

test-race-root:
	@$(call gotest,.) $(RACE) $$($(LIST_PACKAGES) | grep -Ev '$(NO_RACE_PATTERN)')

test-plain-root:
	@$(call gotest,.) $$($(LIST_PACKAGES) | grep -E '$(NO_RACE_PATTERN)')

# The longest packages start first. Those that make test has run in full are omitted.
test-plain-long: export LOCKKEEPER_BULK := 0
test-plain-long:
	@packages=$$($(LIST_PACKAGES) | xargs scripts/remaining-packages.sh) && \
	$(call gotest,.) ./packaging ./flush ./schedule ./flush/internal/worker $$packages

test-plain-bulk:
	@$(call gotest,.) $$(scripts/bulk-tests.sh)

# These tests are slow, and their results don't depend on a server's version.
EVENT_TABLES := StartedTickEndsInOneSuccessOrOneAlert|FreeSemaphoreChangesNoOutcome|SemaphoreEvents|OneOffJobEvents
SIMULATIONS  := ^Test(Simulation|Fleet(WithSemaphore)?$$|NoLocalTimeTwice|TickRunsOnceIfZoneDatabasesDiffer|$(EVENT_TABLES))

# The tests of flush and worker also run the goroutines of the other flush packages.
CONCURRENT_PACKAGES := ./flush ./flush/internal/worker . ./schedule ./adapters/... ./internal/{admin,redis}/... \
	./internal/{hostcall,lock/tasks,logging} ./lockkeepertest ./cmd/lockkeeper/internal/{child,metrics,runcmd,servecmd}

test-race-short:
	@$(call gotest,.) -short $(RACE) -skip '$(SIMULATIONS)' $(CONCURRENT_PACKAGES)

# The short tests of the lock, the schedule and the flush on the servers that make deps-all takes from conda-forge. The
# simulations and miniredis use no server, and SQLite stands for all databases.
test-plain-redis test-plain-valkey: NEWEST = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/lockkeeper-tests/$*/bin/$*-server
test-plain-redis test-plain-valkey: test-plain-%:
	@if [ ! -x "$(NEWEST)" ]; then echo "make $@: skipped, because there is no $(NEWEST); make deps-all installs it with micromamba"; exit; fi; \
	export LOCKKEEPER_REDIS_SERVER="$(NEWEST)" LOCKKEEPER_BULK=1; \
	$(call gotest,.) -short -skip '$(SIMULATIONS)|./^(PostgreSQL|MariaDB|miniredis)' ./flush . ./schedule{,/internal/jobstore} \
		./flush/internal/{batch,configguard,guard,job,ledger,reconcile,scan,source,take,worker} ./internal/{lock/lockproto,redis/replication,redis/script} \
		./adapters/valkeyconn && \
	$(call gotest,.) -run '^TestClusterWithADatabaseNumber$$' ./cmd/lockkeeper

test-race-lab:
	@$(call gotest,lab) -short $(RACE) $$(go list -C lab -e ./... | grep -Ev '$(NO_RACE_PATTERN)|/endtoend')

# One of the drivers needs cgo, as the race detector does.
test-race-endtoend:
	@$(call gotest,lab) $(RACE) ./endtoend

test-plain-lab:
	@$(call gotest,lab) -short ./locksim $$(go list -C lab -e ./... | grep -E '$(NO_RACE_PATTERN)' | grep -v /browsertest)

test-plain-browser:
	@$(call gotest,lab) ./browsertest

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
.PHONY: test-versions-oldest test-versions-newest
test-versions-oldest test-versions-newest: deps
	@redis=$$(scripts/deps.sh --server redis $(REDIS_VERSION)) && \
	postgres=$$(scripts/deps.sh --server postgresql $(POSTGRES_VERSION)) && \
	mysql=$$(scripts/deps.sh --server mysql $(MYSQL_VERSION)) && \
	export LOCKKEEPER_REDIS_SERVER="$$redis/redis-server" LOCKKEEPER_POSTGRES_BIN="$$postgres" LOCKKEEPER_MYSQLD="$$mysql/mysqld" && \
	$(call gotest,.) -short -skip '$(SIMULATIONS)|./^(MariaDB|miniredis)' $(PACKAGES)
