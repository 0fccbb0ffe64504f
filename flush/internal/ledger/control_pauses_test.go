package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestWorkerNeitherReplacesNorEndsAnOperatorsPause(t *testing.T) {
	l := newLedger(t)
	requireReason := func(want string) ledger.Control {
		t.Helper()
		control, err := l.ReadControl(t.Context())
		require.NoError(t, err)
		require.Equal(t, control.Pauses()["player"].Reason, want)
		return control
	}

	automatic := ledger.Pause{Reason: "no table", Auto: true}
	require.NoError(t, l.Pause(t.Context(), "player", automatic))
	seenByWorker := requireReason("no table")

	require.NoError(t, l.Pause(t.Context(), "player", ledger.Pause{Reason: "a migration"}))
	require.NoError(t, l.EndAutoPause(t.Context(), seenByWorker, "player"))
	requireReason("a migration")
	require.NoError(t, l.Pause(t.Context(), "player", automatic))
	requireReason("a migration")
	require.NoError(t, l.ResumeMapping(t.Context(), "player"))
	requireReason("")
}
