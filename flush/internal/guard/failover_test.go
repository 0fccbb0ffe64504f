package guard_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A new primary refuses a partial resynchronization of a server that is ahead of it, and counts that in sync_partial_err:
// https://redis.io/docs/latest/commands/info/
func TestFormerPrimaryWithUnseenEntriesIsReported(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		lateWrite  []string // the former primary accepts it after the worker has left
		wantLosses []string
	}{
		{name: "lost entry", lateWrite: []string{"RPUSH", "log", "lost"}, wantLosses: []string{"redis_writes"}},
		{name: "no loss", lateWrite: []string{"PING"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			primary.Do(t, "CONFIG", "SET", "repl-ping-replica-period", "3600") // a ping would count as a write
			proxy := redistest.NewProxy(t, primary.Addr())
			env := flushtest.NewEnv(t, flushtest.NewClient(t, proxy.Addr()), flushtest.LogQueue())
			engine := env.NewEngine(env.Conn, nil)
			env.Do("RPUSH", "log", "a")
			env.RunPassWith(env.Begin(engine))
			awaitReplica(t, primary, replica)

			replica.Do(t, "REPLICAOF", "NO", "ONE")
			proxy.Redirect(replica.Addr())
			proxy.ResetConnections()
			env.RunPassWith(env.Begin(engine))
			primary.Do(t, tt.lateWrite...)
			replica.Replace(primary)
			awaitReplica(t, replica, primary)
			env.Do("RPUSH", "log", "b")
			env.RunPassWith(env.Begin(engine))

			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertLosses(tt.wantLosses...)
		})
	}
}

// awaitReplica waits until the replica is connected and has all writes.
func awaitReplica(t *testing.T, primary, replica *redistest.Server) {
	t.Helper()
	redistest.WaitFor(t, "the replica has all writes", func() bool {
		written := flushstate.ParseInfo(primary.Do(t, "INFO", "replication").(string))
		received := flushstate.ParseInfo(replica.Do(t, "INFO", "replication").(string))
		return received["master_link_status"] == "up" && received["master_repl_offset"] == written["master_repl_offset"]
	})
}

// A failingOverConn calls failOver after the first script that consumes from the list "log", and reports that no replica
// has acknowledged it.
type failingOverConn struct {
	flushtest.NoDeadlineConn
	beforeTake, failOver func()
}

func (c *failingOverConn) EvalWait(
	ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration,
) (reply any, have int, err error) {
	ctx = redistest.WithoutDeadline(ctx)
	if c.failOver == nil || !slices.Contains(keys, "log") {
		return c.NoDeadlineConn.EvalWait(ctx, src, keys, args, replicas, timeout)
	}

	c.beforeTake()
	reply, _, err = c.NoDeadlineConn.EvalWait(ctx, src, keys, args, replicas, timeout)
	c.failOver()
	c.failOver = nil
	return reply, 0, err
}

func TestFailoverThatLosesAStagedBatchIsReported(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		isLinkDown bool
		wantLosses []string
	}{
		{name: "replica lacks the batch", isLinkDown: true, wantLosses: []string{"redis_writes"}},
		{name: "replica has the batch"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			link := redistest.NewProxy(t, primary.Addr())
			host, port, _ := strings.Cut(link.Addr(), ":")
			replica.Do(t, "REPLICAOF", host, port)
			proxy := redistest.NewProxy(t, primary.Addr())
			env := flushtest.NewEnv(t, flushtest.NewClient(t, proxy.Addr()), flushtest.LogQueue())
			conn := &failingOverConn{Conn: goredisconn.New(env.Redis)}
			session := env.Begin(env.NewEngine(conn, nil))
			awaitReplica(t, primary, replica)
			env.RunPassWith(session)
			awaitReplica(t, primary, replica)

			conn.beforeTake = func() {
				if tt.isLinkDown {
					link.DropTraffic()
				}
			}
			conn.failOver = func() {
				if !tt.isLinkDown {
					awaitReplica(t, primary, replica)
				}
				replica.Do(t, "REPLICAOF", "NO", "ONE")
				proxy.Redirect(replica.Addr())
				primary.Kill()
			}
			env.Do("RPUSH", "log", "a")
			awaitReplica(t, primary, replica)
			_, err := session.Pass(t.Context())
			require.Error(t, err)
			env.Do("RPUSH", "log", "b")
			env.PassUntilIdle(session)

			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertLosses(tt.wantLosses...)
		})
	}
}
