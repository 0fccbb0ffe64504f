package ledger_test

import (
	"testing"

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
