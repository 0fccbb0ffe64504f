package schedule

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// lateClaims is a server whose replica gets the locks, but no claim before a certain time.
type lateClaims struct {
	*lockkeepertest.Memory
	back time.Time
}

func (s lateClaims) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, _ time.Duration) (any, int, error) {
	if strings.Contains(src, "-- claim:") && time.Now().Before(s.back) {
		replicas = 0
	}
	reply, err := s.Eval(ctx, src, keys, args)
	return reply, replicas, err
}

func TestTickBeginsWhenTheReplicasHaveItsClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(30 * time.Second)
		server := lateClaims{lockkeepertest.NewMemory(), time.Now().Add(50 * time.Second)}
		locks, err := lockkeeper.New(server, lockkeeper.Config{Replicas: 1})
		require.NoError(t, err)
		defer locks.Close(context.Background())
		var began []time.Time
		s, err := New(locks, Config{Name: "s"}, Job{Name: "pay", When: Every(time.Minute), Run: func(context.Context, Tick) error {
			began = append(began, time.Now())
			return nil
		}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = s.Run(ctx)
		if len(began) != 1 || began[0].Before(server.back) {
			t.Errorf("the replica had the claim at %s, and the tick began at %s", server.back, began)
		}
	})
}

func TestFailoverPauseIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, log := lockkeepertest.NewMemory(), new(aLog)
		server.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			if call.Script == "acquire" {
				return []any{"paused", "", time.Hour.Milliseconds(), time.Now().UnixMicro()}, nil
			}
			return run()
		})
		locks, err := lockkeeper.New(server, lockkeeper.Config{})
		require.NoError(t, err)
		defer locks.Close(context.Background())
		s, err := New(locks, Config{Name: "s", Logger: log.logger()}, Job{Name: "pay", When: Every(10 * time.Second), Run: func(context.Context, Tick) error { return nil }})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_ = s.Run(ctx)
		assert.Equal(t, strings.Count(log.String(), "failover pause"), 1, log)
	})
}
