package ledger_test

import (
	"testing"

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
