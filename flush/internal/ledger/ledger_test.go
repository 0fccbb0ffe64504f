package ledger_test

import (
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// firstEpoch is the epoch that Redis has at the start of each test.
const firstEpoch = 1

// A testLedger is the ledger of a job with the table player, on a Redis of its own.
type testLedger struct {
	*ledger.Ledger
	t      *testing.T
	server *redistest.Server
	keys   ledger.Keys
}

func newLedger(t *testing.T) *testLedger {
	t.Helper()
	server := redistest.Start(t)
	conn := redistest.NewConn(server.Addr())
	t.Cleanup(conn.Close)
	keys := ledger.Keys{
		Dirty: "dirty", Versions: "versions", Clock: "clock", Changed: "changed", Deleted: "deleted", Epoch: "epoch",
		Parked: "parked", Waiting: "waiting", Cursors: "cursors", Control: "control", StagingLog: "staging",
		Digests: func(table string) string { return "digests:" + table },
		Held:    func(table string) string { return "held:" + table },
	}
	job := source.Job{Name: "players", OwnKey: keys.Dirty, OutsideKey: "player:1"}
	redis := source.NewRedis(redistest.NoDeadlineConn{Conn: conn}, job)
	l := &testLedger{Ledger: ledger.New(redis, keys, []string{"player"}), t: t, server: server, keys: keys}
	_, err := l.InstallEpoch(t.Context(), firstEpoch)
	require.NoError(t, err)
	return l
}

// change writes to keys and marks them, one after the other, with the script that applications use.
func (l *testLedger) change(keys ...string) {
	l.t.Helper()
	markScript, err := os.ReadFile("../../lua/mark.lua")
	require.NoError(l.t, err)
	for _, key := range keys {
		l.server.Do(l.t, "EVAL", string(markScript), "4", key, l.keys.Dirty, l.keys.Versions, l.keys.Clock, "U", "INCR")
	}
}

// requirePage checks the keys of the next page of marks, and returns the page.
func (l *testLedger) requirePage(keys ...string) *ledger.Page {
	l.t.Helper()
	page, err := l.NextPage(l.t.Context(), 0, 100)
	require.NoError(l.t, err)
	require.SliceEqual(l.t, page.Keys(), keys)
	return &page
}
