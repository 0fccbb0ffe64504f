package ledger_test

import (
	"os"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// firstEpoch is the epoch that Redis has at the start of each test.
const firstEpoch = 1

// jobTag is the hash tag of the job's own keys.
const jobTag = "{players}"

var testJob = source.Job{Name: "players", OwnKey: jobTag + "dirty", OutsideKey: "player:1"}

// A testLedger is the ledger of a job with the table player, on a Redis of its own.
type testLedger struct {
	*ledger.Ledger
	t      *testing.T
	server *redistest.Server
	conn   script.Runner
	keys   ledger.Keys
}

func newLedger(t *testing.T) *testLedger {
	t.Helper()
	server := redistest.Start(t)
	conn := redistest.NewConn(server.Addr())
	t.Cleanup(conn.Close)
	return newLedgerOn(t, server, conn, source.NewRedis(redistest.NoDeadlineConn{Conn: conn}, testJob))
}

// newClusterLedger is like newLedger, on a cluster. The server of the result has the job's own slot.
func newClusterLedger(t *testing.T) *testLedger {
	t.Helper()
	cluster := redistest.ClusterOf(t, redistest.StartCluster(t, 3, 0))
	client := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs(), ReadTimeout: time.Minute})
	t.Cleanup(func() { assert.NoError(t, client.Close()) })
	conn := goredisconn.New(client)
	return newLedgerOn(t, cluster.Primary(jobTag), conn, source.NewRedis(conn, testJob))
}

func newLedgerOn(t *testing.T, server *redistest.Server, conn script.Runner, redis *source.Redis) *testLedger {
	t.Helper()
	keys := ledger.Keys{
		Dirty: jobTag + "dirty", Versions: jobTag + "versions", Clock: jobTag + "clock", Epoch: jobTag + "epoch",
		Changed: jobTag + "changed", Deleted: jobTag + "deleted", Listed: jobTag + "listed",
		Parked: jobTag + "parked", Waiting: jobTag + "waiting", Cursors: jobTag + "cursors",
		Control: jobTag + "control", StagingLog: jobTag + "staging", Members: jobTag + "members",
		Digests: func(table string) string { return jobTag + "digests:" + table },
		Held:    func(table string) string { return jobTag + "held:" + table },
	}
	l := &testLedger{Ledger: ledger.New(redis, keys, []string{"player"}), t: t, server: server, conn: conn, keys: keys}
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
