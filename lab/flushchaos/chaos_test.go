package main

import (
	"cmp"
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
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// TestMain makes the test binary a worker if asWorker is set.
func TestMain(m *testing.M) {
	redis.SetLogger(silent{})
	if os.Getenv(asWorker) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// requireChaos skips the test if the chaos can't run here or -short is set.
func requireChaos(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it takes about a minute for each database")
	}
	if !rig.Supported {
		t.Skip("optional: the chaos needs Linux")
	}
	redistest.Program(t) // skips or fails the test without redis-server
}

// runChaos runs the chaos test and logs its output. Outside CI, it skips the test if the database isn't installed.
func runChaos(t *testing.T, opts options) (output string, err error) {
	t.Helper()
	opts.keep = t.TempDir()
	opts.writers = 6
	opts.workers = 3

	var out strings.Builder
	err = chaos(t.Context(), &out, opts)
	t.Log(out.String())
	if errors.Is(err, sqltest.ErrNotInstalled) && os.Getenv("CI") != "true" {
		t.Skip("optional: ", err)
	}
	return out.String(), err
}

// TestChaos runs all episodes and five seconds of random faults on each database. make chaos-flush runs for longer.
func TestChaos(t *testing.T) {
	requireChaos(t)
	allEpisodes := regexp.MustCompile("")
	for _, db := range []string{"sqlite", "sqlite-rollback", "postgres", "mariadb"} {
		t.Run(db, func(t *testing.T) {
			_, err := runChaos(t, options{duration: 5 * time.Second, episodes: allEpisodes, db: db})
			assert.NoError(t, err)
		})
	}
}

// The planted bug makes workers clear a dirty mark regardless of its version.
func TestChaosDetectsPlantedBug(t *testing.T) {
	requireChaos(t)

	output, err := runChaos(t, options{duration: 5 * time.Second, db: "sqlite", plant: plantAnyVersion})

	assert.ErrorIs(t, err, errViolated)
	want := regexp.MustCompile(`VIOLATION: (lost|different|left over): row`)
	assert.True(t, want.MatchString(output), "the output must match", want)
}

// TestChaosOfTake consumes counters and queues with each database and Redis topology, and with planted bugs.
func TestChaosOfTake(t *testing.T) {
	requireChaos(t)
	const noViolations = "\n0 violations"
	for _, tt := range []struct {
		db          string
		take        topology
		plant, want string
	}{
		{db: "postgres", take: sentinel, want: noViolations},
		{db: "mariadb", take: cluster, want: noViolations},
		{db: "sqlite", take: oneServer, want: noViolations},
		{db: "mysql", take: oneServer, want: noViolations},
		{db: "sqlite", take: oneServer, plant: plantSkipOne, want: "VIOLATION: (lost|order)"},
		{db: "sqlite", take: oneServer, plant: plantRepeatOne, want: "VIOLATION: (doubled|order)"},
		{db: "sqlite", take: oneServer, plant: plantNoOrder, want: "VIOLATION: after"},
	} {
		t.Run(string(tt.take)+" "+cmp.Or(tt.plant, tt.db), func(t *testing.T) {
			opts := options{
				db: tt.db, take: tt.take, plant: tt.plant,
				duration: 30 * time.Second, minFaults: 10, minTransactions: 10_000,
			}
			if tt.take == oneServer {
				opts.duration = time.Second
			}

			output, err := runChaos(t, opts)

			assert.True(t, regexp.MustCompile(tt.want).MatchString(output), "the output must match", tt.want, err)
		})
	}
}

// TestChaosOfFollow injects each fault once, with writers that don't mark their keys as dirty.
func TestChaosOfFollow(t *testing.T) {
	requireChaos(t)
	for _, follow := range []topology{oneServer, cluster} {
		t.Run(string(follow), func(t *testing.T) {
			_, err := runChaos(t, options{db: "sqlite", follow: follow})
			assert.NoError(t, err)
		})
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	for name, opts := range map[string]options{
		"unknown database": {db: "oracle", writers: 2, workers: 2},
		"unknown bug":      {plant: "none", writers: 2, workers: 2},
		"one worker":       {db: "sqlite", writers: 2, workers: 1},
		"two jobs":         {db: "sqlite", take: oneServer, follow: oneServer, writers: 2, workers: 2},
	} {
		t.Run(name, func(t *testing.T) {
			opts.keep = t.TempDir()
			assert.Error(t, chaos(t.Context(), io.Discard, opts))
		})
	}
}
