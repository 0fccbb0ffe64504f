package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestWorkerNeitherReplacesNorEndsAnOperatorsPause(t *testing.T) {
	l := newLedger(t)
	wantReason := func(want string) ledger.Control {
		t.Helper()
		control, err := l.ReadControl(t.Context())
		got := control.Pauses()["player"].Reason
		require.NoError(t, err)
		require.Equal(t, got, want)
		return control
	}
	automatic := ledger.Pause{Reason: "no table", Auto: true}
	l.must(l.Pause(t.Context(), "player", automatic))
	seenByWorker := wantReason("no table")

	l.must(l.Pause(t.Context(), "player", ledger.Pause{Reason: "a migration"}))
	l.must(l.EndAutoPause(t.Context(), seenByWorker, "player"))
	wantReason("a migration")
	l.must(l.Pause(t.Context(), "player", automatic))
	wantReason("a migration")
	l.must(l.ResumeMapping(t.Context(), "player"))
	wantReason("")
}
