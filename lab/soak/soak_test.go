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

// Half a minute of the soak. make soak runs it for longer.
func TestSoak(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes half a minute")
	}
	if !rig.Supported {
		t.Skip("optional: the soak needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
	var out strings.Builder
	sum, err := soak(t.Context(), &out, options{
		duration: 20 * time.Second, workers: 3, loops: 4, overtakes: mostOvertakes, linger: 70 * time.Second, topology: onOneServer,
	})
	t.Log(out.String())
	require.NoError(t, err)
	assert.NotEqual(t, sum.total(), 0, "there was no fault")
	assert.NotEqual(t, min(sum.crowds[onGoRedis].Working, sum.crowds[onRueidis].Working, sum.crowds[onRedigo].Working), 0, "a crowd has got no lock")
	assert.NotEqual(t, min(sum.sharers, sum.ofAll, sum.adopted, sum.kinds[reentered], sum.kinds[ran]), 0, "a kind of lock was not used")
}

// The scenes of each topology, with one of the settings for replicas. make soak runs all of them.
func TestScenes(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes two minutes")
	}
	if !rig.Supported {
		t.Skip("optional: the soak needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
	for topology, rule := range map[string]replicaRule{onOneServer: withReplicas, onSentinel: configSentinel, onCluster: configReplicas} {
		t.Run(topology, func(t *testing.T) {
			var out strings.Builder
			_, err := soak(t.Context(), &out, options{seed: 1, scenes: 1, only: string(rule), topology: topology})
			t.Log(out.String())
			require.NoError(t, err)
		})
	}
}

// The last line of a killed process may be incomplete.
func TestReadJournal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "worker-1.1.jsonl")
	j, err := openJournal(path)
	require.NoError(t, err)
	j.write(event{What: asks, Call: 7, Name: "a", Text: byTry})
	j.write(event{What: held, Call: 7, Name: "a", Fence: 1 << 60, Until: 5})
	if _, err := io.WriteString(j.file, `{"at":12,"what":"fr`); err != nil {
		t.Fatal(err)
	}
	require.NoError(t, j.close())
	events, err := readJournal(path)
	require.NoError(t, err)
	require.Len(t, events, 2)
	e := events[1]
	assert.Equal(t, e.Who, "worker-1.1")
	assert.Equal(t, e.Fence, 1<<60)
	assert.NotEqual(t, e.At, 0)
}

// The weights decide how often each fault comes. Faults that lose memory come only in lossy
// rounds.
func TestPick(t *testing.T) {
	for _, lossy := range []bool{false, true} {
		n := newNemesis(&round{Seed: 1, Lossy: lossy})
		loses := 0
		for range 2000 {
			if n.pick().loses {
				loses++
			}
		}
		if lossy != (loses > 0) {
			t.Errorf("lossy %t: %d of 2000 faults lose the server's memory", lossy, loses)
		}
	}
}

// A run ends in time, and has rounds of both kinds.
func TestHasTimeFor(t *testing.T) {
	o := options{duration: 10 * time.Minute, topology: onOneServer}
	if !o.hasTimeFor(8*time.Minute, 8) || o.hasTimeFor(9*time.Minute+30*time.Second, 9) {
		t.Error("a run does not end in time")
	}
	for i, lossy := range []bool{false, true, false, true} {
		r := o.round(i)
		assert.Equal(t, r.Lossy, lossy, i)
		assert.Less(t, r.Lasts, pair, i)
	}
}
