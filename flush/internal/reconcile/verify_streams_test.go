package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestVerifyStreamWithBadEntries(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappingFor("event"))
	verify := func(opts flush.VerifyOptions, want flush.Verified) {
		t.Helper()
		assertVerified(env, env.Verify(opts), map[string]flush.Verified{"event": want})
	}
	env.Exec("CREATE TRIGGER reject BEFORE INSERT ON event WHEN new.n = 13 BEGIN SELECT RAISE(ABORT, 'rejected'); END")

	env.DoMarked("events:1", "XADD", "1-9", "n", "nine")
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Pending: 1})

	env.DoMarked("events:1", "XADD", "1-10", "n", "10")
	env.DoMarked("events:1", "XADD", "1-13", "n", "13")
	env.RunPass()
	env.AssertDirtyAndParked(0, 2)
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Parked: 1})

	_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.GetParked("events:1 entry 1-9"))
	env.RequireNoError(err)
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 1, Unreadable: 1})

	// The repair must rewind to the unreadable entry, which precedes the missing row.
	env.Exec("DELETE FROM event")
	verify(flush.VerifyOptions{Repair: true}, flush.Verified{Keys: 1, Differ: 1, Repaired: 1})
	env.RunPass()
	env.AssertRows("SELECT n FROM event", "10")
	env.AssertParked("events:1 entry 1-9", "not a 64-bit integer")

	env.Do("SET", "events:2", "not a stream")
	verify(flush.VerifyOptions{}, flush.Verified{Keys: 2, Parked: 1, Unreadable: 1})
}
