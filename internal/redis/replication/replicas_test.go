package replication_test

import (
	"context"
	"errors"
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

var increment = script.New("return redis.call('HINCRBY', KEYS[1], 'n', 1)")

func connect(t *testing.T, s *redistest.Server) *redistest.Conn {
	conn := redistest.NewConn(s.Addr())
	t.Cleanup(conn.Close)
	return conn
}

func TestReplicasOfAServerThatHasNone(t *testing.T) {
	conn := connect(t, redistest.Start(t))
	for _, runner := range []script.Runner{lockkeepertest.NewMemory(), conn} {
		r := replication.NewReplicas(runner)
		for want := int64(1); want <= 3; want++ {
			before := conn.Requests()
			if reply, err := r.Run(t.Context(), increment, []string{"k"}, nil); reply != want || err != nil {
				t.Fatalf("%T: %v, %v; want %d", runner, reply, err, want)
			}
			if n := conn.Requests() - before; want > 1 && n > 1 {
				t.Errorf("%d requests", n)
			}
		}
	}
}

// WAIT returns a number, and INFO the offset of each replica:
// https://redis.io/docs/latest/commands/wait and https://redis.io/docs/latest/commands/info
func TestReplicasHaveTheWrites(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	conn, runs := connect(t, primary), int64(0)
	run := func(r *replication.Replicas) error {
		t.Helper()
		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		if runs++; reply != runs {
			t.Fatalf("run %d returned %v, %v", runs, reply, err)
		}
		return err
	}
	r := replication.NewReplicas(conn)
	replica.Do(t, "CLIENT", "PAUSE", "400", "WRITE") // longer than WAIT waits
	for range 2 {
		err := run(r)
		require.NoError(t, err)
		require.Equal(t, script.Number(replica.Do(t, "HGET", "k", "n")), runs)
	}
	for _, right := range []string{"wait", "info"} {
		primary.Do(t, "ACL", "SETUSER", "default", "-"+right)
		err := run(replication.NewReplicas(conn))
		require.ErrorIs(t, err, replication.ErrCantWait, right)
		assert.Contains(t, err.Error(), "+"+right, right)
		primary.Do(t, "ACL", "SETUSER", "default", "+"+right)
	}
	err := run(replication.NewReplicas(struct{ script.Runner }{conn}))
	assert.ErrorIs(t, err, replication.ErrCantWait, "without EvalWait")
	replica.Pause()
	assert.NoError(t, run(r), "with a silent replica")
}

// plainConn can also send commands without a script.
type plainConn struct{ *redistest.Conn }

func (c plainConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.Do(ctx, append([]string{name, key}, args...)...)
}

// likeDragonfly lists a replica as src/server/server_family.cc of https://github.com/dragonflydb/dragonfly does: without
// offsets, and with a lag that counts entries. line replaces the replica's line.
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
		conn := redistest.NewConn(service.Start(t, primary))
		defer conn.Close()
		primary.Do(t, "SCRIPT", "FLUSH")                 // a service sees a script only if the server does not know it
		replica.Do(t, "CLIENT", "PAUSE", "400", "WRITE") // longer than the first WAIT waits
		_, err := replication.NewReplicas(plainConn{conn}).Run(t.Context(), increment, []string{name}, nil)
		if got := replica.Do(t, "HGET", name, "n"); err != nil || got != "1" {
			t.Errorf("%s: the replica has %v, and the error is %v", name, got, err)
		}
	}
	if keys := primary.Do(t, "DBSIZE"); keys != int64(len(servicesWithoutOffsets)) {
		t.Errorf("the server has %v keys", keys)
	}
}

// A server that does not tell the number of its replicas may have some.
func TestHiddenReplicasAreNotNone(t *testing.T) {
	t.Parallel()
	conn := redistest.NewConn(redistest.Restrictions{HiddenInfo: redistest.ReplicationInfo}.Service().Start(t, redistest.Start(t)))
	defer conn.Close()
	reply, err := replication.NewReplicas(plainConn{conn}).Run(t.Context(), increment, []string{"k"}, nil)
	if reply != int64(1) || !errors.Is(err, replication.ErrCantWait) {
		t.Errorf("got %v, %v", reply, err)
	}
}

// A script has run even if its server has stopped naming its replicas since the last one, so its reply counts.
func TestReplicasBecomeHidden(t *testing.T) {
	t.Parallel()
	var hides atomic.Bool
	hide := redistest.Restrictions{HiddenInfo: redistest.ReplicationInfo}.Service().Text
	conn := redistest.NewConn(redistest.Service{Text: func(text string) string {
		if hides.Load() {
			return hide(text)
		}
		return text
	}}.Start(t, redistest.Start(t)))
	defer conn.Close()
	r := replication.NewReplicas(plainConn{conn})
	for run := range int64(3) {
		hides.Store(run > 0)
		if reply, err := r.Run(t.Context(), increment, []string{"k"}, nil); reply != run+1 || errors.Is(err, replication.ErrCantWait) != (run > 0) {
			t.Errorf("run %d returned %v, %v", run, reply, err)
		}
	}
}

// The caller learns that a replica does not confirm, is held up only once, and gets the protection back by itself.
func TestSilentReplicaWithoutOffsets(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	conn := redistest.NewConn(redistest.WithoutInfoInScripts().Start(t, primary))
	defer conn.Close()
	r, runs := replication.NewReplicas(plainConn{conn}), int64(0)
	run := func() error {
		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		runs++
		if reply != runs {
			t.Fatalf("run %d returned %v, %v", runs, reply, err)
		}
		return err
	}
	replica.Pause()
	primary.Do(t, "CONFIG", "SET", "maxmemory", "1") // a full server refuses most writes
	_, err := replication.CheckReplicas(t.Context(), plainConn{conn}, "k", false)
	assert.ErrorIs(t, err, replication.ErrCantWait)
	primary.Do(t, "CONFIG", "SET", "maxmemory", "0")
	for range 2 {
		primary.ResetStats(t)
		assert.ErrorIs(t, run(), replication.ErrCantWait, "with a silent replica")
	}
	if waits := primary.Commands(t)["wait"]; waits > 2 {
		t.Errorf("the second run has sent WAIT %d times", waits)
	}
	replica.Resume()
	redistest.WaitFor(t, "the replica confirms again", func() bool { return run() == nil })
}

// A fixedReply answers every script in the same way.
type fixedReply []any

func (r fixedReply) Eval(context.Context, string, []string, []string) (any, error) {
	return []any(r), nil
}

func (r fixedReply) EvalSha(context.Context, string, []string, []string) (any, error) {
	return []any(r), nil
}

func TestGrantedRightIsSoonUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := &struct{ script.Runner }{fixedReply{"NOPERM no permissions to run the 'info' command", nil, int64(1)}}
		r := replication.NewReplicas(conn)
		_, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		require.ErrorIs(t, err, replication.ErrCantWait, "without the right")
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

func (c demotingConn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	c.demote()
	return c.Conn.EvalWait(ctx, src, keys, args, replicas, timeout)
}

// After ErrCantWait, a client grants locks without waiting for replicas.
func TestDemotionDoesNotDisableWait(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	conn := demotingConn{connect(t, primary), func() { primary.Do(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(replica.Port())) }}

	waitsFor, err := replication.CheckReplicas(t.Context(), conn, "k", false)

	assert.NoError(t, err)
	assert.Equal(t, waitsFor, 1)
}
