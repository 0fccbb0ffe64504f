package bench

import (
	"encoding/json"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// assertNoKeys checks that the benchmark left no keys behind.
func assertNoKeys(t *testing.T, rdb *redis.Client) {
	t.Helper()
	keys, err := rdb.Keys(clitest.Context(t), "*").Result()
	assert.NoError(t, err)
	assert.Len(t, keys, 0, "leftover keys")
}

func parseResult(t *testing.T, r clitest.Result) (result Result) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &result), r)
	return result
}

// fullTTL is the shortest duration with which renewed leases have the same TTL as the others.
const fullTTL = "--duration=40s"

func TestBenchPrintsEveryMeasurement(t *testing.T) {
	server := redistest.Start(t)

	r := simulation{server: server}.run(t, fullTTL)

	r.Assert(t, cli.ExitOK, "Redis ",
		"lockkeeper bench: running for about 40 s on Redis at "+server.Addr()+", with up to 4 requests at a time")
	for _, row := range []string{
		`round trip +\S+ [um]?s +\S+ [um]?s +\S+ [um]?s +[\d,]+`,
		`uncontended, 1 goroutine +\S+ [um]?s `,
		`uncontended, 4 goroutines +\S+ [um]?s `,
		`handoff, 4 clients +\S+ [um]?s `,
		`handoff in one process +\S+ [um]?s `,
		`batch of \d+ renewals? +\S+ [um]?s `,
		`round trip +about \S+ [um]?s to run a minimal script`,
		`uncontended +about \S+ [um]?s to acquire and release a free lock`,
		`concurrent +about [\d,]+ per second`,
		`handoff +about \S+ [um]?s from one client's release`,
		`in one process +about \S+ [um]?s from one goroutine's release`,
		`renewals +about [\d,]+ renewals per second over one connection, and [\d,]+ per client core`,
		`leases +about [\d,]+ leases per core at TTL 10 s`,
		`Redis +CPU time: .* per renewal, enough for about`,
	} {
		if !regexp.MustCompile(`(?m)^` + row).MatchString(r.Stdout) {
			t.Errorf("want a line that matches %q in\n%s", row, r.Stdout)
		}
	}
	assert.NotContains(t, r.Stdout, " \n", r.Stderr)
	assert.NotContains(t, r.Stdout, "INCOMPLETE", r.Stderr)
	assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)

	assertNoKeys(t, clitest.Redis(t, server))
	for command := range server.Commands(t) {
		isIntrusive := strings.HasPrefix(command, "config") || strings.HasPrefix(command, "flush") || command == "scan"
		assert.False(t, isIntrusive, "the benchmark must not send "+command)
	}
}

// These JSON field names are part of the public interface.
var (
	costFields   = []string{"process_cpu_us_per_op", "requests_per_op", "server_cpu_us_per_op", "server_scripts_us_per_op"}
	timingFields = append([]string{
		"complete", "goroutines", "clients", "connections", "count", "seconds", "p50_us", "p99_us", "max_us", "per_second",
	}, costFields...)
	renewalFields = append([]string{
		"complete", "leases", "leases_lost", "ttl_seconds", "seconds", "count", "batches", "batches_failed", "leases_per_batch",
		"batch_p50_us", "batch_p99_us", "per_connection_per_second", "per_core_per_second", "per_server_core_per_second",
		"leases_per_connection_at_ttl_10s", "leases_per_core_at_ttl_10s", "leases_per_server_core_at_ttl_10s",
	}, costFields...)
	timings     = []string{"round_trip", "free_lock", "free_lock_parallel", "hand_off", "hand_off_in_process"}
	benchFields = append([]string{
		"redis", "redis_version", "complete", "error", "seconds", "key_pattern", "goroutines",
		"commands_per_second_before", "renewals", "notes",
	}, timings...)
)

// assertFields checks that value is a JSON object with exactly these fields and no negative numbers, and returns it.
func assertFields(t *testing.T, what string, value any, want []string) map[string]any {
	t.Helper()
	object, ok := value.(map[string]any)
	assert.True(t, ok, what+" must be an object", value)
	assert.SliceEqual(t, slices.Sorted(maps.Keys(object)), slices.Sorted(slices.Values(want)), what)
	for name, field := range object {
		if n, ok := field.(float64); ok {
			assert.GreaterOrEqual(t, n, 0, what, name)
		}
	}
	return object
}

// The user has exactly the permissions that docs/operations/redis-acl.md lists.
func TestBenchPrintsJSONWithMinimalPermissions(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	permissions := clitest.MinimalPermissions(t)
	url := clitest.CreateUser(t, server, permissions...)

	r := simulation{server: server, url: url}.run(t, fullTTL, "--goroutines=8", "--json")

	result := parseResult(t, r)
	assertNoneDenied(t, server, permissions)
	r.Assert(t, cli.ExitOK, "", "with up to 8 requests at a time")

	var all any
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &all))
	top := assertFields(t, "the result", all, benchFields)
	for _, name := range timings {
		assertFields(t, name, top[name], timingFields)
	}
	assertFields(t, "renewals", top["renewals"], renewalFields)

	for name, timing := range map[string]*Timing{
		"round_trip": result.RoundTrip, "free_lock": result.FreeLock, "free_lock_parallel": result.FreeLockParallel,
		"hand_off": result.HandOff, "hand_off_in_process": result.HandOffInProcess,
	} {
		require.NotEqual(t, timing, nil, name)
		assert.True(t, timing.Complete, name)
		require.NotEqual(t, timing.Count, 0, name)
		assert.Greater(t, timing.P50, 0, name)
		assert.LessOrEqual(t, timing.P50, timing.P99, name)
		assert.LessOrEqual(t, timing.P99, timing.Max, name)
		assert.Greater(t, timing.PerSecond, 0, name)
	}

	assert.Equal(t, result.FreeLock.Goroutines, 1)
	assert.Equal(t, result.FreeLockParallel.Goroutines, 8)
	assert.Equal(t, result.HandOff.Clients, 4)
	assert.Equal(t, result.HandOffInProcess.Goroutines, 8)
	assert.Equal(t, result.RoundTrip.Max, micros(scriptLatency))
	assert.Equal(t, result.FreeLock.Max, micros(2*scriptLatency), "one script acquires and one releases")
	assert.GreaterOrEqual(t, result.Seconds, 40)
	assert.Equal(t, result.RoundTrip.Requests, 1)
	assert.NotEqual(t, result.FreeLock.ServerCPU, nil)

	renewals := result.Renewals
	require.NotEqual(t, renewals, nil)
	require.NotEqual(t, renewals.Leases, 0)
	assert.LessOrEqual(t, renewals.Leases, 20)
	require.NotEqual(t, renewals.Count, 0)
	require.NotEqual(t, renewals.Batches, 0)
	assert.Greater(t, renewals.Connection, 0)
	assert.Greater(t, *renewals.LeasesCore, 0)
	assert.Greater(t, *renewals.LeasesServer, 0)

	assert.True(t, result.Complete, r.Stdout)
	assert.Equal(t, result.Error, "")
	assert.True(t, strings.HasSuffix(url, "@"+result.Redis), "want the address without credentials", result.Redis)
	assert.NotEqual(t, result.RedisVersion, nil)
	assert.Len(t, result.Notes, 0)
	assertNoKeys(t, clitest.Redis(t, server))
}

func TestBenchRejectsInvalidArguments(t *testing.T) {
	for args, want := range map[string]string{
		"redis://u:secret@h":              "takes no arguments, but got a URL",
		"--quick --duration 30s":          "--quick and --duration can't be used together",
		"--duration 1s":                   "--duration 1s: must be from 2s to 10m",
		"--duration 1h":                   "--duration 1h0m0s: must be from 2s to 10m",
		"--duration soon":                 `--duration "soon": expected a duration such as`,
		"--goroutines 0":                  "--goroutines 0: must be from 1 to 256",
		"--leases -1":                     "--leases -1: must be from 1 to 20000",
		"--goroutines 300 --leases 30000": "; bench: invalid options: --leases 30000: must be from 1 to 20000",
		"--redis secret":                  "must begin with redis://",
		"--max-load 3":                    "unknown flag: --max-load",
	} {
		t.Run(args, func(t *testing.T) {
			r := clitest.Run(t, strings.Fields("bench "+args)...)

			r.Assert(t, cli.ExitUsage, "", want)
			assert.Equal(t, r.Stdout, "")
			assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
			assert.NotContains(t, r.Stderr, "u:secret")
		})
	}

	server := redistest.Start(t)
	tooLong := strings.Repeat("x", 600)
	for prefix, want := range map[string]string{tooLong: "at most 512", "a}b": "braces must form a hash tag"} {
		r := clitest.Run(t, "bench", "--redis", server.URL(), "--prefix", prefix)
		r.Assert(t, cli.ExitUsage, "", want)
		assert.Equal(t, r.Stdout, "")
	}

	clitest.Run(t, "bench", "--help").Assert(t, cli.ExitOK, "--goroutines", "")
}

func TestBenchExplainsUnreachableRedis(t *testing.T) {
	t.Parallel()
	addr := clitest.ClosedAddr()
	for _, args := range [][]string{nil, {"--json"}} {
		r := clitest.Run(t, append([]string{"bench", "--redis", "redis://u:secret@" + addr + "/3"}, args...)...)

		r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+addr+"/3: dial tcp "+addr+
			": connect: connection refused; check that Redis is running and that --redis is correct\n")
		assert.Equal(t, r.Stdout, "", args)
		assert.NotContains(t, r.Stderr, "secret", args)
		assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, args, r.Stderr)
	}

	server := redistest.Start(t)
	server.Pause()
	defer server.Resume()
	clitest.Run(t, "bench", "--redis", server.URL()).
		Assert(t, cli.ExitUnavailable, "", "the server may be overloaded or blocked by a firewall")
}

// The round-trip script works on a replica, but locks don't.
func TestBenchRejectsReplica(t *testing.T) {
	server := redistest.Start(t)
	host, port, _ := net.SplitHostPort(clitest.ClosedAddr())
	server.Do(t, "REPLICAOF", host, port)

	r := clitest.Run(t, "bench", "--redis", server.URL())

	r.Assert(t, cli.ExitUnavailable, "", "this is a replica: connect to the primary")
	assert.Equal(t, r.Stdout, "", r.Stderr)
	assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
}

func TestBenchCleansUpWhenInterruptedInAnyStep(t *testing.T) {
	server := redistest.Start(t)
	for interruptedStep, tt := range []struct {
		lock         string // identifies the step
		afterScripts int64
	}{
		{lock: "free", afterScripts: 20},
		{lock: "free-3", afterScripts: 20},
		{lock: "hand-off", afterScripts: 40},
		{lock: "in-process", afterScripts: 2},
		{lock: "held-9", afterScripts: 2},
	} {
		t.Run(tt.lock, func(t *testing.T) {
			var scripts atomic.Int64
			sim := simulation{server: server, onScript: func(request string, interrupt func()) error {
				if strings.Contains(request, ":"+tt.lock+" ") && scripts.Add(1) == tt.afterScripts {
					interrupt()
				}
				return nil
			}}

			r := sim.run(t, "--quick", "--json")

			r.Assert(t, cli.ExitFailed, "", "about 10 s on Redis")
			r.Assert(t, cli.ExitFailed, "", "lockkeeper: benchmark interrupted; the results are incomplete\n")
			got := parseResult(t, r)
			assert.False(t, got.Complete, r.Stdout)
			assert.Equal(t, got.Error, "interrupted")
			require.NotEqual(t, got.RoundTrip, nil)
			assert.True(t, got.RoundTrip.Complete, r.Stdout)
			for step, timing := range []*Timing{got.FreeLock, got.FreeLockParallel, got.HandOff, got.HandOffInProcess} {
				isComplete := timing != nil && timing.Complete
				assert.Equal(t, isComplete, step < interruptedStep, "only earlier steps are complete", r.Stdout)
			}
			assertNoKeys(t, clitest.Redis(t, server))
		})
	}
}

// Unlike the simulations, this test uses the real clock.
func TestBenchProcessStopsOnSignal(t *testing.T) {
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "bench", "--redis", server.URL(), "--duration=10m")
	redistest.WaitFor(t, "the benchmark is running", func() bool { return server.Commands(t)["evalsha"] > 100 })

	assert.Equal(t, process.SignalAndWait(syscall.SIGINT), cli.ExitFailed)
	process.AssertLogged(t, "benchmark interrupted")
	assertNoKeys(t, clitest.Redis(t, server))
}

func TestBenchReportsPartialResultsIfRedisGoesDown(t *testing.T) {
	server := redistest.Start(t)
	sim := simulation{server: server, onScript: func(request string, _ func()) error {
		if strings.Contains(request, ":hand-off") {
			return syscall.ECONNREFUSED
		}
		return nil
	}}

	r := sim.run(t, "--quick")

	r.Assert(t, cli.ExitUnavailable, "uncontended, 4 goroutines", "no answer from Redis at "+server.Addr())
	r.Assert(t, cli.ExitUnavailable, "INCOMPLETE", "check that Redis is running and that --redis is correct")
	r.Assert(t, cli.ExitUnavailable, "keys could not be deleted: lockkeeper:bench:", "")
}

// If the process were killed during the stall, its keys would expire within a minute.
func TestBenchSurvivesStallThatLosesAllLeases(t *testing.T) {
	server := redistest.Start(t)
	var heldSince atomic.Int64
	sim := simulation{server: server, onScript: func(request string, _ func()) error {
		if strings.Contains(request, expireFences) {
			heldSince.Store(time.Now().Unix())
			return nil
		}
		if time.Since(time.Unix(heldSince.Load(), 0)) > 2*ttl-time.Second {
			return nil
		}

		const findLongLivedKey = `for _, key in ipairs(redis.call('KEYS', '*')) do
			local left = redis.call('PTTL', key)
			if left == -1 or left > 60000 then return key end
		end return 'none'`
		assert.Equal(t, server.Try("EVAL", findLongLivedKey, "0"), "none", "every key must expire within a minute")
		return os.ErrDeadlineExceeded
	}}

	r := sim.run(t, fullTTL, "--goroutines=1")

	r.Assert(t, cli.ExitOK, "20 leases were lost: Redis was unresponsive for longer than the TTL", "")
	assertNoKeys(t, clitest.Redis(t, server))
}

// Otherwise it couldn't renew them in time.
func TestBenchHoldsFewerLeasesAtHighLatency(t *testing.T) {
	server := redistest.Start(t)
	far := simulation{server: server, onScript: func(string, func()) error { time.Sleep(4 * scriptLatency); return nil }}

	r := far.run(t, fullTTL, "--goroutines=16", "--leases=2000", "--json")

	r.Assert(t, cli.ExitOK, "leases instead of 2,000", "")
	renewals := parseResult(t, r).Renewals
	require.NotEqual(t, renewals, nil, r.Stdout)
	assert.Less(t, renewals.Leases, 2000, r.Stdout)
	assert.NotEqual(t, renewals.Lost, renewals.Leases, r.Stdout)
	assertNoKeys(t, clitest.Redis(t, server))
}
