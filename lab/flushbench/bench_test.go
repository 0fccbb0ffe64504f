package main

import (
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// TestMain makes the test binary a worker if asWorker is set.
func TestMain(m *testing.M) {
	if os.Getenv(asWorker) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func requireBenchmark(t *testing.T) {
	t.Helper()
	if !rig.Supported {
		t.Skip("optional: the benchmark needs Linux")
	}
	redistest.Program(t) // skips or fails the test without redis-server
}

func assertMatches(t *testing.T, report, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(report) {
		t.Errorf("got this report, want a match for %s:\n%s", pattern, report)
	}
}

func TestQuickPartsReportFigures(t *testing.T) {
	requireBenchmark(t)

	for name := range strings.SplitSeq(allDatabases, ",") {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "sqlite" {
				t.Skip("one database is enough for a short run")
			}
			var out strings.Builder
			err := run(t.Context(), &out, options{
				only: "speed,produce,take,far,pools,application,load,memory",
				db:   name, rows: 1200, backlog: 2400, rounds: 1, silent: true,
			})

			if errors.Is(err, sqltest.ErrNotInstalled) && os.Getenv("CI") != "true" {
				t.Skip("optional: ", err)
			}
			require.NoError(t, err)
			for _, want := range []string{
				`\| ` + database.Variants[name].String() + `( \| [1-9][0-9,]*){3} \| [0-9.]+ \+`, // the mirror
				`\| mark script, pipelined \| [1-9][0-9,]* \|`,
				`\| hash \| 1,200( \| [1-9][0-9,]*){2} \|`, // the flush and the loop
				`\| counters and queues ÷ the loop, 2 ms away( \| [0-9.]+){3} \|`,
				`\| counters on a plain pool ÷ the binary's settings, local( \| [0-9.]+){3} \|`,
				`\| counters on a plain pool ÷ the binary's settings, 2 ms away( \| [0-9.]+){3} \|`,
				`\| new rows of a mirror ÷ the database alone( \| [0-9.]+){3} \|`,
				`( \| [1-9][0-9.,]*){4} \| 0 \|\n`, // the application
				`\| queue \| 2,400 \| [1-9][0-9]*`, // the worker's peak
				`\| load \| [0-9]+ \|`,             // the part's duration
			} {
				assertMatches(t, out.String(), want)
			}
		})
	}
}

// These parts need a cluster or a long-running worker. They verify their own rows.
func TestSlowPartsReportFigures(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a cluster, and waits for worker reports")
	}
	requireBenchmark(t)

	var out strings.Builder
	err := run(t.Context(), &out, options{
		only: "distance,cluster,trips,search,follow,orphans,large,idle", db: "sqlite", rows: 200, rounds: 1, silent: true,
	})

	require.NoError(t, err)
	for _, want := range []string{
		`without a delay( \| [0-9.]+){3} \|`,
		`3 primaries ÷ one server, 2 ms away( \| [0-9.]+){3} \|`,
		`\| 3 primaries \| SQLite \| queue \| [0-9.,]+ \|`, // the round trips
		`\| sql queue \| updated_at( \| [0-9.,]+){4} \|`,
		`\| one removal \| recheck: 5m \| [0-9.]+ \+`,
		`\| followed keys \| 50 \| restart( \| [0-9,]+){2} \|`,
		`searched( \| [0-9.,]+){3} \|`,
		`20 mappings( \| [0-9.,]+){3} \|`,
		`\| tracking( \| [0-9.,]+){6} \|`, // the delay with follow
	} {
		assertMatches(t, out.String(), want)
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	for name, opts := range map[string]options{
		"unknown part":     {only: "nothing"},
		"unknown database": {db: "oracle"},
		"unknown layout":   {layouts: "heap"},
		"negative size":    {rows: -1},
	} {
		t.Run(name, func(t *testing.T) { assert.Error(t, run(t.Context(), io.Discard, opts)) })
	}
}

func TestSteadyRateExcludesFirstBatch(t *testing.T) {
	first := firstBatch{Rows: 10, Took: 3 * time.Second}
	several := cell{Rows: first.Rows + 100, Took: first.Took + time.Second, First: first}
	single := cell{Rows: first.Rows, Took: 4 * time.Second, First: first}

	assert.Equal(t, several.steadyRate(), 100)
	assert.Equal(t, single.steadyRate(), 10.0/4, "the first batch counts if it is the only one")
}

func TestProxyDelaysAndCountsPipelineOnce(t *testing.T) {
	const (
		delay      = 100 * time.Millisecond
		commands   = 2
		valueSize  = 16 << 20 // the replies arrive in at least 128 chunks
		isDatabase = false
	)
	ctx := t.Context()
	proxies := newNetwork(delay)
	defer proxies.close()
	addr, err := proxies.add(redistest.Start(t).Addr(), isDatabase)
	require.NoError(t, err)
	rdb := newClient([]string{addr}, nil)
	defer rdb.Close()

	// Pipelines may use separate connections, so open both kinds before counting.
	err = inPipelines(ctx, rdb, commands, commands, func(p redis.Pipeliner, _ int) {
		p.SetRange(ctx, "long", valueSize, "x")
	})
	require.NoError(t, err)
	require.NoError(t, rdb.Ping(ctx).Err())
	proxies.takeTrips()

	start := time.Now()
	err = inPipelines(ctx, rdb, commands, commands, func(p redis.Pipeliner, _ int) { p.Get(ctx, "long") })
	elapsed := time.Since(start)
	rdb.Exists(ctx, "job:members") // periodic requests count only toward allRedis

	require.NoError(t, err)
	assert.GreaterOrEqual(t, elapsed, delay)
	assert.LessOrEqual(t, elapsed, 60*delay, "the delay must not apply to each chunk")
	assert.Equal(t, proxies.takeTrips(), trips{redis: 1, allRedis: 2})
}

func TestKeysAndRowsHaveReportedSizes(t *testing.T) {
	const keyBytes, minRowBytes, maxRowBytes = 11, 140, 160
	const laterEdition = 7
	for i := range 1000 {
		require.Equal(t, len(key(i)), keyBytes, key(i))

		rowBytes := 0
		updated := values(i, laterEdition)
		for j, value := range values(i, 0) {
			rowBytes += len(value)
			require.Equal(t, len(updated[j]), len(value), updated[j], value)
		}
		require.GreaterOrEqual(t, rowBytes, minRowBytes, key(i))
		require.LessOrEqual(t, rowBytes, maxRowBytes, key(i))
	}
}
