package replication_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

const withoutSentinel = false

var increment = script.New("return redis.call('HINCRBY', KEYS[1], 'n', 1)")

func connect(t *testing.T, addr string) *redistest.Conn {
	conn := redistest.NewConn(addr)
	t.Cleanup(conn.Close)
	return conn
}

func TestRunWithoutReplicasCostsOneRequest(t *testing.T) {
	conn := connect(t, redistest.Start(t).Addr())
	for name, runner := range map[string]script.Runner{"Memory": lockkeepertest.NewMemory(), "Redis": conn} {
		t.Run(name, func(t *testing.T) {
			r := replication.NewReplicas(runner)
			for run := int64(1); run <= 3; run++ {
				before := conn.Requests()

				reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)

				require.NoError(t, err)
				require.Equal[any](t, reply, run)
				if run > 1 { // the first run also loads the script
					assert.LessOrEqual(t, conn.Requests()-before, 1)
				}
			}
		})
	}
}

// WAIT returns a number, and INFO the offset of each replica:
// https://redis.io/docs/latest/commands/wait and https://redis.io/docs/latest/commands/info
func TestReplicasHaveTheWrites(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	conn := connect(t, primary.Addr())
	var runs int64
	run := func(r *replication.Replicas) error {
		t.Helper()
		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		runs++
		require.Equal[any](t, reply, runs, err)
		return err
	}
	r := replication.NewReplicas(conn)

	replica.Do(t, "CLIENT", "PAUSE", "400", "WRITE") // longer than WAIT waits
	for range 2 {
		require.NoError(t, run(r))
		require.Equal(t, script.Number(replica.Do(t, "HGET", "k", "n")), runs, "the replica must have the write")
	}

	for _, command := range []string{"wait", "info"} {
		primary.Do(t, "ACL", "SETUSER", "default", "-"+command)
		err := run(replication.NewReplicas(conn))
		assert.ErrorIs(t, err, replication.ErrCantWait, "without "+command)
		assert.ErrorContains(t, err, "+"+command)
		primary.Do(t, "ACL", "SETUSER", "default", "+"+command)
	}

	err := run(replication.NewReplicas(struct{ script.Runner }{conn}))
	assert.ErrorIs(t, err, replication.ErrCantWait, "without EvalWait")

	replica.Pause()
	assert.NoError(t, run(r), "with an unresponsive replica")
}

// plainConn can also send commands without a script.
type plainConn struct{ *redistest.Conn }

func (c plainConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.Do(ctx, append([]string{name, key}, args...)...)
}

// likeDragonfly lists a replica as src/server/server_family.cc of https://github.com/dragonflydb/dragonfly does:
// without offsets, and with a lag that counts entries. line replaces the replica's line.
func likeDragonfly(line string) redistest.Service {
	replica, offset := regexp.MustCompile(`slave0:.*`), regexp.MustCompile(`master_repl_offset:.*`)
	return redistest.Service{Text: func(text string) string {
		return offset.ReplaceAllString(replica.ReplaceAllString(text, line), "")
	}}
}

var servicesWithoutOffsets = map[string]redistest.Service{
	"no INFO in scripts":         redistest.WithoutInfoInScripts(),
	"one entry behind":           likeDragonfly("slave0:ip=127.0.0.1,port=1,state=online,lag=1"),
	"six entries behind":         likeDragonfly("slave0:ip=127.0.0.1,port=1,state=stable_sync,lag=6"),
	"only the count":             redistest.Restrictions{HiddenInfo: []string{`slave\d`}}.Service(),
	"only the replicas' offsets": redistest.Restrictions{HiddenInfo: []string{"master_repl_offset"}}.Service(),
	"a hidden replica":           likeDragonfly(""),
}

func TestReplicasWithoutOffsetsHaveTheWrites(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	for name, service := range servicesWithoutOffsets {
		t.Run(name, func(t *testing.T) {
			conn := connect(t, service.Start(t, primary))
			primary.Do(t, "SCRIPT", "FLUSH")                 // a service sees only scripts that are not cached
			replica.Do(t, "CLIENT", "PAUSE", "400", "WRITE") // longer than the first WAIT waits

			_, err := replication.NewReplicas(plainConn{conn}).Run(t.Context(), increment, []string{name}, nil)

			assert.NoError(t, err)
			assert.Equal(t, replica.Do(t, "HGET", name, "n"), "1")

			primary.Do(t, "DEL", name)
			assert.Equal[any](t, primary.Do(t, "DBSIZE"), int64(0), "Run must leave no keys of its own")
		})
	}
}

// A server that hides the number of its replicas may still have some.
func TestRunCannotWaitForHiddenReplicas(t *testing.T) {
	t.Parallel()
	service := redistest.Restrictions{HiddenInfo: redistest.ReplicationInfo}.Service()
	conn := connect(t, service.Start(t, redistest.Start(t)))

	reply, err := replication.NewReplicas(plainConn{conn}).Run(t.Context(), increment, []string{"k"}, nil)

	assert.ErrorIs(t, err, replication.ErrCantWait)
	assert.Equal[any](t, reply, int64(1))
}

// The script has run, so the caller needs its reply along with the error.
func TestRunReturnsReplyIfReplicasBecomeHidden(t *testing.T) {
	t.Parallel()
	var hides atomic.Bool
	hide := redistest.Restrictions{HiddenInfo: redistest.ReplicationInfo}.Service().Text
	service := redistest.Service{Text: func(text string) string {
		if hides.Load() {
			return hide(text)
		}
		return text
	}}
	r := replication.NewReplicas(plainConn{connect(t, service.Start(t, redistest.Start(t)))})

	for i, isHidden := range []bool{false, true, true} {
		hides.Store(isHidden)

		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)

		assert.Equal[any](t, reply, int64(i+1))
		assert.Equal(t, errors.Is(err, replication.ErrCantWait), isHidden, fmt.Sprint("run ", i+1), err)
	}
}

// The caller gets an error, is delayed only once, and is protected again as soon as the replica recovers.
func TestUnresponsiveReplicaWithoutOffsetsIsReported(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	conn := connect(t, redistest.WithoutInfoInScripts().Start(t, primary))
	r := replication.NewReplicas(plainConn{conn})
	var runs int64
	run := func() error {
		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		runs++
		require.Equal[any](t, reply, runs, err)
		return err
	}

	replica.Pause()
	primary.Do(t, "CONFIG", "SET", "maxmemory", "1") // a full server refuses most writes
	_, err := replication.CheckReplicas(t.Context(), plainConn{conn}, "k", withoutSentinel)
	assert.ErrorIs(t, err, replication.ErrCantWait)
	primary.Do(t, "CONFIG", "SET", "maxmemory", "0")

	for range 2 {
		primary.ResetStats(t)
		assert.ErrorIs(t, run(), replication.ErrCantWait, "with an unresponsive replica")
	}
	assert.LessOrEqual(t, primary.Commands(t)["wait"], 2, "the second run must not keep waiting")

	replica.Resume()
	redistest.WaitFor(t, "the replica confirms again", func() bool { return run() == nil })
}

// A fixedReply returns the same reply for every script.
type fixedReply []any

func (r fixedReply) Eval(context.Context, string, []string, []string) (any, error) {
	return []any(r), nil
}

func (r fixedReply) EvalSha(context.Context, string, []string, []string) (any, error) {
	return []any(r), nil
}

func TestRunRecoversSoonAfterPermissionIsGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := &struct{ script.Runner }{fixedReply{"NOPERM no permissions to run the 'info' command", nil, int64(1)}}
		r := replication.NewReplicas(conn)
		_, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		require.ErrorIs(t, err, replication.ErrCantWait)

		conn.Runner = lockkeepertest.NewMemory()
		time.Sleep(5 * time.Second)
		_, err = r.Run(t.Context(), increment, []string{"k"}, nil)
		assert.NoError(t, err)
	})
}

// A demotingConn turns its server into a replica just before WAIT.
type demotingConn struct {
	*redistest.Conn
	demote func()
}

func (c demotingConn) EvalWait(
	ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration,
) (any, int, error) {
	c.demote()
	return c.Conn.EvalWait(ctx, src, keys, args, replicas, timeout)
}

// After ErrCantWait, a client grants locks without waiting for replicas.
func TestDemotionDoesNotDisableWait(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	demote := func() { primary.Do(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(replica.Port())) }
	conn := demotingConn{Conn: connect(t, primary.Addr()), demote: demote}

	waitsFor, err := replication.CheckReplicas(t.Context(), conn, "k", withoutSentinel)

	assert.NoError(t, err)
	assert.Equal(t, waitsFor, 1)
}

func TestRunSucceedsOnlyIfLaggingReplicaCatchesUpWithSamePrimary(t *testing.T) {
	const timeout, pollInterval = 10 * time.Second, 50 * time.Millisecond
	for name, tt := range map[string]struct {
		change   func(*fakePrimary)
		wantErr  error
		wantTook time.Duration
	}{
		"replica catches up": {change: func(p *fakePrimary) { p.isReplicated = true }, wantTook: pollInterval},
		"replica keeps lagging": {
			change:  func(*fakePrimary) {},
			wantErr: replication.ErrNotReplicated, wantTook: timeout + pollInterval,
		},
		"run ID changes": {
			change:  func(p *fakePrimary) { p.runID, p.isReplicated = "new", true },
			wantErr: replication.ErrNotReplicated, wantTook: pollInterval,
		},
		"replication ID changes": {
			change:  func(p *fakePrimary) { p.replID, p.isReplicated = "new", true },
			wantErr: replication.ErrNotReplicated, wantTook: pollInterval,
		},
		"primary goes down": {
			change:  func(p *fakePrimary) { p.err = errors.New("connection refused") },
			wantErr: replication.ErrNotReplicated, wantTook: pollInterval,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary := new(fakePrimary)
				primary.changeAfter(pollInterval/2, tt.change)
				start := time.Now()

				_, err := replication.NewReplicas(primary).Run(t.Context(), increment, []string{"k"}, nil)

				assert.ErrorIs(t, err, tt.wantErr)
				assert.Equal(t, time.Since(start), tt.wantTook)
			})
		})
	}
}
