package valkeyconn

// This file is not generated. These tests aren't among the shared ones in the parent directory, because make test
// would then have to compile valkey-go.

import (
	"context"
	"testing"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func sentinelOptions(s *redistest.Sentinel) valkey.ClientOption {
	return valkey.ClientOption{InitAddress: s.Addrs(), Sentinel: valkey.SentinelOption{MasterSet: s.Name}}
}

func newSentinelClient(t *testing.T, s *redistest.Sentinel) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(New(connect(t, ForSentinel(sentinelOptions(s)))), lockkeeper.Config{
		TTL:      time.Hour,
		Sentinel: &lockkeeper.Sentinel{Name: s.Name, Addrs: s.Addrs()},
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(t.Context()) }) // the servers may be down
	return locks
}

func TestLeaseSurvivesSentinelFailover(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*redistest.Sentinel){
		"primary killed": func(s *redistest.Sentinel) { s.Primary().Kill() },
		"primary and Sentinel unresponsive": func(s *redistest.Sentinel) {
			s.Sentinels[0].Pause() // the one that the clients use
			s.Primary().Pause()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := redistest.StartSentinel(t)
			holder := newSentinelClient(t, s)
			rival := newSentinelClient(t, s)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			lease, err := holder.Mutex("orders").Acquire(ctx)
			require.NoError(t, err)
			s.WaitForStable() // both replicas have the lock

			fail(s)

			_, err = holder.Mutex("invoices").Acquire(ctx)
			require.NoError(t, err, "the holder must find the new primary")
			_, err = rival.Mutex("reports").Acquire(ctx)
			require.NoError(t, err, "the rival must find the new primary")
			_, err = rival.Mutex("orders").Try(ctx)
			require.ErrorIs(t, err, lockkeeper.ErrHeld)

			require.NoError(t, lease.Release(ctx))
			next, err := rival.Mutex("orders").Acquire(ctx)
			require.NoError(t, err)
			assert.Greater(t, next.Fence(), lease.Fence())
		})
	}
}

// The advice depends on an unexported field of the client, which the compiler can't check.
func TestSentinelAdviceNamesForSentinel(t *testing.T) {
	t.Parallel()
	const ttl = lockkeeper.DefaultTTL
	opts := sentinelOptions(redistest.StartSentinel(t))

	withDefaults := New(connect(t, opts))
	asDocumented := New(connect(t, ForSentinel(opts)))

	assert.Contains(t, withDefaults.TimeoutAdvice(ttl), "valkey.NewClient(valkeyconn.ForSentinel(option))")
	assert.Equal(t, asDocumented.TimeoutAdvice(ttl), "")
}
