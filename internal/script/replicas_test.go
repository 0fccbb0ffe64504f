package script_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/script"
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
		r := script.NewReplicas(runner)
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
	run := func(r *script.Replicas) error {
		t.Helper()
		reply, err := r.Run(t.Context(), increment, []string{"k"}, nil)
		if runs++; reply != runs {
			t.Fatalf("run %d returned %v, %v", runs, reply, err)
		}
		return err
	}
	r := script.NewReplicas(conn)
	replica.Do(t, "CLIENT", "PAUSE", "400", "WRITE") // longer than WAIT waits
	for range 2 {
		if err := run(r); err != nil || script.Number(replica.Do(t, "HGET", "k", "n")) != runs {
			t.Fatalf("the replica lacks write %d: %v", runs, err)
		}
	}
	for _, right := range []string{"wait", "info"} {
		primary.Do(t, "ACL", "SETUSER", "default", "-"+right)
		if err := run(script.NewReplicas(conn)); !errors.Is(err, script.ErrCantWait) || !strings.Contains(err.Error(), "+"+right) {
			t.Errorf("without %s: %v", right, err)
		}
		primary.Do(t, "ACL", "SETUSER", "default", "+"+right)
	}
	if err := run(script.NewReplicas(struct{ script.Runner }{conn})); !errors.Is(err, script.ErrCantWait) {
		t.Errorf("without EvalWait: %v", err)
	}
	replica.Pause()
	if err := run(r); err != nil {
		t.Errorf("with a silent replica: %v", err)
	}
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
		r := script.NewReplicas(conn)
		if _, err := r.Run(t.Context(), increment, []string{"k"}, nil); !errors.Is(err, script.ErrCantWait) {
			t.Fatalf("without the right: %v", err)
		}
		conn.Runner = lockkeepertest.NewMemory()
		time.Sleep(5 * time.Second)
		if _, err := r.Run(t.Context(), increment, []string{"k"}, nil); err != nil {
			t.Errorf("with the right: %v", err)
		}
	})
}
