package schedule

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The state of each job is on the server where other processes look for it, or the schedule refuses to run.
func TestJobsBehindTwemproxy(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	for _, byTags := range []bool{false, true} {
		conn := redistest.NewConn(redistest.StartTwemproxy(t, byTags, a, b))
		defer conn.Close()
		locks, err := lockkeeper.New(patientConn{slowConn{conn}}, lockkeeper.Config{TTL: time.Hour})
		require.NoError(t, err)
		defer locks.Close(context.Background())
		jobs := make([]Job, 200)
		for i := range jobs {
			jobs[i] = Job{Name: fmt.Sprint("job", i), When: Every(24 * time.Hour), Run: func(context.Context, Tick) error { return nil }}
		}
		s, err := New(locks, Config{Name: "nightly"}, jobs...)
		require.NoError(t, err)
		if !byTags {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := s.Run(ctx); !errors.Is(err, lockkeeper.ErrInvalid) || !strings.Contains(err.Error(), "hash tags") {
				t.Errorf("behind a proxy that ignores hash tags: %v", err)
			}
			continue
		}
		require.NoError(t, s.joinAll(t.Context()))
		for _, r := range s.jobs() {
			if n, err := conn.Do(t.Context(), "EXISTS", r.store.Keys(r.Name).State); n != int64(1) {
				t.Fatalf("%s: EXISTS answers %v, %v", r.store.Keys(r.Name).State, n, err)
			}
		}
	}
}

// A patientConn ignores deadlines.
type patientConn struct{ slowConn }

func (c patientConn) EvalSha(_ context.Context, sha string, keys, args []string) (any, error) {
	return c.slowConn.EvalSha(context.Background(), sha, keys, args)
}

func (c patientConn) Eval(_ context.Context, src string, keys, args []string) (any, error) {
	return c.slowConn.Eval(context.Background(), src, keys, args)
}
