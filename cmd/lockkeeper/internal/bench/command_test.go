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

// wantNoKeys fails the test if a benchmark has left keys.
func wantNoKeys(t *testing.T, rdb *redis.Client) {
	t.Helper()
	keys, err := rdb.Keys(clitest.Context(t), "*").Result()
	if err != nil || len(keys) > 0 {
		t.Errorf("%d keys are left, such as %.3q, %v", len(keys), keys, err)
	}
}

func parseResult(t *testing.T, r clitest.Result) (result Result) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &result), r)
	return result
}

// fullTTL is the shortest duration with which renewed leases have the same TTL as the others.
const fullTTL = "--duration=40s"

func TestBenchText(t *testing.T) {
	server := redistest.Start(t)
	r := simulation{server: server}.run(t, fullTTL)
	r.Assert(t, cli.ExitOK, "Redis ", "lockkeeper bench: running for about 40 s on Redis at "+server.Addr()+", with up to 4 requests at a time")
	for _, row := range []string{
		`round trip +\S+ [um]?s +\S+ [um]?s +\S+ [um]?s +[\d,]+`, `uncontended, 1 goroutine +\S+ [um]?s `, `uncontended, 4 goroutines +\S+ [um]?s `,
		`handoff, 4 clients +\S+ [um]?s `, `handoff in one process +\S+ [um]?s `, `batch of \d+ renewals? +\S+ [um]?s `,
		`round trip +about \S+ [um]?s to run a minimal script`, `uncontended +about \S+ [um]?s to acquire and release a free lock`, `concurrent +about [\d,]+ per second`,
		`handoff +about \S+ [um]?s from one client's release`, `in one process +about \S+ [um]?s from one goroutine's release`,
		`renewals +about [\d,]+ renewals per second over one connection, and [\d,]+ per client core`,
		`leases +about [\d,]+ leases per core at TTL 10 s`, `Redis +CPU time: .* per renewal, enough for about`,
	} {
		if !regexp.MustCompile(`(?m)^` + row).MatchString(r.Stdout) {
			t.Errorf("no line like %q in\n%s", row, r.Stdout)
		}
	}
	assert.NotContains(t, r.Stdout, " \n", r.Stderr)
	assert.NotContains(t, r.Stdout, "INCOMPLETE", r.Stderr)
	assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
	wantNoKeys(t, clitest.Redis(t, server))
	for command := range server.Commands(t) {
		if strings.HasPrefix(command, "config") || strings.HasPrefix(command, "flush") || command == "scan" {
			t.Errorf("it has sent %s", command)
		}
	}
}

// The names in the JSON, which are part of the program's interface.
var (
	costFields    = []string{"process_cpu_us_per_op", "requests_per_op", "server_cpu_us_per_op", "server_scripts_us_per_op"}
	timingFields  = append([]string{"complete", "goroutines", "clients", "connections", "count", "seconds", "p50_us", "p99_us", "max_us", "per_second"}, costFields...)
	renewalFields = append([]string{
		"complete", "leases", "leases_lost", "ttl_seconds", "seconds", "count", "batches", "batches_failed", "leases_per_batch",
		"batch_p50_us", "batch_p99_us", "per_connection_per_second", "per_core_per_second", "per_server_core_per_second",
		"leases_per_connection_at_ttl_10s", "leases_per_core_at_ttl_10s", "leases_per_server_core_at_ttl_10s",
	}, costFields...)
	timings     = []string{"round_trip", "free_lock", "free_lock_parallel", "hand_off", "hand_off_in_process"}
	benchFields = append([]string{
		"redis", "redis_version", "complete", "error", "seconds", "key_pattern", "goroutines", "commands_per_second_before", "renewals", "notes",
	}, timings...)
)

func wantFields(t *testing.T, what string, value any, want []string) map[string]any {
	t.Helper()
	object, ok := value.(map[string]any)
	if got := slices.Sorted(maps.Keys(object)); !ok || !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has the fields\n%q, want\n%q", what, got, want)
	}
	for name, v := range object {
		if n, ok := v.(float64); ok && n < 0 {
			t.Errorf("%s: %s is %g", what, name, n)
		}
	}
	return object
}

// TestBenchJSON runs a benchmark with exactly the rights that docs/operations/redis-acl.md lists.
func TestBenchJSON(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rights := clitest.MinimalPermissions(t)
	url := clitest.CreateUser(t, server, rights...)
	r := simulation{server: server, url: url}.run(t, fullTTL, "--goroutines=8", "--json")
	result := parseResult(t, r)
	wantNoneRefused(t, server, rights)
	r.Assert(t, cli.ExitOK, "", "with up to 8 requests at a time")
	var all any
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &all))
	top := wantFields(t, "the result", all, benchFields)
	for _, name := range timings {
		wantFields(t, name, top[name], timingFields)
	}
	wantFields(t, "renewals", top["renewals"], renewalFields)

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
	got := [...]int{result.FreeLock.Goroutines, result.FreeLockParallel.Goroutines, result.HandOff.Clients, result.HandOffInProcess.Goroutines}
	assert.Equal(t, got, [...]int{1, 8, 4, 8}, "goroutines and clients")
	if result.RoundTrip.Max != micros(scriptTakes) || result.FreeLock.Max != micros(2*scriptTakes) || result.Seconds < 40 {
		t.Errorf("each script takes %s, and the result is %s", scriptTakes, r.Stdout)
	}
	if got := result.RoundTrip.Requests; got != 1 || result.FreeLock.ServerCPU == nil {
		t.Errorf("a round trip is %g requests, and what a free lock costs the server is %v", got, result.FreeLock.ServerCPU)
	}
	n := result.Renewals
	require.NotEqual(t, n, nil)
	require.NotEqual(t, n.Leases, 0)
	assert.LessOrEqual(t, n.Leases, 20)
	require.NotEqual(t, n.Count, 0)
	require.NotEqual(t, n.Batches, 0)
	assert.Greater(t, n.Connection, 0)
	assert.Greater(t, *n.LeasesCore, 0)
	assert.Greater(t, *n.LeasesServer, 0)
	if !result.Complete || result.Error != "" || !strings.HasSuffix(url, "@"+result.Redis) || result.RedisVersion == nil || len(result.Notes) > 0 {
		t.Errorf("%+v", result)
	}
	wantNoKeys(t, clitest.Redis(t, server))
}

func TestBenchUsage(t *testing.T) {
	for want, args := range map[string][]string{
		"takes no arguments, but got a URL":                                 {"redis://u:secret@h"},
		"--quick and --duration can't be used together":                     {"--quick", "--duration", "30s"},
		"--duration 1s: must be from 2s to 10m":                             {"--duration", "1s"},
		"--duration 1h0m0s: must be from 2s to 10m":                         {"--duration", "1h"},
		`--duration "soon": expected a duration such as`:                    {"--duration", "soon"},
		"--goroutines 0: must be from 1 to 256":                             {"--goroutines", "0"},
		"--leases -1: must be from 1 to 20000":                              {"--leases", "-1"},
		"; bench: invalid options: --leases 30000: must be from 1 to 20000": {"--goroutines", "300", "--leases", "30000"},
		"must begin with redis://":                                          {"--redis", "secret"},
		"unknown flag: --max-load":                                          {"--max-load", "3"},
	} {
		r := clitest.Run(t, append([]string{"bench"}, args...)...)
		r.Assert(t, cli.ExitUsage, "", want)
		assert.Equal(t, r.Stdout, "", args)
		assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, args)
		assert.NotContains(t, r.Stderr, "u:secret", args)
	}
	server := redistest.Start(t)
	for want, prefix := range map[string]string{"at most 512": strings.Repeat("x", 600), "braces must form a hash tag": "a}b"} {
		r := clitest.Run(t, "bench", "--redis", server.URL(), "--prefix", prefix)
		r.Assert(t, cli.ExitUsage, "", want)
		assert.Equal(t, r.Stdout, "")
	}
	clitest.Run(t, "bench", "--help").Assert(t, cli.ExitOK, "--goroutines", "")
}

func TestBenchUnreachable(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{nil, {"--json"}} {
		r := clitest.Run(t, append([]string{"bench", "--redis", "redis://u:secret@" + clitest.ClosedAddr() + "/3"}, args...)...)
		r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+clitest.ClosedAddr()+"/3: dial tcp "+clitest.ClosedAddr()+": connect: connection refused; check that Redis is running and that --redis is correct\n")
		assert.Equal(t, r.Stdout, "")
		assert.NotContains(t, r.Stderr, "secret")
		assert.Equal(t, strings.Count(r.Stderr, "\n"), 1)
	}
	server := redistest.Start(t)
	server.Pause()
	defer server.Resume()
	clitest.Run(t, "bench", "--redis", server.URL()).Assert(t, cli.ExitUnavailable, "", "the server may be overloaded or blocked by a firewall")
}

// The smallest script works on a replica too, but locks don't.
func TestBenchReplica(t *testing.T) {
	server := redistest.Start(t)
	host, port, _ := net.SplitHostPort(clitest.ClosedAddr())
	server.Do(t, "REPLICAOF", host, port)
	r := clitest.Run(t, "bench", "--redis", server.URL())
	r.Assert(t, cli.ExitUnavailable, "", "this is a replica: connect to the primary")
	assert.Equal(t, r.Stdout, "", r.Stderr)
	assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
}

// TestBenchInterrupted interrupts the benchmark in each of its steps. The result says that it is incomplete,
// and no key is left.
func TestBenchInterrupted(t *testing.T) {
	server := redistest.Start(t)
	for i, kind := range []string{"free", "free-3", "hand-off", "in-process", "held-9"} {
		var scripts atomic.Int64
		r := simulation{server: server, onScript: func(request string, interrupt func()) error {
			if strings.Contains(request, ":"+kind+" ") && scripts.Add(1) == []int64{20, 20, 40, 2, 2}[i] {
				interrupt()
			}
			return nil
		}}.run(t, "--quick", "--json")
		r.Assert(t, cli.ExitFailed, "", "about 10 s on Redis")
		r.Assert(t, cli.ExitFailed, "", "lockkeeper: benchmark interrupted; the results are incomplete\n")
		got := parseResult(t, r)
		if got.Complete || got.Error != "interrupted" || got.RoundTrip == nil || !got.RoundTrip.Complete {
			t.Errorf("%s: %s", kind, r.Stdout)
		}
		for step, timing := range []*Timing{got.FreeLock, got.FreeLockParallel, got.HandOff, got.HandOffInProcess} {
			if (timing != nil && timing.Complete) != (step < i) {
				t.Errorf("%s: only the steps before it are complete, but: %s", kind, r.Stdout)
			}
		}
		wantNoKeys(t, clitest.Redis(t, server))
	}
}

// TestBenchAsAProcess: the benchmark also runs by the real clock, and a signal ends it.
func TestBenchAsAProcess(t *testing.T) {
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "bench", "--redis", server.URL(), "--duration=10m")
	redistest.WaitFor(t, "it measures", func() bool { return server.Commands(t)["evalsha"] > 100 })
	assert.Equal(t, process.SignalAndWait(syscall.SIGINT), cli.ExitFailed)
	process.AssertLogged(t, "benchmark interrupted")
	wantNoKeys(t, clitest.Redis(t, server))
}

// TestBenchLosesRedis: Redis ends while it measures.
func TestBenchLosesRedis(t *testing.T) {
	server := redistest.Start(t)
	r := simulation{server: server, onScript: func(request string, _ func()) error {
		if strings.Contains(request, ":hand-off") {
			return syscall.ECONNREFUSED
		}
		return nil
	}}.run(t, "--quick")
	r.Assert(t, cli.ExitUnavailable, "uncontended, 4 goroutines", "no answer from Redis at "+server.Addr())
	r.Assert(t, cli.ExitUnavailable, "INCOMPLETE", "check that Redis is running and that --redis is correct")
	r.Assert(t, cli.ExitUnavailable, "keys could not be deleted: lockkeeper:bench:", "")
}

// TestBenchStall: the run goes on after a stall of Redis in which all leases are lost. If it were killed then, its keys
// would expire within a minute.
func TestBenchStall(t *testing.T) {
	server := redistest.Start(t)
	var heldSince atomic.Int64
	r := simulation{server: server, onScript: func(request string, _ func()) error {
		if strings.Contains(request, expireFences) {
			heldSince.Store(time.Now().Unix())
			return nil
		}
		if time.Since(time.Unix(heldSince.Load(), 0)) > 2*ttl-time.Second {
			return nil
		}
		const lasting = `for _, key in ipairs(redis.call('KEYS', '*')) do
			local left = redis.call('PTTL', key)
			if left == -1 or left > 60000 then return key end
		end return 'none'`
		if key := server.Try("EVAL", lasting, "0"); key != "none" {
			t.Errorf("%v lives for more than a minute", key)
		}
		return os.ErrDeadlineExceeded
	}}.run(t, fullTTL, "--goroutines=1")
	r.Assert(t, cli.ExitOK, "20 leases were lost: Redis was unresponsive for longer than the TTL", "")
	wantNoKeys(t, clitest.Redis(t, server))
}

// TestBenchFarAway: with a long round trip, the benchmark holds fewer leases, so that it can renew them.
func TestBenchFarAway(t *testing.T) {
	server := redistest.Start(t)
	far := simulation{server: server, onScript: func(string, func()) error { time.Sleep(4 * scriptTakes); return nil }}
	r := far.run(t, fullTTL, "--goroutines=16", "--leases=2000", "--json")
	r.Assert(t, cli.ExitOK, "leases instead of 2,000", "")
	n := parseResult(t, r).Renewals
	require.NotEqual(t, n, nil, r.Stdout)
	assert.Less(t, n.Leases, 2000, r.Stdout)
	assert.NotEqual(t, n.Lost, n.Leases, r.Stdout)
	wantNoKeys(t, clitest.Redis(t, server))
}
