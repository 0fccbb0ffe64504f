package main

import (
	"cmp"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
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

// long skips the test if the chaos can't run here or -short is set.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it takes about a minute for each database")
	}
	if !rig.Supported {
		t.Skip("optional: the chaos needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
}

// All episodes and five seconds of random faults on each database. make chaos-flush runs the faults for longer.
func TestChaos(t *testing.T) {
	long(t)
	for _, name := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := chaos(t.Context(), &out, options{duration: 5 * time.Second, episodes: regexp.MustCompile(""), db: name, keep: t.TempDir(), writers: 6, workers: 3})
			t.Log(out.String())
			if errors.Is(err, sqltest.ErrNotInstalled) && os.Getenv("CI") != "true" {
				t.Skip("optional: ", err)
			}
			require.NoError(t, err)
		})
	}
}

// The chaos must find a planted bug.
func TestChaosFindsBug(t *testing.T) {
	long(t)
	var out strings.Builder
	err := chaos(t.Context(), &out, options{
		duration: 5 * time.Second, db: "sqlite", plant: plantAnyVersion, keep: t.TempDir(), writers: 6, workers: 3,
	})
	found := regexp.MustCompile(`VIOLATION: (lost|different|left over): row`).MatchString(out.String())
	if !errors.Is(err, errViolated) || !found {
		t.Fatalf("workers that remove marks of any version passed: %v\n%s", err, out.String())
	}
}

// Counters and queues on each database and each kind of Redis, and with planted bugs.
func TestChaosOfTake(t *testing.T) {
	long(t)
	for _, c := range []struct {
		db          string
		take        topology
		plant, want string
	}{
		{"postgres", sentinel, "", "\n0 violations"}, {"mariadb", cluster, "", "\n0 violations"}, {"sqlite", oneServer, "", "\n0 violations"},
		{"mysql", oneServer, "", "\n0 violations"},
		{"sqlite", oneServer, plantSkipOne, "VIOLATION: (lost|order)"}, {"sqlite", oneServer, plantRepeatOne, "VIOLATION: (doubled|order)"},
	} {
		t.Run(string(c.take)+" "+cmp.Or(c.plant, c.db), func(t *testing.T) {
			o := options{duration: 30 * time.Second, minFaults: 10, minTransactions: 10_000, db: c.db, take: c.take, plant: c.plant, keep: t.TempDir(), writers: 6, workers: 3}
			if c.take == oneServer {
				o.duration = time.Second
			}
			var out strings.Builder
			err := chaos(t.Context(), &out, o)
			t.Log(out.String())
			if errors.Is(err, sqltest.ErrNotInstalled) && os.Getenv("CI") != "true" {
				t.Skip("optional: ", err)
			}
			if !regexp.MustCompile(c.want).MatchString(out.String()) {
				t.Fatalf("got the error %v, and want %q in the output", err, c.want)
			}
		})
	}
}

// Each fault once, with writers that mark nothing.
func TestChaosOfFollow(t *testing.T) {
	long(t)
	for _, follow := range []topology{oneServer, cluster} {
		t.Run(string(follow), func(t *testing.T) {
			var out strings.Builder
			err := chaos(t.Context(), &out, options{db: "sqlite", follow: follow, keep: t.TempDir(), writers: 6, workers: 3})
			t.Log(out.String())
			require.NoError(t, err)
		})
	}
}

func TestChaosRefuses(t *testing.T) {
	for name, o := range map[string]options{
		"unknown database": {db: "oracle", writers: 2, workers: 2},
		"unknown bug":      {plant: "none", writers: 2, workers: 2},
		"one worker":       {db: "sqlite", writers: 2, workers: 1},
		"two jobs":         {db: "sqlite", take: oneServer, follow: oneServer, writers: 2, workers: 2},
	} {
		t.Run(name, func(t *testing.T) {
			o.keep = t.TempDir()
			require.Error(t, chaos(t.Context(), &strings.Builder{}, o), "no error")
		})
	}
}
