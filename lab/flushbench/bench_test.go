package main

import (
	"errors"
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
)

// TestMain makes the test binary a worker if asWorker is set.
func TestMain(m *testing.M) {
	if os.Getenv(asWorker) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// All parts finish with a few rows, and each measures something.
func TestSmall(t *testing.T) {
	if !rig.Supported {
		t.Skip("optional: the benchmark needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "sqlite" {
				t.Skip("it starts a database server")
			}
			var out strings.Builder
			o := options{only: "speed,produce,take,far,application,load,memory", db: name, rows: 1200, backlog: 2400, rounds: 1, silent: true}
			err := run(t.Context(), &out, o)
			if errors.Is(err, sqltest.ErrNotInstalled) && os.Getenv("CI") != "true" {
				t.Skip("optional: ", err)
			}
			require.NoError(t, err)
			for _, want := range []string{
				`\| ` + kind.String() + `( \| [1-9][0-9,]*){3} \| [0-9.]+ \+`, // the mirror
				`\| mark script, pipelined \| [1-9][0-9,]* \|`,
				`\| hash \| 1,200( \| [1-9][0-9,]*){2} \|`, // the flush and the loop
				`\| counters and queues ÷ the loop, 2 ms away( \| [0-9.]+){3} \|`,
				`\| new rows of a mirror ÷ the database alone( \| [0-9.]+){3} \|`,
				`( \| [1-9][0-9.,]*){4} \| 0 \|\n`, // the application
				`\| queue \| 2,400 \| [1-9][0-9]*`, // the worker's peak
				`\| load \| [0-9]+ \|`,             // the time of the part
			} {
				if !regexp.MustCompile(want).MatchString(out.String()) {
					t.Errorf("no line %s in\n%s", want, out.String())
				}
			}
		})
	}
}

// The parts that need a cluster or a running worker finish with a few rows, which they check themselves.
func TestSlowParts(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a cluster, and waits for the reports of workers")
	}
	if !rig.Supported {
		t.Skip("optional: the benchmark needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
	var out strings.Builder
	err := run(t.Context(), &out, options{only: "distance,cluster,trips,search,follow,orphans", db: "sqlite", rows: 200, rounds: 1, silent: true})
	require.NoError(t, err)
	for _, want := range []string{
		`without a delay( \| [0-9.]+){3} \|`,
		`3 primaries ÷ one server, 2 ms away( \| [0-9.]+){3} \|`,
		`\| 3 primaries \| SQLite \| queue \| [0-9.,]+ \|`, // the round trips
		`\| sql queue \| updated_at( \| [0-9.,]+){4} \|`,
		`searched( \| [0-9.,]+){3} \|`,
		`20 mappings( \| [0-9.,]+){3} \|`,
		`\| tracking( \| [0-9.,]+){5} \|`, // the delay with follow
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("no line %s in\n%s", want, out.String())
		}
	}
}

func TestRefuses(t *testing.T) {
	for name, o := range map[string]options{"part": {only: "nothing"}, "database": {db: "oracle"}, "layout": {layouts: "heap"}, "size": {rows: -1}} {
		assert.Error(t, run(t.Context(), &strings.Builder{}, o), name)
	}
}

// The steady rate leaves out the rows and the time of the first batch, unless there is no other.
func TestSteadyRate(t *testing.T) {
	for rows, want := range map[int]float64{10: 10.0 / 4, 110: 100} {
		c := cell{result: result{Rows: rows, Took: 4 * time.Second, First: firstBatch{10, 3 * time.Second}}}
		assert.Equal(t, c.steadyRate(), want, rows)
	}
}

// A proxy delays a long reply once, counts a pipeline once, and leaves out what goes by the clock.
func TestProxy(t *testing.T) {
	const delay = 100 * time.Millisecond
	ctx := t.Context()
	n := newNetwork(delay)
	defer n.close()
	addr, err := n.add(redistest.Start(t).Addr(), false)
	require.NoError(t, err)
	rdb := newClient([]string{addr}, nil)
	defer rdb.Close()
	// Pipelines may have connections of their own, so both kinds are opened before the count.
	err = inPipelines(ctx, rdb, 2, 2, func(p redis.Pipeliner, _ int) { p.SetRange(ctx, "long", 16<<20, "x") })
	err = errors.Join(err, rdb.Ping(ctx).Err())
	require.NoError(t, err)
	n.takeTrips()
	began := time.Now()
	err = inPipelines(ctx, rdb, 2, 2, func(p redis.Pipeliner, _ int) { p.Get(ctx, "long") })
	// the replies have at least 128 pieces
	took := time.Since(began)
	require.NoError(t, err)
	require.GreaterOrEqual(t, took, delay)
	require.LessOrEqual(t, took, 60*delay)
	rdb.Exists(ctx, "job:members")
	got := n.takeTrips()
	require.Equal(t, got, trips{redis: 1, allRedis: 2})
}

// Keys and rows have the sizes that the report names, in each edition.
func TestValues(t *testing.T) {
	for i := range 1000 {
		if len(key(i)) != 11 {
			t.Fatal(key(i))
		}
		n := 0
		for j, v := range values(i, 0) {
			n += len(v)
			w := values(i, 7)[j]
			require.Equal(t, len(w), len(v), v, w)
		}
		require.GreaterOrEqual(t, n, 140, i)
		require.LessOrEqual(t, n, 160, i)
	}
}
