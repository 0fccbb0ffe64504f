package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestNewerMarkKeepsParkedDelete(t *testing.T) {
	l := newLedger(t)
	l.change("player:1")
	for version, want := range map[string]bool{"42U": false, "42D": true, "42DU": true, "": false} {
		l.server.Do(t, "HSET", l.keys.Parked, "player:1", `{"reason":"rejected","version":"`+version+`"}`)
		page := l.requirePage("player:1")

		require.NoError(t, l.AddParkedState(t.Context(), page))

		assert.Equal(t, page.Marks[0].IsDelete(), want, "parked version "+version)
	}
}

func TestParkedKeysAreCheckedInBulk(t *testing.T) {
	const keyCount = 100
	l := newLedger(t)
	ack := ledger.NewAck(l.requirePage())
	for _, key := range l.createKeys(keyCount) {
		ack.Park(ledger.Mark{Key: key}, ledger.Cause{Table: "player", Reason: "invalid", IsInRedis: true})
	}
	_, err := l.Acknowledge(t.Context(), firstEpoch, &ack)
	require.NoError(t, err)
	l.server.Do(t, "DEL", "player:7")

	var check ledger.ParkedCheck
	commands := l.countCommands(func() { check, err = l.FindRemovedParked(t.Context(), "") })

	require.NoError(t, err)
	require.Equal(t, len(check.Removed), 1)
	assert.Equal(t, check.Removed[0].Key, "player:7")
	assert.Equal(t, check.Records, keyCount)
	assert.Less(t, commands, keyCount/2)
}
