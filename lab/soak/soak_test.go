package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// TestMain turns the test binary into a worker when soak starts it as one.
func TestMain(m *testing.M) {
	if os.Getenv(asWorker) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// requireSoak skips the test with -short, or if the soak can't run on this host.
func requireSoak(t *testing.T, duration string) {
	t.Helper()
	if testing.Short() {
		t.Skip("it takes " + duration)
	}
	if !rig.Supported {
		t.Skip("optional: the soak needs Linux")
	}
	redistest.Program(t) // skips or fails the test without redis-server
}

// TestSoak is a short version of make soak.
func TestSoak(t *testing.T) {
	requireSoak(t, "half a minute")

	var out strings.Builder
	sum, err := soak(t.Context(), &out, options{
		topology: onOneServer, duration: 20 * time.Second, workers: 3, loops: 4,
		overtakes: mostOvertakes, linger: 70 * time.Second,
	})

	t.Log(out.String())
	require.NoError(t, err)
	assert.NotEqual(t, sum.total(), 0, "no fault was injected")
	for _, adapter := range []string{onGoRedis, onRueidis, onRedigo} {
		assert.NotEqual(t, sum.generators[adapter].Working, 0, "the load generator acquired no lock", adapter)
	}
	assert.NotEqual(t, sum.sharers, 0, "shared locks were never used")
	assert.NotEqual(t, sum.ofAll, 0, "All was never used")
	assert.NotEqual(t, sum.adopted, 0, "Adopt was never used")
	assert.NotEqual(t, sum.kinds[reentered], 0, "Reentrant was never used")
	assert.NotEqual(t, sum.kinds[ran], 0, "Exec was never used")
}

// TestScenes runs each topology's scenes with one replica setting. make soak runs all settings.
func TestScenes(t *testing.T) {
	requireSoak(t, "two minutes")
	rules := map[string]replicaRule{onOneServer: withReplicas, onSentinel: configSentinel, onCluster: configReplicas}
	for topology, rule := range rules {
		t.Run(topology, func(t *testing.T) {
			var out strings.Builder
			_, err := soak(t.Context(), &out, options{seed: 1, scenes: 1, only: string(rule), topology: topology})

			t.Log(out.String())
			require.NoError(t, err)
		})
	}
}

// The last line of a killed process may be incomplete.
func TestReadJournalIgnoresTruncatedLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "worker-1.1.jsonl")
	j, err := openJournal(path)
	require.NoError(t, err)
	j.write(event{What: asks, Call: 7, Name: "a", Text: byTry})
	j.write(event{What: held, Call: 7, Name: "a", Fence: 1 << 60, Until: 5})
	_, err = io.WriteString(j.file, `{"at":12,"what":"fr`)
	require.NoError(t, err)
	require.NoError(t, j.close())

	events, err := readJournal(path)

	require.NoError(t, err)
	require.Len(t, events, 2)
	assert.Equal(t, events[1].Who, "worker-1.1")
	assert.Equal(t, events[1].Fence, 1<<60)
	assert.NotEqual(t, events[1].At, 0)
}

func TestOnlyLossyRoundsLoseData(t *testing.T) {
	countLosses := func(r *round) (losses int) {
		n := newNemesis(r)
		for range 2000 {
			if n.pick().loses {
				losses++
			}
		}
		return losses
	}

	assert.Equal(t, countLosses(&round{Seed: 1}), 0)
	assert.Greater(t, countLosses(&round{Seed: 1, Lossy: true}), 0)
}

func TestRoundsAlternateAndFitDuration(t *testing.T) {
	opts := options{duration: 10 * time.Minute, topology: onOneServer}

	assert.True(t, opts.hasTimeFor(8*time.Minute, 8), "a ninth one-minute pair of rounds fits")
	assert.False(t, opts.hasTimeFor(9*time.Minute+30*time.Second, 9), "a tenth pair would overrun")
	for i, wantLossy := range []bool{false, true, false, true} {
		r := opts.round(i)
		assert.Equal(t, r.Lossy, wantLossy, "round", i)
		assert.Less(t, r.Lasts, pair, "round", i)
	}
}
