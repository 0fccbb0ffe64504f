package ledger_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The application can delete or create a key after a scan has checked it, but before the scan marks it.
func TestMarkAgreesWithTheExistenceOfItsKey(t *testing.T) {
	l := newLedger(t)
	l.server.Do(t, "SET", "existing", "1")
	keys := []string{"existing", "missing"}

	_, err := l.MarkChanged(t.Context(), keys)
	require.NoError(t, err)
	l.requirePage("existing")

	_, err = l.MarkDeleted(t.Context(), "player", keys)
	require.NoError(t, err)
	marks := l.requirePage(keys...).Marks
	assert.False(t, marks[0].IsDelete(), "the existing key")
	assert.True(t, marks[1].IsDelete(), "the missing key")
}

// createKeys creates player:0 to player:N-1, and returns their names.
func (l *testLedger) createKeys(n int) (keys []string) {
	command := []string{"MSET"}
	for i := range n {
		keys = append(keys, fmt.Sprint("player:", i))
		command = append(command, keys[i], "1")
	}
	l.server.Do(l.t, command...)
	return keys
}

// countCommands returns how many commands Redis runs during f, including those in scripts.
func (l *testLedger) countCommands(f func()) (total int64) {
	_, err := l.KeysExist(l.t.Context(), nil) // the first call examines the server
	require.NoError(l.t, err)

	l.server.ResetStats(l.t)
	f()
	for _, calls := range l.server.Commands(l.t) {
		total += calls
	}
	return total
}

func TestKeysExistFindsEachMissingKey(t *testing.T) {
	const keyCount, overhead = 1000, 20
	tests := []struct {
		name        string
		isMissing   func(i int) bool
		maxCommands int64
	}{
		{name: "none", isMissing: func(int) bool { return false }, maxCommands: overhead},
		{name: "all", isMissing: func(int) bool { return true }, maxCommands: overhead},
		{name: "first and last", isMissing: func(i int) bool { return i%(keyCount-1) == 0 }, maxCommands: 2 * overhead},
		{name: "every other", isMissing: func(i int) bool { return i%2 == 0 }, maxCommands: keyCount + overhead},
	}
	l := newLedger(t)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			keys := l.createKeys(keyCount)
			want := make([]bool, keyCount)
			for i := range keys {
				want[i] = !tt.isMissing(i)
				if !want[i] {
					keys[i] += ":missing"
				}
			}

			commands := l.countCommands(func() {
				exist, err := l.KeysExist(t.Context(), keys)
				require.NoError(t, err)
				assert.SliceEqual(t, exist, want)
			})

			assert.LessOrEqual(t, commands, tt.maxCommands)
		})
	}
}

func TestKeyStatesReportEachKindOfMark(t *testing.T) {
	l := newLedger(t)
	l.server.Do(t, "MSET", "clean", "1", "parked", "1")
	l.server.Do(t, "HSET", l.keys.Parked, "parked", "{}")
	l.server.Do(t, "HSET", l.keys.Versions, "deferred", "1U")
	l.server.Do(t, "ZADD", l.keys.Dirty, "1", "unversioned")
	l.server.Do(t, "SADD", l.keys.Changed, "changed")
	l.server.Do(t, "SADD", l.keys.Deleted, "deleted")

	keys := []string{"clean", "missing", "parked", "deferred", "unversioned", "changed", "deleted"}
	states, err := l.KeyStates(t.Context(), keys)

	require.NoError(t, err)
	unmarked := []ledger.KeyState{{Exists: true}, {}, {Exists: true, Parked: true}}
	marked := slices.Repeat([]ledger.KeyState{{Marked: true}}, 4)
	assert.SliceEqual(t, states, slices.Concat(unmarked, marked))
}

func TestKeyStatesOfFlushedKeysTakeFewCommands(t *testing.T) {
	l := newLedger(t)
	keys := l.createKeys(1000)

	commands := l.countCommands(func() {
		_, err := l.KeyStates(t.Context(), keys)
		require.NoError(t, err)
	})

	assert.Less(t, commands, 30)
}
