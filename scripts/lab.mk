# Benchmarks and long suites.

FUZZTIME  ?= 10s
HISTORIES ?= 6000
SEED      := $(or $(SEED),$(shell date +%s))

# $(call lab,PROGRAM,BUILD FLAGS) builds a program of lab, and runs it in the root.
lab = go build -C lab $(2) -o ../bin/$(1) ./$(1) && bin/$(1) $(ARGS)

.PHONY: test-lab screenshots bench bench-peers bench-flush bench-scripts bench-plots soak chaos-flush histories fuzz

test-lab: deps-race ## all tests of lab, with a short run of each long suite, about 10 minutes
	cd lab && go test -count=1 -timeout 30m ./...

screenshots: deps-all ## dist/screenshots/: screenshots of the dashboard with an example shop's data; docs/page.png is the one for the README
	@mkdir -p dist/screenshots
	@SCREENSHOTS=$(CURDIR)/dist/screenshots go test -C lab -count=1 -run '^TestScreenshots$$' ./browsertest
	@cp dist/screenshots/overview.png docs/page.png

bench: deps ## benchmarks of a free lock, compared with the raw commands of the same client
	cd lab && go test -run '^$$' -bench . -benchmem ./bench/...

bench-peers: deps ## compare Lockkeeper with other lock libraries, about 35 minutes; ARGS=-quick takes less
	@$(call lab,bench)

bench-flush: deps ## flushes from Redis into each database: speed, round trips, distance, cluster and memory, about 35 minutes; ARGS=-quick takes 5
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
	go test -C lab -vet=off -count=1 -timeout 5h -v -run '^Test(Histories|RestartCancelsHolderFirst)$$' ./locksim
	go test -vet=off -count=1 -timeout 5h -v -run '^Test(Simulation(Of.*)?|PassLeavesNothing)$$' ./flush
	go test -vet=off -count=1 -run '^Test(Fleet(WithSemaphore)?|NoLocalTimeTwice|BatchesAgreeWithSingleRequests|ScriptsAgreeInMemory)$$' \
		./schedule ./schedule/internal/jobstore ./internal/lock/lockproto

fuzz: deps ## every fuzz function of every module for FUZZTIME (10s)
	@FUZZTIME=$(FUZZTIME) scripts/fuzz.sh $(MODULES)
