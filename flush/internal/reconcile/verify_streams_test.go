package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestVerifyStreamWithBadEntries(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.AllSources()[8])
	verify := func(opts flush.VerifyOptions, want flush.Verified) {
		t.Helper()
		wantVerified(w, w.Verify(opts), map[string]flush.Verified{"event": want})
	}
	w.Exec("CREATE TRIGGER reject BEFORE INSERT ON event WHEN new.n = 13 BEGIN SELECT RAISE(ABORT, 'rejected'); END")

	w.DoMarked("events:1", "XADD", "1-9", "n", "nine")
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Pending: 1})

	w.DoMarked("events:1", "XADD", "1-10", "n", "10")
	w.DoMarked("events:1", "XADD", "1-13", "n", "13")
	w.RunPass()
	w.AssertDirtyAndParked(0, 2)
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Parked: 1})

	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.GetParked("events:1 entry 1-9"))
	w.RequireNoError(err)
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Unreadable: 1})

	// The repair must rewind to the unreadable entry, which precedes the missing row.
	w.Exec("DELETE FROM event")
	verify(flush.VerifyOptions{Repair: true}, flush.Verified{Keys: 1, Differ: 1, Repaired: 1})
	w.RunPass()
	w.AssertRows("SELECT n FROM event", "10")
	w.AssertParked("events:1 entry 1-9", "not a 64-bit integer")

	w.Do("SET", "events:2", "not a stream")
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 2, Parked: 1, Unreadable: 1})
}
