package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestSoakFailovers runs one failover on each topology. make soak runs more.
func TestSoakFailovers(t *testing.T) {
	requireSoak(t, "half a minute")
	for topology, pause := range map[string]bool{onSentinel: false, onCluster: true} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			sum, err := soak(t.Context(), &out, options{
				topology: topology, pause: pause, failovers: 1, duration: time.Second, workers: 2, loops: 3,
				overtakes: mostOvertakes, linger: 70 * time.Second,
			})

			t.Log(out.String())
			require.NoError(t, err)
			assert.NotEqual(t, sum.acquired, 0, "no lock was acquired")
		})
	}
}

// Two holders are expected only after a failover that lost writes to the lock, and never with Config.FailoverPause.
func TestLostWritesExplainOverlap(t *testing.T) {
	lost := func(from, until int64, name string) event {
		return event{At: ms(from), What: lostWrite, Who: parentName, Until: ms(until), Name: name}
	}
	for _, tt := range []struct {
		name          string
		pause         time.Duration
		lost          []event
		wantAnnounced bool
	}{
		{name: "no failover"},
		{name: "during a failover", lost: []event{lost(2500, 2900, "a")}, wantAnnounced: true},
		{name: "lost lease is still valid", lost: []event{lost(1700, 1900, "a")}, wantAnnounced: true},
		{name: "lost lease has expired", lost: []event{lost(1400, 1500, "a")}},
		{name: "later failover", lost: []event{lost(2700, 2900, "a")}},
		{name: "another lock", lost: []event{lost(2500, 2900, "b")}},
		{name: "with a pause", pause: time.Second, lost: []event{lost(2500, 2900, "a")}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := validScenario().hold("w4", 1, 2600, 2650, 200) // w1 holds the lock from 1402 to 2900
			s.round.Pause = tt.pause
			s.events = append(s.events, tt.lost...)

			found := s.history().judge()

			i := slices.IndexFunc(found, reportedBy("O1 mutual exclusion"))
			require.GreaterOrEqual(t, i, 0, "the overlap must be reported", found)
			assert.Equal(t, found[i].announced, tt.wantAnnounced)
		})
	}
}

// All writes after the last common one are lost, whatever their command.
func TestLostWritesStartWhereLogsDiverge(t *testing.T) {
	roundTrip := func(name string, commands ...string) [][]string {
		t.Helper()
		var b strings.Builder
		for _, command := range commands {
			b.WriteString(encodeRESP(strings.Fields(command)))
		}
		b.WriteString("*2\r\n$3\r\nDE") // the server was killed in the middle of a write
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, []byte(b.String()), 0o600))

		writes, err := readWrites(file, 0)
		require.NoError(t, err)
		require.Len(t, writes, len(commands))
		return writes
	}

	const a, b = "SET lockkeeper:a lk1:w.1:7:7:label PXAT 500", "SET lockkeeper:{b}-1 lk1:w.2:8:8:label PXAT 500"
	const places = "PEXPIREAT {lockkeeper:f}:lk-places 700" // by two servers in the same millisecond
	old := roundTrip("old", a, b, "DEL lockkeeper:a", "PEXPIREAT lockkeeper:{b}-1 600",
		"ZREM {lockkeeper:c}:lk-line w.3", "SET {lockkeeper:d}:lk-fence 9", places)
	promoted := roundTrip("new", a, b, "DEL lockkeeper:b", "SET lockkeeper:e lk1:w.4:9:9:label PXAT 900", places)

	got := lostWrites(old, promoted)

	names := slices.Sorted(maps.Keys(got))
	assert.SliceEqual(t, names, []string{"a", "c", "d", "f", "{b}-1"}, got)

	got = lostWrites(old, old)
	assert.Equal(t, len(got), 0, "an up-to-date replica loses nothing", got)
}

// encodeRESP encodes a command as it appears in an append-only file.
func encodeRESP(words []string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return text
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	for _, tt := range []struct {
		name, want string
		opts       options
	}{
		{name: "unknown topology", opts: options{topology: "ring"}, want: `-topology "ring"`},
		{name: "standalone pause", opts: options{topology: onOneServer, pause: true}, want: "-pause and -failovers"},
		{name: "negative workers", opts: options{topology: onCluster, workers: -1}, want: "can't be negative"},
		{name: "standalone failover", opts: options{topology: onOneServer, failovers: 2}, want: "one server has no fail"},
	} {
		t.Run(tt.name, func(t *testing.T) { assert.ErrorContains(t, tt.opts.complete(), tt.want) })
	}
}
