package adapters_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const clusterBurst = 96

// forEachName calls f concurrently with clusterBurst lock names, and waits for the calls.
func forEachName(prefix string, f func(name string)) {
	var calls sync.WaitGroup
	for i := range clusterBurst {
		calls.Go(func() { f(fmt.Sprint(prefix, i)) })
	}
	calls.Wait()
}

// assertBurstIsGranted acquires locks concurrently, and checks that each caller has received its own grant.
func assertBurstIsGranted(t *testing.T, locks *lockkeeper.Client, prefix string) {
	forEachName(prefix, func(name string) {
		lock := locks.Mutex(name, lockkeeper.WithMaxWait(hangTimeout))
		keys := []string{locks.Prefix() + name}
		err := lock.Do(t.Context(), func(ctx context.Context, lease *lockkeeper.Lease) error {
			value, err := locks.Conn().Eval(ctx, "return redis.call('GET', KEYS[1])", keys, nil)
			assert.Contains(t, fmt.Sprint(value), fmt.Sprintf("%s:%d:", lease.Owner(), lease.Fence()))
			return err
		})
		assert.NoError(t, err, name)
	})
}

func TestGrantsShareWaitOnACluster(t *testing.T) {
	// Run after the synctest tests, which would hang on the timers that this test leaves in a global go-redis pool.
	t.Parallel()
	for _, a := range adapters {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			cluster := redistest.StartFailoverCluster(t)
			for _, node := range cluster.Servers { // no unplanned failover
				node.Do(t, "CONFIG", "SET", "cluster-node-timeout", "3600000")
			}
			primary, replica := cluster.Servers[0], cluster.Servers[3]
			locks, err := lockkeeper.New(a.cluster(t, cluster.Addrs()), lockkeeper.Config{TTL: time.Hour, Replicas: 1})
			require.NoError(t, err)
			defer locks.Close(context.Background())

			redistest.WaitFor(t, "grants share a WAIT", func() bool {
				primary.ResetStats(t)
				assertBurstIsGranted(t, locks, "warm")
				commands := primary.Commands(t)
				return commands["wait"] < commands["pexpire"]/2
			})

			primary.Do(t, "SCRIPT", "FLUSH")
			assertBurstIsGranted(t, locks, "flushed")

			for i := range clusterBurst / 8 {
				if key := fmt.Sprint(locks.Prefix(), "moved", i); cluster.Primary(key) != primary {
					cluster.MoveSlot(key, primary)
				}
			}
			assertBurstIsGranted(t, locks, "moved")

			replica.Pause()
			defer replica.Resume()
			forEachName("unreplicated", func(name string) {
				_, isOnPrimary := primary.Try("EXISTS", locks.Prefix()+name).(int64) // otherwise MOVED
				if isOnPrimary {
					_, err := locks.Mutex(name).Try(t.Context())
					assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
					return
				}
				_, err := locks.Mutex(name, lockkeeper.WithMaxWait(hangTimeout)).Acquire(t.Context())
				assert.NoError(t, err)
			})
		})
	}
}
