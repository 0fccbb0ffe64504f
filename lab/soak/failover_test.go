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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A failover on each topology. make soak runs more of them.
func TestSoakFailovers(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes half a minute")
	}
	if !rig.Supported {
		t.Skip("optional: the soak needs Linux")
	}
	redistest.Program(t) // skips or fails the test if there is none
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
			assert.NotEqual(t, sum.acquired, 0, "no lock was taken")
		})
	}
}

// Two holders are explained only by a failover that has lost writes to the lock, and not even by
// that with a Config.FailoverPause.
func TestAnnounced(t *testing.T) {
	lost := func(from, until int64, name string) event {
		return event{At: ms(from), What: lostWrite, Who: parentName, Until: ms(until), Name: name}
	}
	for _, tt := range []struct {
		name  string
		pause time.Duration
		lost  []event
		want  bool
	}{
		{"no failover", 0, nil, false},
		{"a failover", 0, []event{lost(2500, 2900, "a")}, true},
		{"a lease that it has lost", 0, []event{lost(1700, 1900, "a")}, true},
		{"a lease that it has lost, and that has ended", 0, []event{lost(1400, 1500, "a")}, false},
		{"a failover afterwards", 0, []event{lost(2700, 2900, "a")}, false},
		{"another lock", 0, []event{lost(2500, 2900, "b")}, false},
		{"with a pause", time.Second, []event{lost(2500, 2900, "a")}, false},
	} {
		s := good().has("w4", 1, 2600, 2650, 200) // w1 has it from 1402 to 2900
		s.round.Pause = tt.pause
		s.events = append(s.events, tt.lost...)
		found := s.history().judge()
		i := slices.IndexFunc(found, func(v violation) bool { return v.oracle == "O1 no two holders" })
		assert.GreaterOrEqual(t, i, 0, tt.name)
		assert.Equal(t, found[i].announced, tt.want, tt.name)
	}
}

// All writes after the last common one are lost, whatever their command.
func TestLostWrites(t *testing.T) {
	write := func(name string, commands ...string) [][]string {
		t.Helper()
		var b strings.Builder
		for _, command := range commands {
			b.WriteString(inRESP(strings.Fields(command)))
		}
		b.WriteString("*2\r\n$3\r\nDE") // the server was killed while it wrote
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, []byte(b.String()), 0o600))
		writes, err := readWrites(file, 0)
		require.NoError(t, err)
		require.Len(t, writes, len(commands))
		return writes
	}
	const a, b = "SET lockkeeper:a lk1:w.1:7:7:label PXAT 500", "SET lockkeeper:{b}-1 lk1:w.2:8:8:label PXAT 500"
	const places = "PEXPIREAT {lockkeeper:f}:lk-places 700" // by two servers in the same millisecond
	old := write("old", a, b, "DEL lockkeeper:a", "PEXPIREAT lockkeeper:{b}-1 600", "ZREM {lockkeeper:c}:lk-line w.3", "SET {lockkeeper:d}:lk-fence 9", places)
	got := lostWrites(old, write("new", a, b, "DEL lockkeeper:b", "SET lockkeeper:e lk1:w.4:9:9:label PXAT 900", places))
	names := slices.Sorted(maps.Keys(got))
	assert.SliceEqual(t, names, []string{"a", "c", "d", "f", "{b}-1"}, got)
	if got := lostWrites(old, old); len(got) != 0 {
		t.Errorf("a replica with all writes has lost %v", got)
	}
}

// inRESP returns a command in the format of a server's file.
func inRESP(words []string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return text
}

func TestOptions(t *testing.T) {
	for want, o := range map[string]options{
		`-topology "ring"`:       {topology: "ring"},
		"-pause and -failovers":  {topology: onOneServer, pause: true},
		"can't be negative":      {topology: onCluster, workers: -1},
		"one server has no fail": {topology: onOneServer, failovers: 2},
	} {
		assert.ErrorContains(t, o.complete(), want, o)
	}
}
